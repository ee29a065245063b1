//! Tests of a single member on real files: acknowledged writes survive every kind of exit.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use auth::Identity;
use backend::{Backend, Bucket, Position, schema};
use env::RealDisk;
use harness::poll::{DEADLINE, until_async};
use membership::Change;
use node::{MaxClusterVersion, Member, Options};
use peer_api::Network;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{
    AuthRoleAddRequest, AuthUserAddRequest, CompactionRequest, DeleteRangeRequest,
    InternalRaftRequest, LeaseGrantRequest, PutRequest,
};
use proto::version::{self, Version};
use simenv::{Fault, Operation, SimDisk};
use types::{MemberId, Term};

use crate::support::stall::{StallingDisk, Switch};
use crate::support::wire::Wire;
use crate::support::{self, Folder};

/// The options of a member whose requests outlast a busy disk.
fn options(data: &Path) -> Options {
    let mut options = support::options(data);
    options.settings.request_timeout = DEADLINE;
    options
}

fn start(data: &Path) -> Member {
    let wire: Arc<Wire> = Arc::default();
    support::start(&options(data), &wire.endpoint("http://127.0.0.1:2380")).unwrap()
}

fn start_on(disk: StallingDisk, data: &Path) -> Member {
    let wire: Arc<Wire> = Arc::default();
    support::start_on(Arc::new(disk), &options(data), &wire.endpoint("http://127.0.0.1:2380"))
        .unwrap()
}

async fn put(member: &Member, key: &str, value: &str) -> i64 {
    support::put(member.node(), key, value).await.unwrap()
}

async fn get(member: &Member, key: &str) -> Option<String> {
    support::get(member.node(), key).await
}

