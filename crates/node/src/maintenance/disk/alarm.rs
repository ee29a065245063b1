//! Raises NOSPACE, and disarms an alarm that was raised for lack of disk space once room returns.
//!
//! An alarm does not carry its cause, so the member records the index of its own entry in
//! `member/disk-alarm`. Any later entry for the same alarm voids that claim: the alarm was disarmed,
//! or it now is the quota's or an operator's.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use backend::state_file::{self, StateFile, StateFiles};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType, InternalRaftRequest};
use tokio::sync::{Mutex, Notify};
use types::{Index, MemberId, locked};

use crate::maintenance::MaintenanceService;
use crate::state::Standing;

/// The free space that storing the alarm needs.
const ALARM_BYTES: u64 = 256 << 10;
pub(super) const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// The rounds in a row that must find room. A member that has just started overestimates it.
const ROUNDS_MIN: u32 = 2;

const NO_CLAIM: u64 = 0;
/// The alarm was proposed, with an unknown outcome.
const PROPOSED: u64 = u64::MAX;

/// The disk guard's claim to this member's NOSPACE alarm.
#[derive(Default)]
pub(super) struct Claim {
    /// The index of the entry that raised the alarm, [`PROPOSED`] or [`NO_CLAIM`].
    index: AtomicU64,
    /// The value in the file. Locked while the guard raises or disarms the alarm.
    stored: Mutex<u64>,
    made: Notify,
}

pub(super) fn alarm_request(member: MemberId, action: AlarmAction) -> InternalRaftRequest {
    let (member_id, alarm) = (member.get(), AlarmType::Nospace.into());
    let alarm = Some(AlarmRequest { action: action.into(), member_id, alarm });
    InternalRaftRequest { alarm, ..InternalRaftRequest::default() }
}

impl MaintenanceService {
    pub(super) fn is_alarm_active(&self) -> bool {
        self.state.view().alarms.is_active(AlarmType::Nospace)
    }

    /// The last entry that raised any member's NOSPACE alarm, of those applied since the start.
    #[must_use]
    pub fn alarm_raised_at(&self) -> Index {
        self.space().alarm_raised_at()
    }

    /// Raises the NOSPACE alarm for this member's quota, and waits until it is applied or has failed.
    /// Only an operator disarms it.
    pub async fn raise_no_space(&self) {
        self.disk.claim.index.store(NO_CLAIM, Relaxed);
        if !self.state.view().alarms.is_raised_by(self.context.member_id(), AlarmType::Nospace) {
            self.propose_alarm(AlarmAction::Activate).await;
        }
    }

    /// Raises the alarm for lack of disk space.
    pub(super) async fn raise_alarm(&self) {
        let claim = &self.disk.claim;
        let stored = &mut *claim.stored.lock().await;
        if self.is_alarm_active()
            || locked(&self.disk.volumes).iter().any(|volume| volume.available < ALARM_BYTES)
        {
            return;
        }
        tracing::warn!("raising the NOSPACE alarm, because no quorum of voters has disk space");
        claim.index.store(PROPOSED, Relaxed);
        if let Some(error) = self.store_claim(stored).await {
            tracing::warn!(%error, "failed to record the alarm's cause; retrying");
        }
        if let Some(index) = self.propose_alarm(AlarmAction::Activate).await {
            // Fails if the quota has taken over.
            let _ = claim.index.compare_exchange(PROPOSED, index.get(), Relaxed, Relaxed);
            self.store_claim(stored).await;
        }
        claim.made.notify_one();
    }

