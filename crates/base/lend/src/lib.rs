//! Lends an idle connection to the thread that has output for it. At low rates, waking a thread of
//! the connection's runtime would cost more than the write.
//!
//! With three members and one client, lending saves 16% of the CPU time of a get at the leader, 11%
//! of a put's and 8% of a renewal's, and 22% to 38% of their context switches. These are
//! the medians of three pairs of the benchmark's rows `single-gets`, `single-puts` and
//! `single-renewals` on 2 cores of an EPYC, beside a `release` build whose [`scope`] lends nothing.
//!
//! A connection's future is wrapped in a [`Lendable`]. If a [`scope`] wakes it, the scope's thread
//! polls it. That thread may carry heartbeats, so the code in such a borrowed poll must wait for no
//! disk and no long-held lock, and announces its bytes with [`poll_spend`]. It can always
//! [`leave`] the rest to the runtime. Debug builds catch such waits with [`env::assert_may_wait`].
//!
//! Invariants: one thread at a time polls a future; every wake-up is followed by a poll; neither a
//! borrower nor the runtime waits for the other's poll; a scope polls at most [`CONNECTIONS_MAX`]
//! futures, once each, and borrowed polls do not nest.

mod budget;
#[cfg(test)]
mod lend_test;
mod scope;
mod task;

pub use budget::{
    POLL_BYTES_MAX, has_left, is_borrowed, leave, on_runtime, poll_leave, poll_spend,
};
pub use scope::{CONNECTIONS_MAX, scope};
pub use task::Lendable;
