//! Admits proposals to raft through a window of bytes, fairly between connections.
//!
//! A proposal is in the window until it is applied, so every queue on its way stays short: raft's,
//! the WAL's and apply's. The backlog waits here, where another connection can pass it.
//!
//! | what lags | effect on the window |
//! |---|---|
//! | the disk or the peers | it [grows](crate::window) while that adds little latency |
//! | apply | abandoned proposals stay in it; at a long lag, backlogs are refused |
//! | the watch thread | applied proposals stay in it; it shrinks, and allows no burst |
//!
//! Invariants: a proposal with priority waits only for others with priority, and is never refused;
//! watches delay no response and hold a permit for at most [`WATCH_HOLD_MAX`], so writes continue
//! whatever the watchers do, also on all members at once.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::Monotonic;
use types::locked;

use crate::window::{ENTRY_BYTES, WINDOW_BYTES, Window};
use crate::{Budget, Capacity, ConnectionId, MemoryPlan, Permit, Pool, Turn};

/// No backlog begins below this many of the smallest windows: about 1,100 small proposals.
const BURST_WINDOWS: usize = 6;
/// Connections with a backlog are refused while apply lags by this many entries more than the
/// window holds. Go etcd refuses all connections at this lag.
const APPLY_GAP: u64 = 5000;
/// At this lag all connections are refused, so that their clients try another member.
const APPLY_GAP_MAX: u64 = 100_000;
/// An abandoned proposal stays in the window if it is this large, or this many entries are not
/// applied yet. Otherwise a client with a short deadline could queue without limit.
const ABANDONED_BYTES_MIN: usize = 64 << 10;
const ABANDONED_ENTRIES_MIN: u64 = 256;
/// The window of a quiet member: about three small proposals.
const QUIET_BYTES_MAX: usize = 4 * ENTRY_BYTES;
/// A shorter lag of the watch thread is ordinary batching.
pub const WATCH_LAG_MIN: Duration = Duration::from_millis(50);
const WATCH_HOLD_MAX: Duration = Duration::from_millis(400);
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// What a proposal needs of the window.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// The size of the encoded request.
    pub bytes: usize,
    /// Whether the proposal must get through an overload.
    pub has_priority: bool,
}

impl Demand {
    /// Whether the proposal stays in the window until it is applied, although its caller has left.
    #[must_use]
    pub const fn outlasts_caller(self, unapplied_entries: u64) -> bool {
        self.bytes >= ABANDONED_BYTES_MIN || unapplied_entries >= ABANDONED_ENTRIES_MIN
    }
}

/// The decision on a proposal.
pub enum Admission {
    /// It may go to raft.
    Admitted(Permit),
    /// It waits for the window.
    Queued(Turn),
    /// It fails with "too many requests".
    Refused,
}

/// Sizes a member's window of proposals. The caller supplies the time.
pub struct Controller {
    ordinary: Arc<Pool>,
    priority: Arc<Pool>,
    state: Mutex<State>,
}

struct State {
    window: Window,
    /// The capacity that the pool of ordinary proposals was last given.
    capacity: Capacity,
    /// When a queued proposal was last applied.
    progress: Monotonic,
    /// Since when the watch thread has been working without catching up.
    watches_lag_since: Option<Monotonic>,
    /// The permits of applied proposals that wait for the watch thread, and their deadline.
    held: Option<(Vec<Permit>, Monotonic)>,
    next_log: Monotonic,
}

impl State {
    fn watches_lag(&self, now: Monotonic) -> bool {
        self.watches_lag_since.is_some_and(|since| now >= since + WATCH_LAG_MIN)
    }
}

impl Controller {
    /// A controller whose window is at least `window_bytes`, which is [`WINDOW_BYTES`] in a server.
    #[must_use]
    pub fn new(plan: &MemoryPlan, window_bytes: usize) -> Self {
        let window = Window::new(window_bytes, plan.bytes(Budget::Proposals));
        let state = State {
            window,
            capacity: Capacity::default(),
            progress: Monotonic::default(),
            watches_lag_since: None,
            held: None,
            next_log: Monotonic::default(),
        };

        let pool = |bytes| plan.pool(Some(Budget::Proposals), with_reserve(bytes));
        let ordinary = pool(window_bytes);
        let priority = pool(BURST_WINDOWS * WINDOW_BYTES);
        Self { ordinary, priority, state: Mutex::new(state) }
    }

