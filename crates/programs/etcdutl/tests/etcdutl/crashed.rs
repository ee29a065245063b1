//! Writes the data directory of a crashed member from a list of raft entries, without a server.
//!
//! A test thus chooses the terms, and how far the commit index, the snapshot and the database got.

use data_dir::MemberDir;
use env::{RealClock, RealDisk};
use membership::{Change, Member};
use offline::raft_log::Subject;
use offline::restore::{State, v2_member, without_foreign};
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, Metadata, PutRequest, Request, RequestHeader};
use proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use proto::raftpb::{ConfState, Entry, EntryType, HardState, Snapshot, SnapshotMetadata};
use proto::walpb;
use snap::{Snapshots, v2store};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::MemberId;
use wal::{Marking, Wal};

/// The content of an entry. A member's name is one letter, whose code is its ID.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Op {
    /// Writes the key that [`key_at`] names.
    Put,
    /// Writes a key of the v2 store.
    PutV2,
    /// The entry with which a leader starts its term.
    Empty,
    Add(char),
    AddLearner(char),
    /// Sets the member's name and client URL.
    Publish(char),
    /// Data that is no request.
    Garbage,
}

/// A member's raft log, and the indexes that its other files have reached.
#[derive(Clone)]
pub struct Crashed {
    voters: &'static str,
    entries: Vec<Entry>,
    pub commit: usize,
    pub applied: usize,
    /// 0 for none.
    pub snapshot: usize,
}

/// The key that a put at `index` writes.
pub fn key_at(index: usize) -> String {
    format!("key-{index:02}")
}

impl Crashed {
    /// A member that has created its files, and has stored no entry yet.
    pub const fn empty() -> Self {
        Self { voters: "", entries: Vec::new(), commit: 0, applied: 0, snapshot: 0 }
    }

    /// A cluster that has added `voters` in term 1, and has published them and written a key in
    /// term 2. All of that is applied.
    pub fn started(voters: &'static str) -> Self {
        let empty = Self { voters, ..Self::empty() };
        let added = Vec::from_iter(voters.chars().map(Op::Add));
        let published = Vec::from_iter(voters.chars().map(Op::Publish));

        let started = empty.then(1, &added).then(2, &published).then(2, &[Op::Put]).committed();
        Self { applied: started.commit, ..started }
    }

    /// Appends uncommitted entries of `term`.
    pub fn then(&self, term: u64, ops: &[Op]) -> Self {
        let mut longer = self.clone();
        for op in ops {
            longer.entries.push(entry(longer.last_index() + 1, term, *op));
        }
        longer
    }

    /// Commits all entries.
    pub fn committed(self) -> Self {
        Self { commit: self.last_index(), ..self }
    }

    pub fn last_index(&self) -> usize {
        self.entries.len()
    }

    /// Writes the data directory `name` in `parent`, as the member of that name.
    pub fn write(&self, parent: &Path, name: char) -> PathBuf {
        let dir = parent.join(name.to_string());
        let member = MemberDir::inside(&dir);
        std::fs::create_dir_all(member.snap()).unwrap();

        self.write_database(&member);
        self.write_wal(&member, name);
        dir
    }

    /// Replaces the database. It has no members and no page checksums, as after Go etcd 3.4.
    pub fn write_database(&self, member: &MemberDir) {
        std::fs::write(member.database(), "").unwrap();
        let mut options = backend::Options::new(member.database());
        options.sync = backend::Sync::Off;

        let mut state = State::load(options).unwrap();
        for entry in &self.entries[..self.applied] {
            let subject = Subject::of(entry).unwrap();
            state.apply(&without_foreign(entry.clone(), subject)).unwrap();
        }
        state.commit().unwrap();
    }

    fn write_wal(&self, member: &MemberDir, name: char) {
        let ids = Metadata { node_id: Some(name.into()), cluster_id: Some(1) }.encode_to_vec();
        let mut options = wal::Options::new(Arc::new(RealClock::new()));
        options.segment_bytes = 16 << 10;
        options.marking = Marking::On;
        let mut wal = Wal::create(Arc::new(RealDisk), &member.wal(), &ids, options).unwrap();

        for entry in &self.entries {
            let commit = entry.index.min(self.commit as u64);
            let hard_state = HardState { term: entry.term, vote: 0, commit };
            wal.append(Some(hard_state), std::slice::from_ref(entry)).unwrap();
        }
        if self.snapshot > 0 {
            wal.save_snapshot(&self.write_snapshot(member)).unwrap();
        }
        wal.close().unwrap();
    }

    /// Writes the `.snap` file, with the initial members. Returns its record for the WAL.
    fn write_snapshot(&self, member: &MemberDir) -> walpb::Snapshot {
        let Entry { index, term, .. } = self.entries[self.snapshot - 1];
        let voters = self.voters.chars().map(u64::from).collect();
        let conf_state = ConfState { voters, ..ConfState::default() };
        let members = self.voters.chars().map(|name| v2_member(&named(name))).collect();

        let data = v2store::encode(&v2store::Membership { members, ..Default::default() });
        let metadata = SnapshotMetadata { conf_state: conf_state.clone(), index, term };
        let files = Snapshots::new(Arc::new(RealDisk), Arc::new(RealClock::new()), &member.snap());
        files.save(&Snapshot { data, metadata }).unwrap();
        walpb::Snapshot { index, term, conf_state: Some(conf_state) }
    }
}

/// The only segment of a WAL that [`Crashed`] has written.
pub fn segment(dir: &Path) -> PathBuf {
    MemberDir::inside(dir).wal().join("0000000000000000-0000000000000000.wal")
}

/// The offset of the key of the put at `index` in the bytes of a segment.
pub fn offset_of_put(segment: &[u8], index: usize) -> usize {
    let key = key_at(index);
    segment.windows(key.len()).position(|bytes| bytes == key.as_bytes()).unwrap()
}

fn named(name: char) -> Member {
    let peer_urls = vec![format!("unix://{name}:2380")];
    Member { id: MemberId(name.into()), peer_urls, ..Member::default() }
}

fn entry(index: usize, term: u64, op: Op) -> Entry {
    let header = Some(RequestHeader { id: index as u64, ..RequestHeader::default() });
    let mut request = InternalRaftRequest { header, ..InternalRaftRequest::default() };

    let (entry_type, data) = match op {
        Op::Empty => (EntryType::Normal, Vec::new()),
        Op::Garbage => (EntryType::Normal, vec![0xff; 3]),
        Op::Put => {
            request.put = Some(PutRequest { key: key_at(index).into(), ..PutRequest::default() });
            (EntryType::Normal, request.encode_to_vec())
        }
        Op::PutV2 => {
            request.v2 = Some(Request {
                method: Some("PUT".into()),
                path: Some("/1/key".into()),
                ..Request::default()
            });
            (EntryType::Normal, request.encode_to_vec())
        }
        Op::Publish(name) => {
            let client_urls = vec![format!("unix://{name}:2379")];
            request.cluster_member_attr_set = Some(ClusterMemberAttrSetRequest {
                member_id: name.into(),
                member_attributes: Some(Attributes { name: name.into(), client_urls }),
            });
            (EntryType::Normal, request.encode_to_vec())
        }
        Op::Add(name) | Op::AddLearner(name) => {
            let member = Member { is_learner: op == Op::AddLearner(name), ..named(name) };
            (EntryType::ConfChange, Change::Add(member).to_conf_change(0).encode_to_vec())
        }
    };
    Entry { entry_type, term, index: index as u64, data: data.into() }
}
