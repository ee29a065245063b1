//! How much of its raft log a restarted member must apply before it can check a caller's rights.
//!
//! The commit index is not synced, so the member may have applied entries in its previous run that
//! it no longer knows to be committed. One of them may have enabled auth or revoked a role.

use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{Entry, EntryType};
use raft::{MemoryStorage, Storage as _};
use types::Index;

/// The commit index, or the index of the last entry after it that may restrict access.
pub fn auth_index(storage: &MemoryStorage) -> Index {
    let committed = Index(storage.initial_state().0.commit);
    let last = storage.last_index();
    if committed >= last {
        return committed;
    }

    // Entries that are no longer in memory may be anything.
    let Ok(tail) = storage.entries(committed.next(), last.next(), u64::MAX) else { return last };
    match tail.iter().rfind(|entry| restricts_access(entry)) {
        Some(entry) => Index(entry.index),
        None => committed,
    }
}

fn restricts_access(entry: &Entry) -> bool {
    entry.entry_type == EntryType::Normal
        && proto::decode::<InternalRaftRequest>(entry.data.clone()).is_ok_and(|request| {
            request.auth_enable.is_some()
                || request.auth_user_delete.is_some()
                || request.auth_user_change_password.is_some()
                || request.auth_user_revoke_role.is_some()
                || request.auth_role_delete.is_some()
                // A grant replaces the permission on the same range.
                || request.auth_role_grant_permission.is_some()
                || request.auth_role_revoke_permission.is_some()
        })
}
