//! The network between members. Messages and snapshots are passed as values and may be delayed,
//! duplicated, reordered or lost.
//!
//! Independent of the meaning of messages. `delivery.rs` hands them to the members.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::{Monotonic, Tasks};
use peer_api::{
    Database, FirstStart, Identity, Incoming, Network, PeerRequest, PeerResponse, Peers,
    ResolveFuture, ResponseFuture,
};
use proto::raftpb::{Message, MessageType};
use proto::version::Version;
use tokio::sync::oneshot;
use types::MemberId;

use crate::kernel::{Kernel, Owner};

/// The minimum and the usual maximum of the one-way latency.
const LATENCY_MIN: Duration = Duration::from_micros(100);
const LATENCY_MAX: Duration = Duration::from_millis(2);
/// The peer endpoints for database copies, log entries and the member list.
const COPIES: &str = "/members/copies";
const ENTRIES: &str = "/members/entries/";
const MEMBERS: &str = "/members";
/// Transfer time per byte of a database, in nanoseconds.
const BYTE_NANOS: u64 = 10;

/// Network fault probabilities, in parts per million.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NetworkFaults {
    /// A message is lost.
    pub drop: u64,
    /// A message is duplicated. Never applies to a forwarded proposal: the copy would be
    /// indistinguishable from a second proposal, and no oxetcd transport sends a message twice.
    pub duplicate: u64,
    /// A message may overtake earlier ones.
    pub reorder: u64,
    /// A message is delayed.
    pub delay: u64,
    /// The maximum extra delay.
    pub delay_max: Duration,
    /// A snapshot transfer is interrupted.
    pub interrupt: u64,
}

impl NetworkFaults {
    /// No faults.
    pub const NONE: Self = Self {
        drop: 0,
        duplicate: 0,
        reorder: 0,
        delay: 0,
        delay_max: Duration::ZERO,
        interrupt: 0,
    };
}

/// Counters of network traffic and of its faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TrafficCounts {
    /// Messages sent.
    pub sent: u64,
    /// Messages dropped at random.
    pub dropped: u64,
    /// Messages sent over a cut link.
    pub cut: u64,
    /// Messages delivered twice.
    pub duplicated: u64,
    /// Messages allowed to overtake earlier ones.
    pub reordered: u64,
    /// Messages given an extra delay.
    pub delayed: u64,
    /// Snapshots sent.
    pub snapshots: u64,
    /// Interrupted snapshot transfers.
    pub interrupted: u64,
    /// Database copies requested by members with corrupted files.
    pub copies: u64,
    /// Requests for log entries by members with corrupted files.
    pub entries: u64,
}

/// The simulated network that connects all members.
pub struct SimNetwork {
    pub(crate) kernel: Kernel,
    state: Mutex<State>,
}

/// A steadily growing delay on the messages to one member.
#[derive(Clone, Copy, Debug)]
struct GrowingDelay {
    number: usize,
    since: Monotonic,
    /// Seconds of extra delay per second elapsed after `since`.
    growth: u32,
}

#[derive(Default)]
struct State {
    network_faults: NetworkFaults,
    growing_delay: Option<GrowingDelay>,
    /// By receiver, a fixed delay of raft messages.
    distances: BTreeMap<usize, Duration>,
    /// The cut links, as (sender, receiver).
    cuts: BTreeSet<(usize, usize)>,
    /// When all connections were last reopened.
    opened: Monotonic,
    /// The arrival time of the last message on each link.
    last: BTreeMap<(usize, usize), Monotonic>,
    up: BTreeSet<usize>,
    /// Per receiving machine, the sender locations learned from incoming connections.
    learned: BTreeMap<(usize, MemberId), usize>,
    /// Per machine, the last process that has waited to bootstrap, and its member list.
    initial_lists: BTreeMap<usize, (Owner, PeerResponse)>,
    /// The machines whose peers take them for an earlier release, and bind no proposal to them.
    unbound: BTreeSet<usize>,
    /// The number of snapshots that were sent to each machine.
    snapshots: BTreeMap<usize, u64>,
    traffic: TrafficCounts,
}

