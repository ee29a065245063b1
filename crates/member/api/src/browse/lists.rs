//! The console's lists of members, leases, users and roles, from this member's own state. Unlike
//! the RPCs, they need no leader and add nothing to the raft log.
//!
//! Invariant: a caller gets nothing that the RPCs would refuse it in the view that is read.

use std::sync::Arc;

use ::auth::Identity;
use apply::View;
use bytes::Bytes;
use proto::authpb;
use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use service::{Caller, Error, Rule};
use types::LeaseId;

use crate::{Server, cluster};

/// A lease without its remaining TTL, which only the leader knows.
pub struct LeaseKeys {
    /// The lease's ID.
    pub id: i64,
    /// In seconds.
    pub granted_ttl: i64,
    /// The number of attached keys.
    pub count: usize,
    /// The requested part of those keys, in order.
    pub keys: Vec<Bytes>,
}

impl Server {
    /// The members, for a caller that may inspect them.
    ///
    /// # Errors
    /// While auth is on, if the caller does not have the root role.
    pub async fn members_to_inspect(&self, caller: &Caller) -> Result<Vec<pb::Member>, Error> {
        self.authorize(caller, Rule::LearnerRoot).await?;
        Ok(self.node.view().cluster.members().map(cluster::to_wire).collect())
    }

    /// A JWT for a caller that has only a certificate, which cannot be passed on to other members.
    /// `None` unless auth is on, the caller has the root role, and this member signs tokens.
    pub async fn token_to_inspect(&self, caller: &Caller) -> Option<String> {
        let identity = self.authorize(caller, Rule::LearnerRoot).await.ok()?.identity;
        if identity.user.is_empty() || !self.node.tokens().has_signed_tokens() {
            return None;
        }
        let ::auth::Identity { user, revision } = identity;
        let login = ::auth::Login { user, revision, simple_token: String::new() };
        self.node.tokens().issue_token(login).await.ok()
    }

    /// The number of leases that the caller may see, and `limit` of them from the ID `from` on,
    /// each with its first key. Without the root role, those are the leases whose keys the caller
    /// may all read. A lease without keys is not among them: its ID would let the caller revoke it.
    ///
    /// # Errors
    /// As [`user`](Self::user).
    pub async fn visible_leases(
        &self,
        caller: &Caller,
        from: i64,
        limit: usize,
    ) -> Result<(usize, Vec<LeaseKeys>), Error> {
        self.read_view(caller, move |view, identity| {
            let is_root = view.auth.check_admin(identity).is_ok();
            let is_visible = |id: &LeaseId| {
                if is_root {
                    return true;
                }
                let has_keys = view.leases.keys(*id).next().is_some();
                has_keys && view.auth.check_read_keys(identity, view.leases.keys(*id)).is_ok()
            };

            let ids: Vec<_> = view.leases.iter().map(|it| it.id).filter(is_visible).collect();
            let page = ids.iter().skip_while(|id| id.get() < from).take(limit);
            Ok((ids.len(), page.filter_map(|id| keys_of(view, *id, b"", 1)).collect()))
        })
        .await
    }

    /// A lease with `limit` of its keys from the key `from` on; `None` if it does not exist.
    ///
    /// # Errors
    /// Unless the caller may read all of its keys.
    pub async fn lease_keys(
        &self,
        caller: &Caller,
        id: i64,
        from: Bytes,
        limit: usize,
    ) -> Result<Option<LeaseKeys>, Error> {
        self.read_view(caller, move |view, identity| {
            view.auth.check_read_keys(identity, view.leases.keys(LeaseId(id)))?;
            Ok(keys_of(view, LeaseId(id), &from, limit))
        })
        .await
    }

    /// All users and roles or, without the root role, the caller's own. No user has its password.
    ///
    /// # Errors
    /// As [`user`](Self::user).
    pub async fn accounts(
        &self,
        caller: &Caller,
    ) -> Result<(Vec<authpb::User>, Vec<authpb::Role>), Error> {
        self.read_view(caller, |view, identity| {
            let auth = &view.auth;
            let (users, roles) = match auth.check_admin(identity) {
                Ok(()) => (auth.user_list(), auth.role_list()),
                Err(_) => (vec![identity.user.clone()], auth.user_get(&identity.user)?),
            };

            let user = |name: String| {
                let roles = auth.user_get(&name).ok()?;
                let no_password = auth.password_hash(&name)?.is_empty();
                let options = Some(authpb::UserAddOptions { no_password });
                Some(authpb::User { name: name.into(), roles, options, ..Default::default() })
            };
            let role = |name: String| {
                let key_permission = auth.role_get(&name).ok()?;
                Some(authpb::Role { name: name.into(), key_permission })
            };

            let users = users.into_iter().filter_map(user).collect();
            Ok((users, roles.into_iter().filter_map(role).collect()))
        })
        .await
    }

    /// Runs `read` off the network threads, on the newest view, if the caller is a user in it.
    pub(super) async fn read_view<T: Send + 'static>(
        &self,
        caller: &Caller,
        read: impl FnOnce(&View, &Identity) -> Result<T, ::auth::Error> + Send + 'static,
    ) -> Result<T, Error> {
        // A starting member may have missed `auth enable`, or the loss of a permission.
        self.check_in_service()?;
        let principal = self.authorize(caller, Rule::LearnerToo).await?;

        let node = self.node.clone();
        let identity = principal.identity.clone();
        let work = move || {
            let view = node.view();
            view.auth.access(&identity).readable()?;
            read(&view, &identity)
        };
        let result = self.spawn_large_read(work).await?.map_err(EtcdError::from)?;
        self.check_unchanged(&principal)?;
        Ok(result)
    }
}

fn keys_of(view: &View, id: LeaseId, from: &[u8], limit: usize) -> Option<LeaseKeys> {
    let page = view.leases.keys(id).skip_while(|key| key[..] < *from).take(limit);
    Some(LeaseKeys {
        id: id.get(),
        granted_ttl: view.leases.lookup(id)?.ttl,
        count: view.leases.keys(id).count(),
        keys: page.map(|key| Bytes::from_owner(Arc::clone(key))).collect(),
    })
}
