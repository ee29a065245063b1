//! The pool that a client's clones share. A change of endpoints replaces it as a whole.
//!
//! Invariant: a replacement interrupts no call or stream, and wakes the calls that wait for a
//! connection.

use std::sync::Arc;

use dial::liveness::Member;
use tokio::sync::watch;

use super::{Balancer, ConnectionId, Dialer, Pool};
use crate::connect::Channel;
use crate::error::Error;

/// The dialer of the current endpoints, and the pool of connections to them.
#[derive(Clone, Debug)]
pub(crate) struct SharedPool(watch::Sender<(Arc<Dialer>, Arc<Pool>)>);

/// Identifies a connection among those of the current pool and of the replaced ones.
#[derive(Clone, Debug)]
pub(crate) struct Generation {
    /// Also keeps the connection's member monitored after the pool has been replaced.
    pub(super) dialer: Arc<Dialer>,
    pub(super) id: ConnectionId,
}

impl Generation {
    pub(crate) fn member(&self) -> &Arc<Member> {
        self.dialer.member(self.id)
    }
}

impl SharedPool {
    pub(crate) fn new(dialer: Arc<Dialer>, pool: Pool) -> Self {
        Self(watch::Sender::new((dialer, Arc::new(pool))))
    }

    /// The dialer of the current endpoints.
    pub(crate) fn dialer(&self) -> Arc<Dialer> {
        let (dialer, _) = &*self.0.borrow();
        Arc::clone(dialer)
    }

    pub(crate) fn is_balanced(&self) -> bool {
        let (_, pool) = &*self.0.borrow();
        pool.is_balanced()
    }

    /// Switches to the endpoints of `dialer`, which `balancer` connects to.
    pub(crate) fn replace(&self, dialer: Arc<Dialer>, balancer: Balancer) {
        let pool = if self.is_balanced() { Pool::Balanced(balancer) } else { Pool::sticky() };
        self.0.send_replace((dialer, Arc::new(pool)));
    }

    /// As [`Pool::pick`].
    pub(crate) async fn pick(&self) -> Result<(Channel, Generation), Error> {
        let mut replacements = self.0.subscribe();
        loop {
            let (dialer, pool) = replacements.borrow_and_update().clone();
            let (channel, id) = tokio::select! {
                biased;
                picked = pool.pick(&dialer) => picked?,
                _ = replacements.changed() => continue,
            };
            dialer.member(id).record_call();
            return Ok((channel, Generation { dialer, id }));
        }
    }

    /// As [`Pool::discard`]. Does nothing for a connection of a replaced pool.
    pub(crate) async fn discard(&self, generation: Generation) {
        let (dialer, pool) = self.0.borrow().clone();
        if Arc::ptr_eq(&dialer, &generation.dialer) {
            pool.discard(generation.id.generation).await;
        }
    }
}