    /// Decides on a proposal, while `apply_gap` committed entries wait to be applied.
    #[must_use]
    pub fn admit(
        &self,
        now: Monotonic,
        connection: Option<ConnectionId>,
        demand: Demand,
        apply_gap: u64,
    ) -> Admission {
        let window_bytes = self.resize(&mut locked(&self.state), now);
        let window_entries = (window_bytes / ENTRY_BYTES) as u64;

        // A proposal with priority has its own pool, and ignores apply's lag.
        let (pool, gap) =
            if demand.has_priority { (&self.priority, 0) } else { (&self.ordinary, apply_gap) };
        if gap > APPLY_GAP_MAX || (gap > APPLY_GAP + window_entries && pool.has_backlog(connection))
        {
            return Admission::Refused;
        }

        let cost = demand.bytes + ENTRY_BYTES;
        match pool.try_acquire(connection, cost) {
            Some(permit) => Admission::Admitted(permit),
            None => Admission::Queued(pool.enqueue(connection, cost)),
        }
    }

    /// Takes the permit of a proposal that has its result. If this returns a time, the caller must
    /// call [`on_timer`](Self::on_timer) with it then.
    #[must_use]
    pub fn release(&self, now: Monotonic, demand: Demand, permit: Permit) -> Option<Monotonic> {
        let mut state = locked(&self.state);
        if !state.watches_lag(now) || demand.has_priority || permit.is_from_reserve() {
            return None;
        }

        let deadline = now + WATCH_HOLD_MAX;
        let begins_hold = state.held.is_none();
        if begins_hold {
            // Each expired hold admits a whole window, however far the watches lag.
            state.window.shrink(now);
            self.resize(&mut state, now);
        }

        let (permits, _) = state.held.get_or_insert((Vec::new(), deadline));
        permits.push(permit);
        begins_hold.then_some(deadline)
    }

    /// Records that a queued proposal, which got its permit at `admitted`, is now applied.
    pub fn on_applied(&self, now: Monotonic, demand: Demand, admitted: Monotonic) {
        let mut state = locked(&self.state);
        state.progress = now;
        // Slowed writes have a low latency, which would make the window grow.
        if !demand.has_priority && !state.watches_lag(now) {
            state.window.record(admitted, now, demand.bytes + ENTRY_BYTES);
            self.resize(&mut state, now);
        }
    }

    /// Whether so few proposals are in flight that the next gains nothing from batching.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.ordinary.used() <= QUIET_BYTES_MAX
    }

    /// When a queued proposal was last applied.
    #[must_use]
    pub fn progress(&self) -> Monotonic {
        locked(&self.state).progress
    }

    /// Records that the watch thread has work.
    pub fn on_watches_busy(&self, now: Monotonic) {
        locked(&self.state).watches_lag_since.get_or_insert(now);
    }

    /// Records that the watch thread has caught up, except with replays and slow clients.
    pub fn on_watches_caught_up(&self) {
        locked(&self.state).watches_lag_since = None;
        self.on_timer(Monotonic(u64::MAX));
    }

    /// Returns the held permits if their deadline is `due` or earlier.
    pub fn on_timer(&self, due: Monotonic) {
        let mut state = locked(&self.state);
        let Some((permits, end)) = state.held.take_if(|(_, end)| *end <= due) else { return };

        let waiting = self.ordinary.waiters();
        if waiting > 0 && state.next_log <= end {
            state.next_log = end + LOG_INTERVAL;
            tracing::info!("waiting-writes" = waiting, "slowing writes so that watches keep up");
        }

        // Returning the permits wakes waiting proposals, so it happens outside the lock.
        drop(state);
        drop(permits);
    }

    /// Gives the pool the window's current size, and returns that.
    fn resize(&self, state: &mut State, now: Monotonic) -> usize {
        let burst = if state.watches_lag(now) { 0 } else { BURST_WINDOWS * state.window.bytes_min };
        let capacity = Capacity { burst, ..with_reserve(state.window.bytes(now)) };
        if state.capacity != capacity {
            state.capacity = capacity;
            self.ordinary.resize(capacity);
        }
        capacity.shared
    }
}

