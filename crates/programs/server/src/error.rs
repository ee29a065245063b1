//! Fatal errors of a server.

/// The reason that a server failed to start or had to stop.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// A listener, a certificate or the cluster configuration prevented the start. Go's
    /// `embed.StartEtcd` returns an error in the same cases.
    #[error("{0}")]
    Start(String),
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

impl From<node::Error> for Error {
    fn from(error: node::Error) -> Self {
        match error.stage() {
            node::Stage::Bootstrap | node::Stage::Later => Self::Start(error.to_string()),
            node::Stage::None => Self::Fatal(error.to_string()),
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

impl From<join::Error> for Error {
    fn from(error: join::Error) -> Self {
        Self::Fatal(error.to_string())
    }
}

impl From<tls::Error> for Error {
    fn from(error: tls::Error) -> Self {
        Self::Start(error.to_string())
    }
}
