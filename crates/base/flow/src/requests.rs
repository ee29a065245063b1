//! The memory for requests, in two halves.
//!
//! A large request needs a *reservation* in the first half before the rest of it is received or
//! decompressed. Until then, flow control holds its client back.
//!
//! The second half is for *held* bytes, which flow control cannot prevent: small requests, the
//! start of large ones, and uploads that have stalled. Once it is full, the connections that hold
//! more than an equal share get "too many requests".
//!
//! Invariant: a small request touches only its connection's counter, except at a multiple of
//! [`STEP_BYTES`].

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicIsize, AtomicUsize};
use std::time::Duration;

use activity::{Activity, Cause, Outcome};
use env::Task;

use crate::{Budget, Capacity, ConnectionId, MemoryPlan, Permit, Pool, Turn};

/// The largest request that needs no reservation.
pub const SMALL_REQUEST_BYTES: usize = 16 << 10;

/// The reservations of one connection take at most a quarter of their half, and at most this. It
/// also bounds what a connection decompresses in one turn.
const CONNECTION_RESERVED_BYTES_MAX: usize = 32 << 20;
/// A connection may always hold this much.
pub(crate) const CONNECTION_HELD_BYTES_MIN: usize = 64 << 10;
/// The granularity of the total of held bytes.
const STEP_BYTES: usize = 16 << 10;
/// This many large requests can wait for a reservation, each with a full stream window.
const WAITING_REQUESTS: usize = 2048;
const STREAM_WINDOW_BYTES_MAX: usize = 256 << 10;

type Sleep = Box<dyn Fn(Duration) -> Task + Send + Sync>;

/// Bounds the memory of the requests that a member receives or serves.
pub struct RequestBudget {
    half_bytes: usize,
    reservations: Arc<Pool>,
    /// The held bytes in steps. Signed, because two threads may update it out of order.
    steps: AtomicIsize,
    /// The counters that have at least one step.
    holders: AtomicIsize,
    activity: Arc<Activity>,
    sleep: Sleep,
}

/// One connection's use of the budget.
pub struct Account {
    budget: Arc<RequestBudget>,
    connection: ConnectionId,
    address: Arc<str>,
    /// Indexed by whether the calls have priority, so that other calls do not get those refused.
    held: [AtomicUsize; 2],
}

impl RequestBudget {
    /// Clients that are held back are counted in `activity`.
    #[must_use]
    pub fn new(
        plan: &MemoryPlan,
        activity: Arc<Activity>,
        sleep: impl Fn(Duration) -> Task + Send + Sync + 'static,
    ) -> Arc<Self> {
        let shared = plan.bytes(Budget::LargeRequests);
        let per_connection = (shared / 4).min(CONNECTION_RESERVED_BYTES_MAX);
        let capacity = Capacity { reserve: shared / 8, per_connection, ..Capacity::of(shared) };

        let budget = Arc::new(Self {
            half_bytes: plan.bytes(Budget::HeldRequests),
            reservations: plan.pool(Some(Budget::LargeRequests), capacity),
            steps: AtomicIsize::new(0),
            holders: AtomicIsize::new(0),
            activity,
            sleep: Box::new(sleep),
        });

        let metered = Arc::clone(&budget);
        plan.meter(Budget::HeldRequests, move || metered.held_bytes());
        budget
    }

    /// How much of a request a client may send before it has a reservation.
    #[must_use]
    pub fn stream_window(&self) -> u32 {
        let bytes = self.half_bytes / WAITING_REQUESTS;
        bytes.clamp(SMALL_REQUEST_BYTES, STREAM_WINDOW_BYTES_MAX) as u32
    }

    fn held_bytes(&self) -> usize {
        self.steps.load(Relaxed).max(0).cast_unsigned() * STEP_BYTES
    }
}

impl Account {
    /// The account of a new connection from this address.
    #[must_use]
    pub fn new(budget: &Arc<RequestBudget>, connection: ConnectionId, address: Arc<str>) -> Self {
        let budget = Arc::clone(budget);
        let held = Default::default();
        Self { budget, connection, address, held }
    }

    /// Changes the held bytes of one request. Returns the connection's total for that priority.
    #[inline]
    pub(crate) fn change(&self, has_priority: bool, from: usize, to: usize) -> usize {
        let change = to.wrapping_sub(from);
        let before = self.held[usize::from(has_priority)].fetch_add(change, Relaxed);
        let after = before.wrapping_add(change);

        let [old, new] = [before, after].map(|bytes| (bytes / STEP_BYTES).cast_signed());
        if old != new {
            self.budget.steps.fetch_add(new - old, Relaxed);
            self.budget.holders.fetch_add(new.signum() - old.signum(), Relaxed);
        }
        after
    }

    /// Whether a connection that holds `bytes` has too much. A newcomer gets its share even if
    /// earlier connections hold the whole half, so the total can exceed it by 50%.
    #[inline]
    pub(crate) fn is_too_much(&self, bytes: usize) -> bool {
        if bytes <= CONNECTION_HELD_BYTES_MIN {
            return false;
        }
        let total = self.budget.held_bytes();
        let limit = self.budget.half_bytes;
        let share = || limit / self.budget.holders.load(Relaxed).max(1).cast_unsigned();
        total > limit && (bytes > share() || total > limit + limit / 2)
    }

    /// Whether stalled uploads must make room.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.budget.held_bytes() > self.budget.half_bytes / 4 * 3
    }

    /// A reservation, or else a place in the queue for one.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<Permit, Turn> {
        let pool = &self.budget.reservations;
        let connection = Some(self.connection);
        if let Some(reservation) = pool.try_acquire(connection, bytes) {
            return Ok(reservation);
        }

        self.count(Outcome::Delayed);
        Err(pool.enqueue(connection, bytes))
    }

    pub(crate) fn sleep(&self, duration: Duration) -> Task {
        (self.budget.sleep)(duration)
    }

    pub(crate) fn count(&self, outcome: Outcome) {
        self.budget.activity.hold_back(&self.address, Cause::Memory, outcome);
    }
}
