//! Peers that serve Go etcd's routes, each with its own view of the cluster.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use membership::Member;
use peer_api::{
    Alone, Identity, Network, PeerRequest, PeerResponse, Peers, ResolveFuture, ResponseFuture,
};
use types::ClusterId;

/// The server at one peer URL.
#[derive(Clone, Default)]
pub struct Peer {
    pub cluster: ClusterId,
    pub members: Vec<Member>,
    pub has_leader: bool,
    /// The server's version, if it is not 3.7.
    pub version: Option<&'static str>,
    /// Whether it also serves oxetcd's `/members/status`.
    pub has_status: bool,
    /// How many requests for each path fail before one succeeds.
    pub failures: usize,
    /// The rounds of the stepped member's clock that each response takes.
    pub delay: usize,
}

impl Peer {
    fn respond(&self, request: &PeerRequest) -> PeerResponse {
        let (status, body) = match request.path.as_str() {
            "/members" => (200, Member::list_to_json(&self.members)),
            "/version" => {
                let server = self.version.unwrap_or("3.7.0");
                (200, format!(r#"{{"etcdserver":"{server}","etcdcluster":"3.7.0"}}"#))
            }
            // As 0.7.0 does, it requires the cluster ID.
            "/members/status" if self.has_status => {
                (if request.cluster == Some(self.cluster) { 200 } else { 412 }, String::new())
            }
            "/downgrade/enabled" if self.has_leader => (200, "false".to_owned()),
            "/downgrade/enabled" => (500, "etcdserver: request timed out".to_owned()),
            _ => (404, String::new()),
        };
        PeerResponse { status, cluster: Some(self.cluster), content_type: None, body: body.into() }
    }
}

/// The peers that run, by URL. All other URLs refuse connections.
#[derive(Default)]
pub struct RunningPeers {
    peers: BTreeMap<String, Peer>,
    /// The number of requests so far, by URL and path.
    requests: Mutex<BTreeMap<(String, String), usize>>,
}

impl RunningPeers {
    pub fn at(peers: impl IntoIterator<Item = (String, Peer)>) -> Arc<Self> {
        Arc::new(Self { peers: peers.into_iter().collect(), ..Self::default() })
    }
}

impl Network for RunningPeers {
    fn request(&self, request: PeerRequest) -> ResponseFuture {
        let mut requests = self.requests.lock().unwrap();
        let count = requests.entry((request.url.clone(), request.path.clone())).or_default();
        *count += 1;

        let Some(peer) = self.peers.get(&request.url).filter(|peer| *count > peer.failures) else {
            return Alone.request(request);
        };
        let response = peer.respond(&request);
        let delay = peer.delay;
        Box::pin(async move {
            for _ in 0..delay {
                tokio::task::yield_now().await;
            }
            Ok(response)
        })
    }

    fn resolve(&self, host: &str) -> ResolveFuture {
        Alone.resolve(host)
    }

    fn enter(&self, identity: &Identity) -> Arc<dyn Peers> {
        Alone.enter(identity)
    }
}
