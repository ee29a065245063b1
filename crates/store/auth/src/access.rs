//! Permission checks (etcd's `server/etcdserver/apply/auth.go` and `server/auth/store.go`).
//!
//! The checks inspect requests but do not execute them. The caller supplies the keys attached to a
//! lease.
//!
//! Invariants: while authentication is off, nothing is rejected; while it is on, keys are read or
//! written only for a user whose roles allow it at the current auth revision; every type of request
//! in the raft log is classified in `is_for_admins`.

use bytes::Bytes;
use proto::access::{Access as KeyAccess, Kind, Op, accesses};
use proto::etcdserverpb::InternalRaftRequest;
use types::{KeyRange, LeaseId};

use crate::permissions::Permissions;
use crate::{Error, Identity, View};

/// A user's permissions on keys. An invalid identity fails only when a key is checked, so a request
/// without keys is never rejected.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    scope: Result<Scope<'a>, Error>,
}

#[derive(Clone, Copy, Debug)]
enum Scope<'a> {
    Everything,
    Granted(&'a Permissions),
}

impl View {
    /// The key permissions of `identity`, valid for the lifetime of the view.
    #[must_use]
    pub fn access(&self, identity: &Identity) -> Access<'_> {
        Access { scope: self.scope(identity) }
    }

    fn scope(&self, identity: &Identity) -> Result<Scope<'_>, Error> {
        if !self.is_enabled() {
            return Ok(Scope::Everything);
        }

        // These checks are in the order of Go etcd, so even a root user fails with an old revision.
        if identity.revision == 0 {
            return Err(Error::UserEmpty);
        }
        if identity.revision < self.revision() {
            return Err(Error::AuthOldRevision);
        }

        let account = self.state.user(&identity.user).ok_or(Error::PermissionDenied)?;
        if account.is_root {
            return Ok(Scope::Everything);
        }
        Ok(Scope::Granted(&account.permissions))
    }

    /// Checks that `identity` has the root role. As in Go etcd, the auth revision is not checked.
    ///
    /// # Errors
    /// [`Error::UserEmpty`], [`Error::UserNotFound`], [`Error::PermissionDenied`].
    pub fn check_admin(&self, identity: &Identity) -> Result<(), Error> {
        if !self.is_enabled() {
            return Ok(());
        }
        if identity.user.is_empty() {
            return Err(Error::UserEmpty);
        }
        let account = self.state.user(&identity.user).ok_or(Error::UserNotFound)?;
        if account.is_root { Ok(()) } else { Err(Error::PermissionDenied) }
    }

    /// Checks write permission for every key of a lease, which is required to revoke or renew the
    /// lease or to attach another key. An administrator always passes.
    ///
    /// `seek_key` returns the lease's first key at or after its argument. The cost follows the
    /// number of the user's ranges that hold such keys, not the number of keys.
    ///
    /// # Errors
    /// As for [`Access::write`].
    pub fn check_lease<K: AsRef<[u8]>>(
        &self,
        identity: &Identity,
        seek_key: impl Fn(&[u8]) -> Option<K>,
    ) -> Result<(), Error> {
        let is_admin = self.check_admin(identity).is_ok();
        env::planted!("lease-needs-no-right", is_admin = true);
        // A lease without keys needs no valid identity.
        if is_admin || seek_key(b"").is_none() {
            return Ok(());
        }
        self.access(identity).covers(|permissions| permissions.write.contain_all(&seek_key))
    }

    /// Checks read permission for every key, which is required to list the keys of a lease. An
    /// administrator always passes.
    ///
    /// # Errors
    /// As for [`Access::read`].
    pub fn check_read_keys<K: AsRef<[u8]>>(
        &self,
        identity: &Identity,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<(), Error> {
        if self.check_admin(identity).is_ok() {
            return Ok(());
        }
        let access = self.access(identity);
        for key in keys {
            access.read(&KeyRange::Key(Bytes::copy_from_slice(key.as_ref())))?;
        }
        Ok(())
    }

    /// Checks a request that reads or writes keys, including nested transactions. `seek_key`
    /// is as in [`check_lease`](Self::check_lease), and finds no key if the lease does not exist.
    ///
    /// # Errors
    /// As for [`Access::read`].
    pub fn check_op<'a, K: AsRef<[u8]>>(
        &self,
        identity: &Identity,
        op: impl Into<Op<'a>>,
        seek_key: impl Fn(LeaseId, &[u8]) -> Option<K>,
    ) -> Result<(), Error> {
        if !self.is_enabled() {
            return Ok(());
        }
        let access = self.access(identity);
        for key_access in accesses(op) {
            access.check(&key_access)?;
            // A put with a lease also needs write permission for the keys that the lease already
            // has.
            if let Some(lease) = key_access.lease() {
                self.check_lease(identity, |from| seek_key(lease, from))?;
            }
        }
        Ok(())
    }

    /// Checks a request about users and roles. Requests on keys or leases are checked by
    /// [`check_op`](Self::check_op) and [`check_lease`](Self::check_lease). All others need no
    /// permission, or were checked before they were proposed.
    ///
    /// # Errors
    /// As for [`check_admin`](Self::check_admin).
    pub fn check_request(
        &self,
        identity: &Identity,
        request: &InternalRaftRequest,
    ) -> Result<(), Error> {
        if is_for_admins(request) {
            return self.check_admin(identity);
        }

        // Users may read their own account and their own roles.
        let is_about_others = if let Some(get) = &request.auth_user_get {
            get.name != identity.user
        } else if let Some(get) = &request.auth_role_get {
            !self.has_role(&identity.user, &get.role)
        } else {
            false
        };
        if is_about_others { self.check_admin(identity) } else { Ok(()) }
    }
}