/// The peer URL of a member.
#[must_use]
pub fn url(number: usize) -> String {
    format!("http://10.0.0.{}:2380", number + 1)
}

/// An alternative peer URL, for updating a member that has run.
pub(crate) fn other_url(number: usize) -> String {
    format!("http://10.0.0.{}:2382", number + 1)
}

/// The machine that a peer URL points to.
pub(crate) fn number_of(url: &str) -> Option<usize> {
    let host = url.strip_prefix("http://10.0.0.")?.split(':').next()?;
    host.parse::<usize>().ok()?.checked_sub(1)
}

impl SimNetwork {
    /// Creates a network without faults.
    #[must_use]
    pub fn new(kernel: Kernel) -> Arc<Self> {
        Arc::new(Self { kernel, state: Mutex::default() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The counters so far.
    #[must_use]
    pub fn traffic(&self) -> TrafficCounts {
        self.state().traffic
    }

    /// Sets the fault probabilities.
    pub fn set_faults(&self, network_faults: NetworkFaults) {
        self.state().network_faults = network_faults;
    }

    /// Delays all messages to a member by `growth` more seconds for each second that passes.
    pub(crate) fn add_growing_delay(&self, number: usize, growth: u32) {
        let since = self.kernel.now();
        self.state().growing_delay = Some(GrowingDelay { number, since, growth });
    }

    /// Delays all raft messages to a member.
    pub(crate) fn set_distance(&self, number: usize, delay: Duration) {
        self.state().distances.insert(number, delay);
    }

    /// The fixed delay of the messages to a member.
    pub(crate) fn distance(&self, number: usize) -> Duration {
        self.state().distances.get(&number).copied().unwrap_or_default()
    }

    /// Keeps the peers of a machine from binding proposals to it.
    pub(crate) fn hide_binding(&self, number: usize) {
        self.state().unbound.insert(number);
    }

    pub(crate) fn announces_binding(&self, number: usize) -> bool {
        !self.state().unbound.contains(&number)
    }

    /// The number of snapshots that were sent to a machine.
    pub(crate) fn snapshots_to(&self, number: usize) -> u64 {
        self.state().snapshots.get(&number).copied().unwrap_or_default()
    }

    /// Cuts the link from one member to another, in that direction only.
    pub fn cut(&self, from: usize, to: usize) {
        self.state().cuts.insert((from, to));
    }

    /// Restores all cut links and removes the growing delay.
    pub fn restore_links(&self) {
        let mut state = self.state();
        state.cuts.clear();
        state.growing_delay = None;
    }

    /// Reopens all connections. Delayed messages are lost with the old ones.
    pub fn reconnect(&self) {
        let mut state = self.state();
        state.last.clear();
        state.opened = self.kernel.now();
    }

    /// Whether the connection that carries a message sent at `sent` has stayed open.
    fn is_still_connected(&self, sent: Monotonic) -> bool {
        let opened = self.state().opened;
        sent >= opened || self.kernel.now().since(opened) <= LATENCY_MAX
    }

    pub(crate) fn set_up(&self, number: usize, is_up: bool) {
        let mut state = self.state();
        if is_up {
            state.up.insert(number);
        } else {
            state.up.remove(&number);
        }
    }

    /// Records that machine `number` received a message from member `id` on machine `from`.
    pub(crate) fn learn(&self, number: usize, id: MemberId, from: usize) {
        self.state().learned.insert((number, id), from);
    }

    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.state().cuts.contains(&(from, to))
    }

    /// The network endpoint for one process of a member.
    #[must_use]
    pub fn endpoint(self: &Arc<Self>, owner: Owner, tasks: Arc<dyn Tasks>) -> Arc<dyn Network> {
        Arc::new(Endpoint { net: Arc::clone(self), owner, tasks })
    }

    pub(crate) fn latency(&self) -> Duration {
        let spread = (LATENCY_MAX - LATENCY_MIN).as_nanos() as u64;
        LATENCY_MIN + Duration::from_nanos(self.kernel.below(spread))
    }

    /// The response of a `process` that is bootstrapping, if it serves its peers.
    pub(crate) fn response_in_bootstrap(&self, process: Owner, path: &str) -> Option<PeerResponse> {
        let state = self.state();
        let (_, list) = state.initial_lists.values().find(|(owner, _)| *owner == process)?;
        let unavailable = PeerResponse { status: 503, ..PeerResponse::default() };
        Some(if path == MEMBERS { list.clone() } else { unavailable })
    }

    /// A message's arrival times: none if it is lost, two if it is duplicated.
    fn arrivals(&self, (from, to): (usize, usize), message: &Message) -> Vec<Monotonic> {
        let kernel = &self.kernel;
        let latency = self.latency();
        let mut state = self.state();
        let latency = latency + state.distances.get(&to).copied().unwrap_or_default();
        let State { network_faults, growing_delay, last, traffic, .. } = &mut *state;
        traffic.sent += 1;
        if kernel.happens(network_faults.drop) {
            traffic.dropped += 1;
            return Vec::new();
        }
        let mut at = kernel.now() + latency;
        if kernel.happens(network_faults.delay) {
            traffic.delayed += 1;
            at = at + kernel.time_up_to(network_faults.delay_max);
        }
        if let Some(growing_delay) =
            growing_delay.filter(|growing_delay| growing_delay.number == to)
        {
            at = at + kernel.now().since(growing_delay.since) * growing_delay.growth;
        }
        let link = last.entry((from, to)).or_default();
        if kernel.happens(network_faults.reorder) {
            traffic.reordered += 1;
        } else {
            at = at.max(*link);
            *link = at;
        }
        let mut arrivals = vec![at];
        let is_unique = message.message_type == MessageType::Prop;
        if !is_unique && kernel.happens(network_faults.duplicate) {
            traffic.duplicated += 1;
            arrivals.push(at + kernel.time_up_to(Duration::from_secs(1)));
        }
        arrivals
    }
}

struct Endpoint {
    net: Arc<SimNetwork>,
    owner: Owner,
    tasks: Arc<dyn Tasks>,
}

impl Network for Endpoint {
    fn request(&self, question: PeerRequest) -> ResponseFuture {
        let unreachable = format!("{} is unreachable", question.url);
        let (Owner::Process(from, _), Some(to)) = (self.owner, number_of(&question.url)) else {
            return Box::pin(async move { Err(unreachable) });
        };
        let (is_copy, is_entry) = (question.path == COPIES, question.path.starts_with(ENTRIES));
        self.net.state().traffic.copies += u64::from(is_copy);
        self.net.state().traffic.entries += u64::from(is_entry);
        let (sender, receiver) = oneshot::channel();
        let timeout = question.timeout;
        let latency = self.net.latency();
        self.net.kernel.after(latency, move |sim| {
            if is_copy || is_entry {
                crate::oracle::repair::check_data_request(sim, from);
            }
            sim.deliver_request(from, to, question, sender);
        });
        let answer = env::timeout(&*self.tasks, timeout, receiver);
        Box::pin(async move {
            match answer.await {
                Ok(Ok(answer)) => Ok(answer),
                Ok(Err(_)) => Err(unreachable),
                Err(_) => Err("timeout".to_owned()),
            }
        })
    }

    fn resolve(&self, host: &str) -> ResolveFuture {
        let host = host.to_owned();
        Box::pin(async move { Ok(host) })
    }

    fn report(&self, step: FirstStart) {
        if let (FirstStart::Lists(list), Owner::Process(number, _)) = (step, self.owner) {
            self.net.state().initial_lists.insert(number, (self.owner, list));
        }
    }

    fn enter(&self, _: &Identity) -> Arc<dyn Peers> {
        Arc::new(Links { net: Arc::clone(&self.net), owner: self.owner, known: Mutex::default() })
    }
}

/// One process's links to its peers.
struct Links {
    net: Arc<SimNetwork>,
    owner: Owner,
    /// The machine of each peer, or `None` for a removed peer.
    known: Mutex<BTreeMap<MemberId, Option<usize>>>,
}

impl Links {
    fn known(&self) -> MutexGuard<'_, BTreeMap<MemberId, Option<usize>>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn route_to(&self, id: MemberId) -> Option<(usize, usize)> {
        let Owner::Process(from, _) = self.owner else { return None };
        let known = self.known().get(&id).copied();
        let learned = || self.net.state().learned.get(&(from, id)).copied();
        Some((from, known.unwrap_or_else(learned)?))
    }

    fn set_address(&self, id: MemberId, urls: &[String]) {
        if let Some(number) = urls.first().and_then(|url| number_of(url)) {
            self.known().insert(id, Some(number));
        }
    }

    fn send_one(&self, message: Message) {
        let id = MemberId(message.to);
        let Some((from, to)) = self.route_to(id) else { return };
        let (kernel, owner) = (&self.net.kernel, self.owner);
        if self.net.is_cut(from, to) {
            self.net.state().traffic.cut += 1;
            kernel.after(LATENCY_MAX, move |sim| sim.notify(owner, Incoming::Unreachable(id)));
            return;
        }
        for at in self.net.arrivals((from, to), &message) {
            let (copy, sent) = (message.clone(), kernel.now());
            kernel.at(at, move |sim| {
                if sim.net.is_still_connected(sent) {
                    sim.deliver(owner, to, copy);
                }
            });
        }
    }
}

impl Peers for Links {
    fn send(&self, messages: Vec<Message>) {
        messages.into_iter().for_each(|message| self.send_one(message));
    }

