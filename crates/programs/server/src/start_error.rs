//! Failed starts, with the causes that a caller can tell apart.

use crate::Error;

/// A failed start.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{error}")]
#[non_exhaustive]
pub struct StartError {
    /// The error that [`Server::start`](crate::Server::start) returns.
    pub error: Error,
    /// Set if the start failed for one of these causes.
    pub cause: Option<StartCause>,
}

/// Why a start failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum StartCause {
    /// `--quota-file` is unreadable or invalid.
    QuotaFile,
    /// `--audit-log` cannot be opened.
    AuditLog,
    /// The data directory is unmounted, half restored, too new, or contradicts the flags.
    DataDir,
    /// The member has run before, but its directory is empty.
    LostData,
    /// Another member runs a version before etcd 3.5.
    OldMember,
    /// `--join` or `--restore-from-backup` cannot proceed.
    Join,
    /// Another socket has the address of a listener.
    AddressInUse,
    /// A listener cannot be bound for another reason, such as an address of another machine.
    Bind,
    /// A TLS setting or file is unusable.
    Tls,
    /// A TLS listener would admit callers that a setting excludes.
    Unenforced,
    /// A takeover would remove voters that are running with a quorum.
    QuorumIsRunning,
}

impl StartCause {
    pub(crate) const fn of(self, error: Error) -> StartError {
        StartError { error, cause: Some(self) }
    }

    pub(crate) const fn of_data_dir(error: &data_dir::Error) -> Option<Self> {
        match error {
            data_dir::Error::Restoring(_) | data_dir::Error::Format(_) => Some(Self::DataDir),
            data_dir::Error::Io { .. } | data_dir::Error::Both => None,
        }
    }
}

impl From<Error> for StartError {
    fn from(error: Error) -> Self {
        Self { error, cause: None }
    }
}

impl From<node::Error> for StartError {
    fn from(error: node::Error) -> Self {
        let cause = match &error {
            node::Error::DataDir(error) => StartCause::of_data_dir(error),
            node::Error::OtherBeginning { .. }
            | node::Error::RestoredWalElsewhere { .. }
            | node::Error::WalBeforeRestore { .. } => Some(StartCause::DataDir),
            node::Error::LostData { .. } => Some(StartCause::LostData),
            node::Error::OldMember { .. } => Some(StartCause::OldMember),
            node::Error::QuorumIsRunning { .. } => Some(StartCause::QuorumIsRunning),
            _ => None,
        };
        Self { error: error.into(), cause }
    }
}

impl From<join::Error> for StartError {
    fn from(error: join::Error) -> Self {
        StartCause::Join.of(error.into())
    }
}

impl From<discovery::Error> for StartError {
    fn from(error: discovery::Error) -> Self {
        Error::from(error).into()
    }
}
