//! The proposals that the member makes itself, and their calls in the audit log.
//!
//! `RaftClient` submits those that wait for a result. The apply driver has no `RaftClient`, so the
//! rest is here.

use audit::{Call, Fields, Guard};
use prost::Message as _;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType, InternalRaftRequest, RequestHeader};
use types::MemberId;

use super::queues::Queues;
use crate::pipeline::raft::RaftEvent;
use crate::state::Context;

/// The raising or disarming of one alarm.
#[derive(Clone, Copy)]
pub(crate) struct AlarmChange {
    pub(crate) action: AlarmAction,
    pub(crate) alarm: AlarmType,
    pub(crate) member: MemberId,
}

impl AlarmChange {
    pub(crate) const fn no_space(action: AlarmAction, member: MemberId) -> Self {
        Self { action, alarm: AlarmType::Nospace, member }
    }

    pub(crate) fn request(self) -> InternalRaftRequest {
        let alarm = AlarmRequest {
            action: self.action.into(),
            member_id: self.member.get(),
            alarm: self.alarm.into(),
        };
        InternalRaftRequest { alarm: Some(alarm), ..InternalRaftRequest::default() }
    }

    /// Queues the change for raft at once, without admission and without a result. This is for the
    /// apply driver, which must not wait, and for a member whose full disk keeps it from applying.
    pub(crate) fn propose_and_forget(self, context: &Context, queues: &Queues) {
        let id = context.next_id();
        let header = RequestHeader { id, ..RequestHeader::default() };
        let request = InternalRaftRequest { header: Some(header), ..self.request() };

        audit_unadmitted(context, id, &request);
        queues.raft().push(RaftEvent::Propose { id, data: request.encode_to_vec().into() });
    }
}

/// Logs that the quota, and not the disk, is why this member raises NOSPACE.
pub(crate) fn log_exceeded_quota(context: &Context) {
    let quota = context.settings().quota.bytes();
    tracing::warn!(
        "quota-size-bytes" = quota,
        "quota-size" = display::size(quota),
        "message exceeded backend quota; raising alarm"
    );
}

/// Begins the call for one of the member's own proposals, if it is a change that a client could
/// request too.
pub(crate) fn audit(context: &Context, request: &InternalRaftRequest) -> Option<Guard> {
    let log = context.audit().get()?;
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

/// Like [`audit`], for a proposal that bypasses admission.
pub(crate) fn audit_unadmitted(context: &Context, id: u64, request: &InternalRaftRequest) {
    if let Some(guard) = audit(context, request) {
        guard.call().proposed(id);
    }
}
