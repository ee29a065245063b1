//! An in-memory network: members reach each other by peer URL, and links can be cut.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::{Monotonic, RealClock, RealDisk};
use node::Node;
use peer_api::{
    Database, FirstStart, Identity, Incoming, Network, PeerRequest, PeerResponse, Peers,
    ResolveFuture, ResponseFuture,
};
use proto::raftpb::{Message, MessageType};
use proto::version::Version;
use snap::Snapshots;
use types::{Index, MemberId};

/// The network.
#[derive(Default)]
pub struct Wire {
    state: Mutex<State>,
    /// Has one extra reference per request in flight.
    requests: Arc<()>,
}

/// How slow the network is.
#[derive(Clone, Copy, Default)]
pub struct Latency {
    /// Time to open a connection, which each request does.
    pub connect: Duration,
    /// Time for a message, a request or a response to arrive.
    pub one_way: Duration,
}

#[derive(Default)]
struct State {
    latency: Latency,
    /// The member listening at each URL, and its snapshot directory.
    members: BTreeMap<String, (Node, PathBuf)>,
    /// The list of each member that waits to bootstrap.
    initial_lists: BTreeMap<String, PeerResponse>,
    /// The URLs of the members whose first round of queries was not enough.
    waiting: BTreeSet<String>,
    /// How many snapshots have arrived.
    snapshots: usize,
    /// The peak number of requests in flight.
    requests_max: usize,
    /// Pairs of a member's URL and a peer that it has removed.
    removed: BTreeSet<(String, MemberId)>,
    /// For each URL, the members that have contacted it since it began listening, with their URLs.
    callers: BTreeMap<String, BTreeMap<MemberId, String>>,
    /// The cut links, as (from, to).
    cuts: BTreeSet<(String, String)>,
    /// The members that receive neither entries nor snapshots.
    starved: BTreeSet<String>,
    /// The members whose connections always appear to be new.
    reconnected: BTreeSet<String>,
    /// The number of database chunks served since chunk loss was enabled.
    chunks: Option<usize>,
}

/// One member's access to the network.
struct Endpoint {
    wire: Arc<Wire>,
    url: String,
}

impl Wire {
    /// The network as the member at `url` sees it.
    pub fn endpoint(self: &Arc<Self>, url: &str) -> Arc<dyn Network> {
        Arc::new(Endpoint { wire: Arc::clone(self), url: url.to_owned() })
    }

    /// Makes the member reachable at `url`.
    pub fn listen(&self, url: &str, node: &Node, snapshots: PathBuf) {
        self.lock().members.insert(url.to_owned(), (node.clone(), snapshots));
    }

    /// Makes `url` unreachable.
    pub fn leave(&self, url: &str) {
        let mut state = self.lock();
        state.members.remove(url);
        state.initial_lists.remove(url);
        state.waiting.remove(url);
        state.callers.remove(url);
    }

    /// Whether the member at `url` has had to wait for its peers.
    pub fn has_waited(&self, url: &str) -> bool {
        self.lock().waiting.contains(url)
    }

    /// Delays requests and raft messages from now on.
    pub fn set_latency(&self, latency: Latency) {
        self.lock().latency = latency;
    }

    /// Cuts a member off from all others.
    pub fn isolate(&self, url: &str) {
        let mut state = self.lock();
        let others: Vec<String> = state.members.keys().cloned().collect();
        for other in others {
            state.cuts.insert((url.to_owned(), other.clone()));
            state.cuts.insert((other, url.to_owned()));
        }
    }

    /// Drops entries and snapshots to a member, but still delivers heartbeats.
    pub fn starve(&self, url: &str) {
        self.lock().starved.insert(url.to_owned());
    }

    /// Makes the connections to a member appear to be new, however much time passes.
    pub fn report_as_reconnected(&self, url: &str) {
        self.lock().reconnected.insert(url.to_owned());
    }

    /// Drops every other database chunk, starting with the next.
    pub fn lose_chunks(&self) {
        self.lock().chunks = Some(0);
    }

    /// The number of chunks served since then, including the dropped ones.
    pub fn chunks(&self) -> usize {
        self.lock().chunks.unwrap_or(0)
    }

