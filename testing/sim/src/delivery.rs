//! The receiving side of the network: delivers messages, snapshots and peer requests to members.

use std::sync::Arc;
use std::time::Duration;

use env::{Disk, Monotonic};
use node::Node;
use peer_api::{Incoming, PeerRequest, PeerResponse};
use proto::raftpb::Message;
use snap::Snapshots;
use tokio::sync::oneshot;
use types::{Index, MemberId};

use crate::kernel::Owner;
use crate::rollback;
use crate::sim::Sim;

/// The chunk size, in bytes, in which a received database is written.
const PIECE: usize = 64 << 10;

/// A snapshot's sender learns within this time that the receiving process has exited.
const RESET_MAX: Duration = Duration::from_secs(1);

/// The time between two refused dials.
const REDIAL_INTERVAL: Duration = Duration::from_millis(5);

/// A snapshot whose bytes have arrived.
struct Transfer {
    from: Owner,
    receiver: Owner,
    to: MemberId,
    /// When the receiver's disk finishes storing them.
    done: Monotonic,
    /// The snapshot message, if the database was stored completely.
    message: Option<Box<Message>>,
}

impl Sim {
    /// The member's node, if it is running.
    pub(crate) fn node(&self, number: usize) -> Option<Node> {
        Some(self.machines[number].running()?.node())
    }

    /// Notifies a process of the delivery status of something it sent.
    pub(crate) fn notify(&self, owner: Owner, incoming: Incoming) {
        if let Some(node) = self.node_of(owner) {
            node.receive(incoming);
        }
    }

    /// Lets the other members notice that a process has exited, if its host can still reach them.
    pub(crate) fn close_sockets(&self, number: usize) {
        let is_linked = |other| !self.net.is_cut(number, other) && !self.net.is_cut(other, number);
        for other in (0..self.machines.len()).filter(|other| is_linked(*other)) {
            self.refuse_dial(other, number);
        }
    }

    /// Reports to a member that its streams with `peer` have closed and its dials are refused. Like
    /// the real transport, repeats the report.
    pub(crate) fn refuse_dial(&self, number: usize, peer: usize) {
        let Some(id) = self.machines[peer].id.filter(|_| number != peer) else { return };
        let owner = self.machines[number].owner();
        // The end of the streams travels one way, and the refused dial both ways.
        let travel = 2 * self.net.distance(number) + self.net.distance(peer);
        for redial in [Duration::ZERO, REDIAL_INTERVAL] {
            let wait = travel + redial + self.net.latency();
            self.kernel.after(wait, move |sim| sim.notify(owner, Incoming::Exited(id)));
        }
    }

    /// The node of a process, if that process is still running.
    fn node_of(&self, owner: Owner) -> Option<Node> {
        let Owner::Process(number, process) = owner else { return None };
        self.node(number).filter(|_| self.machines[number].process == process)
    }

    /// Whether the transport of machine `to` refuses a process's messages for the member `id`.
    fn rejects(&self, from: Owner, to: usize, id: MemberId) -> bool {
        let accepts = |(sender, receiver): (Node, Node)| {
            receiver.cluster_id() == sender.cluster_id()
                && receiver.member_id() == id
                && !receiver.view().cluster.is_removed(sender.member_id())
        };
        let is_stranded = matches!(from, Owner::Process(number, _) if number >= self.hosts().len());
        (self.oracles.allows_forks || is_stranded)
            && !self.node_of(from).zip(self.node(to)).is_some_and(accepts)
    }

    /// Delivers a raft message.
    pub(crate) fn deliver(&self, from: Owner, to: usize, mut message: Message) {
        if self.oracles.diverged == Some(to) {
            crate::oracle::agreement::alter(&mut message);
        }
        self.kernel.hash_numbers([10 + to as u64, message.index, message.term]);
        let id = MemberId(message.to);
        if self.rejects(from, to, id) {
            return self.notify(from, Incoming::Unreachable(id));
        }
        if let Owner::Process(number, _) = from {
            self.net.learn(to, MemberId(message.from), number);
        }
        match self.node(to).filter(|_| !self.machines[to].has_replaced(id)) {
            Some(_) if rollback::withholds(self, to, &message) => {}
            Some(node) => node.receive(Incoming::Message(Box::new(message))),
            None => {
                let wait = self.net.latency();
                self.kernel.after(wait, move |sim| sim.notify(from, Incoming::Unreachable(id)));
            }
        }
    }

