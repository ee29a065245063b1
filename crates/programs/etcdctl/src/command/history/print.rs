//! The output of `history`, written one revision at a time.

use bytes::Bytes;
use cli::failure::Failure;
use cli::write_out;
use display::kubernetes::Secrets;
use display::size;
use proto::mvccpb::event::EventType;
use proto::mvccpb::{Event, KeyValue};

use super::authors::Attribution;
use crate::print::json::{Object, base64, string};
use crate::print::value;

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
    /// The last event that was printed.
    previous: Option<(EventType, KeyValue)>,
}

impl Printer {
    /// Prints nothing yet.
    pub fn new(key: &Bytes, is_json: bool, is_hex: bool) -> Self {
        Self {
            key: key.clone(),
            is_json,
            is_hex,
            secrets: Secrets::Hidden,
            compact_revision: 0,
            attribution: Attribution::default(),
            previous: None,
        }
    }

    /// The revision of the last event that was printed; 0 before the first.
    pub fn last_revision(&self) -> i64 {
        self.previous.as_ref().map_or(0, |(_, kv)| kv.mod_revision)
    }

    /// Prints the next event.
    ///
    /// # Errors
    /// If the write fails.
    pub fn event(&mut self, event: Event) -> Result<(), Failure> {
        let kind = event.r#type();
        let kv = event.kv.unwrap_or_default();
        let separator = match self.previous {
            None => self.head(),
            Some(_) if self.is_json => ",".to_owned(),
            Some(_) => "\n".to_owned(),
        };
        let body = if self.is_json {
            self.attribution.json(kv.mod_revision, json(kind, &kv)).finish()
        } else {
            self.text(kind, &kv)
        };

        self.previous = Some((kind, kv));
        write_out((separator + &body).as_bytes())
    }

    /// Finishes the output. `revision` is that of the store.
    ///
    /// # Errors
    /// If the write fails.
    pub fn finish(self, revision: i64) -> Result<(), Failure> {
        let head = if self.previous.is_none() { self.head() } else { String::new() };
        let tail = match (self.is_json, &self.previous) {
            (true, _) => format!("],\"revision\":{revision}}}\n"),
            (false, None) => format!("{} has no revisions.\n", display::name(&self.key)),
            (false, Some(_)) => String::new(),
        };
        write_out((head + &tail).as_bytes())
    }

    fn head(&self) -> String {
        head("key", &self.key, self.compact_revision, self.is_json)
    }

    fn text(&self, kind: EventType, kv: &KeyValue) -> String {
        let mut lines = vec![format!("revision {}: {}", kv.mod_revision, action(kind, kv))];
        if kind == EventType::Put {
            let lease =
                if kv.lease == 0 { String::new() } else { format!(", lease {:016x}", kv.lease) };
            lines[0] +=
                &format!(", version {}, {}{lease}", kv.version, size(kv.value.len() as u64));
            let previous = self.previous.as_ref().filter(|(kind, _)| *kind == EventType::Put);
            let old = previous.map(|(_, kv)| &kv.value[..]);
            lines.extend(value::lines(old, &kv.value, self.secrets, self.is_hex));
        }
        lines[0] += &self.attribution.text(kv.mod_revision);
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