    /// Whether to drop the response to a request for this path.
    fn loses(&self, request: &str) -> bool {
        let mut state = self.lock();
        let Some(chunks) = &mut state.chunks else { return false };
        let is_chunk = request.starts_with("/members/copies/");
        *chunks += usize::from(is_chunk);
        is_chunk && *chunks % 2 == 1
    }

    /// The peak number of requests in flight.
    pub fn requests_max(&self) -> usize {
        self.lock().requests_max
    }

    /// How many snapshots have arrived.
    pub fn snapshots(&self) -> usize {
        self.lock().snapshots
    }

    /// Undoes all cuts, starvation and reports of new connections.
    pub fn restore(&self) {
        let mut state = self.lock();
        state.cuts.clear();
        state.starved.clear();
        state.reconnected.clear();
    }

    /// Counts a request as in flight while the result is held.
    fn in_flight(&self) -> Arc<()> {
        let in_flight = Arc::clone(&self.requests);
        let mut state = self.lock();
        state.requests_max = state.requests_max.max(Arc::strong_count(&in_flight) - 1);
        in_flight
    }

    /// Whether entries and snapshots to this member are dropped.
    pub fn is_starved(&self, url: &str) -> bool {
        self.lock().starved.contains(url)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn reach(&self, from: &str, to: &str) -> Option<(Node, PathBuf)> {
        let state = self.lock();
        if state.cuts.contains(&(from.to_owned(), to.to_owned())) {
            return None;
        }
        state.members.get(to).cloned()
    }
}

impl Network for Endpoint {
    fn request(&self, request: PeerRequest) -> ResponseFuture {
        let found = self.wire.reach(&self.url, &request.url);
        let initial_list = self.wire.lock().initial_lists.get(&request.url).cloned();
        let is_cut = self.wire.lock().cuts.contains(&(self.url.clone(), request.url.clone()));
        if let Some(list) = initial_list.filter(|_| found.is_none() && !is_cut) {
            let Latency { connect, one_way } = self.wire.lock().latency;
            let response = respond_while_waiting(list, &request);
            return Box::pin(async move {
                let delay = tokio::time::sleep(connect + 2 * one_way);
                tokio::time::timeout(request.timeout, delay).await.map_err(|it| it.to_string())?;
                response.await
            });
        }

        let (in_flight, wire) = (self.wire.in_flight(), Arc::clone(&self.wire));
        Box::pin(async move {
            let _in_flight = in_flight;
            let (node, _) = found.ok_or_else(|| "connection refused".to_owned())?;
            let (timeout, path) = (request.timeout, request.path.clone());
            let latency = wire.lock().latency;
            let delay = latency.connect + 2 * latency.one_way;
            let exchange = async {
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                node.serve_peer(request).await
            };
            let response: Result<PeerResponse, _> = tokio::time::timeout(timeout, exchange).await;
            if wire.loses(&path) {
                return Err("connection reset by peer".to_owned());
            }
            response.map_err(|_| "time-out".to_owned())
        })
    }

    fn resolve(&self, host: &str) -> ResolveFuture {
        let host = host.to_owned();
        Box::pin(async move { Ok(host) })
    }

    fn report(&self, step: FirstStart) {
        let mut state = self.wire.lock();
        match step {
            FirstStart::Lists(list) => _ = state.initial_lists.insert(self.url.clone(), list),
            FirstStart::Waits => _ = state.waiting.insert(self.url.clone()),
            FirstStart::WaitsWithQuorum => {}
        }
    }

    fn enter(&self, identity: &Identity) -> Arc<dyn Peers> {
        Arc::new(Links {
            wire: Arc::clone(&self.wire),
            me: identity.member,
            url: self.url.clone(),
            known: Mutex::default(),
        })
    }
}

/// The response of a member that waits to bootstrap with this `list`.
pub fn respond_while_waiting(list: PeerResponse, request: &PeerRequest) -> ResponseFuture {
    let unavailable = PeerResponse { status: 503, ..PeerResponse::default() };
    Box::pin(std::future::ready(Ok(if request.path == "/members" { list } else { unavailable })))
}

struct Links {
    wire: Arc<Wire>,
    me: MemberId,
    url: String,
    known: Mutex<BTreeMap<MemberId, String>>,
}

impl Links {
    fn urls(&self) -> BTreeMap<MemberId, String> {
        let mut urls = BTreeMap::new();
        {
            let state = self.wire.lock();
            urls.extend(state.callers.get(&self.url).cloned().unwrap_or_default());
            urls.retain(|id, _| !state.removed.contains(&(self.url.clone(), *id)));
        }
        urls.extend(self.known.lock().unwrap().clone());
        urls
    }

