//! `wal_fit` on directories with a known history, and what a start then does with each.

use std::ops::Range;
use std::sync::Arc;

use backend::{Backend, Bucket, Position, schema};
use data_dir::state_file::StateFile;
use env::Disk as _;
use membership::{Change, InitialCluster};
use node::peer_api::Alone;
use node::stepped::Worker;
use node::{Error, Options, WalFit};
use proto::raftpb::{ConfState, HardState, Snapshot, SnapshotMetadata};
use proto::walpb;
use simenv::{SimClock, SimDisk};
use snap::Snapshots;
use snap::v2store::{self, Membership};
use types::{Index, Term};
use wal::EntryId;

use super::{SEGMENT_BYTES, copy_of, create_wal, layouts};
use crate::support::stepped::SteppedMember;
use crate::support::{self, get_here, put_request};

/// The keys of the first run, which a restore brings back, and those of the second.
const EARLY: Range<u32> = 0..2;
const LATE: Range<u32> = 2..4;
const ALL: Range<u32> = 0..4;

/// The files of a sole member that is stopped.
struct Directory {
    disk: SimDisk,
    options: Options,
}

impl Directory {
    fn empty(paths: &data_dir::Paths) -> Self {
        let options = Options {
            paths: paths.clone(),
            segment_bytes: SEGMENT_BYTES,
            ..support::options(&paths.data)
        };
        Self { disk: SimDisk::new(), options }
    }

    fn on(&self, disk: SimDisk) -> Self {
        Self { disk, options: self.options.clone() }
    }

