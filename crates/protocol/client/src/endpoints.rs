//! Changes a client's endpoints, to a given list or to the cluster's member list.
//!
//! Invariant: the member list never moves a client from TLS to plain text.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use crate::client::Client;
use crate::error::Error;
use crate::pool::Balancer;

/// The timeout of a background request for the member list (clientv3's).
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// # Endpoints
impl Client {
    /// The endpoints that new requests are sent to.
    #[must_use]
    pub fn current_endpoints(&self) -> Vec<String> {
        self.pool.dialer().config.endpoints.clone()
    }

    /// Replaces the endpoints of this client and its clones, once one of the new ones responds.
    /// They must belong to the same cluster. Calls in flight, watches and lease renewals stay with
    /// their member until it fails. Cancel safe.
    ///
    /// # Errors
    /// If the list is empty, an endpoint is invalid, or none responds within the dial timeout.
    /// Nothing changes then.
    pub async fn set_endpoints(
        &self,
        endpoints: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<(), Error> {
        let endpoints = endpoints.into_iter().map(Into::into).collect();
        let dialer = Arc::new(self.dialer.with_endpoints(endpoints)?);
        let balancer = Balancer::start(&dialer).await?;
        self.pool.replace(dialer, balancer);
        Ok(())
    }

    /// Sets the endpoints to the client URLs that the voting members advertise. It takes the URLs
    /// with TLS if the first current endpoint uses TLS, and otherwise those without. Cancel safe.
    ///
    /// # Errors
    /// As [`member_list`](Self::member_list) and [`set_endpoints`](Self::set_endpoints).
    pub async fn sync_endpoints(&self) -> Result<(), Error> {
        let list = self.member_list().await?;
        let dialer = self.pool.dialer();
        if let Some(home) = &dialer.home {
            home.set(list.header.unwrap_or_default().cluster_id);
        }

        let uses_tls = dialer.uses_tls(&dialer.config.endpoints[0]);
        let mut urls = BTreeSet::<String>::new();
        for member in list.members.into_iter().filter(|member| !member.is_learner) {
            urls.extend(member.client_urls);
        }
        urls.retain(|url| dialer.uses_tls(url) == uses_tls);

        let current: BTreeSet<String> = dialer.config.endpoints.iter().cloned().collect();
        if urls != current {
            let dialer = Arc::new(self.dialer.with_endpoints(urls.into_iter().collect())?);
            let balancer = Balancer::spawn(&dialer)?;
            balancer.reach_home(dialer.config.options.dial_timeout).await?;
            self.pool.replace(dialer, balancer);
        }
        Ok(())
    }

    /// Follows the member list until this client and its later clones are dropped.
    pub(crate) fn start_auto_sync(&mut self, interval: Duration) {
        // This clone does not own the task, so the task does not keep itself alive.
        let client = self.with_timeout(SYNC_TIMEOUT);
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                // After a failure, the endpoints stay as they are until the next attempt.
                let _ = client.sync_endpoints().await;
                tokio::time::sleep(interval).await;
            }
        });
        self._auto_sync = Some(Arc::new(task));
    }
}
