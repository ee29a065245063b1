//! Plans and writes the changes of `etcdctl revert` and `import`.
//!
//! Each form of the commands selects changes: a [`Diff`] those of a range, [`namespace`] those of a
//! deleted Kubernetes namespace, and [`period`] those of the objects that were deleted in a period.
//! One planner orders them into a [`Plan`], before anything is written. One writer then sends the
//! plan as guarded transactions. The caller prints the outcomes.
//!
//! No state is kept. A key that is already as desired is not a change, so a second run continues
//! where an interrupted one stopped.
//!
//! Invariants: a key is written only if no other client has written it since it was read; a dry run
//! writes nothing; the last write of a Kubernetes object shares its revision with no other object
//! of its resource.

pub mod limits;
pub mod namespace;
pub mod period;
pub mod progress;
pub mod source;
pub mod times;

mod change;
mod cluster;
mod diff;
mod execute;
mod objects;
mod order;
mod parents;
mod plan;
mod unfinished;
mod vanished;
mod writer;

pub use change::{Action, Change, Outcome};
pub use cluster::{Caller, Cluster};
pub use diff::{Actions, Diff, Leased};
pub use execute::{Listener, execute};
pub use objects::Scope;
pub use plan::{Mode, Plan, Revisions};
