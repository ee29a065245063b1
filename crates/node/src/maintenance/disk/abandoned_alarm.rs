//! Disarms NOSPACE for a member that raised it for lack of disk space, and is now down or removed.
//!
//! Invariant: an alarm is disarmed only if its member has reported that cause, and no entry has
//! raised NOSPACE since.

use std::collections::BTreeMap;

use proto::etcdserverpb::AlarmType;
use proto::etcdserverpb::alarm_request::AlarmAction;
use types::{Index, MemberId};

use super::alarm::{ROUND_INTERVAL, alarm_request};
use super::peers::Report;
use crate::maintenance::MaintenanceService;
use crate::state::Standing;

impl MaintenanceService {
    /// Follows the other members' alarms. Sends no request while there is none.
    pub(crate) async fn disarm_abandoned_alarms(self) {
        let mut claims = BTreeMap::new();
        loop {
            self.context.tick(ROUND_INTERVAL).await;
            let earlier = std::mem::take(&mut claims);
            let alarms = self.state.view().alarms.of_kind(AlarmType::Nospace.into());
            for owner in alarms.into_iter().map(|alarm| MemberId(alarm.member_id)) {
                if owner != self.context.member_id()
                    && let Some(index) =
                        self.follow_claim(owner, earlier.get(&owner).copied()).await
                {
                    claims.insert(owner, index);
                }
            }
        }
    }

    /// Takes and returns the applied index at which `owner` last reported its claim.
    async fn follow_claim(&self, owner: MemberId, claimed_at: Option<Index>) -> Option<Index> {
        let applied = self.state.applied();
        let member = self.state.view().cluster.member(owner).cloned();
        let is_due = match member {
            // If the shortage lasts, a remaining voter raises an alarm of its own.
            None => true,
            Some(member) => match self.report_of(&member).await {
                Report::Known(report) => return report.claims_alarm.then_some(applied),
                Report::Unknown => return None,
                Report::Unreachable => claimed_at.is_some() && self.has_quorum_with_room().await,
            },
        };
        let claim = || claimed_at.filter(|index| self.alarm_raised_at() <= *index);
        claim()?;
        if is_due
            && self.quota().has_room(self.sizes().size(), 1)
            && self.raft.linearize().await.is_ok()
        {
            claim()?;
            tracing::warn!("alarm-member-id" = %owner,
                "disarming the NOSPACE alarm of a member that lacked disk space and is down or removed");
            // The next round tries again.
            let _ = self.raft.propose_as_root(alarm_request(owner, AlarmAction::Deactivate)).await;
        }
        claim()
    }

    async fn has_quorum_with_room(&self) -> bool {
        let me = self.context.member_id();
        let is_voter = self.state.view().cluster.voters().any(|voter| voter.id == me);
        self.does_quorum_serve(is_voter && self.space().standing() == Standing::Room).await
    }
}
