//! The output of `history`, written one revision at a time.

use bytes::Bytes;
use cli::failure::Failure;
use display::{size, utc_time};
use kubernetes::{DeletionMarkers, Previous, Secrets};
use proto::mvccpb::event::EventType;
use proto::mvccpb::{Event, KeyValue};
use undo::progress::Progress;

use super::authors::Attribution;
use super::period::Period;
use crate::print::json::{Object, base64, string};
use crate::print::value;

/// In place of an empty list, with `--since` or `--until`.
pub const NONE_IN_PERIOD: &str = "No change is known in this period.\n";

/// Prints the revisions of one key.
pub struct Printer {
    key: Bytes,
    is_json: bool,
    /// Every value is shown as a binary one.
    is_hex: bool,
    /// Set before the first event.
    pub secrets: Secrets,
    /// 0 if the history is complete. Set before the first event.
    pub compact_revision: i64,
    /// Fetched before each series of events.
    pub attribution: Attribution,
    pub period: Period,
    pub progress: Progress,
    /// The last event, which may be outside the period.
    previous: Option<(EventType, KeyValue)>,
    has_printed: bool,
}

impl Printer {
    /// Prints nothing yet.
    pub fn new(key: &Bytes, is_json: bool, is_hex: bool, period: Period) -> Self {
        Self {
            key: key.clone(),
            is_json,
            is_hex,
            secrets: Secrets::Hidden,
            compact_revision: 0,
            attribution: Attribution::default(),
            period,
            progress: Progress::default(),
            previous: None,
            has_printed: false,
        }
    }

    /// The revision of the last event; 0 before the first.
    pub fn last_revision(&self) -> i64 {
        self.previous.as_ref().map_or(0, |(_, kv)| kv.mod_revision)
    }

    /// Prints the next event, if it is in the period.
    ///
    /// # Errors
    /// If the write fails.
    pub fn event(&mut self, event: Event) -> Result<(), Failure> {
        let kind = event.r#type();
        let kv = event.kv.unwrap_or_default();
        // The first event may repeat the value at the start.
        if kv.mod_revision <= self.last_revision() {
            return Ok(());
        }

        if self.period.admit(kv.mod_revision) {
            let separator = match self.has_printed {
                false => self.head(),
                true if self.is_json => ",".to_owned(),
                true => "\n".to_owned(),
            };
            let body = if self.is_json {
                origin_json(json(kind, &kv), self.old_value(), &kv, &self.period, &self.attribution)
                    .finish()
            } else {
                self.text(kind, &kv)
            };
            self.has_printed = true;
            self.progress.write_out(&(separator + &body))?;
        }
        self.previous = Some((kind, kv));
        Ok(())
    }

    /// Finishes the output. `revision` is that of the store.
    ///
    /// # Errors
    /// If the write fails, or changes of the period may be missing.
    pub fn finish(self, revision: i64) -> Result<(), Failure> {
        let head = if self.has_printed { String::new() } else { self.head() };
        let tail = match (self.is_json, self.has_printed) {
            (true, _) => format!("],\"revision\":{revision}}}\n"),
            (false, false) if self.period.is_limited() => NONE_IN_PERIOD.to_owned(),
            (false, false) => format!("{} has no revisions.\n", display::name(&self.key)),
            (false, true) => String::new(),
        };
        self.progress.write_out(&(head + &tail))?;
        self.period.finish(self.compact_revision, revision)
    }

    fn head(&self) -> String {
        head("key", &self.key, self.compact_revision, self.is_json)
    }

    /// The value before the next event, unless the key was missing or that value is unknown.
    fn old_value(&self) -> Option<&[u8]> {
        let previous = self.previous.as_ref().filter(|(kind, _)| *kind == EventType::Put);
        previous.map(|(_, kv)| &kv.value[..])
    }

    fn text(&self, kind: EventType, kv: &KeyValue) -> String {
        let mut lines = vec![format!("revision {}: {}", kv.mod_revision, action(kind, kv))];
        if kind == EventType::Put {
            let lease =
                if kv.lease == 0 { String::new() } else { format!(", lease {:016x}", kv.lease) };
            lines[0] +=
                &format!(", version {}, {}{lease}", kv.version, size(kv.value.len() as u64));
            lines.extend(value::lines(self.old_value(), &kv.value, self.secrets, self.is_hex));
        }
        lines[0] += &origin_text(self.old_value(), kv, &self.period, &self.attribution);
        lines.join("\n  ") + "\n"
    }
}

/// The output before the first event. `field` is the JSON name of `key`.
pub fn head(field: &str, key: &[u8], compact_revision: i64, is_json: bool) -> String {
    match (is_json, compact_revision) {
        (true, compacted) => {
            let key = base64(key);
            format!("{{\"{field}\":{key},\"compact_revision\":{compacted},\"revisions\":[")
        }
        (false, 0) => String::new(),
        (false, compacted) => format!("The history before revision {compacted} is compacted.\n\n"),
    }
}

/// `created`, `updated` or `deleted`.
pub fn action(kind: EventType, kv: &KeyValue) -> &'static str {
    match kind {
        EventType::Delete => "deleted",
        EventType::Put if kv.version == 1 => "created",
        EventType::Put => "updated",
    }
}

/// The fields of an event, without its key.
pub fn json(kind: EventType, kv: &KeyValue) -> Object {
    let object = Object::new().always("revision", kv.mod_revision);
    let object = object.always("action", string(action(kind, kv)));
    if kind == EventType::Delete {
        return object;
    }
    let object = object.always("create_revision", kv.create_revision).always("version", kv.version);
    object.number("lease", kv.lease).always("value", base64(&kv.value))
}

/// The writer of a Kubernetes object's revision. `previous` is the value before it, if known.
fn writer(previous: Option<&[u8]>, kv: &KeyValue, period: &Period) -> Option<String> {
    let previous = match previous {
        _ if kv.version == 1 => Previous::Missing,
        Some(value) => Previous::Value(value),
        None => Previous::Unknown,
    };
    let second = period.time_ms(kv.mod_revision).map(|ms| (ms / 1000).cast_signed());
    kubernetes::writer(previous, &kv.value, second)
}

/// The end of a change's line: its writer, its author and its time, as far as they are known.
pub fn origin_text(
    previous: Option<&[u8]>,
    kv: &KeyValue,
    period: &Period,
    attribution: &Attribution,
) -> String {
    let writer = match DeletionMarkers::is_marked(&kv.value) {
        true => Some(", marked for deletion".to_owned()),
        false => writer(previous, kv, period).map(|it| format!(", writer {}", display::name(it))),
    };
    let time = period.time_ms(kv.mod_revision).map(|ms| format!(" at {}", utc_time(ms)));
    writer.unwrap_or_default() + &attribution.text(kv.mod_revision, &time.unwrap_or_default())
}

/// Adds the same fields. `time` is null if it is unknown.
pub fn origin_json(
    event: Object,
    previous: Option<&[u8]>,
    kv: &KeyValue,
    period: &Period,
    attribution: &Attribution,
) -> Object {
    let time = period.time_ms(kv.mod_revision).map(|ms| string(&utc_time(ms)));
    let time = time.unwrap_or_else(|| "null".to_owned());
    let writer = writer(previous, kv, period).map(|it| display::json_string(&it));
    attribution.json(kv.mod_revision, event.always("time", time).maybe("writer", writer))
}
