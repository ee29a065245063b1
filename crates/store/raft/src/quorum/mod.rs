//! Quorum arithmetic: the commit index and the result of a vote.
//!
//! The module knows nothing of logs or messages.

mod joint;
mod majority;

use std::fmt;

use types::Index;

pub use joint::JointConfig;
pub use majority::MajorityConfig;
pub(crate) use majority::write_ids;

/// The result of a vote so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum VoteResult {
    /// The outcome depends on votes that have not arrived.
    Pending,
    /// A quorum can no longer be reached.
    Lost,
    /// A quorum has granted its vote.
    Won,
}

impl fmt::Display for VoteResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pending => "VotePending",
            Self::Lost => "VoteLost",
            Self::Won => "VoteWon",
        })
    }
}

/// The commit index of an empty voter set: the maximum, so that it never holds back the other half
/// of a joint configuration.
pub const EVERYTHING: Index = Index(u64::MAX);
