//! The uploader's rounds, and when a member stands by, takes over or starts a job.
//!
//! Members coordinate through the head alone. Its writer rewrites it every log interval, also while
//! the cluster is idle, and the others take over when it stops changing. There is no lock: two
//! uploaders at once only repeat each other's work.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use env::Monotonic;
use tokio::sync::oneshot;

use super::job::Kind;
use super::schedule::Schedule;
use super::timeline::{Finder, Found};
use super::{Context, Done, Job, log};
use crate::StateHash;
use crate::layout::{Head, Object, Timeline};

/// The longest wait after a failed round.
const ROUND_RETRY_MAX: Duration = Duration::from_secs(5);
/// How many log intervals another member has to upload entries that this member's WAL lacks.
const GAP_INTERVALS: u32 = 3;
/// The same for a timeline that may be another history's. Longer, so that a member that knows the
/// timeline continues it first.
const UNKNOWN_INTERVALS: u32 = 6;
/// The most that each member with a lower ID adds to the wait before starting a timeline.
const START_STAGGER_MAX: Duration = Duration::from_secs(1);
/// A hash reads the whole database. One per second and MiB costs about 0.2 % of a core.
const HASHED_BYTES_PER_SECOND: u64 = 1 << 20;

/// Receives the outcome of `backup now`.
pub type Reply = oneshot::Sender<Result<(), String>>;

/// What follows a round.
pub struct Next {
    /// The time until the next round. A finished job or a request may start it earlier.
    pub wait: Duration,
    /// Work whose result goes to [`Uploader::finish`].
    pub job: Option<Job>,
}

/// The head as it was first read.
#[derive(Clone, Copy)]
struct Seen {
    head: Option<Head>,
    at: Monotonic,
    /// How old the head's time was then.
    age: Duration,
}

/// One member's part in the backup.
pub struct Uploader {
    context: Context,
    finder: Finder,
    seen: Option<Seen>,
    /// The causes of the last failures: of a round under `None`, and of each kind of job.
    errors: BTreeMap<Option<Kind>, String>,
    is_job_running: bool,
    /// The results of jobs that are not in the head yet.
    full: Option<(Timeline, Object)>,
    hash: Option<(Timeline, StateHash)>,
    is_expiry_due: bool,
    hash_at: Monotonic,
    schedule: Schedule,
    /// The callers whose full snapshot has yet to start, and those whose has started.
    requested: Vec<Reply>,
    started: Vec<Reply>,
}

impl Uploader {
    /// An uploader that knows nothing of the store yet.
    #[must_use]
    pub fn new(context: Context) -> Self {
        Self {
            context,
            finder: Finder::default(),
            seen: None,
            errors: BTreeMap::new(),
            is_job_running: false,
            full: None,
            hash: None,
            is_expiry_due: false,
            hash_at: Monotonic(0),
            schedule: Schedule::default(),
            requested: Vec::new(),
            started: Vec::new(),
        }
    }

    /// Requests a full snapshot of a state that is not older than the call.
    pub fn request_full(&mut self, reply: Reply) {
        self.requested.retain(|reply| !reply.is_closed());
        self.requested.push(reply);
    }

    /// Takes the result of the job that a round returned.
    pub fn finish(&mut self, done: Done) {
        let Done { kind, timeline, full, hash, cause, checked, error } = done;
        self.is_job_running = false;
        self.full = full.map(|full| (timeline, full)).or(self.full);
        self.hash = hash.map(|hash| (timeline, hash)).or(self.hash);
        let (now, settings) = (self.now(), &self.context.source.settings);
        match (kind, full) {
            (Kind::Full, Some(_)) => self.schedule.full_uploaded(settings, cause, now),
            (Kind::Full, None) => {
                self.schedule.full_failed(settings, now);
                respond(&mut self.started, &Err(error.clone().unwrap_or_default()));
            }
            (Kind::Check, _) => self.schedule.checked(settings, checked, now),
            (Kind::Expire | Kind::Hash, _) => {}
        }
        // Checks may be more frequent than hashes, and must not put them off.
        if kind != Kind::Check {
            let size = self.context.source.node.maintenance().sizes().referenced();
            let hash_interval = Duration::from_secs(size / HASHED_BYTES_PER_SECOND);
            self.hash_at = now + hash_interval.max(self.interval());
        }
        self.report(Some(kind), error);
    }

    /// Does what is due. Blocks on the store.
    pub fn round(&mut self) -> Next {
        let start = self.now();
        let result = self.try_round();
        let error = result.as_ref().err().map(ToString::to_string);
        self.report(None, error.clone());
        if let Some(error) = &error {
            // Other members had no chance to change the head either.
            self.seen = None;
            respond(&mut self.requested, &Err(error.clone()));
            if !self.is_job_running {
                respond(&mut self.started, &Err(error.clone()));
            }
        }
        let Next { wait, job } = result.unwrap_or_else(|_| after(ROUND_RETRY_MAX));
        self.is_job_running |= job.is_some();
        Next { wait: wait.min((start + self.interval()).since(self.now())), job }
    }

