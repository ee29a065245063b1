//! The bug that is planted in the running process, initially the one named by [`VARIABLE`].

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use super::{BUGS, number};

/// The environment variable that names the bug, for tests that do not plant one themselves.
const VARIABLE: &str = "OXETCD_PLANTED_BUG";

const NONE: usize = BUGS.len();

static PLANTED: LazyLock<AtomicUsize> = LazyLock::new(|| {
    let named = std::env::var(VARIABLE);
    AtomicUsize::new(named.map_or(NONE, |name| number(&name)))
});

static KEEPS_ASSERTIONS: AtomicBool = AtomicBool::new(false);

/// Plants a bug, replacing the previous one; `None` removes it.
///
/// # Panics
/// If no bug has that name.
pub fn plant(name: Option<&str>) {
    PLANTED.store(name.map_or(NONE, number), Ordering::Relaxed);
    KEEPS_ASSERTIONS.store(false, Ordering::Relaxed);
}

/// Like [`plant`], but each [`invariant!`](crate::invariant!) is still asserted.
///
/// # Panics
/// If no bug has that name.
pub fn plant_with_assertions(name: &str) {
    plant(Some(name));
    KEEPS_ASSERTIONS.store(true, Ordering::Relaxed);
}

/// Whether [`invariant!`](crate::invariant!) is switched off.
#[must_use]
pub fn skips_assertions() -> bool {
    !is_planted(NONE) && !KEEPS_ASSERTIONS.load(Ordering::Relaxed)
}

/// Whether the bug at this index of [`BUGS`] is planted; called by [`planted!`](crate::planted!).
#[must_use]
pub fn is_planted(number: usize) -> bool {
    PLANTED.load(Ordering::Relaxed) == number
}
