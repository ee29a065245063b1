//! The data that the console shows.

use bytes::Bytes;
use proto::mvccpb::KeyValue;
use proto::oxetcd::v1::{ActivityResponse, ReportResponse, SelfCheckResponse};
use service::{Caller, Children, Error, KeyHistory, Sample, User};

/// The state of a member without a leader. Every visitor sees it, so it holds only what `/metrics`
/// shows too.
pub struct Outage {
    /// The IDs of the members to which there is no connection.
    pub unconnected: Vec<u64>,
}

/// The local state of one member. Each method checks the caller's permissions.
pub trait Source: Send + Sync + 'static {
    /// `None` while the member has a leader.
    fn outage(&self) -> Option<Outage>;

    /// Exchanges a password for an auth token. Fails at once without a leader.
    fn login(
        &self,
        name: String,
        password: String,
    ) -> impl Future<Output = Result<String, Error>> + Send;

    /// The user that the caller's token or certificate names.
    fn user(&self, caller: &Caller) -> impl Future<Output = Result<User, Error>> + Send;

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

    /// The key as it was at a revision.
    fn get(
        &self,
        caller: &Caller,
        key: Bytes,
        revision: i64,
    ) -> impl Future<Output = Result<Option<KeyValue>, Error>> + Send;
}
