//! Decides which member uploads, without I/O.
//!
//! Members coordinate through the head alone. Say that A uploads. It rewrites the head every log
//! interval, also while the cluster is idle or a log is slow, and B and C stand by while the head
//! changes. There is no lock: two uploaders at once only repeat each other's work.
//!
//! * If A stops, so does the head, and B takes over.
//! * If A's logs are slow, its head invites a takeover, and A continues. B uploads the next log too,
//!   and the member that finishes first writes the head. So a slower B never delays the backup.
//! * If C has caught up from a snapshot, its WAL lacks the next entries. It leaves a gap only if A and
//!   B do not upload them. While the store is full they cannot, so C probes the store with small
//!   writes, and counts only the time since those succeed.

use std::time::Duration;

use backup::layout::{Head, Timeline};
use env::Monotonic;

use super::encryption::Permission;
use super::timeline::Found;

/// The longest wait after a failed round, and for the head to name a full snapshot.
pub const RETRY_MAX: Duration = Duration::from_secs(5);
/// How many log intervals a slow uploader has for its next heartbeat.
const HEARTBEAT_INTERVALS: u32 = 2;
/// How many log intervals another member has to upload entries that this member's WAL lacks.
const GAP_INTERVALS: u32 = 3;
/// The same for a timeline that may be another history's. Longer, so that a member that knows the
/// timeline continues it first.
pub const UNKNOWN_INTERVALS: u32 = 6;
/// The most that each member with a lower ID adds to the wait before starting a timeline.
const START_STAGGER_MAX: Duration = Duration::from_secs(1);
/// A log is slow from this many log intervals on. On a link that keeps up, it takes less than one.
const SLOW_INTERVALS: u32 = 2;
/// A shorter time may be the store's latency.
const SLOW_MIN: Duration = Duration::from_secs(4);
/// After this many slow logs in a row, the uploader invites a takeover.
const SLOW_LOGS: u32 = 2;
/// A member that was not faster ignores invitations for this many log intervals, and for this many
/// times the duration of its attempt, since attempts may take a share of the uploader's link.
const DECLINE_INTERVALS: u32 = 60;
const DECLINE_FACTOR: u32 = 10;

/// What a member knows in a round, besides the head.
#[derive(Clone, Copy)]
pub struct Facts {
    /// When the round started, and when it had read the head.
    pub start: Monotonic,
    pub now: Monotonic,
    /// `now` in milliseconds since 1970.
    pub now_ms: u64,
    pub interval: Duration,
    /// This member's ID, and how many members have a lower one.
    pub member: u64,
    pub rank: u32,
    pub is_alone: bool,
    /// The index up to which a resync has replaced this member's data; 0 without one.
    pub resynced_at: u64,
    pub permission: Permission,
    /// Why this member must upload even though another one does.
    pub duty: Option<&'static str>,
    /// Whether a caller of `backup now` waits for its snapshot to start.
    pub is_requested: bool,
    /// Whether the head invites a takeover.
    pub is_invited: bool,
}

/// What a round does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Leaves the head to the other members for this long.
    StandBy(Duration),
    /// The same after a small write, which shows that the other members could upload.
    Probe(Duration),
    Upload(Timeline, Head, Mode),
    /// Starts a new root after this head, for this reason.
    Gap(Timeline, Head, &'static str),
    NewTimeline(&'static str),
}

/// How an upload treats another member's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// It gives way to a member that writes the head meanwhile.
    Regular,
    /// It runs beside a slow member's, sends no heartbeats, and gives way if that finishes first.
    Invited,
    /// It never gives way, for this reason.
    Required(&'static str),
}

/// How the upload of a log has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Finished,
    /// Another member was first, or the WAL lacks the entries.
    Abandoned,
    Failed,
}

/// A head, since it was first read.
#[derive(Clone, Copy)]
struct Seen {
    head: Option<Head>,
    at: Monotonic,
    /// How old the head's time was then.
    age: Duration,
    /// The end of the first probe since then.
    writable_since: Option<Monotonic>,
}

/// What a member remembers of earlier rounds.
#[derive(Default)]
pub struct Role {
    seen: Option<Seen>,
    /// Whether this member's last log failed, and no other member has uploaded since.
    pub has_log_failed: bool,
    slow_logs: u32,
    declines_until: Monotonic,
}

