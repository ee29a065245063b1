//! Fixtures for this crate's unit tests.

use env::SeededRng;
use proto::raftpb::{ConfState, Entry, Message, MessageType, Snapshot, SnapshotMetadata};
use types::{Index, MemberId, Term};

use crate::{Config, MemoryStorage, RawNode, Ready, StorageAppend, StorageWrites};

/// The snapshot index at which the log of a [`member`] starts.
pub(crate) const START: u64 = 10;

/// A log that starts after a snapshot with these voters.
pub(crate) fn storage(voters: &[u64]) -> MemoryStorage {
    storage_in(ConfState { voters: voters.to_vec(), ..ConfState::default() })
}

fn storage_in(conf_state: ConfState) -> MemoryStorage {
    let metadata = SnapshotMetadata { conf_state, index: START, term: 1 };
    let mut storage = MemoryStorage::new();
    storage.apply_snapshot(Snapshot { metadata, ..Snapshot::default() }).unwrap();
    storage.set_hard_state(proto::raftpb::HardState { term: 1, vote: 0, commit: START });
    storage
}

/// A member at term 1 whose log starts at [`START`].
pub(crate) fn member(
    id: u64,
    voters: &[u64],
    set: impl FnOnce(&mut Config),
) -> RawNode<MemoryStorage> {
    member_in(id, ConfState { voters: voters.to_vec(), ..ConfState::default() }, set)
}

/// Like [`member`], in any configuration.
pub(crate) fn member_in(
    id: u64,
    conf_state: ConfState,
    set: impl FnOnce(&mut Config),
) -> RawNode<MemoryStorage> {
    let mut config = Config::new(MemberId(id), Box::new(SeededRng::new(id)));
    config.applied = Index(START);
    set(&mut config);
    RawNode::new(config, storage_in(conf_state)).unwrap()
}

/// Enables asynchronous storage writes.
pub(crate) fn asynchronous(config: &mut Config) {
    config.storage_writes = StorageWrites::Asynchronous;
}

pub(crate) fn message(kind: MessageType, from: u64, to: u64, term: u64) -> Message {
    Message { message_type: kind, from, to, term, ..Message::default() }
}

/// Entries with these terms, from index `first` on, each with a three-byte payload.
pub(crate) fn entries(first: u64, terms: &[u64]) -> Vec<Entry> {
    let entry = |(index, term): (u64, &u64)| Entry {
        term: *term,
        index,
        data: bytes::Bytes::from_static(b"abc"),
        ..Entry::default()
    };
    (first..).zip(terms).map(entry).collect()
}

/// A `MsgApp` from the leader of `term`, with entries that follow `(prev_term, prev)`.
pub(crate) fn append(
    (from, to): (u64, u64),
    term: u64,
    (prev_term, prev): (u64, u64),
    terms: &[u64],
) -> Message {
    Message {
        index: prev,
        log_term: prev_term,
        entries: entries(prev + 1, terms),
        commit: prev.min(START),
        ..message(MessageType::App, from, to, term)
    }
}

/// Processes every `Ready` of a synchronous member; returns their messages, committed entries and
/// reads.
pub(crate) fn work(node: &mut RawNode<MemoryStorage>) -> Ready {
    let mut all = Ready::default();
    while node.has_ready() {
        let ready = node.ready();
        store(node, &ready);
        node.advance();
        all.messages.extend(ready.messages);
        all.read_states.extend(ready.read_states);
        all.committed_entries.extend(ready.committed_entries);
        all.log_reads.extend(ready.log_reads);
    }
    all
}

fn store(node: &mut RawNode<MemoryStorage>, ready: &Ready) {
    let storage = node.storage_mut();
    if let Some(state) = ready.hard_state {
        storage.set_hard_state(state);
    }
    if let Some(snapshot) = &ready.snapshot {
        storage.apply_snapshot(snapshot.clone()).unwrap();
    }
    storage.append(&ready.entries);
}

/// Runs an append job and delivers its local responses; returns the other responses.
pub(crate) fn do_append(node: &mut RawNode<MemoryStorage>, job: StorageAppend) -> Vec<Message> {
    let id = node.status().id.0;
    let storage = node.storage_mut();
    if let Some(state) = job.hard_state {
        storage.set_hard_state(state);
    }
    if let Some(snapshot) = job.snapshot {
        storage.apply_snapshot(snapshot).unwrap();
    }
    storage.append(&job.entries);
    let (own, others) = job.responses.into_iter().partition::<Vec<_>, _>(|m| m.to == id);
    own.into_iter().for_each(|response| node.storage_response(response));
    others
}

/// Elects a synchronous member of a cluster of three. Nothing is committed in its term yet.
pub(crate) fn elect(node: &mut RawNode<MemoryStorage>, voter: u64) -> Term {
    node.campaign();
    work(node);
    let id = node.status().id.0;
    let term = node.term();
    node.step(message(MessageType::VoteResp, voter, id, term.0)).unwrap();
    assert!(node.status().is_leader());
    term
}

/// Steps a `MsgAppResp` that acknowledges all entries up to `index`.
pub(crate) fn acknowledge(node: &mut RawNode<MemoryStorage>, from: u64, index: u64) {
    let id = node.status().id.0;
    let term = node.term().0;
    let response = message(MessageType::AppResp, from, id, term);
    node.step(Message { index, ..response }).unwrap();
}