/// Whether a request in the raft log requires the root role. The pattern is exhaustive, so that a
/// new request type must be classified here.
fn is_for_admins(request: &InternalRaftRequest) -> bool {
    let InternalRaftRequest {
        // For administrators.
        auth_enable,
        auth_disable,
        auth_user_add,
        auth_user_delete,
        auth_user_change_password,
        auth_user_grant_role,
        auth_user_revoke_role,
        auth_user_list,
        auth_role_add,
        auth_role_delete,
        auth_role_list,
        auth_role_grant_permission,
        auth_role_revoke_permission,
        // For administrators, and for the user named or holding the role.
        auth_user_get: _,
        auth_role_get: _,
        // Checked against their keys, or the keys of their lease.
        range: _,
        put: _,
        delete_range: _,
        txn: _,
        lease_revoke: _,
        // Not checked at apply time. Any check runs before the proposal.
        auth_status: _,
        authenticate: _,
        compaction: _,
        lease_grant: _,
        lease_checkpoint: _,
        alarm: _,
        // Internal cluster requests.
        cluster_version_set: _,
        cluster_member_attr_set: _,
        downgrade_info_set: _,
        downgrade_version_test: _,
        // Not requests.
        id: _,
        header: _,
        v2: _,
    } = request;

    auth_enable.is_some()
        || auth_disable.is_some()
        || auth_user_add.is_some()
        || auth_user_delete.is_some()
        || auth_user_change_password.is_some()
        || auth_user_grant_role.is_some()
        || auth_user_revoke_role.is_some()
        || auth_user_list.is_some()
        || auth_role_add.is_some()
        || auth_role_delete.is_some()
        || auth_role_list.is_some()
        || auth_role_grant_permission.is_some()
        || auth_role_revoke_permission.is_some()
}

impl Access<'_> {
    /// Checks read permission for all keys of the range.
    ///
    /// # Errors
    /// [`Error::UserEmpty`], [`Error::AuthOldRevision`], [`Error::PermissionDenied`].
    pub fn read(&self, range: &KeyRange) -> Result<(), Error> {
        self.covers(|permissions| permissions.read.cover(range))
    }

    /// All readable keys, as ascending and disjoint ranges, each a `Range` or a `From`.
    ///
    /// # Errors
    /// As for [`read`](Self::read), but only if the identity itself is invalid.
    pub fn readable(&self) -> Result<Vec<KeyRange>, Error> {
        Ok(match self.scope? {
            Scope::Everything => vec![KeyRange::From(Bytes::from_static(b"\0"))],
            Scope::Granted(permissions) => permissions.read.to_key_ranges(),
        })
    }

    /// Checks write permission for all keys of the range.
    ///
    /// # Errors
    /// As for [`read`](Self::read).
    pub fn write(&self, range: &KeyRange) -> Result<(), Error> {
        self.covers(|permissions| permissions.write.cover(range))
    }

    /// Checks one read or write of a request.
    ///
    /// # Errors
    /// As for [`read`](Self::read).
    pub fn check(&self, key_access: &KeyAccess<'_>) -> Result<(), Error> {
        env::planted!("compare-needs-no-right", {
            if matches!(key_access.kind, Kind::Compare(_) | Kind::PrevKv) {
                return Ok(());
            }
        });
        match key_access.kind {
            Kind::Range(_) | Kind::Compare(_) | Kind::PrevKv => self.read(&key_access.range),
            Kind::Put(_) | Kind::DeleteRange(_) => self.write(&key_access.range),
        }
    }

    fn covers(&self, granted: impl Fn(&Permissions) -> bool) -> Result<(), Error> {
        match self.scope? {
            Scope::Everything => Ok(()),
            Scope::Granted(permissions) if granted(permissions) => Ok(()),
            Scope::Granted(_) => Err(Error::PermissionDenied),
        }
    }
}

#[cfg(test)]
#[path = "access_test.rs"]
mod tests;