    /// The files after a run that writes `keys`, with the flags that `change` sets.
    async fn after_run(&self, keys: Range<u32>, change: fn(&mut Options)) -> Self {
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
    async fn after_crash(&self, keys: Range<u32>) -> Self {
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
    fn restored(&self, keys: Range<u32>) -> Self {
        let restored = self.on(SimDisk::new());
        let initial: InitialCluster = self.options.initial_cluster.parse().unwrap();
        let members = initial.members(&self.options.initial_cluster_token).unwrap();
        let member = &members[0];

        let ids = (membership::ids::cluster_id(&members), member.id);
        let state = HardState { term: 1, vote: member.id.get(), commit: 1 };
        let changes = [Change::Add(member.clone())];
        let mut wal = create_wal(&restored.disk, &self.options.paths, ids, state, &changes);

        let conf_state = ConfState { voters: vec![member.id.get()], ..ConfState::default() };
        let metadata = SnapshotMetadata { conf_state: conf_state.clone(), index: 1, term: 1 };
        let v2_member = v2store::Member {
            id: member.id,
            peer_urls: member.peer_urls.clone(),
            ..Default::default()
        };
        let data = v2store::encode(&Membership { members: vec![v2_member], ..Default::default() });
        restored.snapshots().save(&Snapshot { data, metadata }).unwrap();
        let record = walpb::Snapshot { index: 1, term: 1, conf_state: Some(conf_state.clone()) };
        wal.save_snapshot(&record).unwrap();
        wal.close().unwrap();

        restored.edited(|backend, position| {
            let mut store = mvcc::Store::restore(backend.last_committed()).unwrap().store;
            for key in keys {
                let put = put_request(&key.to_string(), "v").put.unwrap();
                store.put(backend, &put, &|_| false).unwrap();
            }
            backend.put(Bucket::Members, schema::member::key(member.id), member.to_json());
            *position = Position { index: Index(1), term: Term(1), conf_state };
        })
    }

    fn database(&self) -> Vec<u8> {
        self.disk.content(&self.options.paths.database()).unwrap()
    }

    fn with_database_of(&self, other: &Self) -> Self {
        let disk = copy_of(&self.disk);
        disk.put_file(&self.options.paths.database(), &other.database());
        self.on(disk)
    }

    /// The same files, but one commit has changed the database.
    fn edited(&self, change: impl FnOnce(&mut Backend, &mut Position)) -> Self {
        self.committed(backend::Options::new(self.options.paths.database()), change)
    }

    fn committed(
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
    fn without_checksums(self) -> Self {
        self.disk.remove_file(&self.options.paths.checksums()).unwrap();
        self
    }

    fn without_state_files(self) -> Self {
        for file in [StateFile::Format, StateFile::History] {
            self.options.paths.state_files(&self.disk).remove(file).unwrap();
        }
        self
    }

    /// Adds the database of `source`, as if it had come with the newest snapshot.
    fn receiving(self, source: &Self) -> Self {
        let mut writer = self.snapshots().receive(self.newest_snapshot().index).unwrap();
        writer.write(&source.database()).unwrap();
        writer.finish().unwrap();
        self
    }

    fn snapshots(&self) -> Snapshots {
        let disk = Arc::new(self.disk.clone());
        Snapshots::new(disk, Arc::new(SimClock::new()), &self.options.paths.snap)
    }

    fn newest_snapshot(&self) -> EntryId {
        let mut records = wal::valid_snapshot_entries(&self.disk, &self.options.paths.wal).unwrap();
        let newest = records.pop().unwrap();
        EntryId { index: Index(newest.index), term: Term(newest.term) }
    }

    fn fit(&self) -> WalFit {
        let paths = &self.options.paths;
        let disk: Arc<dyn env::Disk> = Arc::new(self.disk.clone());
        let state = backend::open_read_only(&*disk, &paths.database()).unwrap();
        node::wal_fit(&disk, paths, &self.snapshots(), &state, self.newest_snapshot()).unwrap()
    }

    async fn open(&self) -> Result<SteppedMember, Error> {
        SteppedMember::open(copy_of(&self.disk), Arc::new(Alone), &self.options).await
    }

    /// Checks the verdict, and that a start serves exactly `keys`, or fails for the same reason.
    async fn assert_fits(&self, history: &str, expected: WalFit, keys: Range<u32>) {
        assert_eq!(self.fit(), expected, "{history}");

        let mut started = self.open().await;
        if expected == WalFit::NeedsReplay {
            let needs_consent =
                matches!(started, Err(Error::DatabaseMissing { can_replay: true, .. }));
            assert!(needs_consent, "{history}");
            self.options.paths.state_files(&self.disk).write(StateFile::ReplayWal, "").unwrap();
            started = self.open().await;
        }

        match (expected, started) {
            (WalFit::Continues | WalFit::NeedsReplay | WalFit::Installing, Ok(mut member)) => {
                member.apply(put_request("after the start", "v")).await.unwrap();
                let is_served = |key: &u32| get_here(&member.node(), &key.to_string()).is_some();
                assert!(ALL.filter(is_served).eq(keys), "{history}");
            }
            (WalFit::BeforeRestore, Err(Error::WalBeforeRestore { .. }))
            | (WalFit::Gap, Err(Error::DatabaseMissing { can_replay: false, .. })) => {}
            (_, started) => panic!("{history}: {:?}", started.err()),
        }
    }
}

fn plain(_: &mut Options) {}

fn with_snapshots(options: &mut Options) {
    options.snapshot_count = 0;
}

/// Also removes the segments of the earlier runs.
fn with_takeover(options: &mut Options) {
    options.force_new_cluster = true;
    options.force_new_cluster_bump = 1000;
}

fn without_members(backend: &mut Backend, _: &mut Position) {
    for (key, _) in backend.last_committed().rows(Bucket::Members).unwrap() {
        backend.delete(Bucket::Members, key);
    }
}

#[tokio::test]
async fn old_database_fits_exactly_if_the_start_can_bring_back_every_write() {
    use WalFit::{Continues, Gap, Installing, NeedsReplay};

    for paths in layouts() {
        let empty = Directory::empty(&paths);
        let early = empty.after_run(EARLY, plain).await;
        let late = early.after_run(LATE, plain).await;
        let snapshotted = early.after_run(LATE, with_snapshots).await;
        let taken_over = early.after_run(LATE, with_takeover).await;

        let crashed = early.after_crash(LATE).await;
        let of_etcd_3_4 = early.edited(|_, position| position.term = Term(0));
        let of_other_leader = early.edited(|_, position| position.term = Term(9));
        let of_first_term = empty.restored(0..0);
        let old = |wal: &Directory, database| wal.with_database_of(database).without_checksums();

        for (history, directory, expected) in [
            ("a stop", old(&snapshotted, &snapshotted), Continues),
            ("a crash", crashed, Continues),
            ("no snapshot since", old(&late, &early), Continues),
            ("no term", old(&late, &of_etcd_3_4), Continues),
            ("only the first term", old(&late, &of_first_term), Continues),
            ("a snapshot since", old(&snapshotted, &early), NeedsReplay),
            ("another term", old(&snapshotted, &of_other_leader), Gap),
            ("a snapshot since the first term", old(&snapshotted, &of_first_term), Gap),
            ("a takeover since", old(&taken_over, &early), Gap),
            ("a received database", old(&taken_over, &early).receiving(&taken_over), Installing),
        ] {
            directory.assert_fits(history, expected, ALL).await;
        }
    }
}

#[tokio::test]
async fn restored_database_fits_no_wal_that_is_known_to_precede_the_restore() {
    use WalFit::{BeforeRestore, Continues, Installing};

    for paths in layouts() {
        let empty = Directory::empty(&paths);
        let early = empty.after_run(EARLY, plain).await;
        let restored = empty.restored(EARLY);
        let of_etcd_3_4 = restored.edited(without_members);

        // WALs that began with a bootstrap.
        let unwritten = empty.after_run(0..0, plain).await;
        let purged = early.after_run(LATE, with_takeover).await;
        // WALs that began with an earlier restore.
        let used = restored.after_run(LATE, plain).await;
        let snapshotted = restored.after_run(LATE, with_snapshots).await;

        let beside = |wal: &Directory| wal.with_database_of(&restored);
        let in_go = |wal: &Directory| beside(wal).without_checksums().without_state_files();
        for (history, directory, expected, keys) in [
            ("a whole restore", restored.on(copy_of(&restored.disk)), Continues, EARLY),
            ("a crash since", restored.after_crash(LATE).await, Continues, ALL),
            ("no writes", beside(&unwritten), Continues, EARLY),
            ("a bootstrap", in_go(&early), BeforeRestore, EARLY),
            ("no member rows", early.with_database_of(&of_etcd_3_4), BeforeRestore, EARLY),
            ("a purged first term", in_go(&purged), BeforeRestore, EARLY),
            ("an own snapshot", in_go(&snapshotted), BeforeRestore, EARLY),
            ("foreign checksums", beside(&used), BeforeRestore, EARLY),
            // These cannot be told from a crash before the first commit.
            ("no checksums", beside(&used).without_checksums(), Continues, ALL),
            ("only checksums", beside(&used).without_state_files(), Continues, ALL),
            ("a received database", beside(&purged).receiving(&purged), Installing, ALL),
        ] {
            directory.assert_fits(history, expected, keys).await;
        }
    }
}

#[tokio::test]
async fn lost_first_commit_is_corruption_and_no_second_restore() {
    let [paths, _] = layouts();
    let restored = Directory::empty(&paths).restored(EARLY);
    let snapshotted = restored.after_run(LATE, with_snapshots).await;

    let mut file = backend::Options::new(paths.database());
    file.checksums = Some(paths.checksums());
    let beside = snapshotted.with_database_of(&restored).without_checksums();
    let before = beside.committed(file.clone(), without_members);

    // The checksums show that a commit has finished once the next one begins.
    let lost = before
        .committed(file.clone(), |_, position| position.index = Index(2))
        .committed(file, |_, position| position.index = Index(3))
        .with_database_of(&before);

    assert_eq!(lost.fit(), WalFit::Gap);
    let error = lost.open().await.err().unwrap();
    assert!(matches!(error, Error::Backend(_)), "{error}");
}
