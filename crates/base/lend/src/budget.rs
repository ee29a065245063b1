//! The bound on the work of a borrowed poll. Outside of one, nothing here has an effect.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// The bytes that one borrowed poll may encode and write. A message counts in both steps.
pub const POLL_BYTES_MAX: usize = 64 << 10;

thread_local! {
    /// What is left for the current borrowed poll; 0 once it has left work to the runtime.
    static BYTES: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Runs a borrowed poll, which must not panic.
pub(crate) fn borrowed(poll: impl FnOnce()) {
    BYTES.set(Some(POLL_BYTES_MAX));
    env::forbid_waits(poll);
    BYTES.set(None);
}

/// Whether the caller runs in a borrowed poll.
#[must_use]
pub fn is_borrowed() -> bool {
    BYTES.get().is_some()
}

/// Whether the current borrowed poll has left work to the runtime. It then gets no further bytes.
#[must_use]
pub fn has_left() -> bool {
    BYTES.get() == Some(0)
}

/// Ready if the caller may process this many bytes. Otherwise the runtime polls it again.
pub fn poll_spend(context: &Context<'_>, bytes: usize) -> Poll<()> {
    let Some(before) = BYTES.get() else { return Poll::Ready(()) };
    let after = before.saturating_sub(bytes);
    BYTES.set(Some(after));
    if after > 0 {
        return Poll::Ready(());
    }

    context.waker().wake_by_ref();
    Poll::Pending
}

/// Ready unless the poll is borrowed. Otherwise the runtime polls the caller again.
pub fn poll_leave(context: &Context<'_>) -> Poll<()> {
    poll_spend(context, usize::MAX)
}

/// Continues on a thread of the runtime.
pub fn leave() -> impl Future<Output = ()> {
    poll_fn(|context| poll_leave(context))
}

/// Runs all of `future` on threads of the runtime, whichever thread wakes it.
pub fn on_runtime<F: Future + Unpin>(mut future: F) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        ready!(poll_leave(context));
        Pin::new(&mut future).poll(context)
    })
}
