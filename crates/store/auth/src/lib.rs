//! Users, roles and permissions: the replicated auth state and the checks against it.
//!
//! - [`Store`] is the state, owned by the applier. Only applied entries change it, it is
//!   byte-identical on all members, and every change increments its revision.
//! - [`View`] is a snapshot for readers, and makes all permission checks: [`View::access`] for
//!   keys, [`View::check_request`] for administrative requests.
//! - [`password`] hashes and verifies passwords. The caller runs it where blocking is acceptable.
//! - [`TokenProvider`] holds this member's login tokens. The time is an argument.
//! - [`jwt`] signs and verifies stateless tokens.
//!
//! The crate does not depend on raft, leases or the transport that carries tokens, and reads no
//! clock.
//!
//! ```
//! use auth::{Identity, View};
//! use types::KeyRange;
//!
//! // Nothing is checked while authentication is off.
//! let view = View::default();
//! let range = KeyRange::Key("key".into());
//! assert!(view.access(&Identity::default()).read(&range).is_ok());
//! ```

mod access;
mod digest;
mod error;
mod identity;
pub mod jwt;
pub mod password;
mod permissions;
mod roles;
mod simple;
mod store;
mod token;
mod users;
mod view;

pub use access::Access;
pub use error::Error;
pub use identity::Identity;
pub use permissions::{Permissions, Ranges};
pub use simple::{Simple, TOKEN_TTL, TOKENS_MAX};
pub use store::{Effect, Login, NAME_BYTES_MAX, Store};
pub use token::{Lookup, SpecError, TokenProvider};
pub use view::{ROOT, View};
