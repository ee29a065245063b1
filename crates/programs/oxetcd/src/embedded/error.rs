//! The errors of an embedded server.

/// Why an embedded server failed to start or had to stop.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// A flag is unknown or has an invalid value.
    #[error(transparent)]
    Config(#[from] config::Error),
    /// The member failed, for example because of a listener or its data directory.
    #[error(transparent)]
    Member(#[from] server::Error),
    /// Another server runs on the data directory.
    #[error("data directory {0:?} is in use by another server")]
    DataDirInUse(std::path::PathBuf),
    /// The member started, but the client could not connect or authenticate.
    #[error(transparent)]
    Client(#[from] client::Error),
    /// No free port or temporary directory was available.
    #[error("prepare the server: {0}")]
    Io(#[from] std::io::Error),
}