    fn send_snapshot(&self, message: Message, mut database: Database) {
        let (kernel, owner) = (&self.net.kernel, self.owner);
        let to = MemberId(message.to);
        let route = self.route_to(to).filter(|(from, to)| !self.net.is_cut(*from, *to));
        let mut content = Vec::new();
        let read = database.content.read_to_end(&mut content);
        let (Some((_, number)), Ok(_)) = (route, read) else {
            let failed = Incoming::SnapshotSent { to, arrived: false };
            kernel.after(LATENCY_MAX, move |sim| sim.notify(owner, failed));
            return;
        };
        let interrupt = {
            let mut state = self.net.state();
            state.traffic.snapshots += 1;
            *state.snapshots.entry(number).or_default() += 1;
            state.network_faults.interrupt
        };
        let kept = if kernel.happens(interrupt) {
            self.net.state().traffic.interrupted += 1;
            kernel.below(content.len() as u64) as usize
        } else {
            content.len()
        };
        let takes = Duration::from_nanos(BYTE_NANOS * content.len() as u64);
        let wait = self.net.latency() + takes;
        kernel.after(wait, move |sim| sim.deliver_snapshot(owner, number, message, content, kept));
    }

    fn add_peer(&self, id: MemberId, urls: &[String]) {
        self.set_address(id, urls);
    }

    fn update_peer(&self, id: MemberId, urls: &[String]) {
        self.set_address(id, urls);
    }

    fn remove_peer(&self, id: MemberId) {
        self.known().insert(id, None);
    }

    fn active_since(&self, id: MemberId) -> Option<Monotonic> {
        let (from, to) = self.route_to(id)?;
        let state = self.net.state();
        let is_whole = !state.cuts.contains(&(from, to)) && !state.cuts.contains(&(to, from));
        (is_whole && state.up.contains(&to)).then_some(Monotonic(0))
    }

    fn accepts_bound_proposals(&self, id: MemberId) -> bool {
        self.route_to(id).is_some_and(|(_, to)| self.net.announces_binding(to))
    }

    fn set_advertised_version(&self, _: Version) {}

    fn stop(&self) {}
}
