//! Why a member refuses a peer's request, with the statuses and texts that Go etcd uses.

use std::fmt::Display;

use proto::error::{Error as EtcdError, Status};

use super::transport::{JSON, PeerResponse, TEXT};

/// The HTTP status that means: another member is fetching a copy, retry later.
pub(super) const BUSY: u16 = 429;

/// A response with a status other than 200.
#[derive(Debug)]
pub struct Refusal {
    status: u16,
    content_type: &'static str,
    body: String,
}

impl Refusal {
    /// A refusal with this HTTP status, and one line of text.
    pub fn new(status: u16, line: impl Display) -> Self {
        Self { status, content_type: TEXT, body: format!("{line}\n") }
    }

    /// For a path that no route serves.
    pub fn no_route() -> Self {
        Self::new(404, "404 page not found")
    }

    /// For a request that cannot be decoded.
    pub fn malformed() -> Self {
        Self::new(400, "error unmarshalling request")
    }

    /// Go's status and text for a failed promotion.
    pub fn of_promotion(error: &Status) -> Self {
        let is = |known: EtcdError| *error == known.into();
        if is(EtcdError::MemberNotFound) {
            Self::new(404, membership::Error::IdNotFound)
        } else if is(EtcdError::MemberNotLearner) {
            Self::new(412, membership::Error::NotLearner)
        } else if is(EtcdError::LearnerNotReady) {
            Self::new(412, EtcdError::LearnerNotReady.text())
        } else {
            let body = r#"{"message":"Internal Server Error"}"#.to_owned();
            Self { status: 500, content_type: JSON, body }
        }
    }

    /// `demoted` is the HTTP status to use if this member is not the leader.
    pub fn of_lease(error: LeaseError, demoted: u16) -> Self {
        match error {
            LeaseError::NotFound => Self::new(404, "lease not found"),
            LeaseError::NotPrimary => Self::new(demoted, EtcdError::NotPrimaryLessor.text()),
            LeaseError::Status(status) if status == EtcdError::TimeoutWaitAppliedIndex.into() => {
                Self::new(408, "waiting for node to catch up its applied index has timed out")
            }
            LeaseError::Status(status) => Self::new(demoted, &status.message),
        }
    }

    /// `object` names what was requested.
    pub fn of_repair(error: RepairError, object: &str) -> Self {
        match error {
            RepairError::Busy => Self::new(BUSY, "another member is fetching a copy"),
            RepairError::NotFound => Self::new(404, format!("no such {object}")),
            RepairError::Unavailable(reason) => Self::new(503, reason),
            RepairError::Unreadable(reason) => Self::new(500, reason),
        }
    }
}

impl From<Refusal> for PeerResponse {
    fn from(Refusal { status, content_type, body }: Refusal) -> Self {
        Self { status, content_type: Some(content_type), body: body.into(), cluster: None }
    }
}

/// Why the leader did not serve a lease request.
#[derive(Clone, PartialEq, Debug)]
pub enum LeaseError {
    /// Any other error, as it is returned to the client.
    Status(Status),
    /// The lease does not exist.
    NotFound,
    /// This member is not the leader.
    NotPrimary,
}

impl From<lease::Error> for LeaseError {
    fn from(error: lease::Error) -> Self {
        match error {
            lease::Error::NotFound => Self::NotFound,
            lease::Error::NotPrimary => Self::NotPrimary,
            other => Self::Status(EtcdError::from(other).into()),
        }
    }
}

impl From<LeaseError> for Status {
    fn from(error: LeaseError) -> Self {
        match error {
            LeaseError::Status(status) => status,
            LeaseError::NotFound => EtcdError::LeaseNotFound.into(),
            LeaseError::NotPrimary => EtcdError::from(lease::Error::NotPrimary).into(),
        }
    }
}

/// Why a member does not serve a repair request.
#[derive(Debug)]
pub enum RepairError {
    /// Another member is fetching a copy.
    Busy,
    /// The copy or entry is not available.
    NotFound,
    /// The member is overloaded, stopping or without a quorum.
    Unavailable(String),
    /// The database cannot be read.
    Unreadable(String),
}
