//! The lock and election algorithms of etcd's `client/v3/concurrency`, written against a [`Store`].
//! The client library runs them over gRPC, and the server runs them for its Lock and Election
//! services.
//!
//! Both are queues. Each session creates the key `<name>/<lease in hexadecimal>` on its lease, and
//! the key with the lowest create revision holds the lock or leads. The layout is clientv3's, so Go
//! clients and oxetcd's wait in the same queue.

pub mod election;
pub mod lock;
mod queue;
mod store;

pub use queue::{QueueEntry, session_key};
pub use store::Store;
