//! Checks a running watch against the model of authorization.
//!
//! The client sees its member's auth state only between responses, and a permission may return
//! briefly in between. So events count as forbidden only while that state has not changed. The
//! history checker finds any gap after a pause.

use checker::{Call, Time};
use proto::etcdserverpb::WatchResponse;

use crate::clients::access::Access;
use crate::clients::login;
use crate::clients::session::Session;
use crate::servers::ServerHandle;

/// What a client has seen of the permission for one stream's watches.
pub(super) struct WatchAccess {
    /// A call that needs the same permission.
    call: Call,
    /// The time and the auth revision before the watch was created.
    begin: (Time, u64),
    /// The current denial, and the store's revision when it was first seen.
    denied: Option<(Access, i64)>,
    /// The store's revision at the last denial, until the watch has passed it.
    paused_at: Option<i64>,
}

impl WatchAccess {
    pub(super) fn new(session: &Session, handle: &ServerHandle, call: Call) -> Self {
        let begin = (session.record.now(), handle.node.view().auth.revision());
        Self { call, begin, denied: None, paused_at: None }
    }

    pub(super) const fn is_denied(&self) -> bool {
        self.denied.is_some()
    }

    /// Reads the member's current auth state.
    pub(super) fn update(&mut self, session: &Session, handle: &ServerHandle) {
        let access = session.is_guest().then(|| session.access(handle, &self.call)).flatten();
        self.denied = access.filter(|now| !now.is_allowed()).map(|now| {
            let unchanged = self.denied.filter(|(before, _)| before.has_same_auth_state(now));
            unchanged.unwrap_or_else(|| (now, handle.node.view().read.revision()))
        });
        self.paused_at = self.denied.map(|(_, revision)| revision).or(self.paused_at);
    }

    /// Checks a response that arrived directly before the last [`update`](Self::update).
    pub(super) fn check(
        &mut self,
        session: &Session,
        handle: &ServerHandle,
        response: &WatchResponse,
    ) {
        if response.canceled {
            return self.check_cancel(session, handle, response);
        }
        // No event is later than its header.
        let revision = response.header.map_or(0, |header| header.revision);
        if self.denied.is_some_and(|(_, denied_at)| revision > denied_at) {
            session.report_violation(handle, &format!("served a denied watch: {response:?}"));
        } else if self.paused_at.take_if(|paused_at| revision > *paused_at).is_some() {
            session.count(|tally| tally.watches_resumed += 1);
        }
    }

    fn check_cancel(&self, session: &Session, handle: &ServerHandle, response: &WatchResponse) {
        if !login::is_denial(&response.cancel_reason) {
            return;
        }
        if !session.is_guest() {
            return session.report_violation(handle, "canceled a permitted watch");
        }
        let (auth, (began, auth_revision)) = (&handle.node.view().auth, self.begin);
        // Only the guest is ever deleted, and adding it again takes a second revision.
        let may_be_deleted = session.user == login::GUEST
            && (auth.user_get(login::GUEST).is_err() || auth.revision() > auth_revision + 1);
        // Half, because a member's clock may run fast.
        let may_be_expired = session.record.now().0 >= began.0 + watch::PAUSE_TIMEOUT / 2;
        if !(response.created || may_be_deleted || may_be_expired) {
            session.report_violation(handle, "canceled a watch without a pause");
        }
    }
}
