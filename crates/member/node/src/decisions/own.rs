//! Collects this member's own state, for the core and for its peers.

use fitness::{Own, Status};
use proto::outage::Outage;

use super::Decisions;

impl Decisions {
    pub(super) fn own(&self) -> Own {
        let raft = self.state.raft_status();
        let history_outage = self.context.fence().own().outage();
        Own {
            settings: self.settings,
            is_voter: self.state.view().cluster.voters().any(|voter| voter.id == self.settings.id),
            leads_in: raft.is_leader.then_some(raft.term),
            committed: raft.committed,
            applied: self.state.applied(),
            outage: self.context.outages().current(),
            is_stopping: self.lifecycle.is_stopping(),
            data: self.agreement.admission(),
            is_superseded: history_outage == Some(Outage::Superseded),
            has_log_conflict: history_outage == Some(Outage::LogConflict),
            disk: self.disk.disk_state(),
            alarms: self.disk.alarm_state(),
            ..Own::default()
        }
    }

    /// The response to a peer's poll.
    pub(crate) fn status(&self) -> Status {
        let view = self.state.view();
        let resync = self.context.signals().conclusions().resync;
        let others = view.cluster.members().map(|it| it.id).filter(|id| *id != self.settings.id);
        self.own().status(resync, others.filter(|id| self.is_connected(*id)))
    }
}
