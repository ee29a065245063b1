//! The memory for responses that carry key-values: about a fifth of `--max-memory-bytes`.
//!
//! | response | is | takes until it is sent |
//! |---|---|---|
//! | small | whole | nothing |
//! | medium | whole | its size; if that is refused, it is treated as large |
//! | large | in chunks | a place, and as much of a cache as is free |
//!
//! Invariant: each connection has a reserve of its own, so none waits for another's slow client.

use std::sync::Arc;

use mvcc::ResponseMemory;
use service::{ConnectionId, Share};

use crate::server::connection_limit::SharedLimit;

/// The most bytes of a small response.
pub(crate) const SMALL_BYTES_MAX: usize = apply::RESPONSE_BYTES_MAX;
/// The most bytes of key-values in a medium response, unless it has a single key.
pub(crate) const MEDIUM_BYTES_MAX: usize = 512 << 10;
/// What a large response holds beyond the cache: its rows, and chunks on their way to the socket.
pub(crate) const PLACE_BYTES: usize = 1 << 20;
/// The most places of one connection.
const CONNECTION_PLACES_MAX: usize = 64;
/// A connection's reserve: of places, and as many bytes for medium responses.
const OWN_PLACES: usize = 2;
/// The most bytes of the cache, and of the memory for selecting and sorting. More would not speed
/// up clients that read.
const CACHE_BYTES_MAX: usize = 256 << 20;

/// The budgets of one server.
pub(crate) struct ResponseBudget {
    /// In bytes.
    medium: SharedLimit,
    /// In places.
    large: SharedLimit,
    pub(crate) memory: Arc<ResponseMemory>,
}

impl ResponseBudget {
    pub(crate) fn new(memory_bytes: u64) -> Self {
        let part = |parts| usize::try_from(memory_bytes).unwrap_or(usize::MAX) / parts;
        let (medium, places) = (part(32), part(16) / PLACE_BYTES);
        let shared_places = (places / 2).min(CONNECTION_PLACES_MAX - OWN_PLACES);
        let [kept, working] = [part(16), part(32)].map(|bytes| bytes.min(CACHE_BYTES_MAX));
        Self {
            medium: SharedLimit::new(OWN_PLACES * PLACE_BYTES, medium / 2, medium),
            large: SharedLimit::new(OWN_PLACES, shared_places, places),
            memory: ResponseMemory::new(kept, working),
        }
    }

    /// The share for a response that is in memory; `None` if there is no room now.
    pub(crate) fn whole(&self, connection: Option<ConnectionId>, bytes: usize) -> Option<Share> {
        if bytes <= SMALL_BYTES_MAX {
            return Some(Share::default());
        }
        self.medium.try_acquire(connection, u32::try_from(bytes).ok()?)
    }

    /// A place for a large response; `None` if there is none now.
    pub(crate) fn try_place(&self, connection: Option<ConnectionId>) -> Option<Share> {
        self.large.try_acquire(connection, 1)
    }

    /// Waits for enough places to cover `bytes`.
    pub(crate) async fn places(&self, connection: Option<ConnectionId>, bytes: usize) -> Share {
        let places = u32::try_from(bytes.div_ceil(PLACE_BYTES)).unwrap_or(u32::MAX);
        self.large.acquire(connection, places).await
    }
}