    /// Disarms each alarm that [`raise_alarm`](Self::raise_alarm) raised, in this run or an earlier one.
    pub(crate) async fn disarm_when_room_returns(self) {
        while !self.load_claim().await {
            self.context.sleep(ROUND_INTERVAL).await;
        }
        let (claim, mut rounds) = (&self.disk.claim, 0_u32);
        loop {
            if claim.index.load(Relaxed) == NO_CLAIM && *claim.stored.lock().await == NO_CLAIM {
                claim.made.notified().await;
                rounds = 0;
            }
            self.context.sleep(ROUND_INTERVAL).await;
            let stored = &mut *claim.stored.lock().await;
            rounds = if self.check_claim() && self.has_room_again().await { rounds + 1 } else { 0 };
            if rounds >= ROUNDS_MIN && self.space().standing() != Standing::Paused {
                self.disarm().await;
            } else if rounds >= ROUNDS_MIN && rounds.is_power_of_two() {
                // This member cannot see the result, so it repeats the request ever more rarely.
                tracing::warn!("disarming the NOSPACE alarm, because the other voters have room");
                let request = alarm_request(self.context.member_id(), AlarmAction::Deactivate);
                self.raft.propose_and_forget(request);
            }
            self.store_claim(stored).await;
        }
    }

    pub(super) fn has_claim(&self) -> bool {
        let index = self.disk.claim.index.load(Relaxed);
        index != NO_CLAIM && self.space().alarm_changed_at().get() <= index
    }

    /// Drops a claim that has become void. Returns whether one is left.
    fn check_claim(&self) -> bool {
        let index = &self.disk.claim.index;
        if self.space().alarm_changed_at().get() > index.load(Relaxed) {
            index.store(NO_CLAIM, Relaxed);
        }
        index.load(Relaxed) != NO_CLAIM
    }

    async fn has_room_again(&self) -> bool {
        let is_low = locked(&self.disk.volumes).iter().any(|volume| volume.is_low(0, true));
        if is_low { self.do_others_serve().await } else { !self.are_others_full().await }
    }

    async fn disarm(&self) {
        if self.raft.linearize().await.is_err() || !self.check_claim() {
            return;
        }
        if self.quota().has_room(self.sizes().size(), 1) {
            tracing::warn!("disarming the NOSPACE alarm, because a quorum has disk space again");
            if self.propose_alarm(AlarmAction::Deactivate).await.is_none() {
                return;
            }
        }
        self.disk.claim.index.store(NO_CLAIM, Relaxed);
    }

    /// Returns the entry's index once it is applied.
    async fn propose_alarm(&self, action: AlarmAction) -> Option<Index> {
        let verb = if action == AlarmAction::Activate { "raise" } else { "disarm" };
        let applied =
            self.raft.propose_as_root(alarm_request(self.context.member_id(), action)).await;
        let applied = applied
            .inspect_err(|error| tracing::warn!(%error, "failed to {verb} the NOSPACE alarm"));
        Some(applied.ok()?.index)
    }

    fn state_files(&self) -> StateFiles<'_> {
        self.disk.paths.state_files(self.context.disk())
    }

    /// Returns `false` if the file cannot be read.
    async fn load_claim(&self) -> bool {
        let (claim, service) = (&self.disk.claim, self.clone());
        let stored = &mut *claim.stored.lock().await;
        let read = move || service.state_files().numbers(StateFile::DiskAlarm);
        let index = match self.context.blocking(read).await {
            Some(Ok(numbers)) => numbers.map_or(NO_CLAIM, |[index]| index),
            Some(Err(error)) => {
                tracing::error!(%error, "the index of this member's disk alarm is unknown");
                if !error.is_malformed() {
                    return false;
                }
                PROPOSED
            }
            None => return false,
        };
        *stored = index;
        claim.index.fetch_max(index, Relaxed);
        true
    }

    /// Brings the file up to date, or returns why that failed. Each round tries again.
    async fn store_claim(&self, stored: &mut u64) -> Option<state_file::Error> {
        let index = Some(self.disk.claim.index.load(Relaxed)).filter(|index| index != stored)?;
        let service = self.clone();
        let write = move || match index {
            NO_CLAIM => service.state_files().remove(StateFile::DiskAlarm),
            _ => service.state_files().write_numbers(StateFile::DiskAlarm, &[index]),
        };
        self.context.blocking(write).await?.map(|()| *stored = index).err()
    }
}
