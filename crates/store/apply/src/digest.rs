//! The digest of the replicated state, and its recent history by applied index.
//!
//! Members apply an entry at different times, so each remembers its digest after every recent
//! entry, and for longer at checkpoints, which are at the same indexes on all members.
//!
//! Invariant: the log has the digest of a view's index before the view is published.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use backend::Fingerprint;
use membership::Cluster;
use types::{Index, locked};

use crate::{Applier, View};

/// How many of the last entries have their digests in the log.
const RECENT_MAX: usize = 2048;
/// The entries between two checkpoints, and the checkpoints in the log.
const CHECKPOINT_ENTRIES: u64 = 512;
const CHECKPOINTS_MAX: usize = 2048;

/// What must be equal on all members at one applied index.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Digest {
    /// The store's revision.
    pub revision: i64,
    /// The number of live keys.
    pub key_count: i64,
    /// The live keys with their revisions and versions, without their values.
    pub keys: u64,
    /// The lease IDs.
    pub leases: u64,
    /// Whether auth is on, the users, the roles and their permissions.
    pub auth: u64,
}

impl Digest {
    /// Members compare digests and value hashes only if this is equal. Raise it with any change of
    /// what is hashed, or how.
    pub const VERSION: u32 = 1;

    /// Whether no key was ever written, auth is off, and there is no lease, user or role.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.revision <= 1 && self.leases == 0 && self.auth == 0
    }
}

/// The digests after one entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Digests {
    /// What clients can read.
    pub data: Digest,
    /// The members' IDs and peer URLs, and which are learners.
    pub members: u64,
}

/// The digests after recent entries. Clones share the log.
#[derive(Clone, Default)]
pub struct DigestLog(Arc<Mutex<Rows>>);

#[derive(Default)]
struct Rows {
    recent: VecDeque<(Index, Digests)>,
    checkpoints: VecDeque<(Index, Digests)>,
}

impl DigestLog {
    /// The last checkpoint at or before `index`.
    #[must_use]
    pub const fn checkpoint(index: Index) -> Index {
        Index(index.0 - index.0 % CHECKPOINT_ENTRIES)
    }

    /// The digests after the entry at `index`, if the log has them.
    #[must_use]
    pub fn get(&self, index: Index) -> Option<Digests> {
        let rows = self.rows();
        for list in [&rows.recent, &rows.checkpoints] {
            if let Ok(position) = list.binary_search_by_key(&index, |(index, _)| *index) {
                let (_, digests) = list[position];
                return Some(digests);
            }
        }
        None
    }

    fn push(&self, index: Index, digests: Digests) {
        let push = |rows: &mut VecDeque<_>, len_max| {
            if rows.len() == len_max {
                rows.pop_front();
            }
            rows.push_back((index, digests));
        };
        let mut rows = self.rows();
        push(&mut rows.recent, RECENT_MAX);
        if index == Self::checkpoint(index) {
            push(&mut rows.checkpoints, CHECKPOINTS_MAX);
        }
    }

    /// Forgets the digests of a database that was replaced.
    pub(crate) fn clear(&self) {
        *self.rows() = Rows::default();
    }

    fn rows(&self) -> MutexGuard<'_, Rows> {
        locked(&self.0)
    }
}

impl Applier {
    /// A handle for reading the digests. It stays valid when a snapshot is installed.
    #[must_use]
    pub fn digest_log(&self) -> DigestLog {
        self.digest_log.clone()
    }

    /// Logs the digests of the current state, in O(1).
    pub(crate) fn log_digests(&self) {
        let (key_count, keys) = self.store.live_keys();
        let leases = self.leases.view().digest();
        let auth = self.auth.view().digest();
        let data = Digest { revision: self.store.revision(), key_count, keys, leases, auth };
        self.digest_log.push(self.index(), Digests { data, members: self.members_digest });
    }
}

pub(crate) fn of_members(cluster: &Cluster) -> u64 {
    Fingerprint::sum(cluster.members().map(|member| {
        let urls = member.peer_urls.iter().map(|url| Fingerprint::EMPTY.bytes(url.as_bytes()));
        let hash = Fingerprint::EMPTY.number(member.id.get()).number(member.is_learner.into());
        hash.number(Fingerprint::sum(urls))
    }))
}

impl View {
    /// The digest as it was kept up to date, in O(1).
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest {
            revision: self.read.revision(),
            key_count: self.read.live_keys(),
            keys: self.read.key_digest(),
            leases: self.leases.digest(),
            auth: self.auth.digest(),
        }
    }

    /// Computes the digest from every key, lease, user and role. Reads no file.
    #[must_use]
    pub fn recompute_digest(&self) -> Digest {
        let mut keys = 0_u64;
        // The newest revision is always readable.
        let _ = self.read.visit_key_hashes(0, &mut |_, hash| keys = keys.wrapping_add(hash));
        let leases = self.leases.recompute_digest();
        let auth = self.auth.recompute_digest();
        Digest { keys, leases, auth, ..self.digest() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_keeps_recent_entries_and_older_checkpoints() {
        let log = DigestLog::default();
        for index in 7..=10_000 {
            log.push(Index(index), Digests { members: index, ..Digests::default() });
        }
        let get = |index| log.get(Index(index)).map(|digests| digests.members);
        assert_eq!([10_000, 7953, 512].map(get), [10_000, 7953, 512].map(Some));
        assert_eq!([10_001, 7952, 513, 0].map(get), [None; 4]);
    }
}
