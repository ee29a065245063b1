//! The raft thread's part in guarding the disks: it drops other members' entries that do not fit,
//! and trims the log on request.
//!
//! To raft, a dropped message is lost in transit. The leader sends an append again, so a follower
//! continues by itself once it has room. Heartbeats and votes always pass.

use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{Entry, MessageType};
use raft::Storage as _;
use v2store::Method;

use super::core::RaftCore;
use super::events::{RaftAction, RaftEvent};
use crate::state::{DiskSpace, RaftStatus};

/// The largest entry that may be essential, in bytes.
const ESSENTIAL_BYTES_MAX: usize = 4 << 10;

/// Removes the appends and forwarded proposals that do not fit.
pub(super) fn drop_unfit<R>(
    space: &DiskSpace,
    status: &RaftStatus,
    events: &mut Vec<RaftEvent<R>>,
) {
    let mut taken = 0;
    events.retain(|event| {
        let RaftEvent::Message(message) = event else { return true };
        let is_append = message.message_type == MessageType::App;
        let is_stored =
            is_append || (message.message_type == MessageType::Prop && status.is_leader);
        if !is_stored {
            return true;
        }
        let Some(last) = message.entries.last() else { return true };

        let cost = DiskSpace::cost_of(&message.entries);
        // Entries of an earlier term settle only after one of the leader's term is stored.
        let begins_term = is_append && last.term != status.last.0.get();
        let is_awaited = || taken == 0 && (begins_term || space.wants_entry());
        if space.fits(taken + cost, || is_awaited() || message.entries.iter().all(is_essential)) {
            taken += cost;
            return true;
        }

        // A refused append holds up the whole log, so the disk guard must learn of it.
        if is_append {
            space.on_refusal(cost);
        }
        false
    });
}

/// Whether an entry is small and adds no data, such as a delete, a compaction or an alarm.
fn is_essential(entry: &Entry) -> bool {
    entry.data.len() <= ESSENTIAL_BYTES_MAX && !adds_data(entry)
}

fn adds_data(entry: &Entry) -> bool {
    if DiskSpace::is_v2(entry) {
        let Ok((_, Some(request))) = v2store::Request::decode(&entry.data) else { return false };
        return matches!(request.method, Method::Put | Method::Post);
    }

    let Ok(request) = proto::decode::<InternalRaftRequest>(entry.data.clone()) else {
        return false;
    };
    let txn_cost = |txn| apply::txn_cost(txn, apply::NestedCost::Counted);
    request.put.is_some()
        || request.lease_grant.is_some()
        || request.txn.as_ref().is_some_and(|txn| txn_cost(txn) > 0)
}

impl<R> RaftCore<R> {
    /// Performs a pending [`RaftEvent::TrimLog`], even if a peer would need the entries.
    pub(super) fn trim(&mut self, actions: &mut Vec<RaftAction<R>>) {
        let storage = self.raw.storage_mut();
        let is_covered = |index: &mut types::Index| {
            storage.snapshot().is_ok_and(|snapshot| snapshot.metadata.index >= index.get())
        };
        let Some(index) = self.trim_to.take_if(is_covered) else { return };
        if index >= storage.first_index() {
            storage.compact(index).expect("a snapshot of this log covers the index");
        }
        actions.push(RaftAction::Release(index.next()));
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use proto::raftpb::Message;

    use super::*;
    use crate::state::Allowance;

    #[test]
    fn full_follower_takes_heartbeats_deletes_and_a_new_term_but_no_puts() {
        let space = DiskSpace::default();
        space.allow(0, Allowance { clients: 0, peers: 0, essential: 1000 }, 3, 1000);
        let passes = |message_type, term, request: Option<&InternalRaftRequest>| {
            let entry = |it: &InternalRaftRequest| Entry {
                term,
                data: it.encode_to_vec().into(),
                ..Entry::default()
            };
            let entries = request.map(entry).into_iter().collect();
            let message = Message { message_type, entries, ..Message::default() };
            let mut events = vec![RaftEvent::<()>::Message(Box::new(message))];
            drop_unfit(&space, &RaftStatus::default(), &mut events);
            !events.is_empty()
        };
        let put = InternalRaftRequest { put: Some(Default::default()), ..Default::default() };
        let delete =
            InternalRaftRequest { delete_range: Some(Default::default()), ..Default::default() };
        assert!(passes(MessageType::Heartbeat, 0, None) && passes(MessageType::App, 0, None));
        assert!(passes(MessageType::App, 0, Some(&delete)));
        assert!(passes(MessageType::App, 1, Some(&put)));
        assert_eq!(space.refused(), 0);
        assert!(!passes(MessageType::App, 0, Some(&put)));
        assert!(space.refused() > 0);
    }

    #[test]
    fn only_a_full_leader_drops_forwarded_puts() {
        let space = DiskSpace::default();
        space.allow(0, Allowance { clients: 0, peers: 0, essential: 1000 }, 3, 1000);
        let put = InternalRaftRequest { put: Some(Default::default()), ..Default::default() };
        let entries = vec![Entry { data: put.encode_to_vec().into(), ..Entry::default() }];
        let proposal = Message { message_type: MessageType::Prop, entries, ..Message::default() };

        for is_leader in [false, true] {
            let last = (types::Term(2), types::Index(9));
            let status = RaftStatus { is_leader, last, ..RaftStatus::default() };
            let mut events = vec![RaftEvent::<()>::Message(Box::new(proposal.clone()))];
            drop_unfit(&space, &status, &mut events);
            assert_eq!(events.is_empty(), is_leader);
        }
    }
}
