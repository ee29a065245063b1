//! The other end of the network: what members get.

use env::{Disk, Monotonic};
use node::Node;
use node::peer_api::{Incoming, PeerRequest, PeerResponse};
use proto::raftpb::Message;
use snap::Snapshots;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use types::{Index, MemberId};

use crate::kernel::Owner;
use crate::sim::Sim;

/// How many bytes of a database are written at a time.
const PIECE: usize = 64 << 10;

/// Within this time the sender of a snapshot learns that the receiver's process has ended.
const RESET_MAX: Duration = Duration::from_secs(1);

/// A snapshot whose bytes have come.
struct Transfer {
    from: Owner,
    receiver: Owner,
    to: MemberId,
    /// When the receiver's disk is done with them.
    done: Monotonic,
    /// Its message, if they are a database then.
    message: Option<Box<Message>>,
}

impl Sim {
    /// A member, if it runs.
    pub(crate) fn node(&self, number: usize) -> Option<Node> {
        Some(self.machines[number].running()?.node())
    }

    /// Tells a process something of what it sent.
    pub(crate) fn report(&self, owner: Owner, incoming: Incoming) {
        if let Some(node) = self.node_of(owner) {
            node.receive(incoming);
        }
    }

    /// The member in a process, if that runs.
    fn node_of(&self, owner: Owner) -> Option<Node> {
        let Owner::Process(number, process) = owner else { return None };
        self.node(number).filter(|_| self.machines[number].process == process)
    }

    /// A message arrives.
    pub(crate) fn deliver(&self, from: Owner, to: usize, message: Message) {
        self.kernel.count([10 + to as u64, message.index, message.term]);
        let id = MemberId(message.to);
        if let Owner::Process(number, _) = from {
            self.wire.learn(to, MemberId(message.from), number);
        }
        match self.node(to) {
            Some(node) => node.receive(Incoming::Message(Box::new(message))),
            None => {
                let wait = self.wire.latency();
                self.kernel.after(wait, move |sim| sim.report(from, Incoming::Unreachable(id)));
            }
        }
    }

    /// A snapshot's database arrives, or the first bytes of it.
    pub(crate) fn deliver_snapshot(
        &mut self,
        from: Owner,
        to: usize,
        message: Message,
        content: Vec<u8>,
        kept: usize,
    ) {
        let machine = &mut self.machines[to];
        let (id, is_whole) = (MemberId(message.to), kept == content.len());
        let index = message.snapshot.as_ref().map_or(0, |snapshot| snapshot.metadata.index);
        // The disk shows at once what a job will have done. One that receives the same index would find
        // the other's file before that has its name, and a crash would leave what never was.
        machine.receiving.retain(|_, done| *done > self.kernel.now());
        let begin = machine.receiving.get(&index).copied().unwrap_or(self.kernel.now());
        let arrived = machine.running().is_some() && {
            machine.disk.begin_at(begin);
            let disk: Arc<dyn Disk> = Arc::new(machine.disk.clone());
            let dir = &machine.options.paths.snap;
            let snapshots = Snapshots::new(disk, Arc::new(machine.clock.clone()), dir);
            receive(&snapshots, Index(index), &content[..kept], is_whole)
        };
        self.kernel.note(
            &machine.name(),
            format_args!("is sent a snapshot at {index}, {kept} of {} bytes", content.len()),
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

    /// Lets the sender of a snapshot wait for the receiver's disk, as long as that process lives.
    fn store_snapshot(&self, transfer: Transfer) {
        let (now, lives) = (self.kernel.now(), self.node_of(transfer.receiver).is_some());
        if lives && now < transfer.done {
            let next = transfer.done.min(now + RESET_MAX);
            return self.kernel.at(next, move |sim| sim.store_snapshot(transfer));
        }
        let Transfer { from, receiver, to, message, .. } = transfer;
        let sent = Incoming::SnapshotSent { to, arrived: lives && message.is_some() };
        if let Some(message) = message {
            self.report(receiver, Incoming::Snapshot(message));
        }
        self.kernel.after(self.wire.latency(), move |sim| sim.report(from, sent));
    }

    /// A question arrives.
    pub(crate) fn asked(
        &self,
        from: usize,
        to: usize,
        question: PeerRequest,
        sender: oneshot::Sender<PeerResponse>,
    ) {
        let machine = self.machines.get(to);
        let Some(node) = machine.and_then(|machine| Some(machine.running()?.node())) else {
            return;
        };
        if self.wire.is_cut(from, to) || self.wire.is_cut(to, from) {
            return;
        }
        let (wire, owner) = (Arc::clone(&self.wire), self.machines[to].owner());
        let answering = async move {
            let answer = node.serve_peer(question).await;
            let wait = wire.latency();
            wire.kernel.after(wait, move |sim| {
                if !sim.wire.is_cut(to, from) {
                    // Whoever asked may have given up.
                    let _ = sender.send(answer);
                }
            });
        };
        self.kernel.begin(owner, Box::pin(answering));
    }
}

/// Writes what came; whether that is a database now.
fn receive(snapshots: &Snapshots, index: Index, content: &[u8], is_whole: bool) -> bool {
    let Ok(mut writer) = snapshots.receive(index) else { return false };
    let is_written = content.chunks(PIECE).all(|piece| writer.write(piece).is_ok());
    is_written && is_whole && writer.finish().is_ok()
}
