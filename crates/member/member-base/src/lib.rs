//! What both the start of a member and the running member need: its [`Options`], the [`Env`] that it
//! runs on, and the reasons why it cannot start ([`Error`]) or has stopped ([`Failure`]).

mod environment;
mod error;
mod options;
pub mod runtime;

pub use environment::Env;
pub use error::{Certainty, CorruptFile, Error, Failure, Stage, WalWriterError};
pub use options::{
    Candidate, Checks, ClusterState, Gates, Keep, Limits, MaxClusterVersion, Options, Retention,
    SCRUB_INTERVAL, Settings, WatchLimits,
};
