//! The seeds of randomized tests.

use std::ops::Range;

/// As many seeds as the variable `count` says, or else `default`. The first is `OXETCD_SEED`, or 0.
///
/// # Panics
/// If a variable is not a number.
#[must_use]
pub fn seeds(count: &str, default: u64) -> Range<u64> {
    let number = |name: &str| {
        let text = std::env::var(name).ok()?;
        Some(text.parse().unwrap_or_else(|_| panic!("{name}={text:?} is not a number")))
    };
    let first = number("OXETCD_SEED").unwrap_or(0);
    first..first + number(count).unwrap_or(default)
}