const fn with_reserve(bytes: usize) -> Capacity {
    Capacity { reserve: bytes / 8, ..Capacity::of(bytes) }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const WHOLE: Demand = Demand { bytes: WINDOW_BYTES, has_priority: false };

    fn at(millis: u64) -> Monotonic {
        Monotonic::default() + Duration::from_millis(millis)
    }

    /// Admits and releases a proposal that fills the window. Returns the timer.
    fn write(controller: &Controller, now: Monotonic) -> Option<Monotonic> {
        let Admission::Admitted(permit) = controller.admit(now, None, WHOLE, 0) else { panic!() };
        controller.release(now, WHOLE, permit)
    }

    #[test]
    fn lagging_watches_hold_the_window_until_they_catch_up_or_the_timer_expires() {
        let endings: [fn(&Controller); 2] =
            [Controller::on_watches_caught_up, |controller| controller.on_timer(at(450))];
        for end in endings {
            let plan = MemoryPlan::new(0);
            let controller = Controller::new(&plan, WINDOW_BYTES);
            controller.on_watches_busy(at(0));
            controller.on_watches_busy(at(40));
            assert_eq!(write(&controller, at(49)), None);
            assert_eq!(write(&controller, at(50)), Some(at(450)));
            let Admission::Queued(mut turn) = controller.admit(at(51), None, WHOLE, 0) else {
                panic!("the window allows a burst")
            };
            controller.on_timer(at(449));
            assert!((&mut turn).now_or_never().is_none());
            end(&controller);
            assert!(turn.now_or_never().is_some());
            assert!(plan.is_idle());
        }
    }

    #[test]
    fn window_shrinks_while_watches_lag_and_grows_again_afterwards() {
        let controller = Controller::new(&MemoryPlan::new(u64::MAX), WINDOW_BYTES);
        // A round on a slow disk. Returns the window's size in multiples of the minimum.
        let round = |number: u64| {
            let start = 500 * number;
            if let Some(due) = write(&controller, at(start)) {
                controller.on_timer(due);
            }
            for _ in 0..32 {
                controller.on_applied(at(start + 20), WHOLE, at(start));
            }
            locked(&controller.state).capacity.shared / WINDOW_BYTES
        };
        assert_eq!([0, 1, 2].map(round), [2, 4, 8]);

        controller.on_watches_busy(at(1100));
        assert_eq!([3, 4, 5, 6].map(round), [4, 2, 1, 1]);
        let admissions = [(); 2].map(|()| controller.admit(at(3400), None, WHOLE, 0));
        assert!(matches!(admissions[1], Admission::Queued(_)), "an expired hold allows a burst");
        drop(admissions);

        controller.on_watches_caught_up();
        assert_eq!([7, 8].map(round), [2, 4]);
    }

    #[test]
    fn apply_lag_refuses_backlogs_first_and_priority_never() {
        let controller = Controller::new(&MemoryPlan::new(0), WINDOW_BYTES);
        let [heavy, light] = [(); 2].map(|()| Some(ConnectionId::unique()));
        let _backlog = [(); BURST_WINDOWS].map(|()| controller.admit(at(0), heavy, WHOLE, 0));
        let refused = |gap| {
            [(heavy, false), (light, false), (heavy, true)].map(|(connection, has_priority)| {
                let demand = Demand { bytes: 1, has_priority };
                matches!(controller.admit(at(0), connection, demand, gap), Admission::Refused)
            })
        };
        assert_eq!(refused(APPLY_GAP), [false, false, false]);
        assert_eq!(refused(APPLY_GAP_MAX), [true, false, false]);
        assert_eq!(refused(APPLY_GAP_MAX + 1), [true, true, false]);
    }
}
