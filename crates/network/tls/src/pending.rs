//! The cap on a listener's unfinished handshakes.
//!
//! At the cap the oldest handshake is evicted. Making newcomers wait instead would let a few
//! stalled connections lock every client out.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use tokio::sync::oneshot;
use types::locked;

use crate::HANDSHAKES_MAX;

#[derive(Debug, Default)]
pub struct Pending(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    next_id: u64,
    /// In order of arrival. Dropping a sender evicts its handshake.
    slots: BTreeMap<u64, oneshot::Sender<()>>,
}

/// One unfinished handshake; dropping it frees its place.
pub struct Slot<'a> {
    pending: &'a Pending,
    id: u64,
    /// Never receives a value. It closes when [`Pending::enter`] drops the sender.
    eviction: oneshot::Receiver<()>,
}

impl Pending {
    pub fn enter(&self) -> Slot<'_> {
        let (sender, eviction) = oneshot::channel();
        let mut state = self.lock();
        if state.slots.len() >= HANDSHAKES_MAX {
            state.slots.pop_first();
        }
        let id = state.next_id;
        state.next_id += 1;
        state.slots.insert(id, sender);
        Slot { pending: self, id, eviction }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        locked(&self.0)
    }
}

impl Slot<'_> {
    /// Completes when the handshake is evicted, and at once on later calls.
    pub async fn evicted(&mut self) {
        if !self.eviction.is_terminated() {
            let _ = (&mut self.eviction).await;
        }
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.pending.lock().slots.remove(&self.id);
    }
}
