//! The bug that is planted in the running process, initially the one named by [`VARIABLE`].

use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::{BUGS, number};

/// The environment variable that names the bug, for tests that do not plant one themselves.
const VARIABLE: &str = "OXETCD_PLANTED_BUG";

const NONE: usize = BUGS.len();

static PLANTED: LazyLock<AtomicUsize> = LazyLock::new(|| {
    let named = std::env::var(VARIABLE);
    AtomicUsize::new(named.map_or(NONE, |name| number(&name)))
});

/// Plants a bug, replacing the previous one; `None` removes it.
///
/// # Panics
/// If no bug has that name.
pub fn plant(name: Option<&str>) {
    PLANTED.store(name.map_or(NONE, number), Ordering::Relaxed);
}

/// Whether the bug at this index of [`BUGS`] is planted; called by [`planted!`](crate::planted!).
#[must_use]
pub fn is_planted(number: usize) -> bool {
    PLANTED.load(Ordering::Relaxed) == number
}
