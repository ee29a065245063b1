//! Lets a test end a wait whose waiter is already asleep.

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};

/// Polls `wait` until it sleeps, calls `event`, and returns the result of the wait.
///
/// # Panics
/// If `wait` does not sleep, or if `event` does not wake and finish it.
#[track_caller]
pub(crate) fn woken_by<F: Future>(wait: F, event: impl FnOnce()) -> F::Output {
    // This set polls its future again only after a wake-up.
    let mut waiting = FuturesUnordered::from_iter([wait]);
    assert!(waiting.next().now_or_never().is_none(), "the wait finished before its event");

    event();
    waiting.next().now_or_never().flatten().expect("the event wakes the waiter")
}
