//! A stepped member of a cluster of three. The test plays both of its peers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use env::Monotonic;
use node::{Node, Options};
use peer_api::{
    Alone, Database, FirstStart, Identity, Incoming, Network, PeerRequest, PeerResponse, Peers,
    ResolveFuture, ResponseFuture,
};
use prost::Message as _;
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{Entry, EntryType, Message, MessageType};
use proto::version::Version;
use simenv::SimDisk;
use tokio::sync::oneshot;
use types::{ClusterId, MemberId};

use super::metered::MeteredDisk;
use super::stepped::SteppedMember;
use super::wire::respond_while_waiting;

/// A request without a response, and the way to respond.
pub type Hung = (PeerRequest, oneshot::Sender<PeerResponse>);

/// A network that records raft messages and delivers nothing.
#[derive(Clone, Default)]
pub struct Recorder {
    /// Set during a first start, in which the peers bootstrap with the same list.
    initial_list: Arc<Mutex<Option<PeerResponse>>>,
    sent: Arc<Mutex<Vec<Message>>>,
    responds: Arc<AtomicBool>,
    /// The fixed responses, by path.
    responses: Arc<Mutex<BTreeMap<String, PeerResponse>>>,
    /// The requests that hang, if they do.
    hung: Arc<Mutex<Option<Vec<Hung>>>>,
    /// The members that serve the requests to a URL.
    servers: Arc<Mutex<BTreeMap<String, Node>>>,
    connected: Arc<Mutex<BTreeSet<MemberId>>>,
    /// The members that the transport of the latest start refuses.
    removed: Arc<Mutex<Vec<MemberId>>>,
}

impl Recorder {
    /// Takes the messages since the last call.
    pub fn take_all(&self) -> Vec<Message> {
        std::mem::take(&mut self.sent.lock().unwrap())
    }

    /// Like [`take_all`](Self::take_all), but returns only the messages of one type.
    pub fn take(&self, message_type: MessageType) -> Vec<Message> {
        let mut sent = self.take_all();
        sent.retain(|message| message.message_type == message_type);
        sent
    }

    /// Responds to requests from now on, as Go etcd does to a route that it lacks.
    pub fn respond_not_found(&self) {
        self.responds.store(true, Ordering::Relaxed);
    }

    /// Gives every request for `path` this body from now on, as a member of `cluster`.
    pub fn respond(&self, cluster: ClusterId, path: &str, body: impl Into<Bytes>) {
        let response = PeerResponse {
            status: 200,
            cluster: Some(cluster),
            content_type: None,
            body: body.into(),
        };
        self.responses.lock().unwrap().insert(path.to_owned(), response);
    }

    /// Passes the requests for `url` to `node` from now on.
    pub fn serve_with(&self, url: &str, node: Node) {
        self.servers.lock().unwrap().insert(url.to_owned(), node);
    }

    /// Reports a peer as connected since the clock's start, or as disconnected.
    pub fn set_connected(&self, id: MemberId, is_connected: bool) {
        let mut connected = self.connected.lock().unwrap();
        if is_connected {
            connected.insert(id);
        } else {
            connected.remove(&id);
        }
    }

    pub fn removed(&self) -> Vec<MemberId> {
        self.removed.lock().unwrap().clone()
    }

    /// Lets all further requests hang.
    pub fn hang(&self) {
        *self.hung.lock().unwrap() = Some(Vec::new());
    }

    /// Whether a request for this path hangs.
    pub fn is_hung(&self, path: &str) -> bool {
        self.hung.lock().unwrap().iter().flatten().any(|(hung, _)| hung.path == path)
    }

    /// Takes the oldest hanging request for this path.
    pub fn take_hung(&self, path: &str) -> Option<Hung> {
        self.hung.lock().unwrap().as_mut()?.extract_if(.., |(hung, _)| hung.path == path).next()
    }
}

impl Network for Recorder {
    fn request(&self, request: PeerRequest) -> ResponseFuture {
        if let Some(list) = self.initial_list.lock().unwrap().clone() {
            return respond_while_waiting(list, &request);
        }
        if let Some(hung) = &mut *self.hung.lock().unwrap() {
            let (sender, response) = oneshot::channel();
            hung.push((request, sender));
            return Box::pin(async move {
                let Ok(response) = response.await else { return std::future::pending().await };
                Ok(response)
            });
        }
        if let Some(node) = self.servers.lock().unwrap().get(&request.url).cloned() {
            return Box::pin(async move { Ok(node.serve_peer(request).await) });
        }
        if let Some(response) = self.responses.lock().unwrap().get(&request.path) {
            return Box::pin(std::future::ready(Ok(response.clone())));
        }
        if !self.responds.load(Ordering::Relaxed) {
            return Alone.request(request);
        }
        Box::pin(async { Ok(PeerResponse { status: 404, ..PeerResponse::default() }) })
    }

    fn resolve(&self, host: &str) -> ResolveFuture {
        Alone.resolve(host)
    }

