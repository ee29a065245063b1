//! Newtypes for raft indexes and terms, and for member, cluster and lease ids.

use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $inner:ty) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub $inner);

        impl $name {
            /// The underlying number.
            #[must_use]
            pub const fn get(self) -> $inner {
                self.0
            }
        }

        impl From<$inner> for $name {
            fn from(value: $inner) -> Self {
                Self(value)
            }
        }
    };
}

macro_rules! decimal {
    ($name:ident) => {
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({})", stringify!($name), self.0)
            }
        }
    };
}

/// Formats ids as etcd does: lower-case hexadecimal without leading zeros.
macro_rules! hexadecimal {
    ($name:ident) => {
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::LowerHex::fmt(&self.0, f)
            }
        }
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({:x})", stringify!($name), self.0)
            }
        }
    };
}

number!(
    /// A position in the raft log. 0 means "before the first entry".
    Index, u64);
decimal!(Index);

impl Index {
    /// The next index.
    ///
    /// # Panics
    /// At `u64::MAX`, which no log reaches.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

number!(
    /// A raft term. 0 means "no term yet".
    Term, u64);
decimal!(Term);

number!(
    /// A member's id within its cluster. 0 means "none".
    MemberId, u64);
hexadecimal!(MemberId);

number!(
    /// A cluster's id.
    ClusterId, u64);
hexadecimal!(ClusterId);

number!(
    /// A lease's id. 0 means "no lease".
    LeaseId, i64);
hexadecimal!(LeaseId);

impl LeaseId {
    /// The lease id of a key that has no lease.
    pub const NONE: Self = Self(0);

    /// Whether this is the id of a lease, as opposed to [`NONE`](Self::NONE).
    #[must_use]
    pub const fn is_some(self) -> bool {
        self.0 != 0
    }
}
