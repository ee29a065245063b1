//! A member's queue of lines, its proposed calls, and its count of lost lines.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::{Clock, Monotonic};
use proto::oxetcd::v1::AuditLog;
use telemetry::Timestamp;
use types::{KeyRange, locked};

use crate::call::Call;
use crate::fields::{RevisionField, prefix_range, push_text, push_value};

/// The most bytes that wait for the destination.
pub(crate) const QUEUE_BYTES_MAX: usize = 8 << 20;
/// The memory of the proposals that have outlived their handlers. The oldest are forgotten.
pub(crate) const DETACHED_BYTES_MAX: usize = 8 << 20;

/// A member's audit log, up to its destination.
pub struct Log {
    clock: Arc<dyn Clock>,
    member: String,
    pub(crate) reads: Vec<KeyRange>,
    queue: Mutex<String>,
    loss: Mutex<Loss>,
    /// By request ID.
    proposals: Mutex<BTreeMap<u64, Call>>,
    detached: Mutex<Detached>,
}

#[derive(Default)]
struct Loss {
    lines: u64,
    cause: String,
    time: Monotonic,
}

/// The proposals whose handlers finished first. Most have been applied since.
#[derive(Default)]
struct Detached {
    /// Oldest first.
    list: VecDeque<DetachedProposal>,
    /// This many of the oldest have a line.
    reported: usize,
    bytes: usize,
}

#[derive(Clone, Copy)]
struct DetachedProposal {
    detached_at: Monotonic,
    request_id: u64,
    /// The memory that its call holds.
    bytes: usize,
}

impl Log {
    /// `member` is the member's name, and `reads` has the prefixes whose reads are logged.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>, member: &str, reads: &[String]) -> Arc<Self> {
        Arc::new(Self {
            clock,
            member: member.to_owned(),
            reads: reads.iter().map(|prefix| prefix_range(prefix.as_bytes())).collect(),
            queue: Mutex::default(),
            loss: Mutex::default(),
            proposals: Mutex::default(),
            detached: Mutex::default(),
        })
    }

    /// Logs that the member has caught up with its cluster, at this revision.
    pub fn start(&self, revision: i64) {
        self.push(&self.line(Some(RevisionField::Start(revision)), "Start", |_| {}));
    }

    /// Logs the proposals that the stopped member will not apply, and a last line.
    pub fn stop(&self) {
        self.report_unapplied(Duration::ZERO);
        locked(&self.proposals).clear();
        self.push(&self.line(None, "Stop", |_| {}));
    }

    /// Whether the start of a line shows it to be one of this member's.
    #[must_use]
    pub fn is_own_line(&self, start: &[u8]) -> bool {
        let mut member = String::new();
        push_text(&mut member, "member", &self.member);
        let start = String::from_utf8_lossy(start);
        start.starts_with("{\"time\":") && start.contains(&(member + ",\"method\":"))
    }

    /// Takes the call that proposed an entry, if it is this member's.
    pub fn take_proposal(&self, id: u64) -> Option<Call> {
        locked(&self.proposals).remove(&id)
    }

    pub(crate) fn add_proposal(&self, id: u64, call: Call) {
        locked(&self.proposals).insert(id, call);
    }

    pub(crate) fn detach(&self, id: u64, bytes: usize) {
        let mut detached = locked(&self.detached);
        let proposal = DetachedProposal { detached_at: self.clock.now(), request_id: id, bytes };
        detached.list.push_back(proposal);
        detached.bytes += bytes;

        while detached.bytes > DETACHED_BYTES_MAX {
            let Some(oldest) = detached.list.pop_front() else { break };
            detached.bytes -= oldest.bytes;
            let call = self.take_proposal(oldest.request_id);
            // An evicted proposal gets its line now, unless it has one.
            if detached.reported > 0 {
                detached.reported -= 1;
            } else if let Some(call) = call {
                call.report_unapplied();
            }
        }
    }

    /// Logs the proposals that are not applied `age` after their handlers finished, as unknown.
    /// One that is applied later gets a second line.
    pub fn report_unapplied(&self, age: Duration) {
        let mut detached = locked(&self.detached);
        while let Some(&next) = detached.list.get(detached.reported)
            && self.clock.now().since(next.detached_at) >= age
        {
            detached.reported += 1;
            let call = locked(&self.proposals).get(&next.request_id).cloned();
            if let Some(call) = call {
                call.report_unapplied();
            }
        }
    }

    pub(crate) fn line(
        &self,
        revision_field: Option<RevisionField>,
        method: &str,
        fields: impl FnOnce(&mut String),
    ) -> String {
        let mut out = String::with_capacity(512);
        let time = Timestamp { unix_nanos: self.clock.wall().0, offset_seconds: 0 };
        write!(out, "{{\"time\":\"{time}\"").expect("writing to a string cannot fail");
        if let Some(revision_field) = revision_field {
            revision_field.push(&mut out);
        }
        push_text(&mut out, "member", &self.member);
        push_text(&mut out, "method", method);
        fields(&mut out);
        out + "}\n"
    }

    pub(crate) fn push(&self, line: &str) {
        let mut queue = locked(&self.queue);
        if queue.len() + line.len() > QUEUE_BYTES_MAX {
            return self.lose(1, "the destination is too slow");
        }
        queue.push_str(line);
    }

    /// Replaces `lines` with the queued lines, and reuses its memory.
    pub fn take_lines(&self, lines: &mut String) {
        lines.clear();
        std::mem::swap(&mut *locked(&self.queue), lines);
    }

    /// Counts lines that did not reach the destination.
    pub fn lose(&self, lines: u64, cause: &str) {
        let mut loss = locked(&self.loss);
        loss.lines += lines;
        loss.time = self.clock.now();
        cause.clone_into(&mut loss.cause);
    }

    /// The line that stands for lost ones.
    #[must_use]
    pub fn loss_marker(&self, lines: u64, cause: &str) -> String {
        self.line(None, "Lost", |out| {
            push_value(out, "lines", lines);
            push_text(out, "error", cause);
        })
    }

    /// The losses so far, without the destination's name.
    #[must_use]
    pub fn report(&self) -> AuditLog {
        let mut report = AuditLog::default();
        let loss = locked(&self.loss);
        if loss.lines > 0 {
            report.lost_lines = loss.lines;
            report.loss_cause = loss.cause.clone();
            report.loss_age_ms = self.clock.now().since(loss.time).as_millis() as u64;
        }
        report
    }
}
