//! The directory of a member, and the runs, crashes and restores that give it a history.

use std::ops::Range;
use std::sync::Arc;

use backend::{Backend, Bucket, Position, schema};
use data_dir::state_file::StateFile;
use env::Disk as _;
use membership::{Change, InitialCluster};
use node::stepped::Worker;
use node::{Error, Options};
use peer_api::Alone;
use proto::raftpb::{ConfState, HardState, Snapshot, SnapshotMetadata};
use proto::walpb;
use simenv::{SimClock, SimDisk};
use snap::Snapshots;
use snap::v2store::{self, Membership};
use types::{Index, Term};
use wal::EntryId;

use super::{SEGMENT_BYTES, copy_of, create_wal};
use crate::support::stepped::SteppedMember;
use crate::support::{self, put_request};

/// The keys of the first run, which a restore brings back, and those of the second.
pub const EARLY: Range<u32> = 0..2;
pub const LATE: Range<u32> = 2..4;
pub const ALL: Range<u32> = 0..4;

/// The files of a member that is stopped.
pub struct Directory {
    pub disk: SimDisk,
    pub options: Options,
}

impl Directory {
    pub fn empty(paths: &data_dir::Paths) -> Self {
        let options = Options {
            paths: paths.clone(),
            segment_bytes: SEGMENT_BYTES,
            ..support::options(&paths.data)
        };
        Self { disk: SimDisk::new(), options }
    }

    pub fn on(&self, disk: SimDisk) -> Self {
        Self { disk, options: self.options.clone() }
    }

    /// The files after a run that writes `keys`, with the flags that `change` sets.
    pub async fn after_run(&self, keys: Range<u32>, change: fn(&mut Options)) -> Self {
        let mut options = self.options.clone();
        change(&mut options);

        let mut member = SteppedMember::start_on(copy_of(&self.disk), &options).await;
        data_dir::record_format(&member.disk, &options.paths);
        for key in keys {
            member.apply(put_request(&key.to_string(), "v")).await.unwrap();
            let commit = member.commit();
            member.done(commit).await;
        }
        member.settle().await;
        self.on(member.stop())
    }

    /// The files after a run that has acknowledged `keys`, but has never committed its database.
    pub async fn after_crash(&self, keys: Range<u32>) -> Self {
        let mut member = self.open().await.unwrap();
        data_dir::record_format(&member.disk, &self.options.paths);
        for key in keys {
            let put = member.propose(put_request(&key.to_string(), "v"));
            while !put.is_finished() {
                member.work(&[Worker::Raft, Worker::Log, Worker::Apply]).await;
            }
            put.await.unwrap().unwrap();
        }
        self.on(member.after_power_cut())
    }

    /// Writes `keys` into this empty directory, as `etcdutl snapshot restore` does with its flags.
    pub fn restored(&self, keys: Range<u32>) -> Self {
        let restored = self.on(SimDisk::new());
        let initial: InitialCluster = self.options.initial_cluster.parse().unwrap();
        let members = initial.members(&self.options.initial_cluster_token).unwrap();
        let local = members.iter().find(|it| it.attributes.name == self.options.name).unwrap();
        let voters: Vec<u64> = members.iter().map(|member| member.id.get()).collect();
        let index = members.len() as u64;

        let ids = (membership::ids::cluster_id(&members), local.id);
        let state = HardState { term: 1, vote: voters[0], commit: index };
        let changes: Vec<Change> = members.iter().cloned().map(Change::Add).collect();
        let mut wal = create_wal(&restored.disk, &self.options.paths, ids, state, &changes);

        let conf_state = ConfState { voters, ..ConfState::default() };
        let metadata = SnapshotMetadata { conf_state: conf_state.clone(), index, term: 1 };
        let v2_members = members.iter().map(|member| v2store::Member {
            id: member.id,
            peer_urls: member.peer_urls.clone(),
            ..Default::default()
        });
        let data =
            v2store::encode(&Membership { members: v2_members.collect(), ..Default::default() });
        restored.snapshots().save(&Snapshot { data, metadata }).unwrap();
        let record = walpb::Snapshot { index, term: 1, conf_state: Some(conf_state.clone()) };
        wal.save_snapshot(&record).unwrap();
        wal.close().unwrap();

        restored.edited(|backend, position| {
            let mut store = mvcc::Store::restore(backend.last_committed()).unwrap().store;
            for key in keys {
                let put = put_request(&key.to_string(), "v").put.unwrap();
                store.put(backend, &put, &|_| false).unwrap();
            }
            for member in &members {
                backend.put(Bucket::Members, schema::member::key(member.id), member.to_json());
            }
            *position = Position { index: Index(index), term: Term(1), conf_state };
        })
    }

    pub fn database(&self) -> Vec<u8> {
        self.disk.content(&self.options.paths.database()).unwrap()
    }

    pub fn with_database_of(&self, other: &Self) -> Self {
        let disk = copy_of(&self.disk);
        disk.put_file(&self.options.paths.database(), &other.database());
        self.on(disk)
    }

    /// The same files, but one commit has changed the database.
    pub fn edited(&self, change: impl FnOnce(&mut Backend, &mut Position)) -> Self {
        self.committed(backend::Options::new(self.options.paths.database()), change)
    }

    pub fn committed(
        &self,
        file: backend::Options,
        change: impl FnOnce(&mut Backend, &mut Position),
    ) -> Self {
        let disk = copy_of(&self.disk);
        let (mut backend, mut committer) = backend::open(Arc::new(disk.clone()), file).unwrap();
        let mut position = backend.last_committed().position().clone();
        change(&mut backend, &mut position);
        committer.prepare(backend.freeze(position)).unwrap();
        committer.finish().unwrap();
        self.on(copy_of(&disk))
    }

    /// Go etcd writes none of the side files.
    pub fn without_checksums(self) -> Self {
        self.disk.remove_file(&self.options.paths.checksums()).unwrap();
        self
    }

    pub fn without_state_files(self) -> Self {
        for file in [StateFile::Format, StateFile::History] {
            self.options.paths.state_files(&self.disk).remove(file).unwrap();
        }
        self
    }

    /// Adds the database of `source`, as if it had come with the newest snapshot.
    pub fn receiving(self, source: &Self) -> Self {
        let mut writer = self.snapshots().receive(self.newest_snapshot().index).unwrap();
        writer.write(&source.database()).unwrap();
        writer.finish().unwrap();
        self
    }

    pub fn snapshots(&self) -> Snapshots {
        let disk = Arc::new(self.disk.clone());
        Snapshots::new(disk, Arc::new(SimClock::new()), &self.options.paths.snap)
    }

    pub fn newest_snapshot(&self) -> EntryId {
        let mut records = wal::valid_snapshot_entries(&self.disk, &self.options.paths.wal).unwrap();
        let newest = records.pop().unwrap();
        EntryId { index: Index(newest.index), term: Term(newest.term) }
    }

    pub async fn open(&self) -> Result<SteppedMember, Error> {
        SteppedMember::open(copy_of(&self.disk), Arc::new(Alone), &self.options).await
    }
}

pub fn plain(_: &mut Options) {}

pub fn with_snapshots(options: &mut Options) {
    options.snapshot_count = 0;
}

/// Also removes the segments of the earlier runs.
pub fn with_takeover(options: &mut Options) {
    options.force_new_cluster = true;
    options.force_new_cluster_bump = Some(1000);
}
