//! Why a running member has stopped by itself.

/// A failure of a running member, by what should follow it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Failure {
    /// The member's data is corrupt, and the next start can repair it from a peer.
    #[error("{0}")]
    Repair(String),
    /// An operator has requested a resync, which the next start performs.
    #[error("an operator requested a resync")]
    Resync,
    /// Any other fatal error. The process should exit.
    #[error("{0}")]
    Fatal(String),
}
