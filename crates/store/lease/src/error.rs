//! Errors of lease requests.

/// Why a lease request is rejected. `Display` prints the text that clients see.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// There is no such lease.
    #[error("{}", proto::error::Error::LeaseNotFound)]
    NotFound,
    /// A lease with this id already exists.
    #[error("{}", proto::error::Error::LeaseExist)]
    Exists,
    /// The TTL is above [`TTL_MAX`](crate::TTL_MAX).
    #[error("{}", proto::error::Error::LeaseTtlTooLarge)]
    TtlTooLarge,
    /// This member is not the leader, or is no longer, and only the leader tracks deadlines.
    #[error("{}", proto::error::Error::NotPrimaryLessor)]
    NotPrimary,
}

impl From<Error> for proto::error::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::NotFound => Self::LeaseNotFound,
            Error::Exists => Self::LeaseExist,
            Error::TtlTooLarge => Self::LeaseTtlTooLarge,
            Error::NotPrimary => Self::NotPrimaryLessor,
        }
    }
}
