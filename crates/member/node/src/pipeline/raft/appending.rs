//! The appends that the WAL thread has not completed, and whether it is stalled.
//!
//! A follower applies committed entries ahead of its WAL, while that lags by fewer than 512
//! appends. That is safe:
//!
//! 1. A member acknowledges entries and votes only after its sync. So a committed entry is on the
//!    disks of a quorum, and every later leader has it, whether this member has it or not.
//! 2. The member applies ahead only after an entry of the current term is in its WAL. Its term is
//!    then durable, and its WAL is a prefix of the leader's log, which the pending writes only
//!    extend.
//! 3. Applying changes only memory. A database commit waits until the WAL has synced the entries
//!    and the commit index up to it. The index file, snapshots, copies for peers, the backup and
//!    the trimming of the WAL all wait for such a commit.
//! 4. A membership change waits for the WAL, and so do the entries after it. A restart therefore
//!    finds every quorum that the member has used.
//! 5. After a crash, the member is thus an ordinary lagging follower. It serves no keys until it
//!    has caught up with a quorum. Until then, its reports follow the auth state in its WAL.
//!
//! The digest at an index depends only on the committed entries, so the member computes the same
//! one again after a crash. A digest that it has reported stays true. It shows that the data is
//! equal, and not that this member has stored it.
//!
//! The entries wait in the same bounded memory as any that are not yet synced, and their writes
//! wait in the write buffers.

use std::collections::VecDeque;
use std::time::Duration;

use env::Monotonic;

/// A follower stops applying ahead of a WAL that has completed nothing for this long.
pub(super) const STALL: Duration = Duration::from_secs(5);

/// The caller supplies the time.
#[derive(Debug, Default)]
pub(super) struct Appending {
    /// When each append was sent to the WAL thread, oldest first.
    sent: VecDeque<Monotonic>,
    completed: Monotonic,
}

impl Appending {
    pub(super) fn on_sent(&mut self, now: Monotonic) {
        self.sent.push_back(now);
    }

    pub(super) fn on_completed(&mut self, now: Monotonic) {
        self.sent.pop_front();
        self.completed = now;
    }

    /// When the oldest append was sent.
    pub(super) fn oldest(&self) -> Option<Monotonic> {
        self.sent.front().copied()
    }

    /// The wait for an earlier sync does not count, so a slow disk is not mistaken for a hung one.
    pub(super) fn is_stalled(&self, now: Monotonic) -> bool {
        self.oldest().is_some_and(|sent| now >= sent.max(self.completed) + STALL)
    }
}