impl Role {
    pub fn decide(&mut self, found: Found, facts: &Facts) -> Step {
        // Before the head is seen, so that the members' waits by rank follow this one.
        if let Permission::After(time) = facts.permission {
            return Step::StandBy(time);
        }

        let seen = self.see(found.head(), facts);
        let &Facts { now, interval, is_alone, .. } = facts;
        let stagger = interval / 8 * facts.rank;
        let left = |end: Monotonic| Some(end.since(now)).filter(|left| !left.is_zero());
        let stand_by = |time| left(seen.at + time).map(Step::StandBy);
        let probe = |time| left(seen.writable_since.unwrap_or(now) + time).map(Step::Probe);

        if let Permission::IfHeadStops = facts.permission
            && let Some(step) = probe(interval * UNKNOWN_INTERVALS)
        {
            return step;
        }

        match found {
            Found::Own(timeline, head) | Found::Lost(timeline, head)
                if head.root <= facts.resynced_at =>
            {
                Step::Gap(timeline, head, "a resync replaced data that the backup may hold")
            }
            Found::Own(timeline, head) => {
                let upload = |mode| Step::Upload(timeline, head, mode);
                if let Some(reason) = facts.duty {
                    return upload(Mode::Required(reason));
                }
                match left(seen.at + takeover_time(&head, seen.age, interval) + stagger) {
                    None => upload(Mode::Regular),
                    _ if head.member == facts.member => upload(Mode::Regular),
                    _ if facts.is_invited && now >= self.declines_until => upload(Mode::Invited),
                    Some(time) if head.full.is_none() => Step::StandBy(time.min(RETRY_MAX)),
                    Some(time) => Step::StandBy(time),
                }
            }
            Found::Lost(timeline, head) => {
                // The other members first wait for a slow uploader's next heartbeat.
                let intervals = GAP_INTERVALS + HEARTBEAT_INTERVALS * head.heartbeats.min(1);
                let reason = "the WAL no longer has the entries after the backup";
                let wait = probe(interval * intervals + stagger).filter(|_| !is_alone);
                wait.unwrap_or(Step::Gap(timeline, head, reason))
            }
            Found::Unknown(_) => {
                let time = interval * UNKNOWN_INTERVALS + stagger;
                let wait = if is_alone { stand_by(time) } else { probe(time) };
                wait.unwrap_or(Step::NewTimeline("the WAL lacks the newest backup's last entry"))
            }
            // Members wait by rank, so that usually only one of them starts a timeline.
            Found::Nothing => stand_by(interval.min(START_STAGGER_MAX) * facts.rank)
                .filter(|_| !facts.is_requested)
                .unwrap_or(Step::NewTimeline("no timeline belongs to this history")),
        }
    }

    fn see(&mut self, head: Option<Head>, facts: &Facts) -> Seen {
        let changed = self.seen.take_if(|seen| seen.head != head);
        if changed.is_some() && head.is_some_and(|head| head.member != facts.member) {
            self.has_log_failed = false;
        }

        let age =
            Duration::from_millis(facts.now_ms.saturating_sub(head.map_or(0, |it| it.time_ms)));
        *self.seen.get_or_insert(Seen { head, at: facts.now, age, writable_since: None })
    }

    pub fn record_probe(&mut self, now: Monotonic) {
        if let Some(seen) = &mut self.seen {
            seen.writable_since.get_or_insert(now);
        }
    }

    /// Restarts every wait, because the other members had no chance to change the head either.
    pub const fn record_failure(&mut self) {
        self.seen = None;
    }

    /// Records the log that the round of `facts` has uploaded, which `took` this long.
    pub fn record_log(&mut self, facts: &Facts, mode: Mode, outcome: Outcome, took: Duration) {
        self.has_log_failed = outcome == Outcome::Failed;
        if outcome == Outcome::Finished {
            let is_slow = !facts.is_alone && took >= SLOW_MIN.max(facts.interval * SLOW_INTERVALS);
            self.slow_logs = if is_slow { self.slow_logs.saturating_add(1) } else { 0 };
            if self.slow_logs == SLOW_LOGS {
                tracing::warn!(took = %go_format::GoDuration::from(took),
                    "uploading backup logs is slow; a faster member may take over");
            }
        } else if mode == Mode::Invited {
            let pause = (facts.interval * DECLINE_INTERVALS).max(took * DECLINE_FACTOR);
            self.declines_until = facts.now + took + pause;
        }
    }

    pub const fn invites_takeover(&self) -> bool {
        self.slow_logs >= SLOW_LOGS
    }
}

/// How long another member's head, which was `age` old when it appeared, may stay unchanged.
fn takeover_time(head: &Head, age: Duration, interval: Duration) -> Duration {
    match head.heartbeats {
        // Less than two intervals after the last upload. An old head that has just changed belongs
        // to a member with a backlog.
        0 => (interval * 3 / 2).saturating_sub(age).max(interval / 2),
        _ => interval * HEARTBEAT_INTERVALS,
    }
}

#[cfg(test)]
#[path = "role_test.rs"]
mod tests;