    fn report(&self, step: FirstStart) {
        if let FirstStart::Lists(list) = step {
            *self.initial_list.lock().unwrap() = Some(list);
        }
    }

    fn enter(&self, identity: &Identity) -> Arc<dyn Peers> {
        self.removed.lock().unwrap().clone_from(&identity.removed);
        *self.initial_list.lock().unwrap() = None;
        Arc::new(self.clone())
    }
}

impl Peers for Recorder {
    fn send(&self, messages: Vec<Message>) {
        self.sent.lock().unwrap().extend(messages);
    }

    fn send_snapshot(&self, message: Message, _: Database) {
        self.send(vec![message]);
    }

    fn active_since(&self, id: MemberId) -> Option<Monotonic> {
        self.connected.lock().unwrap().contains(&id).then_some(Monotonic(0))
    }

    fn remove_peer(&self, id: MemberId) {
        self.removed.lock().unwrap().push(id);
    }

    fn add_peer(&self, _: MemberId, _: &[String]) {}
    fn update_peer(&self, _: MemberId, _: &[String]) {}
    fn set_advertised_version(&self, _: Version) {}
    fn stop(&self) {}
}

/// The options of the follower.
pub fn options() -> Options {
    let members = "m1=http://127.0.0.1:2380,m2=http://127.0.0.2:2380,m3=http://127.0.0.3:2380";
    Options {
        initial_cluster: members.to_owned(),
        skip_first_ticks: false,
        ..super::options(Path::new("/data"))
    }
}

/// The member, and the term of the leader that the test plays.
pub struct Follower {
    pub member: SteppedMember,
    pub network: Recorder,
    pub term: u64,
}

impl Follower {
    /// Starts a member that has not heard from a leader.
    pub async fn open(disk: SimDisk, options: &Options) -> Result<Self, node::Error> {
        Self::open_among(Recorder::default(), disk, options).await
    }

    /// Stops the member, and starts it among the same peers.
    pub async fn restart(self, options: &Options) -> Result<Self, node::Error> {
        Self::open_among(self.network, self.member.stop(), options).await
    }

    /// Like [`open`](Self::open), with peers that may respond during the start.
    pub async fn open_among(
        network: Recorder,
        disk: SimDisk,
        options: &Options,
    ) -> Result<Self, node::Error> {
        let mut member = SteppedMember::open(disk, Arc::new(network.clone()), options).await?;
        member.settle().await;
        Ok(Self { member, network, term: 2 })
    }

    /// Like [`open`](Self::open), with peers that pass the check of their history.
    pub async fn open_metered(disk: &Arc<MeteredDisk>, options: &Options) -> Self {
        let network = Recorder::default();
        network.respond_not_found();
        let peers = Arc::new(network.clone());
        let opening = SteppedMember::open_through(disk.clone(), disk.files.clone(), peers, options);
        let mut member = opening.await.unwrap();
        member.settle().await;
        Self { member, network, term: 2 }
    }

    /// Starts a new member, which applies a put of the key `first`.
    pub async fn start(options: &Options) -> Self {
        let mut follower = Self::open(SimDisk::new(), options).await.unwrap();
        follower.replicate(&super::put_request("first", "the first value"));
        follower.member.settle().await;
        follower.network.take_all();
        follower
    }

    /// A message from the leader, which refers to the member's last entry. The peers lead in turns.
    pub fn message(&self, message_type: MessageType) -> Message {
        let node = self.member.node();
        let to = node.member_id().get();
        let view = node.view();
        let mut peers = view.cluster.members().map(|member| member.id.get()).filter(|id| *id != to);
        let from = peers.nth(self.term as usize % 2).unwrap();

        let (log_term, index) = node.raft().last;
        Message {
            message_type,
            from,
            to,
            term: self.term,
            log_term: log_term.get(),
            index: index.get(),
            ..Message::default()
        }
    }

    /// Queues a message for raft.
    pub fn receive(&self, message: Message) {
        self.member.node().receive(Incoming::Message(Box::new(message)));
    }

    /// Queues the next entry, which both peers have stored, and returns its index.
    pub fn replicate(&self, request: &InternalRaftRequest) -> u64 {
        self.replicate_entry(EntryType::Normal, request.encode_to_vec())
    }

    /// Like [`replicate`](Self::replicate), for the removal of a member.
    pub fn replicate_removal(&self, id: MemberId) {
        let removal = membership::Change::Remove(id).to_conf_change(1);
        self.replicate_entry(EntryType::ConfChange, removal.encode_to_vec());
    }

    fn replicate_entry(&self, entry_type: EntryType, data: Vec<u8>) -> u64 {
        let append = self.message(MessageType::App);
        let index = append.index + 1;
        let entry = Entry { index, term: self.term, entry_type, data: data.into() };
        self.receive(Message { entries: vec![entry], commit: index, ..append });
        index
    }
}
