//! The JSON of a line. All text is escaped and cut here.

use std::fmt::{Display, Write};

use proto::access::Op;
use proto::etcdserverpb::AlarmRequest;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::raw::TxnResponse;
use types::KeyRange;

use crate::execution::{Access, Execution, branch, range_end, visit_all};

/// No line reaches this size.
pub const LINE_BYTES_MAX: usize = 64 << 10;
/// The lengths at which keys and other texts are cut.
const KEY_CHARS_MAX: usize = 1024;
const TEXT_CHARS_MAX: usize = 512;
/// A list of this size takes no further key.
const KEYS_BYTES_MAX: usize = 32 << 10;
/// The most accesses that are kept until a request is executed. A request is not validated yet.
pub(crate) const ACCESSES_MAX: usize = 32 << 10;
/// The length of every line's first field.
const TIME_BYTES: usize = r#"{"time":"2026-11-24T02:17:54.123456Z""#.len();

/// A line's second field, which a search reads without parsing the line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RevisionField {
    /// The line's call made this revision.
    Revision(i64),
    /// The member started at this revision. Higher ones in earlier lines were undone by a restore.
    Start(i64),
}

impl RevisionField {
    /// `None` for any other line.
    #[must_use]
    pub fn of(line: &[u8]) -> Option<Self> {
        let number = |name: &str| {
            let rest = line.get(TIME_BYTES..)?.strip_prefix(name.as_bytes())?;
            str::from_utf8(rest.split(|byte| *byte == b',').next()?).ok()?.parse().ok()
        };
        let start = || number(",\"start_revision\":").map(Self::Start);
        number(",\"revision\":").map(Self::Revision).or_else(start)
    }

    pub(crate) fn push(self, out: &mut String) {
        match self {
            Self::Revision(revision) => push_value(out, "revision", revision),
            Self::Start(revision) => push_value(out, "start_revision", revision),
        }
    }
}

/// What a line says about the request.
#[derive(Default)]
pub(crate) struct Request {
    /// The line is written even if the request is not denied.
    pub(crate) is_logged: bool,
    fields: String,
    keys: String,
    omitted_keys: u64,
    /// The listed accesses of a delete or a transaction, until it is executed.
    requested: Vec<Access>,
    /// The accesses beyond [`ACCESSES_MAX`].
    untracked: u64,
}

impl Request {
    pub(crate) fn bytes(&self) -> usize {
        self.fields.capacity()
            + self.keys.capacity()
            + self.requested.iter().map(Access::bytes).sum::<usize>()
    }

    pub(crate) fn push(&self, out: &mut String) {
        out.push_str(&self.fields);
        if !self.keys.is_empty() {
            out.extend([",\"keys\":[", &self.keys, "]"]);
        }
        if self.omitted_keys > 0 {
            push_value(out, "omitted_keys", self.omitted_keys);
        }
    }
}

/// Describes a request. Never pass a value, a password or a token.
pub struct Fields<'a> {
    pub(crate) request: &'a mut Request,
    /// `--audit-reads`.
    pub(crate) reads: &'a [KeyRange],
}

