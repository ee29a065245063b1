//! What a joiner needs from its process. The server provides gRPC and tokio, and the simulator its
//! own network and clock.

use std::time::Duration;

use futures_util::future::BoxFuture;
use membership::{InitialCluster, Url};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{MemberAddResponse, MemberListResponse, StatusResponse};
use proto::outage::Outage;
use types::MemberId;

use super::backup::Policy;

/// The flags of a member with `--join` or a backup, beyond its options.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `--join`; empty for a member that only looks at its backup.
    pub urls: Vec<Url>,
    /// `--join-as-learner`.
    pub as_learner: bool,
    /// Whether the member looks at the store of `--backup-url`.
    pub has_store: bool,
    /// `--restore-from-backup`.
    pub restore: Option<Policy>,
    /// Set if the member may bootstrap: `--initial-cluster` and its token.
    pub initial_cluster: Option<(InitialCluster, String)>,
    /// The timeout of a request that needs no quorum.
    pub probe_timeout: Duration,
}

/// The result of a request to a client URL.
pub type Call<'a, T> = BoxFuture<'a, Result<T, CallError>>;

/// A failed request. A change may have taken effect nevertheless.
#[derive(Clone, Debug)]
pub struct CallError {
    /// The matching entry of etcd's error table.
    pub known: Option<EtcdError>,
    /// The reason, if a member that is out of service has refused the request.
    pub outage: Option<Outage>,
    /// The whole text, with the gRPC code.
    pub text: String,
    /// The text for a log line.
    pub cause: String,
}

/// How to connect to a client URL.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Login {
    /// Without a password, and with [`Settings::probe_timeout`]. Fails at once if the endpoint is
    /// down, whereas a login redials until its timeout.
    Anonymous,
    /// As `--join-user`, if that is set.
    User,
}

/// The connections, timers and randomness of a joiner.
pub trait Host: Send + Sync {
    /// Reads the files of the `--join-*` flags. Called before each attempt, so that they can be
    /// corrected or renewed.
    ///
    /// # Errors
    /// If a file is unreadable or invalid.
    fn read_credentials(&self) -> Result<(), String>;

    /// Connects to one client URL.
    fn connect<'a>(&'a self, url: &'a str, login: Login) -> Call<'a, Box<dyn Connection>>;

    /// Resolves after `duration`.
    fn sleep(&self, duration: Duration) -> env::Task;

    /// 64 random bits.
    fn random(&self) -> u64;
}

/// The RPCs that a joiner sends to one member. Each has a timeout, and no change is sent twice.
pub trait Connection: Send + Sync {
    /// `Maintenance.Status`.
    fn status(&self) -> Call<'_, StatusResponse>;
    /// A linearizable `Cluster.MemberList`.
    fn member_list(&self) -> Call<'_, MemberListResponse>;
    /// `Cluster.MemberAdd`.
    fn add(&self, peer_urls: Vec<String>, is_learner: bool) -> Call<'_, MemberAddResponse>;
    /// `Cluster.MemberRemove`.
    fn remove(&self, id: MemberId) -> Call<'_, ()>;
    /// `Cluster.MemberPromote`.
    fn promote(&self, id: MemberId) -> Call<'_, ()>;
}
