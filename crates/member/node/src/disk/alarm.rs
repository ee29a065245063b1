//! Raises NOSPACE, and disarms an alarm that was raised for lack of disk space once room returns.
//!
//! An alarm does not carry its cause, so the member records the index of its own entry in
//! `member/disk-alarm`. Any later entry for the same alarm voids that attribution: the alarm was
//! disarmed, or it now is the quota's or an operator's.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use data_dir::state_file::{self, StateFile, StateFiles};
use proto::etcdserverpb::AlarmType;
use proto::etcdserverpb::alarm_request::AlarmAction;
use tokio::sync::Mutex;
use types::{Index, MemberId, locked};

use super::DiskGuard;
use crate::pipeline::own_proposals::{AlarmChange, log_exceeded_quota};
use crate::state::Standing;

/// The free space that storing the alarm needs.
const ALARM_BYTES: u64 = 256 << 10;

const NO_ATTRIBUTION: u64 = 0;
/// The alarm was proposed, with an unknown outcome.
const PROPOSED: u64 = u64::MAX;

/// The disk guard's attribution of this member's NOSPACE alarm to the disk.
#[derive(Default)]
pub(super) struct Attribution {
    /// The index of the entry that raised the alarm, [`PROPOSED`] or [`NO_ATTRIBUTION`].
    index: AtomicU64,
    /// The value in the file, once it is read. Locked while the guard raises or disarms the alarm.
    stored: Mutex<Option<u64>>,
}

impl DiskGuard {
    pub(super) fn is_alarm_active(&self) -> bool {
        self.state.view().alarms.is_active(AlarmType::Nospace)
    }

    /// The last entry that raised any member's NOSPACE alarm, of those applied since the start.
    #[must_use]
    pub fn alarm_raised_at(&self) -> Index {
        self.space().alarm_raised_at()
    }

    /// Raises the NOSPACE alarm for this member's quota, and waits until it is applied or has
    /// failed. Only an operator disarms it.
    pub async fn raise_no_space(&self) {
        self.shared.attribution.index.store(NO_ATTRIBUTION, Relaxed);
        if !self.state.view().alarms.is_raised_by(self.context.member_id(), AlarmType::Nospace) {
            log_exceeded_quota(&self.context);
            self.propose_alarm(AlarmAction::Activate).await;
        }
    }

    /// Raises the alarm for lack of disk space.
    pub(crate) async fn raise_alarm(&self) {
        let attribution = &self.shared.attribution;
        let stored = &mut *attribution.stored.lock().await;
        if self.is_alarm_active()
            || locked(&self.shared.volumes).iter().any(|volume| volume.available < ALARM_BYTES)
        {
            return;
        }

        tracing::warn!("raising the NOSPACE alarm, because no quorum of voters has disk space");
        // The attribution is stored before the proposal, so that the alarm's cause is known after a
        // crash.
        attribution.index.store(PROPOSED, Relaxed);
        if let Some(error) = self.store_attribution(stored).await {
            tracing::warn!(%error, "failed to record the alarm's cause; retrying");
        }

        if let Some(index) = self.propose_alarm(AlarmAction::Activate).await {
            // Fails if the quota has taken over.
            let _ = attribution.index.compare_exchange(PROPOSED, index.get(), Relaxed, Relaxed);
            self.store_attribution(stored).await;
        }
    }

    /// The alarms and this member's attribution, for the core.
    pub(crate) fn alarm_state(&self) -> fitness::Alarms {
        let view = self.state.view();
        let attribution = &self.shared.attribution;
        let has_attribution = self.refresh_attribution();
        let no_space = view.alarms.of_kind(AlarmType::Nospace.into());
        let is_unsynced = |stored: &Option<u64>| *stored != Some(attribution.index.load(Relaxed));
        fitness::Alarms {
            is_corrupt: view.alarms.is_active(AlarmType::Corrupt),
            no_space: no_space.iter().map(|alarm| MemberId(alarm.member_id)).collect(),
            raised_at: self.alarm_raised_at(),
            has_attribution,
            is_attribution_unsynced: attribution
                .stored
                .try_lock()
                .is_ok_and(|stored| is_unsynced(&stored)),
        }
    }

    /// Whether the alarm is active, and the other voters' disks leave no quorum with room.
    pub(super) async fn are_others_full(&self) -> bool {
        let signals = self.context.signals();
        while self.is_alarm_active() && !self.lifecycle.is_stopping() {
            if let Some(are_full) = signals.conclusions().are_others_full {
                return are_full;
            }
            let _ = self.context.timeout(self.context.settings().election, signals.stepped()).await;
        }
        false
    }

