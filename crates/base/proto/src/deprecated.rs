//! Deprecated aliases of renamed items.

/// An alias of [`raw`](crate::raw).
#[deprecated(note = "renamed to `raw`")]
pub mod twin {
    pub use crate::raw::*;
}

/// An alias of [`redacted`](crate::redacted), with `Shown` as an alias of
/// [`Redacted`](crate::redacted::Redacted).
#[deprecated(note = "renamed to `redacted`, and its trait `Shown` to `Redacted`")]
pub mod shown {
    pub use crate::redacted::{Redacted as Shown, Text};

    /// An alias of [`REDACTED_BYTES_MAX`](crate::redacted::REDACTED_BYTES_MAX).
    #[deprecated(note = "renamed to `REDACTED_BYTES_MAX`")]
    pub const SHOWN_BYTES_MAX: usize = crate::redacted::REDACTED_BYTES_MAX;
}
