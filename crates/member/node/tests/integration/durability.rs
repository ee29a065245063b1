//! A single member's order of syncs, responses and commits, and its reaction to a failed write.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use data_dir::Paths;
use env::{Rng as _, SeededRng};
use harness::poll::DEADLINE;
use node::stepped::Worker;
use node::{Member, Options};
use peer_api::{Alone, Network};
use proto::error::Error as EtcdError;
use simenv::{Fault, Operation, SimDisk};
use types::Index;

use crate::support::follower::{self, Follower};
use crate::support::stepped::{COMMITTING, SteppedMember, WITHOUT_WAL};
use crate::support::{self, get_here, put, put_request, soon};

/// The options of a member that commits only on request, and for a snapshot.
fn options() -> Options {
    let mut options = support::options(Path::new("/data"));
    options.batch_interval = Duration::from_secs(3600);
    options.settings.request_timeout = DEADLINE;
    options
}

#[tokio::main(flavor = "current_thread")]
async fn files_of_a_first_start() -> SimDisk {
    SteppedMember::start_on(SimDisk::new(), &options()).await.stop()
}

/// Starts a member on threads, and waits until its own entries are in the database.
async fn start() -> (Member, SimDisk) {
    // A fault knows a file by its name at opening, which is temporary in a first start.
    let disk = tokio::task::spawn_blocking(files_of_a_first_start).await.unwrap();
    let network: Arc<dyn Network> = Arc::new(Alone);
    let member = support::start_on(Arc::new(disk.clone()), &options(), &network).unwrap();

    let node = member.node();
    soon("a ready member", node.ready()).await;
    soon("a commit", node.maintenance().committed_snapshot()).await.unwrap();
    (member, disk)
}

/// Fails the next such operation on a file whose name ends with `name`. A retry would succeed.
fn fail_once(disk: &SimDisk, failing: Operation, name: &'static str) {
    let mut fault = Some(Fault::Error(ErrorKind::Other));
    disk.set_fault(move |operation, path| {
        let is_named = path.to_str()?.ends_with(name);
        if operation == failing && is_named { fault.take() } else { None }
    });
}

/// The index of the last entry in the database file, synced or not.
fn database_index(disk: &SimDisk) -> Index {
    let files = disk.killed(disk.operations());
    backend::open_read_only(&files, &options().paths.database()).unwrap().position().index
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_thread_never_takes_the_database_ahead_of_the_wal() {
    let (member, disk) = start().await;
    let node = member.node().clone();
    let before = database_index(&disk);
    put(&node, "k", "v").await.unwrap();

    // The put's entry is synced, but the commit index that covers it never will be.
    fail_once(&disk, Operation::Sync, ".wal");
    let maintenance = node.maintenance().clone();
    tokio::spawn(async move { maintenance.committed_snapshot().await });
    soon("the failure", node.failed()).await;

    // Joins the commit thread, which has then written all that it ever will.
    support::stop(member);
    assert_eq!(database_index(&disk), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn graceful_stop_commits_everything_that_is_applied() {
    let (member, disk) = start().await;
    put(member.node(), "k", "v").await.unwrap();
    let applied = member.node().view().index;

    support::stop(member);
    assert_eq!(database_index(&disk.crash(disk.operations()).nothing()), applied);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_write_or_sync_stops_the_member_and_is_not_retried() {
    for name in [".wal", "db", ".snap"] {
        for operation in [Operation::Write, Operation::Sync] {
            let (member, disk) = start().await;
            let node = member.node();
            fail_once(&disk, operation, name);

            // These lead to a snapshot, which writes all three files.
            for _ in 0..=options().snapshot_count {
                let result = put(node, "k", "v").await;
                if name == ".wal" {
                    assert_eq!(result, Err(EtcdError::Stopped.into()), "{operation:?}");
                }
            }

            soon(&format!("the failure after {operation:?} of {name}"), node.failed()).await;
            assert_eq!(put(node, "k", "v").await, Err(EtcdError::Stopped.into()));
            support::stop(member);
        }
    }
}

#[tokio::test]
async fn single_member_responds_only_after_the_entry_is_synced_and_applied() {
    for incomplete in [WITHOUT_WAL, COMMITTING] {
        let mut member = SteppedMember::start_on(SimDisk::new(), &options()).await;
        let proposal = member.propose(put_request("k", "v"));
        member.run(8, &incomplete).await;
        assert!(!proposal.is_finished(), "with only {incomplete:?}");
        assert_eq!(get_here(&member.node(), "k"), None);

        member.done(proposal).await.unwrap();
        assert_eq!(get_here(&member.node(), "k"), Some("v".to_owned()));

        let mut restarted = SteppedMember::start_on(member.after_power_cut(), &options()).await;
        restarted.settle().await;
        assert_eq!(get_here(&restarted.node(), "k"), Some("v".to_owned()));
    }
}

#[tokio::test]
async fn stepped_commit_waits_for_the_wal() {
    let mut member = SteppedMember::start_on(SimDisk::new(), &options()).await;
    let index = member.apply(put_request("k", "v")).await.unwrap().index;

    member.commit();
    member.run(8, &WITHOUT_WAL).await;
    assert!(database_index(&member.disk) < index);

    member.work(&[Worker::Log, Worker::Commit]).await;
    assert_eq!(database_index(&member.disk), index);
}

/// The commit index that a power cut would leave in the WAL.
fn durable_commit_index(disk: &SimDisk, paths: &Paths) -> Index {
    let files = Arc::new(disk.crash(disk.operations()).nothing());
    let options = wal::Options::new(Arc::new(env::RealClock::new()));
    let start = proto::walpb::Snapshot::default();
    let (_, contents, _) = wal::Wal::recover(files, &paths.wal, &start, options).unwrap();
    Index(contents.hard_state.commit)
}

/// A follower applies entries before it has synced them, so only the commit's wait orders the
/// files.
#[tokio::test]
async fn database_is_never_ahead_of_the_synced_wal_in_any_order_of_the_workers() {
    for (seed, wal_dir) in [(1, None), (2, Some(Path::new("/wal")))] {
        let paths = Paths::new(Path::new("/data"), wal_dir);
        let options = Options { paths, snapshot_count: 10_000, ..follower::options() };
        let mut follower = Follower::start(&options).await;
        let mut rng = SeededRng::new(seed);
        let mut committed = Index(0);
        let mut commits = 0;

        for step in 0..144 {
            if step % 12 == 0 {
                follower.replicate(&put_request("k", "v"));
                follower.member.commit();
                follower.member.work(&[Worker::Raft]).await;
            }
            let worker = Worker::ALL[rng.below(4) as usize];
            follower.member.work(&[worker]).await;

            let disk = &follower.member.disk;
            if worker == Worker::Commit && database_index(disk) > committed {
                committed = database_index(disk);
                commits += 1;
                assert!(committed <= durable_commit_index(disk, &options.paths), "at step {step}");
            }
        }
        assert!(commits >= 5, "only {commits} commits");
    }
}

#[tokio::test]
async fn apply_has_a_timer_only_until_a_write_is_committed() {
    let mut member = SteppedMember::start().await;
    let node = member.node();
    for _ in 0..2 {
        member.apply(put_request("k", "v")).await.unwrap();
        assert!(member.due(Worker::Apply).is_some());

        // These rounds take 6 s, which is longer than a write waits for its commit.
        member.run(600, &Worker::ALL).await;
        assert_eq!(node.view().read.committed().position().index, node.view().index);
        assert_eq!(member.due(Worker::Apply), None);
    }
}
