//! Raises NOSPACE for lack of disk space, and disarms it when room returns.
//!
//! If all members fill together, the first that finds too few others with room raises the alarm,
//! while all still have most of their reserves.
//!
//! Invariants: the alarm is raised only if so many voters report a nearly full disk that the others
//! are no quorum; it is disarmed only if its member has recorded that cause, and no entry has
//! raised NOSPACE since.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use types::{Index, MemberId};

use crate::action::{Action, Job, Standing};
use crate::reason::Reason;
use crate::status::Status;
use crate::step::{FAST_POLL, SLOW_POLL, Since, Step, Survey};

/// The time between two polls while entries arrive at a nearly full disk, or puts wait for it.
const BUSY_POLL: Duration = Duration::from_millis(50);
/// How long room must last. A member that has just started overestimates it.
const ROOM_STEADY: Duration = Duration::from_secs(1);
/// The least time between two starts of the same job.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, Default)]
pub(crate) struct AlarmRules {
    /// Since when the disk has been nearly full, with its free pages released.
    nearly_full: Since,
    /// Since when an alarm or this member's attribution has existed.
    active: Since,
    /// Since when no NOSPACE alarm has existed.
    inactive: Since,
    /// Since when there has been enough room to disarm this member's alarm.
    room: Since,
    /// The compaction whose pages were released last.
    released: Option<i64>,
    /// `Disk::appended_bytes` at the previous step.
    appended_bytes: u64,
    /// Until then, the peers are polled every [`BUSY_POLL`].
    busy_until: Monotonic,
    /// A put has been held back during this shortage, and no alarm is raised yet.
    has_demand: bool,
    next_disarm: Monotonic,
    /// The applied index at which each peer last attributed its alarm to its disk.
    attributions: BTreeMap<MemberId, Index>,
    /// The jobs that have started within [`RETRY_INTERVAL`].
    recent: Vec<(Job, Monotonic)>,
}

impl AlarmRules {
    pub(crate) fn step(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        let own = step.own;
        self.recent.retain(|(_, at)| now.since(*at) < RETRY_INTERVAL);
        if own.settings.guards_disk && own.alarms.is_attribution_unsynced {
            self.start(step, Job::SyncAttribution);
        }

        // Pages that a compaction has freed may avert the alarm, so `raise` waits for this job.
        if own.disk.standing != Standing::Room && self.released != Some(own.disk.compacted) {
            let has_started = self.start(step, Job::ReleasePages);
            if has_started {
                self.released = Some(own.disk.compacted);
            }
        }
        self.raise(step);

        self.attributions.retain(|owner, _| own.alarms.no_space.contains(owner));
        let is_active = !own.alarms.no_space.is_empty() || own.alarms.has_attribution;
        let Some(since) = self.active.update(now, is_active) else {
            self.room = Since::default();
            return;
        };

        // A peer that was seen full counts as full until it reports room or goes down.
        step.poll_every(FAST_POLL);
        let peers = step.survey(since);
        let are_others_full = !peers.can_spare(peers.last_seen_full());
        step.conclusions.are_others_full = peers.is_complete().then_some(are_others_full);
        let is_full = own.is_voter && own.disk.standing != Standing::Room;
        if !peers.can_spare(peers.last_seen_full() + usize::from(is_full)) {
            step.explain(Reason::NoQuorumHasRoom);
        }

        if own.settings.guards_disk {
            self.disarm_own(step, peers);
            self.disarm_abandoned(step, peers);
        }
    }