    /// Drops an attribution that has become void. Returns whether one is left.
    fn refresh_attribution(&self) -> bool {
        let index = &self.shared.attribution.index;
        let changed_at = self.space().alarm_changed_at().get();
        let drop_if_void = |attributed| (attributed < changed_at).then_some(NO_ATTRIBUTION);
        match index.fetch_update(Relaxed, Relaxed, drop_if_void) {
            Ok(_dropped) => false,
            Err(kept) => kept != NO_ATTRIBUTION,
        }
    }

    /// Disarms the alarm that `owner` had attributed to its disk at the applied index
    /// `attributed_at`.
    pub(crate) async fn disarm_abandoned(&self, owner: MemberId, attributed_at: Index) {
        if !self.context.settings().quota.has_room(self.state.sizes().size(), 1) {
            return;
        }

        // An entry that is not applied here yet may have raised the alarm again.
        let is_current = self.raft.linearize().await.is_ok();
        if is_current && self.alarm_raised_at() <= attributed_at {
            tracing::warn!("alarm-member-id" = %owner,
                "disarming the NOSPACE alarm of a member that lacked disk space and is down or removed");
            let change = AlarmChange::no_space(AlarmAction::Deactivate, owner);
            // After a failure, the core tries again.
            let _ = self.raft.propose_alarm(change).await;
        }
    }

    /// Disarms the alarm that [`raise_alarm`](Self::raise_alarm) raised, in this run or an earlier
    /// one.
    pub(crate) async fn disarm_alarm(&self) {
        let _stored = self.shared.attribution.stored.lock().await;

        // A member that stores no entries would wait for the result in vain.
        if self.space().standing() == Standing::Paused && self.refresh_attribution() {
            tracing::warn!("disarming the NOSPACE alarm, because the other voters have room");
            let change = AlarmChange::no_space(AlarmAction::Deactivate, self.context.member_id());
            return change.propose_and_forget(&self.context, &self.queues);
        }

        // An entry that is not applied here yet may have voided the attribution.
        if self.raft.linearize().await.is_err() {
            return;
        }
        let has_attribution = self.refresh_attribution();
        if !has_attribution {
            return;
        }

        // A database at its quota still needs the alarm, which then is an operator's to disarm.
        if self.context.settings().quota.has_room(self.state.sizes().size(), 1) {
            tracing::warn!("disarming the NOSPACE alarm, because a quorum has disk space again");
            if self.propose_alarm(AlarmAction::Deactivate).await.is_none() {
                return;
            }
        }
        self.shared.attribution.index.store(NO_ATTRIBUTION, Relaxed);
    }

    /// Returns the entry's index once it is applied.
    async fn propose_alarm(&self, action: AlarmAction) -> Option<Index> {
        let verb = if action == AlarmAction::Activate { "raise" } else { "disarm" };
        let change = AlarmChange::no_space(action, self.context.member_id());
        let applied = self.raft.propose_alarm(change).await;
        applied
            .inspect_err(|error| tracing::warn!(%error, "failed to {verb} the NOSPACE alarm"))
            .ok()
    }

    fn state_files(&self) -> StateFiles<'_> {
        self.shared.paths.state_files(self.context.disk())
    }

    /// Reads the file after a start, and later brings it up to date. The core repeats a failure.
    pub(crate) async fn sync_attribution(&self) {
        let attribution = &self.shared.attribution;
        let guard = self.clone();
        let stored = &mut *attribution.stored.lock().await;
        if stored.is_some() {
            self.store_attribution(stored).await;
            return;
        }

        let read = move || guard.state_files().numbers(StateFile::DiskAlarm);
        let index = match self.context.blocking(read).await {
            Some(Ok(numbers)) => numbers.map_or(NO_ATTRIBUTION, |[index]| index),
            Some(Err(error)) => {
                tracing::error!(%error, "the index of this member's disk alarm is unknown");
                if !error.is_malformed() {
                    return;
                }
                PROPOSED
            }
            None => return,
        };
        *stored = Some(index);
        attribution.index.fetch_max(index, Relaxed);
    }

    /// Brings the file up to date, or returns why that failed.
    async fn store_attribution(&self, stored: &mut Option<u64>) -> Option<state_file::Error> {
        let index = self.shared.attribution.index.load(Relaxed);
        if *stored == Some(index) {
            return None;
        }

        let guard = self.clone();
        let write = move || {
            guard.context.write_gate().run(|| match index {
                NO_ATTRIBUTION => guard.state_files().remove(StateFile::DiskAlarm),
                _ => guard.state_files().write_numbers(StateFile::DiskAlarm, &[index]),
            })
        };
        let written = self.context.blocking(write).await.flatten()?;
        if written.is_ok() {
            *stored = Some(index);
        }
        written.err()
    }
}
