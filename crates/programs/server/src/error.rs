//! Fatal errors of a server.

/// The reason that a server failed to start or had to stop.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// A setting or the cluster configuration prevented the start, and no [`StartCause`] applies.
    /// Go's `embed.StartEtcd` returns an error in the same cases.
    #[error("{0}")]
    Start(String),
    /// The start failed for a cause that a caller can tell apart.
    #[error("{reason}")]
    Refused {
        /// The kind of failure.
        cause: StartCause,
        /// The whole message.
        reason: String,
    },
    /// The discovery service did not provide a cluster, for example because the cluster is full.
    #[error("{}", discovery::Error::Service(.0.clone()))]
    Discovery(discovery::ServiceError),
    /// The member cannot run, usually because of its storage.
    #[error("{0}")]
    Fatal(String),
    /// The server stopped, on request or because it was removed, before it became ready.
    #[error("the server stopped before it was ready")]
    Stopped,
}

/// Why a start failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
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
    pub(crate) fn of(self, reason: impl ToString) -> Error {
        Error::Refused { cause: self, reason: reason.to_string() }
    }
}

impl From<node::Error> for Error {
    fn from(error: node::Error) -> Self {
        match &error {
            node::Error::DataDir(data_dir::Error::Restoring(_) | data_dir::Error::Format(_))
            | node::Error::OtherBeginning { .. }
            | node::Error::RestoredWalElsewhere { .. }
            | node::Error::WalBeforeRestore { .. } => StartCause::DataDir.of(error),
            node::Error::CannotJoin(_) => StartCause::Join.of(error),
            node::Error::LostData { .. } => StartCause::LostData.of(error),
            node::Error::OldMember { .. } => StartCause::OldMember.of(error),
            node::Error::QuorumIsRunning { .. } => StartCause::QuorumIsRunning.of(error),
            _ => match error.stage() {
                node::Stage::Bootstrap | node::Stage::Later => Self::Start(error.to_string()),
                node::Stage::None => Self::Fatal(error.to_string()),
            },
        }
    }
}

impl From<discovery::Error> for Error {
    fn from(error: discovery::Error) -> Self {
        match error {
            discovery::Error::Service(cause) => Self::Discovery(cause),
            other => Self::Start(other.to_string()),
        }
    }
}

impl From<tls::Error> for Error {
    fn from(error: tls::Error) -> Self {
        Self::Start(error.to_string())
    }
}
