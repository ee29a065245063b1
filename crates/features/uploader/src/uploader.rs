//! The driver of a round: it reads the head, lets `role` decide, and does the I/O.

use std::cell::RefCell;
use std::io;
use std::time::Duration;

use backup::layout::{Ages, Head, Ledger, NeededFull, Reason, Timeline};
use backup::store::BackupStore;
use env::Monotonic;
use proto::outage::Outage;

use super::clock::BEHIND_MS_MAX;
use super::encryption::{Encryption, START_POLL, change_of_keys};
use super::heartbeat::Heartbeat;
use super::job::Kind;
use super::jobs::{Jobs, Reply};
use super::last_timeline::LastTimeline;
use super::marks::Sample;
use super::pending::{Logs, Pending};
use super::role::{Facts, Mode, Outcome, RETRY_MAX, Role, Step};
use super::timeline::{Finder, Found};
use super::{Context, Done, Job, Source, log};

/// What follows a round.
pub struct Next {
    /// The time until the next round. A finished job or a request may start it earlier.
    pub wait: Duration,
    /// Work whose result goes to [`Uploader::finish`].
    pub job: Option<Job>,
}

/// One member's part in the backup.
pub struct Uploader {
    context: Context,
    finder: Finder,
    encryption: Encryption,
    role: Role,
    pending: Pending,
    jobs: Jobs,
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
            encryption: Encryption::default(),
            role: Role::default(),
            pending: Pending::default(),
            jobs: Jobs::default(),
        }
    }

    /// Requests a full snapshot of a state that is not older than the call.
    pub fn request_full(&mut self, reply: Reply) {
        self.jobs.request_full(reply);
    }

    /// Takes the result of the job that a round returned.
    pub fn finish(&mut self, done: Done) {
        let source = &self.context.source;
        source.status().report(self.jobs.running.map(|(kind, ..)| kind), done.error.clone());

        let size = source.node.maintenance().sizes().referenced();
        self.jobs.finish(&source.settings, done, &mut self.pending, source.clock.now(), size);
    }

    /// Does what is due. Blocks on the store.
    pub fn round(&mut self) -> Next {
        let start = self.context.source.clock.now();
        let end = start + self.context.source.settings.log_interval;
        let mut own = None;
        let result = self.read_facts(start).and_then(|read| {
            let Some((found, facts)) = read else { return Ok(after(START_POLL)) };
            own = found.own();
            self.act(found, &facts)
        });

        match &result {
            Ok(_) => self.context.source.status().report(None, None),
            Err(error) => self.fail_round(error.to_string()),
        }
        // Objects expire even after a failed round, because a full store needs the room.
        let Next { wait, job } = result.unwrap_or_else(|_| Next {
            wait: RETRY_MAX,
            job: own.and_then(|own| self.expiry_job(own)),
        });
        Next { wait: wait.min(end.since(self.context.source.clock.now())), job }
    }

    /// Records why a round has failed, and tells the callers that wait for it.
    pub(crate) fn fail_round(&mut self, error: String) {
        self.context.source.status().report(None, Some(error.clone()));
        self.role.record_failure();
        self.jobs.fail_requests(error);
    }

    pub(crate) fn has_last_round_failed(&self) -> bool {
        self.context.source.status().errors.contains_key(&None)
    }

    /// Uploads what no member has uploaded yet, before this member stops. Blocks on the store.
    pub fn last_round(mut self) {
        if let Err(error) = self.upload_rest() {
            tracing::warn!(%error, "failed to back up the last entries before stopping");
        }
    }

    fn upload_rest(&mut self) -> io::Result<()> {
        let (Found::Own(timeline, head), _) = self.find()? else { return Ok(()) };
        // Other keys or other data would need a full snapshot, for which there is no time.
        let source = &self.context.source;
        let keys = change_of_keys(&source.settings.recipients, &head, &self.finder.ledger);
        let is_replaced = head.root <= source.node.agreement().resynced_at().get();
        if keys == Some(Reason::ChangedKeys) || is_replaced {
            return Ok(());
        }

        let mut stored = head.link;
        let mut head = self.own_head(timeline, head);
        let end = self.context.durable_sample()?;
        while let Some((next, log)) =
            log::extend(&mut self.context, timeline, &head, end, &|_, _| Ok(()))?
            && next.link != stored
        {
            self.pending.count_log(log, &self.finder.ledger);
            head = Head { heartbeats: 0, ..next };
            self.write_head(timeline, &head)?;
            stored = head.link;
        }
        Ok(())
    }

    /// Reads the head, and learns the time and the ages from it. Also returns whether this member's
    /// clock is better than that of the head's writer.
    fn find(&mut self) -> io::Result<(Found, bool)> {
        self.context.source.check_trusted().inspect_err(|_| self.pending.discard_data())?;

        let start = self.context.source.reading();
        let found = self.finder.find(&mut self.context)?;
        let is_foreign = found.own().map(|(_, head)| head.member != self.context.source.member());
        let stamp = self.finder.ledger.clock.zip(is_foreign);
        if let Some((timeline, head)) = found.own() {
            self.observe(timeline, &head);
        }
        Ok((found, self.context.source.reconcile_clock(start, stamp)))
    }

    /// `None` during a new member's start, which is no failure.
    fn read_facts(&mut self, start: Monotonic) -> io::Result<Option<(Found, Facts)>> {
        let is_requested = self.jobs.is_requested();
        if self.context.source.node.outages().has(Outage::Unconfirmed) && !is_requested {
            return Ok(None);
        }

        let (found, has_better_clock) = self.find()?;
        let permission = self.encryption.permission(&self.context, &self.finder, found)?;

        let source = &self.context.source;
        let member = source.member();
        let cluster = &source.node.view().cluster;
        let facts = Facts {
            start,
            now: source.clock.now(),
            now_ms: source.time_ms(),
            interval: source.settings.log_interval,
            member,
            rank: cluster.members().filter(|it| it.id.get() < member).count() as u32,
            is_alone: cluster.members().count() == 1,
            resynced_at: source.node.agreement().resynced_at().get(),
            permission,
            duty: found.own().and_then(|own| self.duty(own, has_better_clock)),
            is_requested,
            is_invited: self.finder.ledger.is_inviting(),
        };
        Ok(Some((found, facts)))
    }

    /// Why this member takes over from an uploader that works, if it does.
    fn duty(&self, own: (Timeline, Head), has_better_clock: bool) -> Option<&'static str> {
        let (timeline, head) = own;
        let source = &self.context.source;
        let is_plain = !self.finder.ledger.is_encrypted(&head);
        let knows_predecessor = self.finder.predecessor(&self.context, timeline).is_some();
        let duties = [
            (self.has_full_waiting(), "a full backup was requested or has finished"),
            (is_plain && source.settings.recipients.encrypts(), "it does not encrypt"),
            (
                knows_predecessor && head.continues.is_none(),
                "it does not know which timeline this one continues",
            ),
            (source.node.disk_guard().awaits_backup(), "this member must trim its WAL"),
            (has_better_clock, "its clock has jumped"),
        ];
        duties.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
    }

    fn act(&mut self, found: Found, facts: &Facts) -> io::Result<Next> {
        match self.role.decide(found, facts) {
            Step::StandBy(time) => {
                // Another member does the jobs now.
                self.context.source.status().errors.retain(|kind, _| kind.is_none());
                return Ok(after(time));
            }
            Step::Probe(time) => {
                self.encryption.declare(&self.context)?;
                self.role.record_probe(self.context.source.clock.now());
                return Ok(after(time));
            }
            Step::Upload(timeline, head, mode) => return self.upload(timeline, head, mode, facts),
            Step::Gap(timeline, head, reason) => {
                let prepared = self.prepare(timeline, head);
                let ages = self.jobs.retention.ages(&head, facts.now);
                self.finder.start_root(&mut self.context, Some((timeline, prepared)), ages)?;
                tracing::warn!(%timeline, "last-backed-up-revision" = prepared.revision,
                    "{reason}; leaving a gap until a new full backup");
            }
            Step::NewTimeline(reason) => {
                self.finder.start_root(&mut self.context, None, Ages::default())?;
                tracing::info!(reason, "started a backup timeline");
            }
        }
        Ok(after(Duration::ZERO))
    }

    /// Uploads the next log and then the head, which must name only objects that are stored.
    fn upload(
        &mut self,
        timeline: Timeline,
        found: Head,
        mode: Mode,
        facts: &Facts,
    ) -> io::Result<Next> {
        // `facts.now_ms` precedes the read index, and the sample follows it. So on a current member,
        // `end` includes every entry that was committed by then.
        let is_current = self.context.linearize();
        let end = self.context.durable_sample()?;

        // Other members take over after twice as long.
        let slow_at = facts.start + facts.interval / 4;
        let own = self.own_head(timeline, found);
        let may_write = !self.role.has_log_failed;
        let mut heartbeat =
            Heartbeat { found, own, mode, may_write, due: slow_at, has_given_way: false };
        let uploaded = self.upload_log(timeline, &mut heartbeat, end, facts);
        if heartbeat.has_given_way {
            tracing::info!(%timeline, "left the backup to another member that uploads it");
            return Ok(after(Duration::ZERO));
        }
        let Some(mut next) = uploaded? else {
            return self.act(Found::Lost(timeline, found), facts);
        };
        if !is_current && !self.has_full_waiting() && next.link == found.link {
            // A member without a quorum leaves the head to one that has news.
            return Ok(after(facts.interval));
        }

        // A backlog takes several logs, and only the head after the last one may state the round's
        // time and take the jobs' results.
        let is_complete = next.applied >= end.index;
        let is_slow = is_current && self.context.source.clock.now() >= slow_at;
        next.heartbeats = if is_slow { heartbeat.own.heartbeats.wrapping_add(1) } else { 0 };
        if is_complete {
            if is_current {
                next.time_ms = next.time_ms.max(facts.now_ms);
            }
            self.pending.add_results(timeline, &mut next);
        }
        self.write_head(timeline, &next)?;
        if found.member != facts.member {
            let reason = match mode {
                Mode::Regular => "its uploads stopped",
                Mode::Invited => "the uploader is slow",
                Mode::Required(reason) => reason,
            };
            tracing::info!(%timeline, "previous-member-id" = %types::MemberId(found.member), reason,
                "took over the backup");
        }

        // Only a stored head may release the WAL and the samples, and show in the status.
        self.finder.adopt(timeline, next.link);
        self.observe(timeline, &next);
        if !is_complete {
            return Ok(after(Duration::ZERO));
        }

        self.settle(&next);
        let is_due = is_current && self.context.close_tail(next.link, end.entry());
        let wait = if is_due { Duration::ZERO } else { facts.interval };
        Ok(Next { wait, job: self.next_job((timeline, next)) })
    }

    /// Uploads the next log with heartbeats, and remembers it until a head names it.
    fn upload_log(
        &mut self,
        timeline: Timeline,
        heartbeat: &mut Heartbeat,
        end: Sample,
        facts: &Facts,
    ) -> io::Result<Option<Head>> {
        let Heartbeat { found, own, mode, .. } = *heartbeat;
        // While the store refuses the head, every member tries to take over. Only the head's last
        // writer adds further logs, which a restore finds in the listing.
        if own.link != found.link && own.member != found.member {
            return Ok(Some(own));
        }

        let start = self.context.source.clock.now();
        let ledger = self.ledger_for(&own);
        let shared = RefCell::new(&mut *heartbeat);
        let mut uploaded = log::extend(&mut self.context, timeline, &own, end, &|source, store| {
            tick(source, store, timeline, &mut shared.borrow_mut(), &ledger)
        });
        if mode == Mode::Invited && uploaded.is_ok() {
            // The slow member may have finished since the last tick.
            heartbeat.due = start;
            let Context { source, store, .. } = &self.context;
            uploaded = tick(source, &**store, timeline, heartbeat, &ledger).and(uploaded);
        }

        let outcome = match &uploaded {
            Ok(Some(_)) => Outcome::Finished,
            Err(_) if !heartbeat.has_given_way => Outcome::Failed,
            _ => Outcome::Abandoned,
        };
        self.role.record_log(facts, mode, outcome, self.context.source.clock.now().since(start));

        let Some((end, log)) = uploaded? else { return Ok(None) };
        self.pending.count_log(log, &self.finder.ledger);
        self.pending.logs =
            (end.link != found.link).then_some(Logs { timeline, after: found.link, end });
        Ok(Some(end))
    }

    /// Ends the errors and the requests that a stored head settles.
    fn settle(&mut self, head: &Head) {
        // Clear the errors before responding: a caller of `backup now` reads the status next.
        self.context.source.status().report(None, None);
        if self.jobs.schedule.take_repair(head) {
            self.context.source.status().report(Some(Kind::Check), None);
        }
        if let Some(full) = self.pending.settle() {
            self.jobs.settle_full(head.full >= Some(full));
        }
    }

    /// Whether a full snapshot waits to start or to be named. It needs a head from this member.
    const fn has_full_waiting(&self) -> bool {
        self.pending.full.is_some() || (self.jobs.is_requested() && self.jobs.running.is_none())
    }

    /// The head that this member's next log extends.
    fn own_head(&mut self, timeline: Timeline, found: Head) -> Head {
        let head = self.pending.with_logs(timeline, found);
        Head { member: self.context.source.member(), ..self.prepare(timeline, head) }
    }

    /// Corrects a head for this member's use. Notes in the ledger if a full snapshot must follow.
    fn prepare(&mut self, timeline: Timeline, mut head: Head) -> Head {
        head.continues = head.continues.or(self.finder.predecessor(&self.context, timeline));

        let source = &self.context.source;
        let mut reason = change_of_keys(&source.settings.recipients, &head, &self.finder.ledger);
        let now_ms = source.time_ms();
        if head.time_ms > now_ms + BEHIND_MS_MAX {
            // Otherwise all entries would get that time, until the clock reaches it.
            let age = source.status().point.age(source.clock.now(), now_ms);
            let age = age + source.settings.log_interval;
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
        self.pending.log_sum = None;
        Ok(())
    }

    /// The ledger that this member writes with `head`.
    fn ledger_for(&mut self, head: &Head) -> Ledger {
        let source = &self.context.source;
        let mut ledger = self.finder.ledger.clone();
        ledger.keys = Some(source.settings.recipients.fingerprint());
        ledger.restored = ledger.restored.take().max(source.settings.restored.clone());
        ledger.clock = Some(source.stamp(ledger.clock));
        ledger.ages = self.jobs.retention.ages(head, source.clock.now());
        ledger.invites_takeover = self.role.invites_takeover();

        self.pending.add_to_ledger(head, &mut ledger, source.time_ms());
        if let Some(full) = head.full {
            ledger.gaps.close(full);
        }
        ledger.gaps.expire(source.settings.retention, source.time_ms());
        ledger
    }

    fn expiry_job(&mut self, own: (Timeline, Head)) -> Option<Job> {
        let source = &self.context.source;
        let wall_ms = source.time_ms().min(source.clock.wall().unix_millis());
        self.jobs.expiry(&source.settings, own, source.clock.now(), wall_ms)
    }

    fn next_job(&mut self, own: (Timeline, Head)) -> Option<Job> {
        if let Some(job) = self.expiry_job(own) {
            return Some(job);
        }

        let source = &self.context.source;
        let now = source.clock.now();
        let full_age = source.status().full.age(now, source.time_ms());
        let job = self.jobs.next(&source.settings, own, &self.finder.ledger, now, full_age)?;
        if job.kind == Kind::Full {
            self.pending.log_sum_at_full = self.finder.ledger.logs;
        }
        Some(job)
    }

    /// Passes a stored head on to all that depend on it.
    fn observe(&mut self, timeline: Timeline, head: &Head) {
        let source = &self.context.source;
        let ledger = &self.finder.ledger;
        self.pending.with_logs(timeline, *head);
        source.node.disk_guard().keep_wal_from(types::Index(head.link.index), head.full.is_some());
        source.marks().forget_through(head.link.index);
        if head.full.is_some() {
            self.finder.last_timeline.record(source, timeline, head, ledger.witness);
        }

        let now = source.clock.now();
        self.jobs.retention.observe(timeline, &ledger.ages, now);
        let mut status = source.status();
        status.observe(timeline, head, now);
        status.observe_ledger(&source.settings.recipients.fingerprint(), head, ledger);
    }
}

/// Sends a heartbeat if one is due. Fails only if the log must give way to another member's: a
/// failure of the store is no reason to discard what the log has sent.
fn tick(
    source: &Source,
    store: &dyn BackupStore,
    timeline: Timeline,
    heartbeat: &mut Heartbeat,
    ledger: &Ledger,
) -> io::Result<()> {
    let now = source.clock.now();
    if now < heartbeat.due {
        return Ok(());
    }
    heartbeat.due = now + source.settings.log_interval;

    if let Ok(stored) = Head::read(store, timeline)
        && let Some(head) = heartbeat.beat(stored)
        && source.check_trusted().is_ok()
    {
        let clock = Some(source.stamp(ledger.clock));
        let _ = head.write_with_ledger(store, timeline, &Ledger { clock, ..ledger.clone() });
    }
    if heartbeat.has_given_way {
        return Err(io::Error::other("another member uploads the backup"));
    }
    Ok(())
}

const fn after(wait: Duration) -> Next {
    Next { wait, job: None }
}