    fn url_of(&self, id: MemberId) -> Option<String> {
        self.urls().remove(&id)
    }

    /// Delivers an event to the local member.
    fn report(&self, incoming: Incoming) {
        let me = self.wire.lock().members.get(&self.url).cloned();
        if let Some((node, _)) = me
            && node.member_id() == self.me
        {
            node.receive(incoming);
        }
    }

    fn know(&self, id: MemberId, urls: &[String]) {
        self.known.lock().unwrap().insert(id, urls[0].clone());
    }
}

impl Peers for Links {
    fn send(&self, messages: Vec<Message>) {
        for message in messages {
            let to = MemberId(message.to);
            let Some(url) = self.url_of(to) else { continue };
            if self.wire.lock().removed.contains(&(url.clone(), self.me)) {
                self.report(Incoming::RemovedBy(to));
                continue;
            }
            if message.message_type == MessageType::App && self.wire.is_starved(&url) {
                continue;
            }
            match self.wire.reach(&self.url, &url) {
                Some((node, _)) => {
                    self.wire
                        .lock()
                        .callers
                        .entry(url)
                        .or_default()
                        .insert(self.me, self.url.clone());
                    let incoming = Incoming::Message(Box::new(message));
                    let delay = self.wire.lock().latency.one_way;
                    if delay.is_zero() {
                        node.receive(incoming);
                    } else {
                        std::thread::spawn(move || {
                            std::thread::sleep(delay);
                            node.receive(incoming);
                        });
                    }
                }
                None => self.report(Incoming::Unreachable(to)),
            }
        }
    }

    fn send_snapshot(&self, message: Message, mut database: Database) {
        let to = MemberId(message.to);
        let url = self.url_of(to).filter(|url| !self.wire.is_starved(url));
        let found = url.and_then(|url| self.wire.reach(&self.url, &url));
        let Some((node, folder)) = found else {
            self.report(Incoming::SnapshotSent { to, arrived: false });
            return;
        };
        let (wire, url, me) = (Arc::clone(&self.wire), self.url.clone(), self.me);
        std::thread::spawn(move || {
            let clock = Arc::new(RealClock::new());
            let snapshots = Snapshots::new(Arc::new(RealDisk), clock, &folder);
            let index = Index(message.snapshot.as_ref().unwrap().metadata.index);
            let mut writer = snapshots.receive(index).unwrap();
            let mut block = vec![0; 64 << 10];
            let mut received = 0;
            loop {
                let read = database.content.read(&mut block).unwrap();
                if read == 0 {
                    break;
                }
                received += read as u64;
                writer.write(&block[..read]).unwrap();
            }
            assert_eq!(received, database.size);
            writer.finish().unwrap();
            wire.lock().snapshots += 1;
            node.receive(Incoming::Snapshot(Box::new(message)));
            let links = Links { wire, me, url, known: Mutex::default() };
            links.report(Incoming::SnapshotSent { to, arrived: true });
        });
    }

    fn add_peer(&self, id: MemberId, urls: &[String]) {
        self.know(id, urls);
    }

    fn update_peer(&self, id: MemberId, urls: &[String]) {
        self.know(id, urls);
    }

    fn remove_peer(&self, id: MemberId) {
        self.known.lock().unwrap().remove(&id);
        self.wire.lock().removed.insert((self.url.clone(), id));
    }

    fn active_since(&self, id: MemberId) -> Option<Monotonic> {
        let url = self.url_of(id)?;
        let since = if self.wire.lock().reconnected.contains(&url) { u64::MAX } else { 0 };
        self.wire.reach(&self.url, &url).map(|_| Monotonic(since))
    }

    fn set_advertised_version(&self, _: Version) {}

    fn stop(&self) {}
}
