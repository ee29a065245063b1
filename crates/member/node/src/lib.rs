//! A running member of an etcd cluster: the raft, WAL, apply, commit and watch threads, and the
//! services around them.
//!
//! [`open`] has [`startup`] open or create the files, and starts the threads. [`Node`] is the handle
//! for requests. The simulator runs the same code without threads through [`stepped`]. This crate
//! opens no sockets: clients come through the `api` crate, and peers through the traits in [`peer_api`].
//!
//! The modules below are in layers: each uses only those of earlier groups, or earlier ones of its
//! own group. `cargo xtask tidy` rejects cycles.
//!
//! Invariants: a response is sent only after its entry is durable on a quorum and applied locally;
//! the database file is never ahead of the WAL; nothing is acknowledged after a failed write or
//! sync.

// Foundations.
mod sync;

// Storage and metrics.
mod index_saver;
mod metrics;
mod snapshot;

// The shared state.
mod state;

// The threads, and the client of their queues.
mod pipeline;
mod raft_client;

// Services.
mod agreement;
mod cluster;
mod disk;
mod inspection;
mod leases;
mod maintenance;
mod passwords;
mod tokens;
mod v2;

// The automatic decisions, which act through the services.
mod decisions;

// The search for corruption, and the source of other members' repairs.
mod repair;

// The assembled member.
mod assemble;
mod handle;

// Its threads, or the simulator's steps.
mod member;
pub mod stepped;

pub use agreement::AgreementService;
pub use cluster::ClusterService;
pub use disk::DiskGuard;
pub use handle::{Node, OnPanic};
pub use inspection::InspectionService;
pub use jobs::{Job, JobSpec, Jobs};
pub use leases::{Check, LeaseService};
pub use maintenance::MaintenanceService;
pub use member::{Member, open, start};
pub use member_base::{
    Candidate, Checks, ClusterState, Env, Error, Failure, Gates, Keep, Limits, MaxClusterVersion,
    Options, Retention, SCRUB_INTERVAL, Settings, Stage, WatchLimits,
};
pub use metrics::{Metrics, ReadKind, Requests, Sent, Slow, Storage, StoreMetrics, Watches};
pub use passwords::PasswordService;
pub use pipeline::ApplyResult;
pub use pipeline::THREAD_STACK_BYTES;
pub use pipeline::watch::{WatchRequests, WatchStream};
pub use state::{Leadership, Outages, RaftStatus, Reservation};
pub use tokens::TokenService;
pub use v2::{V2Error, V2Service};
pub use wal::SEGMENT_BYTES;
