//! The Lease service.

use std::sync::Arc;

use proto::error::Error as EtcdError;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
};
use tonic::{Response, Status};
use types::LeaseId;

use super::ResponseStream;
use crate::client::Client;
use crate::error::Error;
use crate::grpc::etcdserverpb::lease_client::LeaseClient;
use crate::keepalive::KeepAlive;
use crate::messages::{
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseRevokeResponse,
    LeaseTimeToLiveResponse,
};
use crate::retry::Safety;

/// # Leases
impl Client {
    /// Creates a lease that expires after `ttl` seconds unless it is renewed.
    /// Not cancel safe: the request may still take effect.
    pub async fn lease_grant(&self, ttl: i64) -> Result<LeaseGrantResponse, Error> {
        let request = LeaseGrantRequest { ttl, id: 0 };
        self.send(Safety::Write, &request).await
    }

    /// Revokes a lease and deletes its keys, in all namespaces.
    /// Not cancel safe: the request may still take effect.
    pub async fn lease_revoke(
        &self,
        lease: impl Into<LeaseId>,
    ) -> Result<LeaseRevokeResponse, Error> {
        let request = LeaseRevokeRequest { id: lease.into().0 };
        self.send(Safety::Write, &request).await
    }

    /// Returns a lease's remaining TTL in seconds, which is -1 if the lease does not exist.
    /// Cancel safe.
    pub async fn lease_time_to_live(
        &self,
        lease: impl Into<LeaseId>,
    ) -> Result<LeaseTimeToLiveResponse, Error> {
        let request = LeaseTimeToLiveRequest { id: lease.into().0, keys: false };
        self.send(Safety::Read, &request).await
    }

    /// As [`lease_time_to_live`](Self::lease_time_to_live), with the lease's keys in this client's
    /// namespace. Cancel safe.
    pub async fn lease_keys(
        &self,
        lease: impl Into<LeaseId>,
    ) -> Result<LeaseTimeToLiveResponse, Error> {
        let request = LeaseTimeToLiveRequest { id: lease.into().0, keys: true };
        let mut response = self.send(Safety::Read, &request).await?;
        response.keys.retain_mut(|key| self.namespace.strip_key(key));
        Ok(response)
    }

    /// Lists the leases of all namespaces. Cancel safe.
    pub async fn lease_list(&self) -> Result<LeaseLeasesResponse, Error> {
        self.send(Safety::Read, &LeaseLeasesRequest {}).await
    }

    /// Renews a lease now and after each third of its TTL, for as long as the stream is polled. The
    /// stream finishes when the lease has expired or was revoked.
    ///
    /// A [`Session`](crate::Session) renews its lease in the background instead.
    pub fn lease_keep_alive(
        &self,
        lease: impl Into<LeaseId>,
    ) -> ResponseStream<LeaseKeepAliveResponse> {
        let client = Arc::new(self.clone());
        let lease = lease.into();
        // A keepalive's deadline runs from its creation, so it is created on the first poll.
        ResponseStream::unfold(None, move |started: Option<KeepAlive>| {
            let mut renewals = started.unwrap_or_else(|| KeepAlive::new(client.clone(), lease));
            async move { Ok(renewals.next().await?.map(|response| (response, Some(renewals)))) }
        })
    }

    /// Renews a lease once. Fails with [`EtcdError::LeaseNotFound`] if it does not exist.
    /// Cancel safe.
    pub async fn lease_keep_alive_once(
        &self,
        lease: impl Into<LeaseId>,
    ) -> Result<LeaseKeepAliveResponse, Error> {
        let request = LeaseKeepAliveRequest { id: lease.into().0 };
        let renew = |channel| async move {
            let requests = tokio_stream::once(request);
            let responses = LeaseClient::new(channel).lease_keep_alive(requests).await?;
            let response = responses.into_inner().message().await?;
            let closed = || Status::unavailable("the keepalive stream was closed");
            response.map(Response::new).ok_or_else(closed)
        };

        // A repeated renewal has the same effect as a single one.
        let response = self.call(Safety::Read, renew).await?;
        if response.ttl <= 0 {
            return Err(Error::from_known(EtcdError::LeaseNotFound));
        }
        Ok(response)
    }
}
