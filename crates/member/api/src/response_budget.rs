//! The memory for responses that carry key-values.
//!
//! | response | is | takes until it is sent |
//! |---|---|---|
//! | small | whole | nothing |
//! | medium | whole | its size; if that is refused, it is treated as large |
//! | large | in chunks | a place, and as much of a cache as is free |
//!
//! Invariant: each connection has a reserve of its own, so none waits for another's slow client.
//! A caller without a connection takes nothing.

use std::sync::Arc;

use flow::{Budget, Capacity, MemoryPlan, Pool};
use mvcc::ResponseMemory;
use service::{ConnectionId, Share};

/// The most bytes of a small response.
const SMALL_BYTES_MAX: usize = apply::RESPONSE_BYTES_MAX;
/// The most bytes of key-values in a medium response, unless it has a single key.
pub(crate) const MEDIUM_BYTES_MAX: usize = 512 << 10;
/// What a large response holds beyond the cache: its rows, and chunks on their way to the socket.
pub(crate) const PLACE_BYTES: usize = 1 << 20;
/// The most places of one connection.
const CONNECTION_PLACES_MAX: usize = 64;
/// A connection's reserve: of places, and as many bytes for medium responses.
const OWN_PLACES: usize = 2;

/// The budgets of one server.
pub(crate) struct ResponseBudget {
    medium: Arc<Pool>,
    large: Arc<Pool>,
    pub(crate) memory: Arc<ResponseMemory>,
}

impl ResponseBudget {
    pub(crate) fn new(plan: &MemoryPlan) -> Self {
        let pool = |budget, connection_max: usize| {
            let shared = plan.bytes(budget);
            let own = OWN_PLACES * PLACE_BYTES;
            let per_connection = (shared / 2).min(connection_max - own);
            plan.pool(Some(budget), Capacity { per_connection, own, ..Capacity::of(shared) })
        };

        let memory =
            ResponseMemory::new(plan.bytes(Budget::ResponseCache), plan.bytes(Budget::Sorting));
        let metered = Arc::clone(&memory);
        plan.meter(Budget::ResponseCache, move || metered.kept());

        Self {
            medium: pool(Budget::MediumResponses, usize::MAX),
            large: pool(Budget::LargeResponses, CONNECTION_PLACES_MAX * PLACE_BYTES),
            memory,
        }
    }

    /// The share for a response that is in memory; `None` if there is no room now.
    pub(crate) fn whole(&self, connection: Option<ConnectionId>, bytes: usize) -> Option<Share> {
        if bytes <= SMALL_BYTES_MAX || connection.is_none() {
            return Some(Share::default());
        }
        self.medium.try_acquire(connection, bytes).map(Share::new)
    }

    /// The share for a transport's own copies of a response; `None` if there is no room now.
    pub(crate) fn copies(&self, connection: Option<ConnectionId>, bytes: usize) -> Option<Share> {
        self.medium.try_acquire_spare(connection, bytes).map(Share::new)
    }

    /// A place for a large response; `None` if there is none now.
    pub(crate) fn try_place(&self, connection: Option<ConnectionId>) -> Option<Share> {
        self.try_places(connection, PLACE_BYTES)
    }

    /// Enough places to cover `bytes`; `None` if they are not free now.
    pub(crate) fn try_places(
        &self,
        connection: Option<ConnectionId>,
        bytes: usize,
    ) -> Option<Share> {
        if connection.is_none() {
            return Some(Share::default());
        }
        self.large.try_acquire(connection, place_cost(bytes)).map(Share::new)
    }

    /// Waits for enough places to cover `bytes`.
    pub(crate) async fn places(&self, connection: Option<ConnectionId>, bytes: usize) -> Share {
        if connection.is_none() {
            return Share::default();
        }
        Share::new(self.large.acquire(connection, place_cost(bytes)).await)
    }
}

/// What `bytes` take from the pool of large responses, which is at least one place.
fn place_cost(bytes: usize) -> usize {
    bytes.clamp(PLACE_BYTES, u32::MAX as usize)
}