    /// Delivers a snapshot's database, truncated to `kept` bytes.
    pub(crate) fn deliver_snapshot(
        &mut self,
        from: Owner,
        to: usize,
        message: Message,
        content: Vec<u8>,
        kept: usize,
    ) {
        let is_rejected = self.rejects(from, to, MemberId(message.to));
        let kept = if is_rejected || rollback::withholds(self, to, &message) { 0 } else { kept };
        let machine = &mut self.machines[to];
        let (id, is_whole) = (MemberId(message.to), kept == content.len());
        let index = message.snapshot.as_ref().map_or(0, |snapshot| snapshot.metadata.index);
        // The simulated disk shows a job's effects immediately, so transfers of one index are
        // serialized. Otherwise the second would see the first one's file before its rename, and a
        // crash could leave an impossible state.
        machine.receiving.retain(|_, done| *done > self.kernel.now());
        let begin = machine.receiving.get(&index).copied().unwrap_or(self.kernel.now());
        let arrived = machine.running().is_some() && !machine.has_replaced(id) && {
            machine.disk.begin_at(begin);
            let disk: Arc<dyn Disk> = Arc::new(machine.disk.clone());
            let dir = &machine.options.paths.snap;
            let snapshots = Snapshots::new(disk, Arc::new(machine.clock.clone()), dir);
            receive(&snapshots, Index(index), &content[..kept], is_whole)
        };
        self.kernel.trace(
            &machine.name(),
            format_args!("receives a snapshot at {index}, {kept} of {} bytes", content.len()),
        );
        let done = machine.disk.time().max(self.kernel.now());
        machine.busy_until = machine.busy_until.max(done);
        if arrived {
            machine.receiving.insert(index, done);
        }
        let receiver = Owner::Process(to, machine.process);
        let message = arrived.then(|| Box::new(message));
        self.store_snapshot(Transfer { from, receiver, to: id, done, message });
    }

    /// Makes a snapshot's sender wait for the receiver's disk, as long as the receiving process is
    /// alive.
    fn store_snapshot(&self, transfer: Transfer) {
        let (now, is_alive) = (self.kernel.now(), self.node_of(transfer.receiver).is_some());
        if is_alive && now < transfer.done {
            let next = transfer.done.min(now + RESET_MAX);
            return self.kernel.at(next, move |sim| sim.store_snapshot(transfer));
        }
        let Transfer { from, receiver, to, message, .. } = transfer;
        let sent = Incoming::SnapshotSent { to, arrived: is_alive && message.is_some() };
        if let Some(message) = message {
            self.notify(receiver, Incoming::Snapshot(message));
        }
        self.kernel.after(self.net.latency(), move |sim| sim.notify(from, sent));
    }

    /// Delivers a peer request and sends the response back.
    pub(crate) fn deliver_request(
        &self,
        from: usize,
        to: usize,
        question: PeerRequest,
        sender: oneshot::Sender<PeerResponse>,
    ) {
        if question.path == peer_api::JOIN_REPORT.path {
            return self.deliver_report(from, to, sender);
        }
        let Some(machine) = self.machines.get(to).filter(|machine| !machine.is_down()) else {
            return;
        };
        if self.net.is_cut(from, to) || self.net.is_cut(to, from) {
            return;
        }

        let net = Arc::clone(&self.net);
        let respond = move |response| {
            net.kernel.after(net.latency(), move |sim| {
                if !sim.net.is_cut(to, from) {
                    // The requester may have timed out.
                    let _ = sender.send(response);
                }
            });
        };
        if let Some(node) = self.node(to) {
            let responding = async move { respond(node.serve_peer(question).await) };
            self.kernel.spawn(machine.owner(), Box::pin(responding));
        } else if let Some(response) =
            self.net.response_in_bootstrap(machine.owner(), &question.path)
        {
            respond(response);
        }
    }
}

/// Stores the received bytes. Returns whether the database file is complete.
fn receive(snapshots: &Snapshots, index: Index, content: &[u8], is_whole: bool) -> bool {
    let Ok(mut writer) = snapshots.receive(index) else { return false };
    let is_written = content.chunks(PIECE).all(|piece| writer.write(piece).is_ok());
    is_written && is_whole && writer.finish().is_ok()
}
