//! The `tracing` layer: filters by level, encodes, writes to every sink.

use super::encode::{Fields, Head};
use super::level::LEVELS;
use super::{Format, Level, TimeSource};
use std::io::Write;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

/// The configuration that the binary supplies for a [`Logger`].
pub struct LoggerOptions {
    /// The format of log lines.
    pub format: Format,
    /// The initial minimum level.
    pub level: Level,
    /// The source of timestamps.
    pub time: Box<dyn TimeSource>,
    /// The outputs. Each line is one `write_all`; write errors are ignored.
    pub sinks: Vec<Box<dyn Write + Send>>,
    /// Crates whose events below `warn` are never printed, whatever the level. For libraries that
    /// trace every frame at `debug`.
    pub quiet: Vec<&'static str>,
}

/// The `tracing` layer that prints lines as zap does.
pub struct Logger {
    format: Format,
    level: LevelHandle,
    time: Box<dyn TimeSource>,
    sinks: Mutex<Vec<Box<dyn Write + Send>>>,
    quiet: Vec<&'static str>,
}

/// Changes the level of a running logger.
#[derive(Clone, Debug)]
pub struct LevelHandle(Arc<AtomicU8>);

impl LevelHandle {
    /// The least severe level that is printed.
    #[must_use]
    pub fn get(&self) -> Level {
        LEVELS[usize::from(self.0.load(Ordering::Relaxed))]
    }

    /// Sets the minimum level for all later events.
    pub fn set(&self, level: Level) {
        self.0.store(level as u8, Ordering::Relaxed);
        tracing::callsite::rebuild_interest_cache();
    }
}

impl Logger {
    /// Creates a logger without installing it.
    #[must_use]
    pub fn new(options: LoggerOptions) -> Self {
        let LoggerOptions { format, level, time, sinks, quiet } = options;
        let level = LevelHandle(Arc::new(AtomicU8::new(level as u8)));
        Self { format, level, time, sinks: Mutex::new(sinks), quiet }
    }

    /// The handle that changes this logger's level.
    #[must_use]
    pub fn level(&self) -> LevelHandle {
        self.level.clone()
    }

    /// Installs this as the process's global logger. Later calls in the same process have no
    /// effect.
    pub fn install(self) -> LevelHandle {
        let level = self.level();
        let subscriber = tracing_subscriber::registry().with(self);
        // Only tests install a second logger in one process; the first one stays.
        let _ = tracing::subscriber::set_global_default(subscriber);
        level
    }

    fn is_enabled(&self, metadata: &Metadata<'_>) -> bool {
        let target = metadata.target().split("::").next().unwrap_or_default();
        let least = if self.quiet.contains(&target) {
            self.level.get().tracing().min(tracing::Level::WARN)
        } else {
            self.level.get().tracing()
        };
        // `tracing` orders levels by verbosity: ERROR is the smallest. Test for spans rather than
        // events, because the callsite of `enabled!` is neither.
        !metadata.is_span() && *metadata.level() <= least
    }
}

impl<S: Subscriber> Layer<S> for Logger {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        // Changing the level rebuilds the interest cache, so no per-event check is needed.
        if self.is_enabled(metadata) { Interest::always() } else { Interest::never() }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::from_level(self.level.get().tracing()))
    }

    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        if !self.is_enabled(event.metadata()) {
            return;
        }
        let mut fields = Fields::new(self.format);
        event.record(&mut fields);
        let level = fields.level().unwrap_or_else(|| (*event.metadata().level()).into());
        if level < self.level.get() {
            return;
        }
        let caller = caller(event.metadata());
        let head = Head { time: self.time.now(), level, caller: &caller };
        let line = fields.line(self.format, &head);
        let mut sinks = self.sinks.lock().unwrap_or_else(PoisonError::into_inner);
        for sink in sinks.iter_mut() {
            let _ = sink.write_all(line.as_bytes());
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