impl Fields<'_> {
    /// Sets whether the call is logged even if it is not denied. At first it is not.
    pub const fn logged(&mut self, is_logged: bool) -> &mut Self {
        self.request.is_logged = is_logged;
        self
    }

    /// Adds untrusted text, unless it is empty.
    pub fn text(&mut self, name: &str, text: impl AsRef<[u8]>) -> &mut Self {
        push_text(&mut self.request.fields, name, text);
        self
    }

    /// Adds a number or a Boolean.
    pub fn value(&mut self, name: &str, value: impl Display) -> &mut Self {
        push_value(&mut self.request.fields, name, value);
        self
    }

    /// Adds a lease's ID as `etcdctl` prints it.
    pub fn lease(&mut self, id: i64) -> &mut Self {
        self.value("lease", format_args!("\"{id:016x}\""))
    }

    /// Adds the ID of the member that the request is about.
    pub fn target(&mut self, id: u64) -> &mut Self {
        self.value("target", format_args!("\"{id:x}\""))
    }

    /// Describes an alarm request, which is logged unless it only lists the alarms.
    pub fn alarm(&mut self, request: &AlarmRequest) -> &mut Self {
        self.logged(request.action() != AlarmAction::Get).target(request.member_id);
        self.text("action", request.action().as_str_name())
            .text("alarm", request.alarm().as_str_name())
    }

    /// Lists keys, given as in a request.
    pub fn key(&mut self, op: &str, key: &[u8], range_end: &[u8]) -> &mut Self {
        self.list(op, key, range_end, "", None);
        self
    }

    /// Lists keys that are read. If `--audit-reads` has any of them, the call is logged.
    pub fn read(&mut self, op: &str, range: &KeyRange) -> &mut Self {
        self.request.is_logged |= self.is_audited(range);
        self.list_range(op, range, "", None);
        self
    }

    /// Lists the keys that have a prefix, like [`read`](Self::read).
    pub fn read_prefix(&mut self, op: &str, prefix: &[u8]) -> &mut Self {
        self.read(op, &prefix_range(prefix))
    }

    /// Lists a KV request's writes and audited reads. If it has neither, it is logged only if it
    /// is denied, and then with all its reads.
    pub fn op<'a>(&mut self, op: impl Into<Op<'a>>) -> &mut Self {
        let op = op.into();
        let mut is_logged = false;
        visit_all(op, &mut Vec::new(), &mut |name, range, path| {
            if matches!(name, "put" | "delete") || self.is_audited(range) {
                is_logged = true;
                self.list_range(name, range, branch(path), None);
                if self.request.requested.len() == ACCESSES_MAX {
                    self.request.untracked += 1;
                } else if matches!(op, Op::Txn(_) | Op::DeleteRange(_)) {
                    self.request.requested.push(Access::new(name, range, path));
                }
            }
        });

        if !is_logged {
            visit_all(op, &mut Vec::new(), &mut |name, range, path| {
                self.list_range(name, range, branch(path), None);
            });
        }
        self.logged(is_logged)
    }

    /// Reduces the keys of [`op`](Self::op) to what a transaction did.
    pub fn executed_txn(&mut self, response: &TxnResponse) {
        self.value("succeeded", response.succeeded);
        self.list_executed(&|access| access.execution(response));
    }

    /// Like [`executed_txn`](Self::executed_txn), for a delete that removed this many keys.
    pub fn executed_delete(&mut self, deleted: i64) {
        self.list_executed(&|access| match access.op {
            "delete" => Execution::Deleted(deleted),
            _ => Execution::Done,
        });
    }

    fn list_executed(&mut self, execution: &dyn Fn(&Access) -> Execution) {
        let requested = std::mem::take(&mut self.request.requested);
        let made_revision = requested.iter().any(|access| {
            matches!(
                (access.op, execution(access)),
                ("put", Execution::Done) | (_, Execution::Deleted(1..))
            )
        });

        self.request.keys.clear();
        self.request.omitted_keys = self.request.untracked;
        for access in &requested {
            let deleted = match execution(access) {
                Execution::Skipped => continue,
                // The writes in a revision's line must be exactly that revision's events.
                Execution::Deleted(0) if made_revision => continue,
                Execution::Deleted(1) if matches!(access.range, KeyRange::Key(_)) => None,
                Execution::Deleted(keys) => Some(keys),
                Execution::Done => None,
            };
            self.list_range(access.op, &access.range, branch(&access.path), deleted);
        }
    }

    fn is_audited(&self, range: &KeyRange) -> bool {
        self.reads.iter().any(|audited| audited.overlaps(range))
    }

    fn list_range(&mut self, op: &str, range: &KeyRange, branch: &str, deleted: Option<i64>) {
        self.list(op, range.start(), range_end(range), branch, deleted);
    }

    fn list(&mut self, op: &str, key: &[u8], range_end: &[u8], branch: &str, deleted: Option<i64>) {
        let out = &mut self.request.keys;
        if out.len() >= KEYS_BYTES_MAX {
            self.request.omitted_keys += 1;
            return;
        }

        out.reserve(key.len().min(KEY_CHARS_MAX) + 64);
        let separator = if out.is_empty() { "" } else { "," };
        out.extend([separator, "{\"op\":\"", op, "\""]);
        push_string(out, "key", key, KEY_CHARS_MAX);
        if !range_end.is_empty() {
            push_string(out, "range_end", range_end, KEY_CHARS_MAX);
        }
        push_text(out, "branch", branch);
        if let Some(keys) = deleted {
            push_value(out, "deleted", keys);
        }
        out.push('}');
    }
}

pub(crate) fn prefix_range(prefix: &[u8]) -> KeyRange {
    KeyRange::parse(bytes::Bytes::copy_from_slice(prefix), types::prefix_end(prefix))
}

pub(crate) fn push_value(out: &mut String, name: &str, value: impl Display) {
    write!(out, ",\"{name}\":{value}").expect("writing to a string cannot fail");
}

pub(crate) fn push_text(out: &mut String, name: &str, text: impl AsRef<[u8]>) {
    if !text.as_ref().is_empty() {
        push_string(out, name, text.as_ref(), TEXT_CHARS_MAX);
    }
}

fn push_string(out: &mut String, name: &str, text: &[u8], chars_max: usize) {
    let is_plain = |byte: &u8| matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\');
    out.extend([",\"", name, "\":\""]);
    if text.len() <= chars_max && text.iter().all(is_plain) {
        out.push_str(str::from_utf8(text).unwrap_or_default());
    } else {
        out.push_str(
            &display::line_in_quotes(text, chars_max).replace('\\', "\\\\").replace('"', "\\\""),
        );
    }
    out.push('"');
}
