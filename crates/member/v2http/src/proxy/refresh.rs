//! Reads the member list from a peer, and updates the endpoints and the cluster file from it.

use std::convert::Infallible;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use peer::PeerUrl;
use peer::client::{Client, Request};
use serde::Deserialize;
use telemetry::json_strings;

use crate::proxy::director::Director;
use crate::proxy::{ClusterFile, Dialer, Proxy};

/// The timeout of a request for the member list, as in Go.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The largest member list, in bytes.
const MEMBERS_BYTES_MAX: usize = 1 << 20;
/// The longest interval while no endpoint is available.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest interval, so that `--proxy-refresh-interval=0` does not flood the members.
const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// An entry of a peer's `/members`. A member that has not started has no client URLs.
#[derive(Deserialize)]
struct Member {
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(rename = "clientURLs")]
    client_urls: Option<Vec<String>>,
}

/// Keeps the endpoints of a [`Proxy`] current.
pub struct Refresher {
    director: Arc<Director>,
    client: Client,
    file: ClusterFile,
    /// The URLs to request the member list from; never empty.
    peer_urls: Vec<String>,
    /// The cluster file is known to hold `peer_urls`.
    is_stored: bool,
    /// The last refresh found an endpoint.
    has_endpoints: bool,
}

impl Refresher {
    /// `dialer` dials peers, at first those at `peer_urls`.
    #[must_use]
    pub fn new(proxy: &Proxy, dialer: Dialer, file: ClusterFile, peer_urls: Vec<String>) -> Self {
        let director = Arc::clone(&proxy.director);
        let client = Client::new(Arc::new(dialer));
        Self { director, client, file, peer_urls, is_stored: false, has_endpoints: false }
    }

    /// Refreshes after every `interval`, and sooner while no endpoint is available.
    pub async fn run(mut self, interval: Duration) -> Infallible {
        loop {
            let is_down = self.director.available().is_empty();
            let interval = if is_down { interval.min(RETRY_INTERVAL) } else { interval };
            tokio::time::sleep(interval.max(INTERVAL_MIN)).await;
            self.refresh().await;
        }
    }

    /// Refreshes once. As in Go, the proxy has no endpoints if no peer responds.
    pub async fn refresh(&mut self) {
        let members = self.members().await;

        let client_urls = members.iter().filter_map(|member| member.client_urls.as_ref()).flatten();
        let parse = |url: &String| {
            let parsed = url.parse::<PeerUrl>();
            parsed.inspect_err(|error| tracing::info!(%error, "upstream URL invalid")).ok()
        };
        let endpoints: Vec<PeerUrl> = client_urls.filter_map(parse).collect();
        if !self.has_endpoints && !endpoints.is_empty() {
            let logged = json_strings(endpoints.iter().map(PeerUrl::to_string));
            tracing::info!("endpoints[]" = logged, "endpoints found");
        }
        self.has_endpoints = !endpoints.is_empty();
        self.director.replace(endpoints);

        // An empty list would leave the proxy without a peer for its next refresh.
        let mut peer_urls: Vec<_> = members.into_iter().flat_map(|it| it.peer_urls).collect();
        peer_urls.sort();
        if !peer_urls.is_empty() {
            self.remember(peer_urls).await;
        }
    }

    /// The member list of the first peer that returns one; empty if none does.
    async fn members(&self) -> Vec<Member> {
        for url in &self.peer_urls {
            match self.members_at(url).await {
                Ok(members) => return members,
                Err(error) => {
                    let address = format!("{url}/members");
                    tracing::warn!(address, %error, "failed to get cluster response");
                }
            }
        }

        tracing::warn!(
            "peer-urls[]" = json_strings(self.peer_urls.iter().cloned()),
            error = "could not retrieve cluster information from the given URLs",
            "failed to get cluster from remote peers"
        );
        Vec::new()
    }

    async fn members_at(&self, url: &str) -> Result<Vec<Member>, Box<dyn Error + Send + Sync>> {
        let url = url.parse()?;
        let request = Request {
            method: Method::GET,
            url: &url,
            path: "/members",
            headers: HeaderMap::new(),
            body: Bytes::new(),
            timeout: REQUEST_TIMEOUT,
            response_bytes_max: MEMBERS_BYTES_MAX,
        };
        let response = self.client.send(request).await?;

        if response.status != StatusCode::OK || !response.headers.contains_key("x-etcd-cluster-id")
        {
            return Err(format!("not the response of an etcd peer URL: {}", response.status).into());
        }

        let members: Vec<Member> = serde_json::from_slice(&response.body)?;
        if members.is_empty() { Err("the member list is empty".into()) } else { Ok(members) }
    }

    /// Adopts the cluster's peer URLs and stores them. A failed write is repeated next time.
    async fn remember(&mut self, peer_urls: Vec<String>) {
        if peer_urls != self.peer_urls {
            let [from, to] =
                [&self.peer_urls, &peer_urls].map(|urls| json_strings(urls.iter().cloned()));
            tracing::info!("from[]" = from, "to[]" = to, "proxy updated peer URLs");
            self.peer_urls.clone_from(&peer_urls);
        } else if self.is_stored {
            return;
        }

        let file = self.file.clone();
        let stored = tokio::task::spawn_blocking(move || file.store(peer_urls)).await;
        let stored = stored.unwrap_or_else(|panic| Err(panic.into()));
        self.is_stored = stored.is_ok();
        if let Err(error) = stored {
            let path = self.file.path();
            tracing::warn!(path = %path.display(), %error, "proxy failed to write cluster file");
        }
    }
}