    /// Decides whether a nearly full member is in the minority, and raises the alarm if not.
    fn raise(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        let own = step.own;
        let disk = &step.own.disk;

        let inactive_since = self.inactive.update(now, own.alarms.no_space.is_empty());
        let is_nearly_full = !matches!(disk.standing, Standing::Room | Standing::Paused);
        self.has_demand =
            (self.has_demand || disk.has_demand) && is_nearly_full && inactive_since.is_some();
        let has_appended = self.appended_bytes != disk.appended_bytes;
        self.appended_bytes = disk.appended_bytes;
        if disk.has_demand || has_appended {
            self.busy_until = now + 2 * BUSY_POLL;
        }

        let is_due = is_nearly_full
            && step.peers.voter_count > 0
            && self.released == Some(disk.compacted)
            && !step.is_running(|job| *job == Job::ReleasePages);
        let Some(since) = self.nearly_full.update(now, is_due) else { return };
        step.poll_every(if now < self.busy_until { BUSY_POLL } else { SLOW_POLL });

        // Statuses from before a disarm must not raise the alarm again.
        let peers = step.survey(since.max(inactive_since.unwrap_or(since)));
        let has_quorum = |full| peers.can_spare(full + usize::from(own.is_voter));
        // A failed poll does not show that a full peer has found room.
        let is_unrefuted =
            disk.standing == Standing::Majority && !has_quorum(peers.last_seen_full());
        let verdict = if !has_quorum(peers.surely(|status| !status.space.has_room)) {
            Standing::Majority
        } else if peers.is_complete() && !is_unrefuted {
            Standing::Minority
        } else {
            return;
        };
        if verdict != disk.standing {
            step.actions.push(Action::Standing(verdict));
            return;
        }

        // Without other members, nothing grows until a client tries to write.
        let grows = self.has_demand || peers.voter_count > 1;
        if verdict == Standing::Majority && own.is_voter && inactive_since.is_some() && grows {
            self.start(step, Job::RaiseAlarm);
        }
    }

    /// Disarms the alarm that this member has attributed to its disk, once a quorum has had room
    /// for a while.
    fn disarm_own(&mut self, step: &mut Step<'_>, peers: Survey<'_>) {
        let now = step.now;
        let own = step.own;
        // While its own disk is low, this member needs a quorum of the others that takes writes.
        let has_room = if own.disk.is_low {
            peers.surely(Status::takes_writes) >= peers.quorum()
        } else {
            step.conclusions.are_others_full == Some(false)
        };
        let Some(since) = self.room.update(now, own.alarms.has_attribution && has_room) else {
            self.next_disarm = now;
            return;
        };

        // A paused member cannot see the result, so it repeats the request ever more rarely.
        let is_due = own.disk.standing != Standing::Paused || now >= self.next_disarm;
        if now.since(since) >= ROOM_STEADY && is_due {
            let has_started = self.start(step, Job::DisarmAlarm);
            if has_started {
                self.next_disarm = now + now.since(since);
            }
        }
    }

    /// Disarms the alarm of a member that has attributed it to its disk, and is now down or
    /// removed.
    fn disarm_abandoned(&mut self, step: &mut Step<'_>, peers: Survey<'_>) {
        let own = step.own;
        let has_room = own.is_voter && own.disk.standing == Standing::Room;
        let with_room = peers.surely(Status::takes_writes) + usize::from(has_room);
        let has_quorum = with_room >= peers.quorum();

        for &owner in own.alarms.no_space.iter().filter(|owner| **owner != own.settings.id) {
            let peer = peers.all.iter().find(|peer| peer.id == owner);
            if let Some(report) = peer.and_then(|peer| peers.report(peer)) {
                if report.status.space.is_alarm_attributed {
                    self.attributions.insert(owner, report.applied);
                } else {
                    self.attributions.remove(&owner);
                }
            }

            // A removed owner needs no quorum with room: if the shortage outlasts the removal, a
            // remaining voter raises an alarm of its own.
            let is_abandoned = match peer {
                Some(peer) => !peer.is_connected && has_quorum,
                None => true,
            };
            // An alarm that was raised after the attribution may have another cause.
            if is_abandoned
                && let Some(&index) = self.attributions.get(&owner)
                && own.alarms.raised_at <= index
            {
                self.start(step, Job::DisarmAbandoned(owner, index));
            }
        }
    }

    /// Starts a job. Returns `false` if it is running, or must wait because it may have just
    /// failed.
    fn start(&mut self, step: &mut Step<'_>, job: Job) -> bool {
        let is_recent = self.recent.iter().any(|(other, _)| *other == job);
        if is_recent {
            return false;
        }

        let has_started = step.start(job);
        if has_started {
            self.recent.push((job, step.now));
        }
        has_started
    }
}
