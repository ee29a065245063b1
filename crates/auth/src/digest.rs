//! The digest of the auth state, which members compare.
//!
//! It omits what Go members store differently: password hashes, which etcd 3.4 salts on each member,
//! and the order and repetition of a role's permissions.

use std::collections::BTreeSet;

use backend::Fingerprint;

use crate::View;

impl View {
    /// The digest of whether auth is on, the users with their roles, and the roles with their
    /// permissions. 0 for a new store. It is computed once after each change.
    #[must_use]
    pub fn digest(&self) -> u64 {
        *self.state.digest.get_or_init(|| self.recompute_digest())
    }

    /// Computes [`digest`](Self::digest) without its cache.
    #[must_use]
    pub fn recompute_digest(&self) -> u64 {
        let hash = |bytes: &[u8]| Fingerprint::EMPTY.bytes(bytes);
        let users = self.state.users.iter().map(|(name, account)| {
            let roles = account.user.roles.iter().map(|role| hash(role.as_bytes()));
            hash(b"user").bytes(name).number(Fingerprint::sum(roles))
        });
        let roles = self.state.roles.iter().map(|(name, role)| {
            let permissions = role.key_permission.iter().map(|granted| {
                let range = hash(&granted.key).bytes(&granted.range_end);
                range.number(granted.perm_type as u64).finish()
            });
            let distinct: BTreeSet<u64> = permissions.collect();
            distinct.into_iter().fold(hash(b"role").bytes(name), Fingerprint::number)
        });
        Fingerprint::sum(users.chain(roles).chain(self.is_enabled().then(|| hash(b"enabled"))))
    }
}
