//! The `tracing` layer: filters by level, limits repeats, samples, encodes, writes to every sink.

use super::encode::{Fields, Head};
use super::repeats::Repeats;
use super::sampler::Sampler;
use super::{Format, Level, TimeSource};
use std::io::Write;
use std::sync::{Mutex, PoisonError};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use types::locked;

/// The configuration that the binary supplies for a [`Logger`].
pub struct LoggerOptions {
    /// The format of log lines.
    pub format: Format,
    /// The minimum level.
    pub level: Level,
    /// The source of timestamps.
    pub time: Box<dyn TimeSource>,
    /// The outputs. Each line is one `write_all`; write errors are ignored.
    pub sinks: Vec<Box<dyn Write + Send>>,
    /// Crates whose events below `warn` are never printed, whatever the level. For libraries that
    /// trace every frame at `debug`.
    pub quiet: Vec<&'static str>,
}

/// An encoded line, with the parts that a [`Sink`] may store separately.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// The line's level.
    pub level: Level,
    /// `crate/file.rs:line`.
    pub caller: &'a str,
    /// The whole line, including its newline.
    pub line: &'a str,
}

/// An output of a [`Logger`]. It runs under the logger's lock, so it must not log.
pub trait Sink: Send {
    /// Writes a line. The logger has nowhere to report a failure.
    fn write_record(&mut self, record: Record<'_>);
}

impl<W: Write + Send> Sink for W {
    fn write_record(&mut self, record: Record<'_>) {
        let _ = self.write_all(record.line.as_bytes());
    }
}

/// The `tracing` layer that prints lines as zap does.
pub struct Logger {
    format: Format,
    level: Level,
    time: Box<dyn TimeSource>,
    sinks: Mutex<Vec<Box<dyn Sink>>>,
    repeats: Mutex<Repeats>,
    sampler: Option<Mutex<Sampler>>,
    quiet: Vec<&'static str>,
}

impl Logger {
    /// Creates a logger without installing it.
    #[must_use]
    pub fn new(options: LoggerOptions) -> Self {
        let LoggerOptions { format, level, time, sinks, quiet } = options;
        let sinks = sinks.into_iter().map(|sink| Box::new(sink) as Box<dyn Sink>).collect();
        Self {
            format,
            level,
            time,
            sinks: Mutex::new(sinks),
            repeats: Mutex::default(),
            sampler: None,
            quiet,
        }
    }

    /// Adds an output.
    pub fn add_sink(&mut self, sink: Box<dyn Sink>) {
        self.sinks.get_mut().unwrap_or_else(PoisonError::into_inner).push(sink);
    }

    /// Of the lines with the same level and message, logs only the first 100 in a second and then
    /// every 100th, as etcd's zap logger does.
    pub fn enable_sampling(&mut self) {
        self.sampler = Some(Mutex::new(Sampler::new()));
    }

    /// Installs this as the process's global logger. Later calls in the same process have no
    /// effect.
    pub fn install(self) {
        let subscriber = tracing_subscriber::registry().with(self);
        // Only tests install a second logger in one process; the first one stays.
        let _ = tracing::subscriber::set_global_default(subscriber);
    }

    fn is_enabled(&self, metadata: &Metadata<'_>) -> bool {
        let target = metadata.target().split("::").next().unwrap_or_default();
        let least = if self.quiet.contains(&target) {
            self.level.tracing().min(tracing::Level::WARN)
        } else {
            self.level.tracing()
        };
        // `tracing` orders levels by verbosity: ERROR is the smallest. Test for spans rather than
        // events, because the callsite of `enabled!` is neither.
        !metadata.is_span() && *metadata.level() <= least
    }
}

impl<S: Subscriber> Layer<S> for Logger {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        // The level never changes, so no per-event check is needed.
        if self.is_enabled(metadata) { Interest::always() } else { Interest::never() }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::from_level(self.level.tracing()))
    }

    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        if !self.is_enabled(event.metadata()) {
            return;
        }

        let mut fields = Fields::new(self.format);
        event.record(&mut fields);
        // The field `zap-level` overrides the level, because `tracing` has none above `error`.
        let level = fields.level().unwrap_or_else(|| (*event.metadata().level()).into());
        if level < self.level {
            return;
        }

        let time = self.time.now();
        if level >= Level::Warn {
            let mut repeats = locked(&self.repeats);
            match repeats.admit(fields.fingerprint(), time.unix_nanos) {
                None => return,
                Some(0) => {}
                Some(dropped) => fields.plain("suppressed-repeats", dropped),
            }
        }
        if let Some(sampler) = &self.sampler {
            let mut sampler = locked(sampler);
            if !sampler.admit(level, fields.message(), time.unix_nanos) {
                return;
            }
        }

        let caller = caller(event.metadata());
        let head = Head { time, level, caller: &caller };
        let line = fields.line(self.format, &head);
        let mut sinks = locked(&self.sinks);
        for sink in sinks.iter_mut() {
            sink.write_record(Record { level, caller: &caller, line: &line });
        }
    }
}

/// Formats `crate/path/file.rs:line`: the folder that contains `src`, then the path below `src`.
fn caller(metadata: &Metadata<'_>) -> String {
    let Some(path) = metadata.file() else {
        return "undefined".to_owned();
    };
    let parts: Vec<&str> = path.split(['/', '\\']).collect();
    let path = match parts.iter().rposition(|part| *part == "src") {
        Some(source) if source > 0 => [&parts[source - 1..source], &parts[source + 1..]].concat(),
        _ => parts[parts.len().saturating_sub(2)..].to_vec(),
    };
    let line = metadata.line().unwrap_or_default();
    format!("{}:{line}", path.join("/"))
}

#[cfg(test)]
#[path = "layer_test.rs"]
mod tests;
