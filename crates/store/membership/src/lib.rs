//! Cluster membership: the replicated state, the rules for changing it, and member ids.
//!
//! - [`Cluster`] is a snapshot of the members, removed ids, cluster version and downgrade state.
//!   [`Store`] is the applier's copy, which also writes the backend rows.
//! - [`Change`] is a membership change as stored in the raft log. [`Cluster::validate`] and
//!   [`Store::apply`] implement its rules.
//! - [`reconfiguration`] has the checks that run before a change is proposed, and [`versions`] the
//!   rules for the cluster version and downgrades.
//! - [`Url`], [`InitialCluster`] and [`ids`] turn flags into members.
//! - [`history`] keeps the members from before and after a restore apart.
//!
//! The crate does not depend on the raft library or the network: the caller resolves names and
//! tracks peer connections. It reads no clock.
//!
//! ```
//! use membership::InitialCluster;
//!
//! let initial: InitialCluster = "g1=http://127.0.0.1:23101".parse()?;
//! let members = initial.members("golden-single")?;
//! assert_eq!(members[0].id.to_string(), "512f75df4e29ff28");
//! assert_eq!(membership::ids::cluster_id(&members).to_string(), "5a4a8940fdc9f0c8");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod change;
mod cluster;
mod error;
pub mod history;
pub mod ids;
mod initial;
mod json;
mod legacy;
mod member;
pub mod reconfiguration;
mod store;
mod url;
pub mod versions;

pub use change::Change;
pub use cluster::{Cluster, Contents, Downgrade, LEARNERS_MAX, learners_max};
pub use error::{Error, Malformed};
pub use initial::{InitialCluster, InitialError, Resolve, assign_ids, check_equivalent_urls};
pub use legacy::LegacyRequest;
pub use member::{Attributes, Member};
pub use store::Store;
pub use url::{Url, UrlError};
