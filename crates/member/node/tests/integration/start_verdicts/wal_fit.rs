//! `wal_fit` on directories with a known history, and what a start then does with each.

use std::ops::Range;
use std::sync::Arc;

use backend::{Backend, Bucket, Position};
use data_dir::state_file::StateFile;
use node::Error;
use startup::WalFit;
use types::{Index, Term};

use super::directory::{ALL, Directory, EARLY, LATE, plain, with_snapshots, with_takeover};
use super::{copy_of, layouts};
use crate::support::{get_here, put_request};

impl Directory {
    fn fit(&self) -> WalFit {
        let paths = &self.options.paths;
        let disk: Arc<dyn env::Disk> = Arc::new(self.disk.clone());
        let state = backend::open_read_only(&*disk, &paths.database()).unwrap();
        startup::wal_fit(&disk, paths, &self.snapshots(), &state, self.newest_snapshot()).unwrap()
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
