//! The digest of the auth state, which members compare.
//!
//! It omits what Go members store differently: password hashes, which etcd 3.4 salts on each
//! member, and the order and repetition of a role's permissions.

use std::collections::BTreeSet;

use backend::Fingerprint;
use proto::authpb::{Role, User};

use crate::View;

impl View {
    /// The digest of whether auth is on, the users with their roles, and the roles with their
    /// permissions. 0 for a new store. O(1), because each change updates it.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.state.digest.wrapping_add(self.enabled_digest())
    }

    /// Computes [`digest`](Self::digest) from all users and roles.
    #[must_use]
    pub fn recompute_digest(&self) -> u64 {
        let users = self.state.users.iter().map(|(_, account)| of_user(&account.user));
        let roles = self.state.roles.iter().map(|(_, role)| of_role(role));
        users.chain(roles).fold(self.enabled_digest(), u64::wrapping_add)
    }

    fn enabled_digest(&self) -> u64 {
        if self.is_enabled() { hash(b"enabled").finish() } else { 0 }
    }
}

/// A user's share in the digest.
pub(crate) fn of_user(user: &User) -> u64 {
    let roles = user.roles.iter().map(|role| hash(role.as_bytes()));
    hash(b"user").bytes(&user.name).number(Fingerprint::sum(roles)).finish()
}

/// A role's share in the digest.
pub(crate) fn of_role(role: &Role) -> u64 {
    let permissions = role.key_permission.iter().map(|granted| {
        let range = hash(&granted.key).bytes(&granted.range_end);
        range.number(granted.perm_type as u64).finish()
    });
    let distinct: BTreeSet<u64> = permissions.collect();
    distinct.into_iter().fold(hash(b"role").bytes(&role.name), Fingerprint::number).finish()
}

fn hash(bytes: &[u8]) -> Fingerprint {
    Fingerprint::EMPTY.bytes(bytes)
}