#[tokio::test(flavor = "multi_thread")]
async fn puts_survive_a_restart() {
    let folder = Folder::new("restart");
    let member = start(&folder.0);
    for number in 0..50 {
        assert_eq!(put(&member, &format!("k{number}"), &format!("v{number}")).await, number + 2);
    }
    member.node().ready().await;
    tokio::task::block_in_place(|| member.stop());

    let member = start(&folder.0);
    for number in 0..50 {
        assert_eq!(get(&member, &format!("k{number}")).await, Some(format!("v{number}")));
    }
    assert_eq!(put(&member, "k0", "again").await, 52);
    // A snapshot is taken every 20 entries, unless a commit takes longer than 20 puts.
    until_async("a snapshot for every 20 entries", async || {
        put(&member, "k0", "again").await;
        snapshots(&folder.0).len() >= 2
    })
    .await;
    tokio::task::block_in_place(|| member.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_version_is_written_by_the_first_commits() {
    let folder = Folder::new("storage-version");
    let member = start(&folder.0);
    let node = member.node();
    until_async("a cluster version", async || node.view().cluster.version().is_some()).await;
    // One commit makes the version detectable and one stores it. The migration request may arrive
    // after the first.
    let mut stored = None;
    for _ in 0..3 {
        let state = node.maintenance().committed_snapshot().await.unwrap().state;
        stored = state.get(backend::Bucket::Meta, backend::schema::storage_version::KEY).unwrap();
    }
    assert_eq!(stored.as_deref(), Some(&b"3.7.0"[..]));
    tokio::task::block_in_place(|| member.stop());
}

/// On a full disk, no file could be created otherwise.
#[tokio::test(flavor = "multi_thread")]
async fn start_removes_temporary_files_first() {
    let disk = SimDisk::new();
    let options = options(Path::new("/data"));
    let leftover = options.paths.snap.join("db.tmp.1.copy");
    disk.put_file(&leftover, &[1]);
    let mut is_full = true;
    disk.set_fault(move |operation, path| {
        is_full &= operation != Operation::Remove || path != leftover;
        let has_no_room = is_full && operation == Operation::Create;
        has_no_room.then_some(Fault::Error(std::io::ErrorKind::StorageFull))
    });
    let end = Arc::<Wire>::default().endpoint("http://127.0.0.1:2380");
    support::stop(support::start_on(Arc::new(disk), &options, &end).unwrap());
}

/// The names of the snapshot files.
fn snapshots(data: &Path) -> Vec<String> {
    let files = std::fs::read_dir(data.join("member/snap")).unwrap();
    let names = files.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.ends_with(".snap") && !name.starts_with("tmp.")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_and_defrag_keep_the_latest_value() {
    let folder = Folder::new("compaction");
    let member = start(&folder.0);
    for number in 0..100 {
        put(&member, "same", &format!("v{number}")).await;
    }
    let compaction = CompactionRequest { revision: 90, physical: true };
    let request =
        InternalRaftRequest { compaction: Some(compaction), ..InternalRaftRequest::default() };
    member.node().propose(Identity::default(), request).await.unwrap();
    member.node().maintenance().compacted(90).await.unwrap();
    member.node().maintenance().defragment().await.unwrap();
    assert_eq!(get(&member, "same").await.as_deref(), Some("v99"));
    tokio::task::block_in_place(|| member.stop());
    let member = start(&folder.0);
    assert_eq!(get(&member, "same").await.as_deref(), Some("v99"));
    assert_eq!(member.node().view().read.compact_revision(), 90);
    tokio::task::block_in_place(|| member.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn defrag_returns_after_the_size_is_updated() {
    const LARGE: u64 = 200_000;
    let folder = Folder::new("defragmented");
    let member = start(&folder.0);
    let node = member.node();
    for _ in 0..50 {
        put(&member, "k", &"v".repeat(LARGE as usize)).await;
        let revision = put(&member, "k", "small").await;
        let compaction = Some(CompactionRequest { revision, physical: true });
        let request = InternalRaftRequest { compaction, ..InternalRaftRequest::default() };
        node.propose(Identity::default(), request).await.unwrap();
        node.maintenance().compacted(revision).await.unwrap();
        assert!(node.maintenance().sizes().size() > LARGE);
        node.maintenance().defragment().await.unwrap();
        assert!(node.maintenance().sizes().size() < LARGE);
    }
    support::stop(member);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_defrags_are_serialized() {
    let folder = Folder::new("defragmentations");
    let member = start(&folder.0);
    put(&member, "k", "v").await;
    let node = member.node();
    let all = tokio::join!(
        node.maintenance().defragment(),
        node.maintenance().defragment(),
        node.maintenance().defragment()
    );
    assert_eq!(all, (Ok(()), Ok(()), Ok(())));
    tokio::task::block_in_place(|| member.stop());
}

/// `etcdctl defrag` times out after five seconds and is then run again.
#[tokio::test(flavor = "multi_thread")]
async fn defrag_continues_when_its_caller_leaves() {
    for is_called_again in [false, true] {
        let folder = Folder::new("defragmentation-left");
        let copy: Arc<Switch> = Arc::default();
        let disk = StallingDisk { copy: Arc::clone(&copy), ..StallingDisk::default() };
        let member = start_on(disk, &folder.0);
        let node = member.node();
        put(&member, "k", "v").await;
        let database = options(&folder.0).paths.database();
        let file = || std::fs::metadata(&database).unwrap().ino();
        let is_copying = async || {
            let names = std::fs::read_dir(database.parent().unwrap()).unwrap();
            let mut names = names.map(|entry| entry.unwrap().file_name());
            names.any(|name| name.to_string_lossy().starts_with("db.tmp"))
        };
        let before = file();
        copy.set(true);
        tokio::select! {
            done = node.maintenance().defragment() => panic!("its copy cannot be synced: {done:?}"),
            () = until_async("a copy", is_copying) => {}
        }
        if is_called_again {
            let (again, ()) =
                tokio::join!(node.maintenance().defragment(), async { copy.set(false) });
            assert_eq!(again, Ok(()));
        } else {
            copy.set(false);
            until_async("the copy takes the file's place", async || file() != before).await;
        }
        assert_eq!(get(&member, "k").await.as_deref(), Some("v"));
        support::stop(member);
    }
}

/// Otherwise a longer copy would block commits for longer at the swap.
#[tokio::test(flavor = "multi_thread")]
async fn defrag_catches_up_without_blocking_commits() {
    let folder = Folder::new("defragmentation-behind");
    let copy: Arc<Switch> = Arc::default();
    let disk = StallingDisk { copy: Arc::clone(&copy), ..StallingDisk::default() };
    let member = start_on(disk, &folder.0);
    put(&member, "k", "v").await;
    copy.set(true);
    let writing = async {
        until_async("a copy", async || copy.holds()).await;
        let value = "v".repeat(900 << 10);
        // Five transactions of the copy, with two syncs each.
        for number in 0..45 {
            put(&member, &format!("k{number}"), &value).await;
        }
        // Wait until the puts are committed to the file.
        member.node().maintenance().committed_snapshot().await.unwrap();
        copy.set(false);
    };
    let (done, ()) = tokio::join!(member.node().maintenance().defragment(), writing);
    assert_eq!(done, Ok(()));
    // A commit to the new file may have followed.
    assert!(copy.by_commits() <= 6, "{} syncs", copy.by_commits());
    assert_eq!(get(&member, "k44").await.map(|value| value.len()), Some(900 << 10));
    support::stop(member);
}

#[tokio::test(flavor = "multi_thread")]
async fn defrag_queued_after_a_failed_commit_returns_an_error() {
    let folder = Folder::new("defragmentation-failed");
    let database: Arc<Switch> = Arc::default();
    let disk = StallingDisk { database: Arc::clone(&database), ..StallingDisk::default() };
    let member = start_on(disk, &folder.0);
    member.node().ready().await;
    database.set(true);
    put(&member, "k", "v").await;
    until_async("a commit", async || database.holds()).await;
    let failing = async {
        // By then the defragmentation is queued after the stalled commit.
        for number in 0..10 {
            put(&member, "k", &number.to_string()).await;
        }
        database.break_off();
    };
    let (done, ()) = tokio::join!(
        tokio::time::timeout(DEADLINE, member.node().maintenance().defragment()),
        failing
    );
    assert_eq!(done.expect("it ends"), Err(EtcdError::Stopped.into()));
    assert!(member.node().failure().is_some());
    support::stop(member);
}

/// A compaction is reported as finished only once the removed records are no longer visible.
#[tokio::test(flavor = "multi_thread")]
async fn physical_compaction_returns_after_records_are_removed() {
    let folder = Folder::new("compacted");
    let member = start(&folder.0);
    let node = member.node();
    for _ in 0..200 {
        put(&member, "k", "old").await;
        let kept = put(&member, "k", "new").await;
        let delete = DeleteRangeRequest { key: "k".into(), ..DeleteRangeRequest::default() };
        let request =
            InternalRaftRequest { delete_range: Some(delete), ..InternalRaftRequest::default() };
        node.propose(Identity::default(), request).await.unwrap();
        let compaction = CompactionRequest { revision: kept, physical: true };
        let request =
            InternalRaftRequest { compaction: Some(compaction), ..InternalRaftRequest::default() };
        node.propose(Identity::default(), request).await.unwrap();
        node.maintenance().compacted(kept).await.unwrap();
        assert_eq!(node.view().read.leftover().unwrap(), None);
    }
    tokio::task::block_in_place(|| member.stop());
}

/// A name that the database cannot store would crash every member at its next commit, and again
/// after each restart.
#[tokio::test(flavor = "multi_thread")]
async fn names_that_are_too_long_for_the_database_are_refused() {
    let folder = Folder::new("names");
    let member = start(&folder.0);
    let node = member.node();
    let (longest, longer) = ("n".repeat(32_768), "n".repeat(32_769));
    for (name, expected) in [(&longest, None), (&longer, Some(EtcdError::RequestTooLarge))] {
        let user = AuthUserAddRequest { name: name.clone(), ..AuthUserAddRequest::default() };
        let role = AuthRoleAddRequest { name: name.clone() };
        for request in [
            InternalRaftRequest { auth_user_add: Some(user), ..InternalRaftRequest::default() },
            InternalRaftRequest { auth_role_add: Some(role), ..InternalRaftRequest::default() },
        ] {
            let refused = node.propose(Identity::default(), request).await.err();
            assert_eq!(refused, expected.map(Into::into));
        }
        // Force a commit.
        node.maintenance().committed_snapshot().await.unwrap();
    }
    tokio::task::block_in_place(|| member.stop());
    let member = start(&folder.0);
    let auth = member.node().view().auth.clone();
    assert_eq!((auth.user_list(), auth.role_list()), (vec![longest.clone()], vec![longest]));
    tokio::task::block_in_place(|| member.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_puts_are_all_applied() {
    let folder = Folder::new("many");
    let member = Arc::new(start(&folder.0));
    let clients: Vec<_> = (0..50)
        .map(|client| {
            let member = Arc::clone(&member);
            tokio::spawn(async move {
                for number in 0..20 {
                    put(&member, &format!("c{client}"), &format!("v{number}")).await;
                }
            })
        })
        .collect();
    for client in clients {
        client.await.unwrap();
    }
    assert_eq!(member.node().view().read.revision(), 1001);
    let member = Arc::into_inner(member).unwrap();
    tokio::task::block_in_place(|| member.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn database_is_rebuilt_from_a_wal_larger_than_the_in_memory_log() {
    let folder = Folder::new("anew");
    let start = || {
        let options = Options { snapshot_count: 100_000, ..options(&folder.0) };
        let wire: Arc<Wire> = Arc::default();
        support::start(&options, &wire.endpoint("http://127.0.0.1:2380")).unwrap()
    };
    let member = start();
    let value = "v".repeat(900 << 10);
    // 26 MB in total, of which the in-memory log keeps 16.
    for number in 0..30 {
        put(&member, &format!("k{number}"), &value).await;
    }
    support::stop(member);
    std::fs::remove_file(folder.0.join("member/snap/db")).unwrap();
    let member = start();
    for number in 0..30 {
        let found = get(&member, &format!("k{number}")).await;
        assert_eq!(found.as_deref(), Some(&*value), "{number}");
    }
    assert_eq!(put(&member, "k0", "again").await, 32);
    support::stop(member);
}

/// Edits the rows of a closed database.
fn edit(data: &Path, change: impl FnOnce(&mut backend::Backend)) {
    edit_with_position(data, |backend, _| change(backend));
}

fn edit_with_position(data: &Path, change: impl FnOnce(&mut Backend, &mut Position)) {
    let path = data.join("member/snap/db");
    let open = || backend::open(Arc::new(RealDisk), backend::Options::new(&path));
    // A task of the stopped member may still hold a view.
    let (mut backend, mut committer) = harness::poll::until("the database is unlocked", open);
    let mut position = backend.last_committed().position().clone();
    change(&mut backend, &mut position);
    committer.prepare(backend.freeze(position)).unwrap();
    committer.finish().unwrap();
}

/// Starts a member that never becomes leader during the test, so that it applies nothing.
fn start_idle(data: &Path, snapshot_count: u64) -> Member {
    let wire: Arc<Wire> = Arc::default();
    let mut options = Options { snapshot_count, ..options(data) };
    options.settings.tick = Duration::from_secs(3600);
    support::start(&options, &wire.endpoint("http://127.0.0.1:2380")).unwrap()
}

/// Starts a member without periodic snapshots, and waits for this cluster version.
async fn start_at(data: &Path, version: Version) -> Member {
    let mut options = Options { snapshot_count: 100_000, ..options(data) };
    options.settings.max_cluster_version = MaxClusterVersion::At(version);
    let wire: Arc<Wire> = Arc::default();
    let member = support::start(&options, &wire.endpoint("http://127.0.0.1:2380")).unwrap();
    let has_version = async || member.node().view().cluster.version() == Some(version);
    until_async("the cluster version", has_version).await;
    member
}

/// The database of etcd 3.4 has no term. A snapshot of term 0 would be the first to be purged.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_uses_the_logs_term_if_the_database_has_none() {
    let folder = Folder::new("no-term");
    let member = start_at(&folder.0, version::V3_5).await;
    for number in 0..30 {
        put(&member, "k", &number.to_string()).await;
    }
    support::stop(member);
    edit_with_position(&folder.0, |backend, position| {
        backend.delete(Bucket::Meta, schema::term::KEY);
        position.term = Term(0);
    });
    let member = start_idle(&folder.0, 20);
    until_async("a snapshot", async || !snapshots(&folder.0).is_empty()).await;
    support::stop(member);
    for name in snapshots(&folder.0) {
        assert!(!name.starts_with("0000000000000000-"), "{name}");
    }
}

/// Etcd 3.5 keeps the storage version in a database received from a later release, and does not
/// keep the member rows up to date.
#[tokio::test(flavor = "multi_thread")]
async fn member_rows_are_ignored_at_cluster_version_3_5() {
    let folder = Folder::new("left-over-version");
    support::stop(start_at(&folder.0, version::V3_5).await);
    add_row(&folder.0);
    let key = schema::storage_version::KEY;
    edit(&folder.0, |backend| backend.put(Bucket::Meta, key, "3.7.0"));
    let member = start_idle(&folder.0, 100_000);
    assert_eq!(member.node().view().cluster.members().count(), 1);
    support::stop(member);
}

/// A server of the lower version rejects a WAL that has the higher version after the last snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn missing_downgrade_snapshot_is_taken_at_restart() {
    let folder = Folder::new("lowered");
    support::stop(start_at(&folder.0, version::V3_7).await);
    assert!(snapshots(&folder.0).is_empty());
    // Simulate a downgrade entry applied right before a crash.
    let key = schema::cluster::VERSION;
    edit(&folder.0, |backend| backend.put(Bucket::Cluster, key, "3.6.0"));
    let member = start_idle(&folder.0, 100_000);
    until_async("a snapshot", async || !snapshots(&folder.0).is_empty()).await;
    support::stop(member);
}

/// Go 3.7 panics on a v2 request after the last snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn missing_upgrade_snapshot_is_taken_at_restart() {
    let folder = Folder::new("raised");
    support::stop(start_at(&folder.0, version::V3_5).await);
    assert!(snapshots(&folder.0).is_empty());
    edit(&folder.0, |backend| {
        backend.put(Bucket::Cluster, schema::cluster::VERSION, "3.7.0");
        backend.put(Bucket::Meta, schema::storage_version::KEY, "3.7.0");
    });
    let member = start_idle(&folder.0, 100_000);
    until_async("a snapshot", async || !snapshots(&folder.0).is_empty()).await;
    support::stop(member);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_that_keeps_a_lease_without_a_row_is_applied() {
    let folder = Folder::new("no-lease-row");
    let member = start(&folder.0);
    let propose = |request| member.node().propose(Identity::default(), request);
    let grant = LeaseGrantRequest { ttl: 100, id: 7 };
    propose(InternalRaftRequest { lease_grant: Some(grant), ..Default::default() }).await.unwrap();
    let put = PutRequest { key: "k".into(), value: "1".into(), lease: 7, ..Default::default() };
    propose(InternalRaftRequest { put: Some(put), ..Default::default() }).await.unwrap();
    tokio::task::block_in_place(|| member.stop());
    let row = backend::schema::lease::key(types::LeaseId(7));
    edit(&folder.0, |backend| backend.delete(backend::Bucket::Lease, row.to_vec()));

    let member = start(&folder.0);
    let put = PutRequest {
        key: "k".into(),
        value: "2".into(),
        ignore_lease: true,
        ..PutRequest::default()
    };
    let request = InternalRaftRequest { put: Some(put), ..Default::default() };
    member.node().propose(Identity::default(), request).await.unwrap();
    assert_eq!(get(&member, "k").await.as_deref(), Some("2"));
    tokio::task::block_in_place(|| member.stop());
}

/// The rows of a later version may have unknown meanings.
#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_a_later_version_is_refused() {
    let folder = Folder::new("later");
    support::stop(start(&folder.0));
    let write = |version: &'static str| {
        let key = backend::schema::storage_version::KEY;
        edit(&folder.0, |backend| backend.put(backend::Bucket::Meta, key, version));
    };
    let wire: Arc<Wire> = Arc::default();
    let network = wire.endpoint("http://127.0.0.1:2380");
    for (version, reason) in [
        ("3.8.0", "version \"3.8.0\" is not supported"),
        ("4.0.0", "changing major storage version is not supported"),
    ] {
        write(version);
        let refused = support::start(&options(&folder.0), &network).map(drop).unwrap_err();
        assert_eq!(refused.to_string(), reason);
    }
    write("3.7.0");
    support::stop(start(&folder.0));
}

/// The directories of two members of different clusters, after the same requests.
async fn two_alike(name: &str, network: &Arc<dyn Network>) -> (Folder, Folder) {
    let folder = |whose: &str| Folder::new(&format!("{name}-{whose}"));
    let (mine, other) = (folder("mine"), folder("other"));
    let foreign = Options { initial_cluster_token: "other".to_owned(), ..options(&other.0) };
    for options in [&options(&mine.0), &foreign] {
        let member = support::start(options, network).unwrap();
        for number in 0..30 {
            put(&member, "k", &number.to_string()).await;
        }
        support::stop(member);
    }
    (mine, other)
}

/// Another cluster's database is placed next to a member's WAL.
#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_another_members_log_is_refused() {
    let wire: Arc<Wire> = Arc::default();
    let network = wire.endpoint("http://127.0.0.1:2380");
    let (mine, other) = two_alike("database", &network).await;
    std::fs::copy(other.0.join("member/snap/db"), mine.0.join("member/snap/db")).unwrap();
    // Remove the checksums, which may be enough to reject the database on their own.
    std::fs::remove_file(options(&mine.0).paths.checksums()).unwrap();
    let refused = support::start(&options(&mine.0), &network).map(drop).unwrap_err().to_string();
    assert!(refused.contains("member/snap/db does not match this member's WAL"), "{refused}");
}

/// Another cluster's WAL is placed next to a member's snapshots and database.
#[tokio::test(flavor = "multi_thread")]
async fn a_log_of_another_member_is_refused() {
    let wire: Arc<Wire> = Arc::default();
    let network = wire.endpoint("http://127.0.0.1:2380");
    let (mine, other) = two_alike("log", &network).await;
    let (log, foreign) = (mine.0.join("member/wal"), other.0.join("member/wal"));
    std::fs::remove_dir_all(&log).unwrap();
    std::fs::rename(foreign, log).unwrap();
    let refused = support::start(&options(&mine.0), &network).map(drop).unwrap_err().to_string();
    assert!(refused.contains("does not match this member's WAL"), "{refused}");
}

/// Rows of members that were removed long ago may be left over.
#[tokio::test(flavor = "multi_thread")]
async fn voters_come_from_raft_not_from_member_rows() {
    let folder = Folder::new("left-over-row");
    let member = start(&folder.0);
    let has_storage_version = async || {
        member.node().view().cluster.version().is_some_and(|version| version >= version::V3_6)
    };
    until_async("a storage version, with which rows count", has_storage_version).await;
    put(&member, "k", "v").await;
    tokio::task::block_in_place(|| member.stop());
    add_row(&folder.0);
    for count in [30, 1] {
        let member = start(&folder.0);
        until_async("a leader without the member of the row", async || {
            member.node().raft().is_leader
        })
        .await;
        assert_eq!(member.node().view().cluster.members().count(), 2);
        // Enough entries for the next start to begin from a snapshot.
        for number in 0..count {
            put(&member, &format!("k{number}"), "v").await;
        }
        tokio::task::block_in_place(|| member.stop());
    }
}

/// Adds a stale row for a member that is not in the cluster.
fn add_row(data: &Path) {
    edit(data, |backend| {
        let mut members = membership::Store::open(backend).unwrap();
        let peer_urls = vec!["http://10.0.0.9:2380".to_owned()];
        let left = membership::Member { id: MemberId(9), peer_urls, ..Default::default() };
        members.apply(backend, &Change::Add(left));
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn start_fails_with_more_learners_than_the_flag_allows() {
    let folder = Folder::new("learners");
    let member = start(&folder.0);
    let has_version = async || member.node().view().cluster.version().is_some();
    until_async("a version, below which the flag does not count", has_version).await;
    let peer_urls = vec!["http://10.0.0.9:2380".to_owned()];
    let learner =
        membership::Member { id: MemberId(9), peer_urls, is_learner: true, ..Default::default() };
    member.node().cluster().change_members(Change::Add(learner)).await.unwrap();
    tokio::task::block_in_place(|| member.stop());
    let mut options = options(&folder.0);
    options.settings.learners_max = 0;
    let wire: Arc<Wire> = Arc::default();
    let refused = support::start(&options, &wire.endpoint("http://127.0.0.1:2380")).err().unwrap();
    assert_eq!(refused.to_string(), "membership: too many learner members in cluster");
    tokio::task::block_in_place(|| start(&folder.0).stop());
}

/// A clock that counts its reads. A member waiting for the database's lock reads it on each
/// attempt.
#[derive(Default)]
struct Watched(env::RealClock, AtomicU64);

impl env::Clock for Watched {
    fn now(&self) -> env::Monotonic {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.now()
    }

    fn wall(&self) -> env::WallTime {
        self.0.wall()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_process_leaves_the_unfinished_files_of_the_first_alone() {
    let folder = Folder::new("second");
    let (first, options) = (start(&folder.0), options(&folder.0));
    let unfinished = options.paths.snap.join("tmp.1.0");
    std::fs::write(&unfinished, "half of a database").unwrap();
    let clock = Arc::new(Watched::default());
    let (disk, its_clock) = (Arc::new(env::RealDisk), Arc::clone(&clock));
    let second = tokio::task::spawn_blocking(move || {
        let network: Arc<dyn peer_api::Network> = Arc::new(peer_api::Alone);
        node::start(disk, its_clock, &network, &telemetry::Registry::new(), &options)
    });
    until_async("it waits", async || clock.1.load(Ordering::Relaxed) > 10).await;
    let was_left = unfinished.exists();
    support::stop(first);
    support::stop(second.await.unwrap().unwrap());
    assert_eq!((was_left, unfinished.exists()), (true, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_member_stops_and_releases_its_files() {
    let folder = Folder::new("dropped");
    let options = options(&folder.0);
    let network = Arc::<Wire>::default().endpoint("http://127.0.0.1:2380");
    let member = support::start(&options, &network).unwrap();
    let node = member.node().clone();
    put(&member, "k", "v").await;

    tokio::task::block_in_place(|| drop(member));
    assert!(node.is_stopping());
    assert_eq!(node.failure(), None);
    drop(node);

    let member = support::start(&options, &network).unwrap();
    assert_eq!(get(&member, "k").await.as_deref(), Some("v"));
    support::stop(member);
}