    /// Uploads what no member has uploaded yet, before this member stops. Blocks on the store.
    pub fn last_round(mut self) {
        if let Err(error) = self.upload_rest() {
            tracing::warn!(%error, "failed to back up the last entries before stopping");
        }
    }

    fn upload_rest(&mut self) -> io::Result<()> {
        let Found::Own(timeline, mut head) = self.finder.find(&mut self.context)? else {
            return Ok(());
        };
        let end = self.context.durable_sample()?;
        while let Some(next) = log::extend(&mut self.context, timeline, &head, end)?
            && next.link != head.link
        {
            head = Head { member: self.context.source.node.ids().1.get(), ..next };
            head.write(&*self.context.store, timeline)?;
        }
        Ok(())
    }

    fn try_round(&mut self) -> io::Result<Next> {
        match self.finder.find(&mut self.context)? {
            Found::Own(timeline, head) => self.upload_or_stand_by(timeline, head),
            Found::Lost(timeline, head) => self.bridge(timeline, head),
            Found::Unknown(head) => {
                let wait = self.interval() * UNKNOWN_INTERVALS + self.stagger();
                match self.wait_for_change(Some(head), |_| wait) {
                    Some(wait) => Ok(after(wait)),
                    None => self.start_timeline("the WAL lacks the newest backup's last entry"),
                }
            }
            Found::Nothing => {
                let wait = self.interval().min(START_STAGGER_MAX) * self.rank();
                match self.wait_for_change(None, |_| wait) {
                    Some(wait) if self.requested.is_empty() => Ok(after(wait)),
                    _ => self.start_timeline("no timeline belongs to this history"),
                }
            }
        }
    }

    fn start_timeline(&mut self, reason: &str) -> io::Result<Next> {
        self.finder.start_root(&mut self.context, None, 0)?;
        tracing::info!(reason, "started a backup timeline");
        Ok(after(Duration::ZERO))
    }

    /// Leaves a gap, unless another member uploads the entries that this one lacks.
    fn bridge(&mut self, timeline: Timeline, head: Head) -> io::Result<Next> {
        self.observe(timeline, &head);
        let is_alone = self.context.source.node.view().cluster.members().count() == 1;
        let wait = self.interval() * GAP_INTERVALS + self.stagger();
        let wait = self.wait_for_change(Some(head), |_| wait);
        if let Some(wait) = wait.filter(|_| !is_alone && self.requested.is_empty()) {
            return Ok(after(wait));
        }
        self.finder.start_root(&mut self.context, Some(timeline), head.time_ms)?;
        tracing::warn!(%timeline, "last-backed-up-revision" = head.revision,
            "the WAL no longer has the entries after the backup; leaving a gap until a new full backup");
        Ok(after(Duration::ZERO))
    }

    fn upload_or_stand_by(&mut self, timeline: Timeline, head: Head) -> io::Result<Next> {
        self.observe(timeline, &head);
        let (interval, stagger) = (self.interval(), self.stagger());
        let me = self.context.source.node.ids().1.get();
        let is_urgent = self.full.is_some() || !self.requested.is_empty() && !self.is_job_running;
        if head.member != me && !is_urgent {
            // Less than two intervals after the last upload. An old head that has just changed
            // belongs to a member with a backlog.
            let wait = |age| (interval * 3 / 2).saturating_sub(age).max(interval / 2) + stagger;
            if let Some(wait) = self.wait_for_change(Some(head), wait) {
                // The other member does the jobs now.
                self.errors.retain(|kind, _| kind.is_none());
                return Ok(after(wait));
            }
        }
        let start_ms = self.context.source.time_ms();
        let is_current = self.context.linearize();
        let end = self.context.durable_sample()?;
        let Some(mut next) = log::extend(&mut self.context, timeline, &head, end)? else {
            return self.bridge(timeline, head);
        };
        if !is_current && !is_urgent && next.link == head.link {
            // A member without a quorum leaves the head to one that has news.
            return Ok(after(interval));
        }
        let is_complete = next.applied >= end.index;
        next.member = me;
        if is_complete {
            next.time_ms = next.time_ms.max(if is_current { start_ms } else { 0 });
            self.add_results(timeline, &mut next);
        }
        next.write(&*self.context.store, timeline)?;
        if head.member != me {
            tracing::info!(%timeline, "previous-member-id" = %types::MemberId(head.member),
                reason = if is_urgent { "a full backup was requested" } else { "its uploads stopped" },
                "took over the backup");
        }
        self.finder.adopt(timeline, next.link);
        self.observe(timeline, &next);
        if !is_complete {
            return Ok(after(Duration::ZERO));
        }
        // Before a caller of `backup now` reads the status.
        self.report(None, None);
        if self.schedule.take_repair(&next) {
            self.report(Some(Kind::Check), None);
        }
        self.settle_results(&next);
        Ok(Next { wait: interval, job: self.next_job(timeline, next) })
    }

