//! Errors of membership changes.

/// Why a membership change is rejected. `Display` prints etcd's internal text, which the HTTP
/// promote endpoint returns; gRPC clients see the [client error](Self::client_error).
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The id belongs to a removed member and cannot be reused.
    #[error("membership: ID removed")]
    IdRemoved,
    /// The member already exists.
    #[error("membership: ID exists")]
    IdExists,
    /// There is no such member.
    #[error("membership: ID not found")]
    IdNotFound,
    /// Another member has the peer URL.
    #[error("membership: peerURL exists")]
    PeerUrlExists,
    /// Only a learner can be promoted.
    #[error("membership: can only promote a learner member")]
    NotLearner,
    /// The cluster already has the maximum number of learners.
    #[error("membership: too many learner members in cluster")]
    TooManyLearners,
    /// The entry has content that no etcd version writes.
    #[error("membership: {0}")]
    Malformed(#[from] Malformed),
}

/// Membership data that cannot be parsed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("malformed {what}: {reason}")]
pub struct Malformed {
    /// What was being parsed.
    pub what: &'static str,
    /// Why parsing failed.
    pub reason: String,
}

impl Malformed {
    pub(crate) fn new(what: &'static str, reason: impl Into<String>) -> Self {
        Self { what, reason: reason.into() }
    }
}

impl Error {
    /// The error that API clients see.
    #[must_use]
    pub const fn client_error(&self) -> proto::error::Error {
        use proto::error::Error as EtcdError;
        match self {
            Self::IdRemoved | Self::IdNotFound => EtcdError::MemberNotFound,
            Self::IdExists => EtcdError::MemberExist,
            Self::PeerUrlExists => EtcdError::PeerUrlExist,
            Self::NotLearner => EtcdError::MemberNotLearner,
            Self::TooManyLearners => EtcdError::TooManyLearners,
            Self::Malformed(_) => EtcdError::MemberBadUrls,
        }
    }
}
