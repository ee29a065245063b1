//! What a member serves while it is out of service, and during an election.
//!
//! | calls | not ready | unconfirmed | other reasons |
//! |---|---|---|---|
//! | reports on the member | served | served | served |
//! | the console's keys, leases and users | refused | refused | refused |
//! | other calls of operators | wait | served | served, except changes of the cluster if diverged or claimed |
//! | all others | wait | wait | refused |
//!
//! Invariants: a member that is out of service returns no value and no lease to a client; a call
//! that fails with an [`Outage`] has not been executed, or is a waiter that can be repeated; a
//! starting member checks no caller against rights that it had already revoked.

use proto::error::Error as EtcdError;
use service::{Caller, Error, Method, Outage, Rule};

use crate::Server;
use crate::authorize::Principal;

impl Server {
    /// Why the member is out of service, if it is.
    #[must_use]
    pub fn outage(&self) -> Option<Outage> {
        self.node.outages().current()
    }

    /// Whether the member has not caught up with a quorum yet.
    pub(crate) fn is_starting(&self) -> bool {
        self.node.outages().has(Outage::NotReady)
    }

    /// For an operator's request that must not wait.
    ///
    /// # Errors
    /// If the member has not caught up with a quorum yet.
    pub fn check_ready(&self) -> Result<(), Error> {
        if self.is_starting() { Err(Outage::NotReady.into()) } else { Ok(()) }
    }

    /// For a request for data that must not wait.
    pub(crate) fn check_in_service(&self) -> Result<(), Error> {
        refuse_for(self.outage())
    }

    /// Waits until the member has caught up with a quorum.
    pub(crate) async fn wait_until_ready(&self) -> Result<(), Error> {
        let ready = self.node.outages().wait_for(|_| !self.is_starting());
        self.unless_draining(ready).await?;
        Ok(())
    }

    /// Waits for the member's start to finish.
    ///
    /// # Errors
    /// If the member is out of service for another reason, or the server stops first.
    pub async fn wait_until_in_service(&self) -> Result<(), Error> {
        let outage = self.unless_draining(self.node.outages().started()).await?;
        refuse_for(outage)
    }

    /// Resolves when calls that can last without limit must move to another member.
    pub(crate) async fn leaves_service(&self) -> Error {
        let outages = self.node.outages();
        let outage = async {
            // A start does not abort a call: the call waits for it.
            outages.started().await;
            outages.wait_for(|now| now.is_some()).await
        };
        match self.unless_draining(outage).await {
            Ok(Some(outage)) => outage.into(),
            Ok(None) | Err(_) => EtcdError::Stopped.into(),
        }
    }

    async fn unless_draining<T>(&self, event: impl Future<Output = T>) -> Result<T, Error> {
        tokio::select! {
            biased;
            value = event => Ok(value),
            () = self.draining() => Err(EtcdError::Stopped.into()),
        }
    }

    /// Waits until the member can serve `method`, then checks the caller against its rule.
    pub(crate) async fn authorize_call<'a>(
        &self,
        caller: &'a Caller,
        method: Method,
    ) -> Result<Principal<'a>, Error> {
        if self.outage().is_some() || (caller.requires_leader && !self.node.has_leader()) {
            // Boxed, so that the future of every call does not grow.
            Box::pin(self.wait_until_served(caller, method)).await?;
        }
        // `etcdctl snapshot save` confirms with this call that the member is current.
        let is_confirmation =
            caller.accepts_learner && method == Method::MemberList && self.node.is_learner();
        self.authorize(caller, if is_confirmation { Rule::LearnerRoot } else { method.rule() })
            .await
    }

    /// Authorizes the requests of an open keep-alive stream. Go's client gives its leases up on
    /// `no leader`, so they wait for a leader until the stream is aborted: this clears the
    /// caller's requirement of one.
    pub(crate) async fn authorize_renewals<'a>(
        &self,
        caller: &'a mut Caller,
    ) -> Result<Principal<'a>, Error> {
        caller.requires_leader = false;
        self.authorize_call(caller, Method::LeaseKeepAlive).await
    }

    async fn wait_until_served(&self, caller: &Caller, method: Method) -> Result<(), Error> {
        // Clients find out about an election through `Status`, so that call must not wait for it.
        if caller.requires_leader && method != Method::Status {
            self.node.wait_for_election().await;
        }
        if !is_for_operators(method) {
            return self.wait_until_in_service().await;
        }

        // A member that was removed, or has another history, has no leader to wait for.
        let needs_leader = caller.requires_leader || !is_report(method);
        let is_outside_raft =
            |outage: &Outage| *outage == Outage::Removed || outage.is_other_history();
        if needs_leader && let Some(outage) = self.node.outages().all().find(is_outside_raft) {
            return Err(outage.into());
        }

        // A report needs only the auth state. A member that has a leader will soon recover that
        // state, so the report waits instead of being refused.
        if !is_report(method) || (self.node.has_leader() && !self.node.has_recovered_auth()) {
            self.wait_until_ready().await?;
        }

        // Only this member checks the caller of such a change, and the users of a diverged member
        // may not be the cluster's. A claimed member would add servers to the wrong cluster.
        let has_other_data = |outage: &Outage| {
            matches!(outage, Outage::Diverged | Outage::Claimed | Outage::Duplicate)
        };
        if changes_cluster(method)
            && let Some(outage) = self.node.outages().all().find(has_other_data)
        {
            return Err(outage.into());
        }
        Ok(())
    }

    /// Refuses every caller while the auth state may be outdated.
    pub(crate) fn check_auth_recovered(&self) -> Result<(), Error> {
        if self.is_starting() && !self.node.has_recovered_auth() {
            return Err(Outage::NotReady.into());
        }
        Ok(())
    }
}

fn refuse_for(outage: Option<Outage>) -> Result<(), Error> {
    match outage {
        Some(outage) => Err(outage.into()),
        None => Ok(()),
    }
}

/// Whether operators need `method` to examine a member or to bring it back.
#[must_use]
pub fn is_for_operators(method: Method) -> bool {
    matches!(method, Method::Authenticate | Method::AuthStatus | Method::Compact)
        || matches!(method.service(), "etcdserverpb.Maintenance" | "etcdserverpb.Cluster")
        || is_extension(method)
}

fn changes_cluster(method: Method) -> bool {
    matches!(method, Method::Compact | Method::Downgrade)
        || (method.service() == "etcdserverpb.Cluster" && method != Method::MemberList)
}

/// Whether `method` needs only the member's own state, however old.
fn is_report(method: Method) -> bool {
    matches!(method, Method::Status | Method::MemberList | Method::HashKv)
        || (is_extension(method)
            && !matches!(method, Method::BackupNow | Method::CheckRootPassword))
}

fn is_extension(method: Method) -> bool {
    method.service().starts_with("oxetcd.")
}
