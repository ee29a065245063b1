//! Which calls a member without a leader holds back, and refuses once it counts as cut off.
//!
//! That happens before a call's first step, so a refused call has not been executed, even if it has
//! several steps, as `Lock` has.

use proto::access::is_serializable;
use proto::decode_request;
use proto::etcdserverpb::{MemberListRequest, RangeRequest, TxnRequest};
use service::{Attempt, Method, Rule, check};

use crate::Server;

/// The services whose calls are meant for the member that receives them.
const LOCAL_SERVICES: [&str; 3] =
    ["etcdserverpb.Maintenance", "grpc.health.v1.Health", "oxetcd.v1.Inspect"];

impl Server {
    /// Whether the caller may have logged in since the cut. Its token is then checked with a leader.
    pub(crate) fn has_unknown_token(&self, call: &Attempt<'_>) -> bool {
        let view = self.node.view();
        let is_known = |token| {
            let identity = self.node.tokens().identify_again(&view, token);
            identity.is_ok_and(|identity| identity.revision <= view.auth.revision())
        };
        let is_checked = view.auth.is_enabled() && call.method.rule() != Rule::Open;
        is_checked && call.caller.token.as_deref().is_some_and(|token| !is_known(token))
    }

    /// False for a malformed request, which gets its own error.
    pub(crate) fn needs_leader(&self, call: &Attempt<'_>) -> bool {
        let method = call.method;
        let request = call.request.clone();
        match method {
            Method::Range => decode_request(request).is_ok_and(|it: RangeRequest| !it.serializable),
            // The operations are counted before decoding, which would multiply their size.
            Method::Txn => {
                check::encoded_txn(&request, self.settings.txn_ops_max).is_ok()
                    && decode_request(request).is_ok_and(|it: TxnRequest| !is_serializable(&it))
            }
            Method::MemberList => {
                decode_request(request).is_ok_and(|it: MemberListRequest| it.linearizable)
            }
            Method::Alarm | Method::Downgrade => true,
            Method::LeaseLeases => false,
            _ => !LOCAL_SERVICES.contains(&method.service()),
        }
    }
}