    /// Results of a job that began before the head's root are of no use to it.
    fn add_results(&self, timeline: Timeline, head: &mut Head) {
        let covered = head.root..=head.applied;
        let full = self.full.filter(|(of, it)| *of == timeline && covered.contains(&it.link.index));
        head.full = head.full.max(full.map(|(_, full)| full));
        let hash = self.hash.filter(|(of, it)| *of == timeline && covered.contains(&it.index));
        let hashes = head.hash.into_iter().chain(hash.map(|(_, hash)| hash));
        // A hash before the full snapshot may be out of reach after retention.
        let is_reachable =
            |hash: &StateHash| head.full.is_some_and(|it| it.link.index <= hash.index);
        head.hash = hashes.filter(is_reachable).max_by_key(|hash| hash.index);
    }

    fn settle_results(&mut self, head: &Head) {
        self.hash = None;
        let Some((_, full)) = self.full.take() else { return };
        if head.full >= Some(full) {
            self.is_expiry_due = !self.context.source.settings.retention.is_zero();
            respond(&mut self.started, &Ok(()));
        } else {
            self.requested.append(&mut self.started);
        }
    }

    fn next_job(&mut self, timeline: Timeline, head: Head) -> Option<Job> {
        let source = &self.context.source;
        let due = self.schedule.full_due(&source.settings, &head, self.now(), source.time_ms());
        let cause = due.filter(|_| self.requested.is_empty());
        let is_hashed = head.hash.is_some_and(|hash| hash.index >= head.link.index);
        let kind = if self.is_job_running {
            return None;
        } else if self.requested.is_empty() && std::mem::take(&mut self.is_expiry_due) {
            Kind::Expire
        } else if !self.requested.is_empty() || cause.is_some() {
            self.started.append(&mut self.requested);
            Kind::Full
        } else if head.full.is_some() && self.schedule.is_check_due(self.now()) {
            Kind::Check
        } else if head.full.is_some() && !is_hashed && self.now() >= self.hash_at {
            Kind::Hash
        } else {
            return None;
        };
        Some(Job { kind, timeline, head, cause })
    }

    /// The time left until `head` has been unchanged for `wait(its age when it was first read)`.
    fn wait_for_change(
        &mut self,
        head: Option<Head>,
        wait: impl Fn(Duration) -> Duration,
    ) -> Option<Duration> {
        let (now, now_ms) = (self.now(), self.context.source.time_ms());
        let age = Duration::from_millis(now_ms.saturating_sub(head.map_or(0, |it| it.time_ms)));
        let seen =
            self.seen.filter(|seen| seen.head == head).unwrap_or(Seen { head, at: now, age });
        self.seen = Some(seen);
        Some((seen.at + wait(seen.age)).since(now)).filter(|left| !left.is_zero())
    }

    fn observe(&mut self, timeline: Timeline, head: &Head) {
        self.context.source.marks().forget_through(head.link.index);
        self.context.source.status().observe(timeline, head);
    }

    /// Rounds are frequent, so only the first of their failures in a row is logged.
    fn report(&mut self, kind: Option<Kind>, error: Option<String>) {
        let had_failed = self.errors.remove(&kind).is_some();
        match &error {
            Some(error) if !had_failed || kind.is_some() => {
                tracing::warn!(error, "backup failed; retrying");
            }
            None if had_failed => tracing::info!("backup recovered from its failure"),
            _ => {}
        }
        let mut status = self.context.source.status();
        status.failures += u64::from(error.is_some());
        self.errors.extend(error.map(|error| (kind, error)));
        status.error = self.errors.values().next().cloned();
    }

    /// How many members have a lower ID.
    fn rank(&self) -> u32 {
        let node = &self.context.source.node;
        node.view().cluster.members().filter(|member| member.id < node.ids().1).count() as u32
    }

    /// Keeps members that wait for the same head from acting at once.
    fn stagger(&self) -> Duration {
        self.interval() / 8 * self.rank()
    }

    fn interval(&self) -> Duration {
        self.context.source.settings.log_interval
    }

    fn now(&self) -> Monotonic {
        self.context.source.clock.now()
    }
}

const fn after(wait: Duration) -> Next {
    Next { wait, job: None }
}

fn respond(callers: &mut Vec<Reply>, outcome: &Result<(), String>) {
    // A caller may have left.
    callers.drain(..).for_each(|reply| _ = reply.send(outcome.clone()));
}
