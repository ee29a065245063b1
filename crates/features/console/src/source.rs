//! The data that the console shows.

use bytes::Bytes;
use client::Tls;
use proto::authpb;
use proto::etcdserverpb::{HashKvResponse, Member, StatusResponse};
use proto::mvccpb::KeyValue;
use proto::oxetcd::v1::{
    ActivityDetailsResponse, ActivityResponse, AuthorsResponse, ReportResponse, SelfCheckResponse,
};
use service::{Caller, Children, Error, KeyHistory, Sample, User};

/// Why a member's data may be old. Every visitor sees it, so it holds only what `/metrics` and the
/// members' login pages show too.
pub enum Outage {
    /// The member has no leader.
    NoLeader(Vec<Unconnected>),
    /// It has a leader, but has not caught up with a quorum since its start.
    CatchingUp,
}

/// A member to which there is no connection.
pub struct Unconnected {
    /// The member's ID.
    pub id: u64,
    /// Empty if it has never started.
    pub name: String,
}

/// A lease, with a part of its keys.
pub struct Lease {
    /// The lease's ID.
    pub id: i64,
    /// In seconds.
    pub granted_ttl: i64,
    /// The number of all attached keys.
    pub key_count: usize,
    /// In key order.
    pub keys: Vec<Bytes>,
}

/// The local state of one member. Each method checks the caller's permissions.
pub trait Source: Send + Sync + 'static {
    /// `None` while the member has a leader, and has caught up since its start.
    fn outage(&self) -> Option<Outage>;

    /// Exchanges a password for an auth token. Fails at once without a leader.
    fn login(
        &self,
        caller: &Caller,
        name: String,
        password: String,
    ) -> impl Future<Output = Result<String, Error>> + Send;

    /// The user that the caller's token or certificate names.
    fn user(&self, caller: &Caller) -> impl Future<Output = Result<User, Error>> + Send;

    /// The member list. Fails unless the caller may inspect every member.
    fn members(&self, caller: &Caller) -> impl Future<Output = Result<Vec<Member>, Error>> + Send;

    /// The token with which other members are queried for the caller. The visitor never gets it.
    fn token(&self, caller: &Caller) -> impl Future<Output = Option<String>> + Send {
        std::future::ready(caller.token.clone())
    }

    /// The URLs at which another member may be queried with the caller's token.
    fn client_urls(&self, caller: &Caller, member: &Member) -> Vec<String>;

    /// The settings for those of them that use TLS.
    fn tls(&self) -> Option<&Tls>;

    /// The member's raft indexes and sizes.
    fn status(&self, caller: &Caller)
    -> impl Future<Output = Result<StatusResponse, Error>> + Send;

    /// Tries a linearizable read as `/readyz` does, which needs no permission.
    fn try_read(&self) -> impl Future<Output = Result<(), Error>> + Send;

    /// The hash of the member's keys up to a revision.
    fn hash(
        &self,
        caller: &Caller,
        revision: i64,
    ) -> impl Future<Output = Result<HashKvResponse, Error>> + Send;

    /// The number of leases that the caller may see, and a page of them that begins at the ID
    /// `from`, each with its first key.
    fn leases(
        &self,
        caller: &Caller,
        from: i64,
        limit: usize,
    ) -> impl Future<Output = Result<(usize, Vec<Lease>), Error>> + Send;

    /// A lease with a page of its keys that begins at the key `from`.
    fn lease(
        &self,
        caller: &Caller,
        id: i64,
        from: Bytes,
        limit: usize,
    ) -> impl Future<Output = Result<Option<Lease>, Error>> + Send;

    /// A lease's remaining seconds; -1 if it is gone. Fails at once without a leader.
    fn remaining(
        &self,
        caller: &Caller,
        id: i64,
    ) -> impl Future<Output = Result<i64, Error>> + Send;

    /// The users and roles that the caller may see, by name.
    fn accounts(
        &self,
        caller: &Caller,
    ) -> impl Future<Output = Result<(Vec<authpb::User>, Vec<authpb::Role>), Error>> + Send;

    /// The member's status, peers and events.
    fn report(&self, caller: &Caller)
    -> impl Future<Output = Result<ReportResponse, Error>> + Send;

    /// The member's checks of its disks, TLS files, flags and peers.
    fn self_check(
        &self,
        caller: &Caller,
    ) -> impl Future<Output = Result<SelfCheckResponse, Error>> + Send;

    /// The measurements of the last hour, oldest first.
    fn samples(&self, caller: &Caller) -> impl Future<Output = Result<Vec<Sample>, Error>> + Send;

    /// The recent requests, with up to `limit` rows in each table.
    fn activity(
        &self,
        caller: &Caller,
        limit: u32,
    ) -> impl Future<Output = Result<ActivityResponse, Error>> + Send;

    /// Like [`activity`](Self::activity), with the hosts and the connections with the most watchers.
    fn activity_details(
        &self,
        caller: &Caller,
        limit: u32,
    ) -> impl Future<Output = Result<ActivityDetailsResponse, Error>> + Send;

    /// The keys and prefixes directly below `prefix`, beginning at the key `start`.
    fn children(
        &self,
        caller: &Caller,
        prefix: Bytes,
        start: Bytes,
        limit: usize,
    ) -> impl Future<Output = Result<Children, Error>> + Send;

    /// The key's revisions up to `at_most`, newest first. 0 is the latest revision.
    fn history(
        &self,
        caller: &Caller,
        key: Bytes,
        at_most: i64,
        limit: usize,
    ) -> impl Future<Output = Result<KeyHistory, Error>> + Send;

    /// Those of the revisions that the member's audit files have.
    fn authors(
        &self,
        caller: &Caller,
        revisions: Vec<i64>,
    ) -> impl Future<Output = Result<AuthorsResponse, Error>> + Send;

    /// The key as it was at a revision.
    fn get(
        &self,
        caller: &Caller,
        key: Bytes,
        revision: i64,
    ) -> impl Future<Output = Result<Option<KeyValue>, Error>> + Send;
}
