//! Passes published views to the watch hub. While no stream is open, most views are held back, so
//! that a write does not wake the watch thread. Otherwise the benchmark `put-1` takes 10% more CPU
//! time.
//!
//! Invariants: the hub gets the newest view before a stream opens; it gets the first view of each
//! commit, compaction and maintenance step, so that its own view pins no old pages; it gets a
//! view's permissions before the view.

use std::sync::{Arc, Mutex};

use mvcc::ReadView;
use types::{Index, locked};
use watch::{Event, StreamId};

use super::permissions;
use crate::pipeline::Queues;

/// Orders views and the opening and closing of streams in the hub's queue.
pub(crate) struct ViewFeed {
    queues: Arc<Queues>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    streams: usize,
    /// The newest view, if the hub does not have it.
    held: Option<ReadView>,
    /// The database transaction and the compact revision of the last view.
    base: Option<(u64, i64)>,
    /// The auth state of the last view.
    auth: Option<auth::View>,
}

impl ViewFeed {
    pub(super) fn new(queues: &Arc<Queues>) -> Self {
        Self { queues: Arc::clone(queues), state: Mutex::default() }
    }

    /// Takes the auth state of the next view.
    pub(crate) fn authorize(&self, auth: &auth::View) {
        let version = |auth: &auth::View| (auth.is_enabled(), auth.revision());
        let previous = locked(&self.state).auth.replace(auth.clone());
        if previous.as_ref().map(version) == Some(version(auth)) {
            return;
        }

        // Each applied change gets a view, so only a received database skips a revision.
        let is_jump =
            |it: &auth::View| !matches!(auth.revision().checked_sub(it.revision()), Some(0 | 1));
        if let Some(previous) = previous.filter(is_jump) {
            self.queues.watch().push(Event::Permissions(permissions::after_jump(previous, auth)));
        }
        self.queues.watch().push(Event::Permissions(permissions::of(auth)));
    }

    /// Takes the view after the entries up to `applied`.
    pub(crate) fn advance(&self, view: ReadView, applied: Index) {
        let committed = view.committed().position().index;
        let base = Some((view.committed().pages().txid().0, view.compact_revision()));
        let mut state = locked(&self.state);
        let has_same_base = state.base == base;
        state.base = base;

        // Entries that are not in the database yet will be committed, which publishes another view.
        if state.streams == 0 && has_same_base && applied > committed {
            state.held = Some(view);
        } else {
            state.held = None;
            self.queues.watch().push_report(Event::View(view));
        }
    }

    /// Takes the view of a received database.
    pub(crate) fn replace(&self, view: ReadView) {
        let mut state = locked(&self.state);
        state.held = None;
        state.base = None;
        self.queues.watch().push(Event::Replaced(view));
    }

    pub(super) fn open(&self, stream: StreamId) {
        let mut state = locked(&self.state);
        state.streams += 1;
        if let Some(view) = state.held.take() {
            self.queues.watch().push_no_wake(Event::View(view));
        }
        self.queues.watch().push(Event::Open(stream));
    }

    pub(super) fn close(&self, stream: StreamId) {
        let mut state = locked(&self.state);
        state.streams -= 1;
        self.queues.watch().push(Event::Close(stream));
    }
}
