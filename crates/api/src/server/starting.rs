//! What a member serves before it is ready.
//!
//! Until it has caught up with a quorum, its state may be older than what it served before its
//! restart. Calls therefore wait, except those that describe the member to an operator.
//!
//! Invariant: a starting member returns no value and no lease, and checks no caller against rights
//! that it had already revoked.

use std::sync::Arc;

use proto::error::Error as EtcdError;
use service::{Caller, Error, Method, not_ready};
use tokio::sync::SetOnce;

use crate::server::Server;
use crate::server::authorize::Principal;

impl Server {
    /// Treats the member as starting until `ready` is set.
    #[must_use]
    pub fn starting_until(self, ready: Arc<SetOnce<()>>) -> Self {
        Self { ready, ..self }
    }

    /// Whether the member is not ready yet.
    #[must_use]
    pub fn is_starting(&self) -> bool {
        !self.ready.initialized()
    }

    /// For a caller that must not wait.
    ///
    /// # Errors
    /// If the member is starting.
    pub fn check_ready(&self) -> Result<(), Error> {
        if self.is_starting() { Err(not_ready()) } else { Ok(()) }
    }

    /// Waits while the member is starting.
    ///
    /// # Errors
    /// If the server stops first.
    pub async fn wait_until_ready(&self) -> Result<(), Error> {
        tokio::select! {
            biased;
            _ = self.ready.wait() => Ok(()),
            () = self.draining() => Err(EtcdError::Stopped.into()),
        }
    }

    /// Waits until the member can serve `method`, then checks the caller against its rule.
    pub(crate) async fn admit(&self, caller: &Caller, method: Method) -> Result<Principal, Error> {
        if self.is_starting() && self.must_wait(method) {
            // Boxed, so that the future of every call does not grow.
            Box::pin(self.wait_until_ready()).await?;
        }
        self.authorize(caller, method.rule()).await
    }

    /// Refuses every caller while the auth state may be outdated.
    pub(crate) fn check_auth_recovered(&self) -> Result<(), Error> {
        self.check_ready()
            .or_else(|error| self.node.has_recovered_auth().then_some(()).ok_or(error))
    }

    fn must_wait(&self, method: Method) -> bool {
        use Method::{
            Activity, BackupStatus, HashKv, MemberList, Report, SelfCheck, Space, Status,
        };
        let describes_member = matches!(
            method,
            Status | MemberList | HashKv | Report | SelfCheck | Space | Activity | BackupStatus
        );
        // With a leader the auth state is about to be recovered, so waiting beats a refusal.
        !describes_member || self.node.has_leader() && !self.node.has_recovered_auth()
    }
}
