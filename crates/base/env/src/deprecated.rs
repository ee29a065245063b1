//! Deprecated aliases of renamed items.

/// Deprecated alias of [`cover!`](crate::cover).
#[deprecated(note = "renamed to `cover!`")]
#[macro_export]
macro_rules! mark {
    ($name:literal) => {
        $crate::cover!($name)
    };
}
