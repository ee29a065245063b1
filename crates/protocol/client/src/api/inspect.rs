//! The Inspect service, which only oxetcd has, and a read that tests one member.

use proto::etcdserverpb::RangeRequest;

use crate::client::Client;
use crate::error::Error;
use crate::messages::inspect::{
    ActivityDetailsRequest, ActivityDetailsResponse, ActivityRequest, ActivityResponse,
    AuthorsRequest, AuthorsResponse, BackupNowRequest, BackupResponse, BackupStatusRequest,
    ReportRequest, ReportResponse, ResyncRequest, ResyncResponse, RevisionTimesRequest,
    RevisionTimesResponse, SelfCheckRequest, SelfCheckResponse, SpaceRequest, SpaceResponse,
};

/// # Inspection
///
/// Each method describes the member at `endpoint`, and requires the root role while auth is on. A
/// Go member returns an error for which [`Error::is_unimplemented`] is true.
impl Client {
    /// Returns a member's settings, recent latencies, peers, certificates and events. Cancel safe.
    pub async fn report(&self, endpoint: &str) -> Result<ReportResponse, Error> {
        self.send_to(endpoint, &ReportRequest {}).await
    }

    /// Makes a member check its disks, TLS files, flags and peers. Cancel safe.
    pub async fn self_check(&self, endpoint: &str) -> Result<SelfCheckResponse, Error> {
        self.send_to(endpoint, &SelfCheckRequest {}).await
    }

    /// Makes a member restart and replace its database with a peer's. Returns before the restart;
    /// [`self_check`](Self::self_check) reports the outcome.
    /// Not cancel safe: the request may still take effect.
    pub async fn resync(
        &self,
        endpoint: &str,
        request: ResyncRequest,
    ) -> Result<ResyncResponse, Error> {
        self.send_to(endpoint, &request).await
    }

    /// Measures a member's database and its largest prefixes. The member reads every record below
    /// the request's prefix, so a large database needs a long timeout. Cancel safe.
    pub async fn space(
        &self,
        endpoint: &str,
        request: SpaceRequest,
    ) -> Result<SpaceResponse, Error> {
        self.send_to(endpoint, &request).await
    }

    /// Returns the state of the continuous backup, which is absent without `--backup-url`.
    /// Cancel safe.
    pub async fn backup_status(&self, endpoint: &str) -> Result<BackupResponse, Error> {
        self.send_to(endpoint, &BackupStatusRequest {}).await
    }

    /// Makes a member with `--backup-url` upload a full snapshot, and waits until it is stored.
    /// Not cancel safe: the request may still take effect.
    pub async fn backup_now(&self, endpoint: &str) -> Result<BackupResponse, Error> {
        self.send_to(endpoint, &BackupNowRequest {}).await
    }

    /// Searches a member's audit files for the calls that made up to 10,000 revisions. Each member
    /// has only the calls that it received. Cancel safe.
    pub async fn authors(
        &self,
        endpoint: &str,
        revisions: &[i64],
    ) -> Result<AuthorsResponse, Error> {
        self.send_to(endpoint, &AuthorsRequest { revisions: revisions.to_vec() }).await
    }

    /// Returns when a voter reached its revisions. Any user may call it. Members up to oxetcd 0.7.0
    /// return `Unimplemented`. Cancel safe.
    pub async fn revision_times(&self, endpoint: &str) -> Result<RevisionTimesResponse, Error> {
        self.send_to(endpoint, &RevisionTimesRequest {}).await
    }

    /// Returns a member's recent requests by client, user and prefix. Cancel safe.
    pub async fn activity(
        &self,
        endpoint: &str,
        request: ActivityRequest,
    ) -> Result<ActivityResponse, Error> {
        self.send_to(endpoint, &request).await
    }

    /// Like [`activity`](Self::activity), with the requests by host and the watchers by connection.
    /// Cancel safe.
    pub async fn activity_details(
        &self,
        endpoint: &str,
        request: ActivityDetailsRequest,
    ) -> Result<ActivityDetailsResponse, Error> {
        self.send_to(endpoint, &request).await
    }
}

impl Client {
    /// Tries a linearizable read at the voter at `endpoint`, which may run Go etcd. A member checks
    /// permissions only once it could serve the read, so a denial counts as a success.
    /// Cancel safe.
    pub async fn try_read(&self, endpoint: &str) -> Result<(), Error> {
        use crate::EtcdError::{LeaderChanged, PermissionDenied, UserEmpty, UserNotFound};
        let request = RangeRequest { key: "health".into(), count_only: true, ..Default::default() };
        let mut result = self.send_to(endpoint, &request).await;
        // Go etcd leaves it to its clients to repeat a read that an election interrupts.
        if result.as_ref().is_err_and(|error| error.known() == Some(LeaderChanged)) {
            result = self.send_to(endpoint, &request).await;
        }

        result.map(drop).or_else(|error| match error.known() {
            Some(PermissionDenied | UserEmpty | UserNotFound) => Ok(()),
            _ => Err(error),
        })
    }
}
