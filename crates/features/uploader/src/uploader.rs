//! The uploader's rounds, and when a member stands by, takes over or starts a job.
//!
//! Members coordinate through the head alone. Its writer rewrites it every log interval, also while
//! the cluster is idle or a log is slow, and the others take over when it stops changing, or on its
//! offer (`handover`). There is no lock: two uploaders at once only repeat each other's work.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use backup::StateHash;
use backup::layout::{
    Ages, Checksum, Head, Ledger, Link, LogSum, NeededFull, Object, Reason, StoredFull, Timeline,
};
use env::Monotonic;
use proto::outage::Outage;
use tokio::sync::oneshot;

use super::check::{Check, Checked};
use super::clock::BEHIND_MS_MAX;
use super::encryption::{Consent, Declaration, JoinWait, consent_to_plaintext};
use super::handover::{self, Handover, Transfer};
use super::heartbeat::{Heartbeat, slow_after};
use super::job::Kind;
use super::last_timeline::LastTimeline;
use super::log::Unrecorded;
use super::marks::Sample;
use super::retention::{Expiry, Retention};
use super::schedule::Schedule;
use super::source::Tail;
use super::timeline::{Finder, Found};
use super::{Context, Done, Job, log};

/// The longest wait after a failed round.
const ROUND_RETRY_MAX: Duration = Duration::from_secs(5);
/// How many log intervals a slow uploader has for its next heartbeat.
const HEARTBEAT_INTERVALS: u32 = 2;
/// How many log intervals another member has to upload entries that this member's WAL lacks.
const GAP_INTERVALS: u32 = 3;
/// The same for a timeline that may be another history's. Longer, so that a member that knows the
/// timeline continues it first.
const UNKNOWN_INTERVALS: u32 = 6;
/// The most that each member with a lower ID adds to the wait before starting a timeline.
const START_STAGGER_MAX: Duration = Duration::from_secs(1);
/// How long other members have to declare encryption before a plain timeline starts: a retry of
/// their round and this margin, but at least the minimum.
const DECLARATION_MARGIN: Duration = Duration::from_secs(1);
const DECLARATION_WAIT_MIN: Duration = Duration::from_secs(3);
/// The time between rounds that wait for other members to start.
const START_POLL: Duration = Duration::from_millis(500);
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
    running_job: Option<Kind>,
    /// The results of jobs, and the logs, that are not in the head yet.
    full: Option<(Timeline, Object, Checksum)>,
    hash: Option<(Timeline, StateHash)>,
    checked: Option<Checked>,
    unrecorded: Option<Unrecorded>,
    log_sum: Option<LogSum>,
    /// The ledger's sum when the last full snapshot started. That snapshot replaces those logs.
    log_sum_at_full: Option<LogSum>,
    /// Whether this member's last log failed, and no other member has uploaded since.
    has_log_failed: bool,
    handover: Handover,
    round_started: Monotonic,
    retention: Retention,
    /// The head that this round tries to extend. Its objects expire even if that fails.
    attempted: Option<(Timeline, Head)>,
    declaration: Declaration,
    join_wait: JoinWait,
    /// Whether the last round found the member's timeline, and whether that was ever encrypted.
    had_timeline: bool,
    was_encrypted: bool,
    has_better_clock: bool,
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
        // A store that has never worked must not make the WAL grow.
        if !LastTimeline::may_exist(&context.source) {
            context.source.node.disk_guard().keep_no_backlog();
        }

        Self {
            context,
            finder: Finder::default(),
            seen: None,
            errors: BTreeMap::new(),
            running_job: None,
            full: None,
            hash: None,
            checked: None,
            unrecorded: None,
            log_sum: None,
            log_sum_at_full: None,
            has_log_failed: false,
            handover: Handover::default(),
            round_started: Monotonic(0),
            retention: Retention::default(),
            attempted: None,
            declaration: Declaration::default(),
            join_wait: JoinWait::default(),
            had_timeline: false,
            was_encrypted: false,
            has_better_clock: false,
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
        let Done { kind, timeline, full, hash, cause, checked, expired, error } = done;
        self.running_job = None;
        if let Some((full, checksum)) = full {
            self.full = Some((timeline, full, checksum));
        }
        if let Some(hash) = hash {
            self.hash = Some((timeline, hash));
        }

        let now = self.now();
        let settings = &self.context.source.settings;
        match (kind, full) {
            (Kind::Full, Some(_)) => self.schedule.full_uploaded(settings, cause, now),
            (Kind::Full, None) => {
                self.schedule.full_failed(settings, now);
                respond(&mut self.started, &Err(error.clone().unwrap_or_default()));
            }
            (Kind::Check, _) => {
                self.schedule.checked(settings, checked.as_ref(), now);
                self.checked = checked;
            }
            (Kind::Expire, _) => self.retention.finish(&self.context.source, expired),
            (Kind::Hash, _) => {}
        }

        // Other jobs may be more frequent than hashes, and must not put them off.
        if matches!(kind, Kind::Full | Kind::Hash) {
            let size = self.context.source.node.maintenance().sizes().referenced();
            let hash_interval = Duration::from_secs(size / HASHED_BYTES_PER_SECOND);
            self.hash_at = now + hash_interval.max(self.interval());
        }
        self.report(Some(kind), error);
    }

    /// Does what is due. Blocks on the store.
    pub fn round(&mut self) -> Next {
        let start = self.now();
        self.round_started = start;
        let result = self.try_round();
        match &result {
            Ok(_) => self.report(None, None),
            Err(error) => self.fail_round(error.to_string()),
        }

        // Objects expire even after a failed round, because a full store needs the room.
        let attempted = self.attempted.take();
        let Next { wait, job } = result.unwrap_or_else(|_| Next {
            wait: ROUND_RETRY_MAX,
            job: attempted.and_then(|(timeline, head)| self.expiry_job(timeline, head)),
        });
        if let Some(job) = &job {
            self.running_job = Some(job.kind);
        }
        Next { wait: wait.min((start + self.interval()).since(self.now())), job }
    }

    /// Records why a round has failed, and tells the callers that wait for it.
    pub(crate) fn fail_round(&mut self, error: String) {
        self.report(None, Some(error.clone()));
        // Other members had no chance to change the head either.
        self.seen = None;

        let outcome = Err(error);
        respond(&mut self.requested, &outcome);
        if self.running_job.is_none() {
            respond(&mut self.started, &outcome);
        }
    }

    pub(crate) fn has_last_round_failed(&self) -> bool {
        self.errors.contains_key(&None)
    }

    /// Uploads what no member has uploaded yet, before this member stops. Blocks on the store.
    pub fn last_round(mut self) {
        if let Err(error) = self.upload_rest() {
            tracing::warn!(%error, "failed to back up the last entries before stopping");
        }
    }

    fn upload_rest(&mut self) -> io::Result<()> {
        let Found::Own(timeline, head) = self.find()? else {
            return Ok(());
        };
        // Other keys or other data would need a full snapshot, for which there is no time.
        if self.change_of_keys(&head) == Some(Reason::ChangedKeys) || self.is_replaced(&head) {
            return Ok(());
        }

        let mut stored = head.link;
        let mut head = self.prepare(timeline, self.with_unrecorded(timeline, head));
        let end = self.context.durable_sample()?;
        while let Some(next) = self.extend(timeline, &head, end, None)?
            && next.link != stored
        {
            head = Head { member: self.context.source.node.ids().1.get(), heartbeats: 0, ..next };
            self.write_head(timeline, &head)?;
            stored = head.link;
        }
        Ok(())
    }

    /// Reads the head, and learns the time and the ages from it.
    fn find(&mut self) -> io::Result<Found> {
        // The results of earlier work may hold the doubted data, so no head may name them.
        if let Err(error) = self.context.source.check_trusted() {
            self.full = None;
            self.hash = None;
            self.unrecorded = None;
            return Err(error);
        }

        let start = self.context.source.reading();
        let found = self.finder.find(&mut self.context)?;
        let mut stamp = None;
        if let Found::Own(timeline, head) | Found::Lost(timeline, head) = &found {
            let is_foreign = head.member != self.context.source.node.ids().1.get();
            stamp = self.finder.ledger.clock.map(|stamp| (stamp, is_foreign));
            self.was_encrypted |= self.finder.ledger.is_encrypted(head);
            self.had_timeline = true;
            self.observe(*timeline, head);
        } else if self.had_timeline {
            self.had_timeline = false;
            // The declaration may have been removed with the timeline.
            self.declaration = Declaration::default();
        }

        self.has_better_clock = self.context.source.reconcile_clock(start, stamp);
        Ok(found)
    }

    /// The time that other members still have to prevent plain uploads. Fails if one does.
    fn wait_for_consent(&mut self, found: &Found) -> io::Result<Option<Duration>> {
        // A full store must not hold up an existing timeline, whose expiry makes room.
        let declared = self.declaration.write(&self.context);
        if self.context.source.settings.recipients.encrypts() {
            return Ok(None);
        }

        let takeover = self.interval() * UNKNOWN_INTERVALS;
        if let Found::Own(_, head) | Found::Lost(_, head) = found {
            let is_agreed = !self.finder.ledger.is_encrypted(head)
                || consent_to_plaintext(&self.context, Some(head.member))? == Consent::All;
            if is_agreed {
                return Ok(None);
            }
            return Ok(self.wait_for_change(Some(*head), |_| takeover));
        }

        // A new timeline starts only after the other members have had time to declare encryption.
        let retry = self.interval().min(ROUND_RETRY_MAX) + DECLARATION_MARGIN;
        let wait = if self.was_encrypted { takeover } else { retry }.max(DECLARATION_WAIT_MIN);
        let left = wait.saturating_sub(declared?);
        let is_agreed =
            consent_to_plaintext(&self.context, None)? == Consent::All || left.is_zero();
        if let Some(encrypted) = self.finder.newest_if_encrypted(&self.context)? {
            self.join_wait.check(encrypted, self.now())?;
        }
        Ok(if is_agreed { None } else { Some(left.min(START_POLL)) })
    }

    fn try_round(&mut self) -> io::Result<Next> {
        if self.context.source.node.outages().has(Outage::Unconfirmed) && self.requested.is_empty()
        {
            // Part of a new member's start, and no failure.
            return Ok(after(START_POLL));
        }

        let found = self.find()?;
        if let Some(wait) = self.wait_for_consent(&found)? {
            return Ok(after(wait));
        }

        match found {
            Found::Own(timeline, head) | Found::Lost(timeline, head) if self.is_replaced(&head) => {
                self.leave_gap(timeline, head, "a resync replaced data that the backup may hold")
            }
            Found::Own(timeline, head) => self.upload_or_stand_by(timeline, head),
            Found::Lost(timeline, head) => self.bridge(timeline, head),
            Found::Unknown(head) => {
                let wait = self.interval() * UNKNOWN_INTERVALS + self.stagger();
                match self.wait_for_change(Some(head), |_| wait) {
                    Some(wait) => Ok(after(wait)),
                    None => self.start_timeline("the WAL lacks the newest backup's last entry"),
                }
            }
            // Members take turns by rank, so that usually only one of them starts a timeline.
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
        self.finder.start_root(&mut self.context, None, Ages::default())?;
        tracing::info!(reason, "started a backup timeline");
        Ok(after(Duration::ZERO))
    }

    /// Leaves a gap, unless another member uploads the entries that this one lacks.
    fn bridge(&mut self, timeline: Timeline, head: Head) -> io::Result<Next> {
        let is_alone = self.context.source.node.view().cluster.members().count() == 1;
        let wait = self.interval() * GAP_INTERVALS + self.stagger();
        let wait = self.wait_for_change(Some(head), |_| wait);
        if let Some(wait) = wait
            && !is_alone
            && self.requested.is_empty()
        {
            return Ok(after(wait));
        }
        self.leave_gap(timeline, head, "the WAL no longer has the entries after the backup")
    }

    /// Whether the head's logs may start from data that a resync has replaced.
    fn is_replaced(&self, head: &Head) -> bool {
        head.root <= self.context.source.node.agreement().resynced_at().get()
    }

    fn leave_gap(&mut self, timeline: Timeline, head: Head, reason: &str) -> io::Result<Next> {
        let prepared = self.prepare(timeline, head);
        let ages = self.retention.ages(&head, self.now());
        self.finder.start_root(&mut self.context, Some((timeline, prepared)), ages)?;
        tracing::warn!(%timeline, "last-backed-up-revision" = prepared.revision,
            "{reason}; leaving a gap until a new full backup");
        Ok(after(Duration::ZERO))
    }

    /// Uploads the next log and then the head, unless another member is doing that.
    fn upload_or_stand_by(&mut self, timeline: Timeline, head: Head) -> io::Result<Next> {
        let interval = self.interval();
        let me = self.context.source.node.ids().1.get();
        let had_offer = self.finder.ledger.offer.is_some();
        // A finished snapshot interrupts another member's trial only if a caller waits for it.
        let has_result = self.full.is_some() && (!had_offer || !self.started.is_empty());
        let is_urgent = has_result || (!self.requested.is_empty() && self.running_job.is_none());
        let objection = self.objection(timeline, &head);

        let may_yield = !is_urgent && objection.is_none();
        if may_yield && let Some(wait) = self.stand_by(head) {
            return Ok(after(wait));
        }

        // The time precedes the read index, and the sample follows it. So on a current member, `end`
        // includes every entry that was committed by `start_ms`.
        let start_ms = self.context.source.time_ms();
        let is_current = self.context.linearize();
        let end = self.context.durable_sample()?;

        // Upload the log first: the head must name only objects that are stored.
        let heartbeat = self.heartbeat(timeline, head, may_yield);
        let upload_started = self.now();
        let uploaded = self.upload_log(&heartbeat, end);
        if heartbeat.has_yielded.get() {
            tracing::info!(%timeline, "left the backup to another member that uploads it");
            return Ok(after(Duration::ZERO));
        }
        let Some(mut next) = uploaded? else {
            return self.bridge(timeline, head);
        };
        if !is_current && !is_urgent && next.link == head.link {
            // A member without a quorum leaves the head to one that has news.
            return Ok(after(interval));
        }

        let took = self.now().since(upload_started);
        self.update_offer(Transfer { bytes: heartbeat.stored_bytes.get(), took });

        // Write the head. A backlog takes several logs, and only the head after the last one may
        // claim `start_ms` and take the jobs' results.
        let is_complete = next.applied >= end.index;
        let is_slow = is_current && self.now().since(self.round_started) >= slow_after(interval);
        next.heartbeats = if is_slow { heartbeat.own.get().heartbeats.wrapping_add(1) } else { 0 };
        if is_complete {
            if is_current {
                next.time_ms = next.time_ms.max(start_ms);
            }
            self.add_results(timeline, &mut next);
        }
        self.write_head(timeline, &next)?;
        let has_declined = heartbeat.trial.is_some() && self.finder.ledger.offer.is_some();
        if head.member != me && !has_declined {
            let reason = if heartbeat.trial.is_some() {
                "the uploader is slow"
            } else if had_offer {
                "no member is faster"
            } else {
                "its uploads stopped"
            };
            let reason = objection.unwrap_or(reason);
            tracing::info!(%timeline, "previous-member-id" = %types::MemberId(head.member),
                reason = if is_urgent { "a full backup was requested" } else { reason },
                "took over the backup");
        }

        // Only a stored head may release the WAL and the samples, and show in the status.
        self.finder.adopt(timeline, next.link);
        self.observe(timeline, &next);
        if !is_complete {
            return Ok(after(Duration::ZERO));
        }

        // Clear the errors before responding: a caller of `backup now` reads the status next.
        self.report(None, None);
        if self.schedule.take_repair(&next) {
            self.report(Some(Kind::Check), None);
        }
        self.settle_results(&next);

        let wait = if is_current { self.close_tail(&next, end) } else { interval };
        Ok(Next { wait, job: self.next_job(timeline, next) })
    }

    /// Proposes a request if other entries follow the last one, since a log ends at a request.
    /// Returns the time until the next round, which tries again after a failure.
    fn close_tail(&mut self, head: &Head, end: Sample) -> Duration {
        // Otherwise clients that only log in and read would keep the WAL from being purged.
        let Tail { has_member_change, has_login } = self.context.tail(head.link, end.entry());
        let is_closed =
            (has_member_change || has_login) && self.context.propose_unique_request().is_ok();
        // An automatic restore must know the voters.
        if is_closed && has_member_change { Duration::ZERO } else { self.interval() }
    }

    /// The time for which this member still leaves the head to the others.
    fn stand_by(&mut self, head: Head) -> Option<Duration> {
        let interval = self.interval();
        let stagger = self.stagger();
        let is_own = head.member == self.context.source.node.ids().1.get();
        if !is_own && self.seen.is_some_and(|seen| seen.head != Some(head)) {
            self.has_log_failed = false;
        }
        if let Some(offer) = &self.finder.ledger.offer {
            let wait = handover::wait_during(offer, &self.context.source, &head) + stagger;
            return self.wait_for_change(Some(head), |_| wait);
        }
        if is_own {
            return None;
        }

        // Less than two intervals after the last upload. An old head that has just changed
        // belongs to a member with a backlog.
        let wait = |age| match head.heartbeats {
            0 => (interval * 3 / 2).saturating_sub(age).max(interval / 2) + stagger,
            _ => interval * HEARTBEAT_INTERVALS + stagger,
        };
        let left = self.wait_for_change(Some(head), wait)?;
        // The other member does the jobs now.
        self.errors.retain(|kind, _| kind.is_none());
        Some(left)
    }

    fn update_offer(&mut self, log: Transfer) {
        // A requested snapshot starts in this round, even during an offer.
        let has_full = self.running_job == Some(Kind::Full)
            || self.full.is_some()
            || !self.requested.is_empty();
        let tried = self.finder.ledger.offer.take();
        self.finder.ledger.offer = self.handover.finish(&self.context.source, tried, log, has_full);
    }

    fn heartbeat(&mut self, timeline: Timeline, found: Head, may_yield: bool) -> Heartbeat {
        let mut own = self.prepare(timeline, self.with_unrecorded(timeline, found));
        own.member = self.context.source.node.ids().1.get();

        let offer = &mut self.finder.ledger.offer;
        // Other members may be about to take the offer, so they must see this log at once.
        let delay = if offer.is_some() {
            Duration::ZERO
        } else {
            slow_after(self.context.source.settings.log_interval)
        };
        let trial = self.handover.start(&self.context.source, offer, may_yield);
        Heartbeat {
            timeline,
            found,
            own: Cell::new(own),
            ledger: self.ledger_for(&own),
            due: Cell::new(self.round_started + delay),
            may_yield,
            may_write: !self.has_log_failed,
            has_yielded: Cell::new(false),
            trial,
            has_trial_expired: Cell::new(false),
            stored_bytes: Cell::new(0),
        }
    }

    /// Uploads the next log, and remembers it until a head names it.
    fn upload_log(&mut self, heartbeat: &Heartbeat, end: Sample) -> io::Result<Option<Head>> {
        let Heartbeat { timeline, found, .. } = *heartbeat;
        let last = heartbeat.own.get();
        // While the store refuses the head, every member tries to take over. Only the head's last
        // writer adds further logs, which a restore finds in the listing.
        if last.link != found.link && last.member != found.member {
            return Ok(Some(last));
        }

        let uploaded = self.extend(timeline, &last, end, Some(heartbeat));
        if heartbeat.has_trial_expired.get() {
            return Ok(Some(last));
        }
        self.has_log_failed = uploaded.is_err() && !heartbeat.has_yielded.get();
        if let Ok(Some(end)) = uploaded
            && end.link != found.link
        {
            self.unrecorded = Some(Unrecorded { timeline, after: found.link, end });
        }
        uploaded
    }

    /// Calls [`log::extend`], and adds the log to the sum for the next head.
    fn extend(
        &mut self,
        timeline: Timeline,
        head: &Head,
        end: Sample,
        heartbeat: Option<&Heartbeat>,
    ) -> io::Result<Option<Head>> {
        let extended = log::extend(&mut self.context, timeline, head, end, heartbeat)?;
        if let Some((_, Some(log))) = extended {
            let earlier = self.log_sum_until(log.after);
            self.log_sum = Some(earlier.map_or(log, |sum| sum.followed_by(log)));
        }
        Ok(extended.map(|(next, _)| next))
    }

    fn log_sum_until(&self, link: Link) -> Option<LogSum> {
        [self.finder.ledger.logs, self.log_sum].into_iter().flatten().find(|sum| sum.until == link)
    }

    fn with_unrecorded(&self, timeline: Timeline, head: Head) -> Head {
        self.unrecorded.and_then(|logs| logs.added_to(timeline, head)).unwrap_or(head)
    }

    /// Why this member takes over from an uploader that works, if it does.
    fn objection(&self, timeline: Timeline, head: &Head) -> Option<&'static str> {
        let encrypts = self.context.source.settings.recipients.encrypts();
        if encrypts && !self.finder.ledger.is_encrypted(head) {
            Some("it does not encrypt")
        } else if head.continues.is_none()
            && self.finder.predecessor(&self.context, timeline).is_some()
        {
            Some("it does not know which timeline this one continues")
        } else if self.context.source.node.disk_guard().awaits_backup() {
            Some("this member must trim its WAL")
        } else {
            self.has_better_clock.then_some("its clock has jumped")
        }
    }

    fn change_of_keys(&self, head: &Head) -> Option<Reason> {
        let ledger = &self.finder.ledger;
        let own = &self.context.source.settings.recipients;
        match &ledger.keys {
            Some(keys) => (*keys != own.fingerprint()).then_some(Reason::ChangedKeys),
            None if ledger.is_encrypted(head) != own.encrypts() => Some(Reason::ChangedKeys),
            None => own.encrypts().then_some(Reason::UnknownKeys),
        }
    }

    /// The head that this member extends. Notes in the ledger if a full snapshot must follow.
    fn prepare(&mut self, timeline: Timeline, mut head: Head) -> Head {
        self.attempted = Some((timeline, head));
        head.continues = head.continues.or(self.finder.predecessor(&self.context, timeline));

        let source = &self.context.source;
        let mut reason = self.change_of_keys(&head);
        let now_ms = source.time_ms();
        if head.time_ms > now_ms + BEHIND_MS_MAX {
            // Otherwise all entries would get that time, until the clock reaches it.
            let age = source.status().point.age(self.now(), now_ms) + self.interval();
            head.time_ms = now_ms.saturating_sub(age.as_millis() as u64);
            reason = reason.or(Some(Reason::Clock));
        }

        let needed = &mut self.finder.ledger.needed_full;
        if let Some(reason) = reason {
            let reason = needed.map_or(reason, |earlier| earlier.reason.max(reason));
            *needed = Some(NeededFull { index: head.link.index, reason });
        }
        head
    }

    fn write_head(&mut self, timeline: Timeline, head: &Head) -> io::Result<()> {
        self.finder.ledger = self.ledger_for(head);
        head.write_with_ledger(&*self.context.store, timeline, &self.finder.ledger)?;
        self.log_sum = None;
        Ok(())
    }

    /// The ledger that this member writes with `head`.
    fn ledger_for(&mut self, head: &Head) -> Ledger {
        let source = &self.context.source;
        let mut ledger = self.finder.ledger.clone();
        // This member's own snapshot meets a need up to its index, unless it is dated in the
        // future.
        let own_full = self.full.filter(|(_, full, _)| head.full == Some(*full));
        let is_dated = |full: Object| full.time_ms <= source.time_ms() + BEHIND_MS_MAX;
        let serves = |needed: &mut NeededFull| {
            own_full.is_some_and(|(_, it, _)| it.link.index >= needed.index && is_dated(it))
        };
        ledger.needed_full.take_if(serves);

        ledger.keys = Some(source.settings.recipients.fingerprint());
        ledger.restored = ledger.restored.take().max(source.settings.restored.clone());
        ledger.clock = Some(source.stamp(ledger.clock));
        ledger.ages = self.retention.ages(head, source.clock.now());

        ledger.logs = self.log_sum_until(head.link);
        if let Some(checked) = &self.checked {
            checked.record(head, &mut ledger);
        }
        if let Some((_, full, checksum)) = own_full {
            ledger.add_stored(StoredFull { of: full.id(), checksum, corrupt: false });
            if let Some(replaced) = self.log_sum_at_full {
                ledger.logs = ledger.logs.map(|sum| sum.without(replaced));
            }
        }
        if let Some(full) = head.full {
            ledger.gaps.close(full);
        }
        ledger.gaps.expire(source.settings.retention, source.time_ms());
        ledger
    }

    /// Results of a job that began before the head's root are of no use to it.
    fn add_results(&self, timeline: Timeline, head: &mut Head) {
        let covered = head.root..=head.applied;
        let full =
            self.full.filter(|(of, it, _)| *of == timeline && covered.contains(&it.link.index));
        // At the same index the new one wins, even if the clock was set back.
        head.full = head
            .full
            .into_iter()
            .chain(full.map(|(_, full, _)| full))
            .max_by_key(|it| it.link.index);

        let hash = self.hash.filter(|(of, it)| *of == timeline && covered.contains(&it.index));
        let hashes = head.hash.into_iter().chain(hash.map(|(_, hash)| hash));
        // A hash before the full snapshot may be out of reach after retention.
        let is_reachable =
            |hash: &StateHash| head.full.is_some_and(|it| it.link.index <= hash.index);
        head.hash = hashes.filter(is_reachable).max_by_key(|hash| hash.index);
    }

    fn settle_results(&mut self, head: &Head) {
        self.hash = None;
        self.checked = None;
        let Some((_, full, _)) = self.full.take() else { return };
        if head.full >= Some(full) {
            respond(&mut self.started, &Ok(()));
        } else {
            self.requested.append(&mut self.started);
        }
    }

    fn expiry_job(&mut self, timeline: Timeline, head: Head) -> Option<Job> {
        if self.running_job.is_some() || !self.requested.is_empty() {
            return None;
        }
        let expiry = self.retention.due(&self.context.source, &head)?;
        Some(Job {
            kind: Kind::Expire,
            timeline,
            head,
            cause: None,
            expiry,
            check: Check::default(),
        })
    }

    fn next_job(&mut self, timeline: Timeline, head: Head) -> Option<Job> {
        if self.finder.ledger.offer.is_some() && self.requested.is_empty() {
            return None;
        }
        if let Some(job) = self.expiry_job(timeline, head) {
            return Some(job);
        }

        let source = &self.context.source;
        let needed = self.finder.ledger.needed_full;
        let age = source.status().full.age(self.now(), source.time_ms());
        let due = self.schedule.full_due(&source.settings, &head, self.now(), age, needed);
        // A requested snapshot has no cause, so it does not change the backoff of extra snapshots.
        let cause = if self.requested.is_empty() { due } else { None };
        let is_hashed = head.hash.is_some_and(|hash| hash.index >= head.link.index);
        let ledger = &self.finder.ledger;
        let reads_full = head.full.is_some_and(|full| self.schedule.must_read(full, ledger));

        if self.running_job.is_some() {
            return None;
        }
        let kind = if !self.requested.is_empty() || cause.is_some() {
            self.started.append(&mut self.requested);
            self.log_sum_at_full = ledger.logs;
            Kind::Full
        } else if head.full.is_some() && self.schedule.is_check_due(self.now(), reads_full) {
            Kind::Check
        } else if head.full.is_some() && !is_hashed && self.now() >= self.hash_at {
            Kind::Hash
        } else {
            return None;
        };
        let check = Check { stored: ledger.stored.clone(), logs: ledger.logs, reads_full };
        Some(Job { kind, timeline, head, cause, expiry: Expiry::default(), check })
    }

    /// The time left until `head` has been unchanged for `wait(its age when it was first read)`.
    fn wait_for_change(
        &mut self,
        head: Option<Head>,
        wait: impl Fn(Duration) -> Duration,
    ) -> Option<Duration> {
        let now = self.now();
        let now_ms = self.context.source.time_ms();
        let age = Duration::from_millis(now_ms.saturating_sub(head.map_or(0, |it| it.time_ms)));
        let seen =
            self.seen.filter(|seen| seen.head == head).unwrap_or(Seen { head, at: now, age });
        self.seen = Some(seen);
        Some((seen.at + wait(seen.age)).since(now)).filter(|left| !left.is_zero())
    }

    fn observe(&mut self, timeline: Timeline, head: &Head) {
        self.unrecorded.take_if(|logs| logs.added_to(timeline, *head).is_none());
        let disk_guard = self.context.source.node.disk_guard();
        disk_guard.keep_wal_from(types::Index(head.link.index), head.full.is_some());
        self.context.source.marks().forget_through(head.link.index);
        if head.full.is_some() {
            let witness = self.finder.ledger.witness;
            self.finder.last_timeline.record(&self.context.source, timeline, head, witness);
        }

        let source = &self.context.source;
        let ledger = &self.finder.ledger;
        let now = self.now();
        self.retention.observe(timeline, &ledger.ages, now);
        let mut status = source.status();
        status.observe(timeline, head, now);
        status.restored.clone_from(&ledger.restored);
        status.gaps.clone_from(&ledger.gaps);
        status.observe_keys(&source.settings.recipients.fingerprint(), head, ledger);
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
