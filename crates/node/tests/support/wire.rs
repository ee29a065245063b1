//! A network in memory: members reach each other by their peer URLs, and connections can be cut.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::{Monotonic, RealClock, RealDisk};
use node::Node;
use node::network::{
    Answer, Asking, Database, Identity, Incoming, Network, Peers, Question, Resolving,
};
use proto::raftpb::{Message, MessageType};
use proto::version::Version;
use snap::Snapshots;
use types::{Index, MemberId};

/// The network.
#[derive(Default)]
pub struct Wire {
    state: Mutex<State>,
    /// One for each question that waits for its answer.
    questions: Arc<()>,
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
    /// Who listens at a URL, and where it keeps snapshots.
    members: BTreeMap<String, (Node, PathBuf)>,
    /// How many snapshots have arrived.
    snapshots: usize,
    /// How many questions have waited for their answers at once.
    questions_max: usize,
    /// Who was removed, in the eyes of whom.
    removed: BTreeSet<(String, MemberId)>,
    /// Who has called the member at a URL since it listens, and from where.
    callers: BTreeMap<String, BTreeMap<MemberId, String>>,
    /// Who cannot send to whom.
    cuts: BTreeSet<(String, String)>,
    /// Who gets neither entries nor snapshots.
    starved: BTreeSet<String>,
    /// How many pieces of copies were given since every other one is lost.
    pieces: Option<usize>,
}

/// A member's end of it.
struct End {
    wire: Arc<Wire>,
    url: String,
}

impl Wire {
    /// The end of the member at a URL.
    pub fn end(self: &Arc<Self>, url: &str) -> Arc<dyn Network> {
        Arc::new(End { wire: Arc::clone(self), url: url.to_owned() })
    }

    /// The member at a URL listens now.
    pub fn listen(&self, url: &str, node: &Node, snapshots: PathBuf) {
        self.lock().members.insert(url.to_owned(), (node.clone(), snapshots));
    }

    /// The member at a URL listens no more.
    pub fn leave(&self, url: &str) {
        let mut state = self.lock();
        state.members.remove(url);
        state.callers.remove(url);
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

    /// Lets a member hear who leads, and get nothing that it could store.
    pub fn starve(&self, url: &str) {
        self.lock().starved.insert(url.to_owned());
    }

    /// Lets it get what it could store again.
    pub fn feed(&self, url: &str) {
        self.lock().starved.remove(url);
    }

    /// Loses every other piece of a copy from now on, the next one at first.
    pub fn lose_pieces(&self) {
        self.lock().pieces = Some(0);
    }

    /// How many pieces of copies were given since, the lost ones included.
    pub fn pieces(&self) -> usize {
        self.lock().pieces.unwrap_or(0)
    }

    /// Whether the answer to a question is lost.
    fn loses(&self, question: &str) -> bool {
        let mut state = self.lock();
        let Some(pieces) = &mut state.pieces else { return false };
        let is_piece = question.starts_with("/members/copies/");
        *pieces += usize::from(is_piece);
        is_piece && *pieces % 2 == 1
    }

    /// How many questions have waited for their answers at once.
    pub fn questions_max(&self) -> usize {
        self.lock().questions_max
    }

    /// How many snapshots have arrived.
    pub fn snapshots(&self) -> usize {
        self.lock().snapshots
    }

    /// Mends everything.
    pub fn heal(&self) {
        let mut state = self.lock();
        state.cuts.clear();
        state.starved.clear();
    }

    /// Counts a question for as long as this is held.
    fn asking(&self) -> Arc<()> {
        let asking = Arc::clone(&self.questions);
        let mut state = self.lock();
        state.questions_max = state.questions_max.max(Arc::strong_count(&asking) - 1);
        asking
    }

    /// Whether it gets nothing that it could store.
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

impl Network for End {
    fn ask(&self, question: Question) -> Asking {
        let found = self.wire.reach(&self.url, &question.url);
        let (asking, wire) = (self.wire.asking(), Arc::clone(&self.wire));
        Box::pin(async move {
            let _asking = asking;
            let (node, _) = found.ok_or_else(|| "connection refused".to_owned())?;
            let (timeout, path) = (question.timeout, question.path.clone());
            let latency = wire.lock().latency;
            let delay = latency.connect + 2 * latency.one_way;
            let exchange = async {
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                node.answer(question).await
            };
            let answer: Result<Answer, _> = tokio::time::timeout(timeout, exchange).await;
            if wire.loses(&path) {
                return Err("connection reset by peer".to_owned());
            }
            answer.map_err(|_| "time-out".to_owned())
        })
    }

    fn resolve(&self, host: &str) -> Resolving {
        let host = host.to_owned();
        Box::pin(async move { Ok(host) })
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

    /// Tells this member something.
    fn report(&self, incoming: Incoming) {
        let me = self.wire.lock().members.get(&self.url).cloned();
        if let Some((node, _)) = me
            && node.ids().1 == self.me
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
                self.report(Incoming::Removed);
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
            node.receive(Incoming::Snapshot(Box::new(message)));
            wire.lock().snapshots += 1;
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
        self.wire.reach(&self.url, &url).map(|_| Monotonic(0))
    }

    fn set_level(&self, _: Version) {}

    fn stop(&self) {}
}
