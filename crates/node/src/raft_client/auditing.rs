//! The audit log's calls for the member's own proposals.

use audit::{Call, Fields, Guard};
use proto::etcdserverpb::InternalRaftRequest;
use proto::etcdserverpb::alarm_request::AlarmAction;
use service::Caller;

use super::RaftClient;

impl RaftClient {
    /// Begins a call for a proposal that has none, and so is the member's own, if it is a change
    /// that a client could request too.
    pub(super) fn audit(&self, caller: &Caller, request: &InternalRaftRequest) -> Option<Guard> {
        let log = self.context.audit().get().filter(|_| caller.audit.is_none())?;
        let begin = |method, describe: &dyn Fn(&mut Fields<'_>)| {
            let guard = Call::begin(log, method, "", "");
            guard.call().describe(|fields| describe(fields.logged(true)));
            Some(guard)
        };
        if let Some(revoke) = &request.lease_revoke {
            begin("LeaseExpire", &|fields| _ = fields.lease(revoke.id))
        } else if let Some(compaction) = &request.compaction {
            begin("Compact", &|fields| _ = fields.value("compact_revision", compaction.revision))
        } else {
            let alarm = request.alarm.as_ref().filter(|it| it.action() != AlarmAction::Get)?;
            begin("Alarm", &|fields| _ = fields.alarm(alarm))
        }
    }

    /// Like [`audit`](Self::audit), for the member's proposals that bypass admission.
    pub(super) fn audit_unadmitted(&self, id: u64, request: &InternalRaftRequest) {
        if let Some(guard) = self.audit(&Caller::default(), request) {
            guard.call().proposed(id);
        }
    }
}
