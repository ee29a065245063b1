//! What the audit log learns from proposals: the member's own changes, and a revoked lease's keys.

use audit::{Call, Fields, Guard};
use proto::etcdserverpb::InternalRaftRequest;
use proto::etcdserverpb::alarm_request::AlarmAction;
use service::Caller;
use types::LeaseId;

use super::RaftClient;

impl RaftClient {
    /// Completes the description of the caller's call. Without one, the proposal is the member's
    /// own, and gets a new call if it is a change that a client could request too.
    pub(super) fn audit(&self, caller: &Caller, request: &InternalRaftRequest) -> Option<Guard> {
        let log = self.context.audit().get()?;
        let begin = |method, describe: &dyn Fn(&mut Fields<'_>)| {
            let guard = Call::begin(log, method, "", "");
            guard.call().describe(|fields| describe(fields.logged(true)));
            Some(guard)
        };
        if let Some(call) = &caller.audit {
            let lease = request.lease_revoke.as_ref()?.id;
            call.describe(|fields| self.list_keys(fields, lease));
            None
        } else if let Some(revoke) = &request.lease_revoke {
            begin("LeaseExpire", &|fields| self.list_keys(fields.lease(revoke.id), revoke.id))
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

    fn list_keys(&self, fields: &mut Fields<'_>, lease: i64) {
        for key in self.state.view().leases.keys(LeaseId(lease)) {
            fields.key("delete", key, b"");
        }
    }
}
