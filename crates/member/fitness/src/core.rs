//! Runs the rules in order, and decides the outages and the pause of the lease clock.

use std::time::Duration;

use env::Monotonic;
use proto::outage::Outage;

use crate::action::{Action, Conclusions, Job};
use crate::alarm::AlarmRules;
use crate::disk::{DiskOutage, Window};
use crate::input::{Own, Peer};
use crate::reason::Reason;
use crate::resync::ResyncOrder;
use crate::step::{FAST_POLL, Since, Step};
use crate::succession::Succession;

/// How long etcd's hash checks get to raise CORRUPT for a member that differs.
const CORRUPT_ALARM_WAIT: Duration = Duration::from_secs(30);

/// The memory of one member's decisions. It is lost at a restart.
#[derive(Clone, Debug, Default)]
pub struct Core {
    has_stepped: bool,
    /// The outages that the core has set.
    outages: Vec<Outage>,
    running: Vec<Job>,
    conclusions: Conclusions,
    interval: Option<Duration>,
    differs_without_alarm: Since,
    leads_out_of_service: Since,
    alarm: AlarmRules,
    disk: DiskOutage,
    window: Window,
    resync: ResyncOrder,
    succession: Succession,
}

impl Core {
    /// Decides what to do now. Call it when an input has changed, when a job has finished, and after
    /// [`interval`](Self::interval). `peers` are all other members.
    pub fn step(&mut self, now: Monotonic, own: &Own, peers: &[Peer]) -> Vec<Action> {
        let mut running = std::mem::take(&mut self.running);
        let mut step = Step::new(now, own, peers, &mut running);

        // The succession reads the outages that this step has set, and the polls come last, because
        // every rule can request them.
        self.outages(&mut step);
        self.alarm.step(&mut step);
        self.window.step(&mut step);
        self.succession.step(&mut step, &self.outages);
        self.pause_leases(&mut step);
        step.start_polls();

        let Step { actions, conclusions, interval, .. } = step;
        self.conclusions = conclusions;
        self.interval = interval;
        self.running = running;
        self.has_stepped = true;
        actions
    }

    /// Records the end of a job. Only a hand-over and a catch-up need their result.
    pub fn finish(&mut self, now: Monotonic, job: Job, has_succeeded: bool) {
        self.running.retain(|running| *running != job);
        match job {
            Job::HandOver(..) => self.succession.on_transfer(now, has_succeeded),
            Job::CatchUp => self.disk.on_catch_up(now, has_succeeded),
            _ => {}
        }
    }

    /// The results of the last step.
    #[must_use]
    pub const fn conclusions(&self) -> &Conclusions {
        &self.conclusions
    }

    /// The longest time until the next step.
    #[must_use]
    pub fn interval(&self) -> Duration {
        self.interval.unwrap_or(FAST_POLL).clamp(Duration::from_millis(1), FAST_POLL)
    }

    /// Starts and ends the outages that the core controls.
    fn outages(&mut self, step: &mut Step<'_>) {
        // The lack of a majority is the reason until one has outvoted this member.
        let is_excluded = self.step_divergence(step);
        let is_diverged = step.own.data.is_diverged();

        // Each row: the outage, whether it applies now, and the reason to report while it does.
        let mut outages = [
            (Outage::Repairing, self.resync.step(step), None),
            (Outage::Superseded, step.own.is_superseded, None),
            (Outage::LogConflict, step.own.has_log_conflict, None),
            (Outage::Diverged, is_excluded && is_diverged, Some(Reason::Diverged)),
            (Outage::NoMajority, is_excluded && !is_diverged, Some(Reason::NoMajority)),
            (Outage::DiskFull, self.disk.step(step), Some(Reason::DiskFull)),
            (Outage::Unconfirmed, step.own.data.is_unconfirmed(), Some(Reason::Unconfirmed)),
        ];

        // Starts go before ends, so that the member does not serve between two outages.
        outages.sort_by_key(|(_, applies, _)| !applies);
        for (outage, applies, reason) in outages {
            if applies != self.outages.contains(&outage) {
                self.outages.retain(|other| *other != outage);
                if applies {
                    self.outages.push(outage);
                }
                step.actions.push(Action::Outage(outage, applies));
            }
            if applies && let Some(reason) = reason {
                step.explain(reason);
            }
        }
    }

    /// Returns whether the outage `diverged` or `no_majority` applies. With etcd's hash checks on,
    /// they first get time to raise a CORRUPT alarm, which then replaces the outage.
    fn step_divergence(&mut self, step: &mut Step<'_>) -> bool {
        let own = step.own;
        let lacks_alarm = own.differs() && !own.alarms.is_corrupt;
        self.differs_without_alarm.update(step.now, lacks_alarm);
        let has_waited = self.differs_without_alarm.has_lasted(step.now, CORRUPT_ALARM_WAIT);
        // A restart does not begin the wait again.
        let is_due = has_waited || (lacks_alarm && !self.has_stepped);

        let is_out =
            self.outages.iter().any(|it| matches!(it, Outage::Diverged | Outage::NoMajority));
        if is_due || !own.settings.has_hash_checks || is_out {
            return own.differs();
        }
        if lacks_alarm {
            step.explain(Reason::AwaitsCorruptAlarm);
        }
        false
    }

    /// Stops the lease clock while this leader and all other voters are out of service. A voter
    /// that is down forwards no renewal, so it counts as out of service.
    fn pause_leases(&mut self, step: &mut Step<'_>) {
        // The other voters disconnect from a removed leader, and go on serving. It cannot commit the
        // expiry of a lease without them.
        let is_removed = step.own.outage == Some(Outage::Removed)
            && step.peers.all.iter().any(|peer| peer.is_voter);
        let applies = step.own.leads_in.is_some() && step.own.outage.is_some() && !is_removed;
        let Some(since) = self.leads_out_of_service.update(step.now, applies) else { return };

        step.poll_every(FAST_POLL);
        let peers = step.survey(since);
        // An unknown status neither starts nor ends the pause.
        let serving = if self.conclusions.pauses_leases() {
            peers.surely(|it| it.space.is_serving)
        } else {
            peers.possibly(|it| it.space.is_serving)
        };
        if serving == 0 {
            step.explain(Reason::NoVoterServes);
        }
    }
}
