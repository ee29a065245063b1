//! Members with corrupt files return no wrong data. They repair themselves from their peers, or
//! report the corrupt file and offset.

use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::{Clock, Monotonic, RealClock, RealDisk, WallTime};
use harness::poll::until_async;
use node::{MaxClusterVersion, Node};
use peer_api::{Method, PeerRequest, PeerResponse};

use crate::support::cluster::{Cluster, url};
use crate::support::wire::Wire;
use crate::support::{self, Folder, get, get_here, options, put, soon};

/// A value that appears in a member's files only where it was stored.
const MARKED: &str = "a value that is easily found in a file";

/// The offsets of the marked value in a file. In a database, any of them may be in a free page.
fn places(file: &Path) -> Vec<u64> {
    let mut bytes = std::fs::read(file).unwrap();
    // The rest of the file is preallocated space.
    bytes.truncate(256 << 10);
    let windows = (0..).zip(bytes.windows(MARKED.len()));
    windows.filter(|(_, window)| *window == MARKED.as_bytes()).map(|(at, _)| at).collect()
}

/// The last offset of the marked value.
fn find(file: &Path) -> u64 {
    places(file).pop().unwrap()
}

/// Flips a bit in each occurrence of the marked value, and returns the offsets.
fn flip(file: &Path) -> Vec<u64> {
    let flipped: Vec<u64> = places(file).iter().map(|place| place + 3).collect();
    assert!(!flipped.is_empty(), "{} has the value", file.display());
    let open = std::fs::OpenOptions::new().write(true).open(file).unwrap();
    flipped.iter().for_each(|at| open.write_all_at(&[MARKED.as_bytes()[3] ^ 4], *at).unwrap());
    flipped
}

fn segments(cluster: &Cluster, number: usize) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(&cluster.options[number - 1].paths.wal).unwrap();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "wal"));
    paths.sort();
    paths
}

/// A cluster in which all members hold the marked value, and the number of a follower.
async fn cluster_with_value(name: &str, size: usize) -> (Cluster, usize) {
    let cluster = Cluster::bootstrap(name, size);
    let leader = cluster.leader().await;
    for number in 1..=size {
        soon("a ready member", cluster.node(number).ready()).await;
    }
    cluster.put(leader, "before", "1").await;
    cluster.put(leader, "marked", MARKED).await;
    cluster.put(leader, "after", "2").await;
    let revision = cluster.node(leader).view().read.revision();
    until_async("all have it", async || {
        cluster.running().all(|node| node.view().read.revision() == revision)
    })
    .await;
    (cluster, leader % size + 1)
}

async fn holds_all(cluster: &Cluster, number: usize) {
    let node = cluster.node(number);

    assert_eq!(get(node, "marked").await, Some(MARKED.into()));
    assert_eq!(get(node, "after").await, Some("2".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_database_is_repaired_from_a_peer() {
    let (mut cluster, corrupt) = cluster_with_value("injured-db", 3).await;
    cluster.stop(corrupt);
    flip(&cluster.options[corrupt - 1].paths.database());
    let segments_before = segments(&cluster, corrupt);
    cluster.start(corrupt).unwrap();
    holds_all(&cluster, corrupt).await;
    assert_eq!(segments(&cluster, corrupt), segments_before, "the log is kept");
    // The repaired member counts toward the quorum.
    let leader = cluster.leader().await;
    let other = (1..=3).find(|number| ![leader, corrupt].contains(number)).unwrap_or(corrupt);
    cluster.stop(other);
    let leader = cluster.leader().await;
    cluster.put(leader, "later", "3").await;
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_wal_record_is_repaired_from_a_peer() {
    let (mut cluster, corrupt) = cluster_with_value("injured-record", 3).await;
    cluster.stop(corrupt);
    let segment = segments(&cluster, corrupt).pop().unwrap();
    let whole = std::fs::read(&segment).unwrap();
    flip(&segment);
    cluster.start(corrupt).unwrap();
    holds_all(&cluster, corrupt).await;
    assert!(!segment.with_extension("wal.damaged").exists());
    cluster.stop(corrupt);
    let repaired = std::fs::read(&segment).unwrap();
    let used = whole.len() - whole.iter().rev().take_while(|byte| **byte == 0).count();
    assert!(repaired[..used] == whole[..used], "it is what it was");
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_wal_is_replaced_after_a_peers_snapshot() {
    let (mut cluster, corrupt) = cluster_with_value("injured-log", 3).await;
    cluster.stop(corrupt);
    let segment = segments(&cluster, corrupt).pop().unwrap();
    let at = flip(&segment)[0];
    let open = std::fs::OpenOptions::new().write(true).open(&segment).unwrap();
    // This also destroys hard states, which no peer can supply.
    open.write_all_at(&[7; 200], at).unwrap();
    cluster.start(corrupt).unwrap();
    holds_all(&cluster, corrupt).await;
    assert!(segment.with_extension("wal.damaged").exists());
    let leader = cluster.leader().await;
    cluster.put(leader, "later", "3").await;
    cluster.stop(corrupt);
    cluster.start(corrupt).unwrap();
    holds_all(&cluster, corrupt).await;
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn wal_repair_keeps_a_symlinked_directory_and_the_other_files_in_it() {
    let (mut cluster, corrupt) = cluster_with_value("injured-link", 3).await;
    cluster.stop(corrupt);
    let paths = cluster.options[corrupt - 1].paths.clone();
    let target = paths.data.with_extension("disk");
    std::fs::rename(&paths.wal, &target).unwrap();
    std::os::unix::fs::symlink(&target, &paths.wal).unwrap();
    let foreign = [
        target.join("notes"),
        paths.wal.with_extension("new"),
        paths.wal.with_extension("damaged"),
    ];
    for dir in &foreign {
        std::fs::create_dir(dir).unwrap();
        std::fs::write(dir.join("file"), "the operator's").unwrap();
    }
    let segment = segments(&cluster, corrupt).pop().unwrap();
    let at = flip(&segment)[0];
    let open = std::fs::OpenOptions::new().write(true).open(&segment).unwrap();
    open.write_all_at(&[7; 200], at).unwrap();
    cluster.start(corrupt).unwrap();
    holds_all(&cluster, corrupt).await;
    assert!(paths.wal.is_symlink());
    assert!(foreign.iter().all(|dir| dir.join("file").exists()));
    assert!(segment.with_extension("wal.damaged").exists());
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn wal_swap_that_an_earlier_release_left_unfinished_is_completed() {
    let (mut cluster, corrupt) = cluster_with_value("injured-swap", 3).await;
    cluster.stop(corrupt);
    let name = segments(&cluster, corrupt)[0].file_name().unwrap().to_owned();
    let dir = cluster.options[corrupt - 1].paths.wal.clone();
    std::fs::rename(&dir, dir.with_extension("new")).unwrap();
    std::fs::create_dir(dir.with_extension("damaged")).unwrap();
    std::fs::write(dir.with_extension("damaged").join(name), "corrupt").unwrap();
    cluster.start(corrupt).unwrap();
    holds_all(&cluster, corrupt).await;
    cluster.stop_all();
}

/// At version 3.5 a member cannot start from a snapshot without its file, nor from an older one.
#[tokio::test(flavor = "multi_thread")]
async fn corrupt_received_snapshot_at_the_end_of_the_wal_is_repaired() {
    // A stable leader appends nothing after its snapshot.
    let mut cluster = Cluster::with_fixed_leader("injured-snapshot", 3, |options| {
        options.settings.max_cluster_version = MaxClusterVersion::At(proto::version::V3_5);
    })
    .await;
    let (leader, corrupt) = (cluster.leader().await, cluster.follower().await);
    for number in 1..=3 {
        soon("a ready member", cluster.node(number).ready()).await;
    }
    until_async("the version is known", async || {
        cluster.node(leader).view().cluster.version().is_some()
    })
    .await;
    cluster.wire.isolate(&url(corrupt));
    for (key, value) in [("marked", MARKED); 60].into_iter().chain([("after", "2")]) {
        put(cluster.node(leader), key, value).await.unwrap();
    }
    cluster.wire.restore();
    until_async("it catches up", async || get_here(cluster.node(corrupt), "after").is_some()).await;
    cluster.stop(corrupt);
    let files = std::fs::read_dir(&cluster.options[corrupt - 1].paths.snap).unwrap();
    let files = files.map(|entry| entry.unwrap().path());
    let received = files.filter(|path| path.extension() == Some("snap".as_ref())).max().unwrap();
    let mut bytes = std::fs::read(&received).unwrap();
    bytes[100] ^= 4;
    std::fs::write(&received, bytes).unwrap();
    cluster.start(corrupt).unwrap();
    holds_all(&cluster, corrupt).await;
    cluster.stop_all();
}

/// A kill right after a received snapshot's WAL record leaves the record without the state that it
/// describes.
#[tokio::test(flavor = "multi_thread")]
async fn record_of_an_unadopted_snapshot_is_not_mistaken_for_entries() {
    let (mut cluster, corrupt) = cluster_with_value("injured-record-alone", 3).await;
    cluster.stop(corrupt);
    let paths = cluster.options[corrupt - 1].paths.clone();
    let how = wal::Options::new(Arc::new(RealClock::new()));
    let mut log =
        wal::Wal::open(Arc::new(RealDisk), &paths.wal, &Default::default(), how).unwrap().0;
    let (term, conf_state) = (log.hard_state().term, Some(Default::default()));
    log.save_snapshot(&proto::walpb::Snapshot { index: 1000, term, conf_state }).unwrap();
    drop(log);
    flip(&paths.database());
    let inode = || std::fs::metadata(paths.database()).unwrap().ino();
    let before = inode();
    // Otherwise the checksums would be discarded, as after a run of Go etcd.
    std::fs::remove_file(paths.wal.join("closed.tmp")).unwrap();
    cluster.put(cluster.leader().await, "later", "3").await;
    until_async("both have it", async || {
        cluster.running().all(|node| get_here(node, "later").is_some())
    })
    .await;
    cluster.start(corrupt).unwrap();
    assert_ne!(inode(), before, "the file is replaced");
    holds_all(&cluster, corrupt).await;
    cluster.stop_all();
}

/// The unreadable sectors stay unreadable.
#[tokio::test(flavor = "multi_thread")]
async fn unreadable_files_are_repaired_from_a_peer() {
    let (mut cluster, corrupt) = cluster_with_value("unreadable", 3).await;
    cluster.stop(corrupt);
    let database = cluster.options[corrupt - 1].paths.database();
    let inode = || std::fs::metadata(&database).unwrap().ino();
    let before = inode();
    places(&database).iter().for_each(|at| cluster.databases[corrupt - 1].lose(&database, *at));
    cluster.start(corrupt).unwrap();
    assert_ne!(inode(), before, "the file is replaced");
    holds_all(&cluster, corrupt).await;
    cluster.stop(corrupt);
    let segment = segments(&cluster, corrupt).pop().unwrap();
    cluster.switches[corrupt - 1].lose(&segment, find(&segment));
    cluster.start(corrupt).unwrap();
    holds_all(&cluster, corrupt).await;
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn database_transfer_retries_lost_chunks() {
    let (mut cluster, corrupt) = cluster_with_value("lost-pieces", 3).await;
    let leader = cluster.leader().await;
    for key in ["a", "b", "c"] {
        cluster.put(leader, key, &"v".repeat(900 << 10)).await;
    }
    until_async("it has them", async || get_here(cluster.node(corrupt), "c").is_some()).await;
    cluster.stop(corrupt);
    let database = cluster.options[corrupt - 1].paths.database();
    let mut bytes = std::fs::read(&database).unwrap();
    // Corrupt every occurrence, including stale ones.
    let is_marked = |at: &usize| bytes[*at..].starts_with(MARKED.as_bytes());
    for at in (0..bytes.len()).filter(is_marked).collect::<Vec<_>>() {
        bytes[at] ^= 4;
    }
    std::fs::write(&database, bytes).unwrap();
    cluster.wire.lose_chunks();
    cluster.start(corrupt).unwrap();
    holds_all(&cluster, corrupt).await;
    assert!(cluster.wire.chunks() >= 6, "{} pieces", cluster.wire.chunks());
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn single_member_reports_the_corrupt_file_and_offset() {
    let (mut cluster, _) = cluster_with_value("injured-alone", 1).await;
    cluster.stop(1);
    let database = cluster.options[0].paths.database();
    let whole = std::fs::read(&database).unwrap();
    let flipped = flip(&database);
    let refused = cluster.start(1).err().unwrap().to_string();
    let message = |page| format!("{} is corrupted at offset {page}:", database.display());
    assert!(flipped.iter().any(|at| refused.starts_with(&message(at / 4096 * 4096))), "{refused}");
    std::fs::write(&database, whole).unwrap();
    cluster.start(1).unwrap();
    cluster.stop(1);
    let segment = segments(&cluster, 1).pop().unwrap();
    flip(&segment);
    let refused = cluster.start(1).err().unwrap().to_string();
    assert!(
        refused.contains(&format!("{} is corrupted at offset ", segment.display())),
        "{refused}"
    );
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn checksums_are_rebuilt_after_another_program_wrote_the_wal() {
    let (mut cluster, _) = cluster_with_value("written-by-another", 1).await;
    cluster.stop(1);
    let paths = cluster.options[0].paths.clone();
    // Different rows under the same meta pages.
    flip(&paths.database());
    let (at, how) =
        (proto::walpb::Snapshot::default(), wal::Options::new(Arc::new(RealClock::new())));
    let (mut log, mut contents) = wal::Wal::open(Arc::new(RealDisk), &paths.wal, &at, how).unwrap();
    contents.hard_state.term += 1;
    log.append(Some(contents.hard_state), &[]).unwrap();
    log.close().unwrap();
    cluster.start(1).unwrap();
    assert_eq!(get_here(cluster.node(1), "marked"), Some(MARKED.replace("val", "vel")));
    put(cluster.node(cluster.leader().await), "marked", MARKED).await.unwrap();
    cluster.stop(1);
    flip(&paths.database());
    assert!(cluster.start(1).is_err(), "the new ones guard it");
}

#[tokio::test(flavor = "multi_thread")]
async fn corruption_at_run_time_is_never_returned_as_data() {
    let (mut cluster, corrupt) = cluster_with_value("injured-running", 3).await;
    // After a restart, the cache holds only the pages that start-up reads.
    cluster.stop(corrupt);
    cluster.start(corrupt).unwrap();
    soon("a ready member", cluster.node(corrupt).ready()).await;
    flip(&cluster.options[corrupt - 1].paths.database());
    let request = proto::etcdserverpb::RangeRequest {
        key: "marked".into(),
        ..proto::etcdserverpb::RangeRequest::default()
    };
    let view = cluster.node(corrupt).view();
    match view.read.range(&request) {
        Ok(found) => assert!(found.kvs[0].windows(MARKED.len()).any(|v| v == MARKED.as_bytes())),
        Err(error) => assert!(error.client_error().is_none(), "{error}"),
    }
    drop(view);
    cluster.stop(corrupt);
    cluster.start(corrupt).unwrap();
    holds_all(&cluster, corrupt).await;
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn corruption_found_by_defrag_fails_the_member() {
    let (mut cluster, _) = cluster_with_value("injured-defragmented", 1).await;
    // Gives the value a page that no later commit touches.
    for key in ["a", "b", "c", "d", "e", "f"] {
        put(cluster.node(1), key, &"v".repeat(3000)).await.unwrap();
    }
    cluster.stop(1);
    cluster.start(1).unwrap();
    soon("a ready member", cluster.node(1).ready()).await;
    cluster.node(1).maintenance().committed_snapshot().await.unwrap();
    flip(&cluster.options[0].paths.database());
    assert!(cluster.node(1).maintenance().defragment().await.is_err());
    assert!(cluster.node(1).failure().unwrap().contains("is corrupted at offset"));
    cluster.stop_all();
}

/// A clock that can be set forward.
#[derive(Default)]
struct Ahead(RealClock, AtomicU64);

impl Clock for Ahead {
    fn now(&self) -> Monotonic {
        self.0.now() + Duration::from_secs(self.1.load(Ordering::Relaxed))
    }

    fn wall(&self) -> WallTime {
        self.0.wall()
    }
}

/// Sends a request to one of the repair endpoints.
async fn send(node: &Node, method: Method, path: String, body: &str) -> PeerResponse {
    let request = PeerRequest {
        url: String::new(),
        method,
        path,
        cluster: Some(node.cluster_id()),
        token: None,
        body: Some(("text/plain", body.to_owned().into())),
        timeout: Duration::from_secs(5),
    };
    soon("a response", node.serve_peer(request)).await
}

/// Starts fetching a copy. Returns its ID, its size and the length of the first chunk.
pub async fn begin_copy(node: &Node, member: &str) -> Result<(u64, u64, u64), u16> {
    let body = format!("any {member}");
    let response = send(node, Method::Post, "/members/copies".to_owned(), &body).await;
    if response.status != 200 {
        return Err(response.status);
    }
    let word = |at: usize| u64::from_le_bytes(response.body[at..at + 8].try_into().unwrap());
    let (copy, size) = (word(0), word(8));
    Ok((copy, size, chunk(node, copy, 0).await.unwrap()))
}

async fn chunk(node: &Node, copy: u64, offset: u64) -> Result<u64, u16> {
    let response = send(node, Method::Get, format!("/members/copies/{copy:x}/{offset}"), "").await;
    if response.status == 200 { Ok(response.body.len() as u64) } else { Err(response.status) }
}

/// A sole member whose database has more than one chunk, and its clock.
async fn source_of_copies(folder: &Folder) -> (node::Member, Arc<Ahead>) {
    let clock = Arc::new(Ahead::default());
    let (wire, registry) = (Arc::<Wire>::default(), telemetry::Registry::new());
    let network = wire.endpoint("http://127.0.0.1:2380");
    let member = tokio::task::block_in_place(|| {
        let (disk, clock) = (Arc::new(RealDisk), Arc::clone(&clock));
        node::start(disk, clock, &network, &registry, &options(&folder.0)).unwrap()
    });
    let node = member.node();
    for key in ["a", "b", "c"] {
        put(node, key, &"v".repeat(1 << 19)).await.unwrap();
    }
    (member, clock)
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_shrink_after_a_timeout_and_grow_again_on_a_fast_link() {
    let folder = Folder::new("chunks");
    let (member, clock) = source_of_copies(&folder).await;
    let node = member.node();
    let (copy, ..) = begin_copy(node, "a1").await.unwrap();

    clock.1.store(9, Ordering::Relaxed);
    assert_eq!(chunk(node, copy, 0).await, Ok(32 << 10));
    until_async("chunks are large again", async || chunk(node, copy, 0).await == Ok(1 << 20)).await;
    support::stop(member);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_database_transfer_runs_at_a_time() {
    let folder = Folder::new("transfer");
    let (member, clock) = source_of_copies(&folder).await;
    let node = member.node();
    let (copy, size, mut fetched) = begin_copy(node, "a1").await.unwrap();
    assert_eq!(begin_copy(node, "a2").await, Err(429));
    while fetched < size {
        fetched += chunk(node, copy, fetched).await.unwrap();
    }
    let (copy, _, fetched) = begin_copy(node, "a2").await.unwrap();
    assert_eq!(begin_copy(node, "a3").await, Err(429));
    // A member that starts over is not blocked by its own transfer, and an idle transfer blocks no
    // other member.
    let (again, ..) = begin_copy(node, "a2").await.unwrap();
    assert_eq!(chunk(node, copy, fetched).await, Err(404));
    clock.1.store(11, Ordering::Relaxed);
    begin_copy(node, "a3").await.unwrap();
    assert_eq!(chunk(node, again, fetched).await, Err(404));
    support::stop(member);
}

#[tokio::test(flavor = "multi_thread")]
async fn scrub_that_panics_is_reported_and_runs_again() {
    let cluster = Cluster::bootstrap_with("scrub-panic", 1, |options| {
        options.scrub_interval = Duration::from_millis(50);
    });
    cluster.put(1, "k", "v").await;
    let node = cluster.node(1);

    for (job, switch) in
        [("database-scrub", &cluster.databases[0]), ("wal-scrub", &cluster.switches[0])]
    {
        switch.panic_in_job();
        until_async("the panic is reported", async || {
            let reasons = node.inspection().self_check().await.reasons;
            reasons.iter().any(|it| it.text.contains(job) && it.text.ends_with("a bug in a read"))
        })
        .await;

        let reads = switch.job_reads();
        until_async("the scrub reads again", async || switch.job_reads() > reads).await;
    }
    assert_eq!(node.failure(), None);
    cluster.stop_all();
}

/// Forces member 1 into a cluster of its own, and writes to it. The other two stay stopped.
async fn forced_survivor(name: &str) -> Cluster {
    let (mut cluster, _) = cluster_with_value(name, 3).await;
    for number in 1..=3 {
        cluster.stop(number);
    }

    cluster.options[0].force_new_cluster = true;
    cluster.start(1).unwrap();
    cluster.put(1, "forced", MARKED).await;
    cluster.put(1, "later", "3").await;
    cluster
}

/// Stops the survivor. The other two then return, and form a quorum, because no member reports
/// their removal.
async fn switch_to_removed_majority(cluster: &mut Cluster) {
    let survivor_index = cluster.node(1).view().index;
    cluster.stop(1);
    cluster.options[0].force_new_cluster = false;

    cluster.start(2).unwrap();
    cluster.start(3).unwrap();

    // An older state would be refused for its index alone.
    while cluster.running().any(|node| node.view().index <= survivor_index) {
        cluster.put(2, "removed", "4").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_wal_is_not_repaired_from_a_removed_member() {
    let mut cluster = forced_survivor("removed-source-wal").await;
    switch_to_removed_majority(&mut cluster).await;
    let segment = segments(&cluster, 1).pop().unwrap();
    let open = std::fs::OpenOptions::new().write(true).open(&segment).unwrap();
    open.write_all_at(&[7; 200], places(&segment)[0]).unwrap();

    let error = cluster.start(1).unwrap_err().to_string();
    assert!(error.contains("is corrupted"), "{error}");
    assert!(!segment.with_extension("wal.damaged").exists());
    cluster.stop_all();
}

/// The member rows are unreadable, so only the WAL has the removals.
#[tokio::test(flavor = "multi_thread")]
async fn corrupt_database_is_not_repaired_from_a_removed_member() {
    let cluster = forced_survivor("removed-source-db").await;
    assert_unreadable_database_is_not_replaced(cluster).await;
}

/// The member rows are unreadable, and the WAL is read only from the snapshot on.
#[tokio::test(flavor = "multi_thread")]
async fn repair_refuses_a_member_whose_removal_only_the_last_snapshot_records() {
    let cluster = forced_survivor("removed-source-snapshot").await;
    take_snapshot(&cluster).await;

    assert_unreadable_database_is_not_replaced(cluster).await;
}

/// No readable file has the removals, but the WAL's snapshot has a term that the others lack.
#[tokio::test(flavor = "multi_thread")]
async fn repair_refuses_a_copy_of_an_earlier_term() {
    let mut cluster = forced_survivor("removed-source-term").await;
    cluster.options[0].force_new_cluster = false;
    // Each start of a sole member begins a term.
    for _ in 0..10 {
        cluster.stop(1);
        cluster.start(1).unwrap();
        cluster.put(1, "filler", "").await;
    }
    take_snapshot(&cluster).await;
    cluster.stop(1);
    cluster.options[0].snapshot_count = 1_000_000;
    cluster.start(1).unwrap();
    for file in std::fs::read_dir(&cluster.options[0].paths.snap).unwrap() {
        let path = file.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "snap") {
            std::fs::remove_file(path).unwrap();
        }
    }

    assert_unreadable_database_is_not_replaced(cluster).await;
}

/// Writes until the survivor's WAL records a snapshot that covers its present state.
async fn take_snapshot(cluster: &Cluster) {
    let after_removals = cluster.node(1).view().index.get();
    for _ in 0..cluster.options[0].snapshot_count {
        cluster.put(1, "filler", "").await;
    }
    until_async("a snapshot after the removals", async || {
        cluster.put(1, "filler", "").await;
        let records = wal::snapshot_entries(&RealDisk, &cluster.options[0].paths.wal);
        records.is_ok_and(|all| all.iter().any(|(record, _)| record.index >= after_removals))
    })
    .await;
    // The WAL's commit index must have reached the snapshot.
    cluster.put(1, "filler", "").await;
}

async fn assert_unreadable_database_is_not_replaced(mut cluster: Cluster) {
    switch_to_removed_majority(&mut cluster).await;
    let database = cluster.options[0].paths.database();
    let corrupt = vec![7; std::fs::read(&database).unwrap().len()];
    std::fs::write(&database, &corrupt).unwrap();

    cluster.start(1).unwrap_err();
    assert!(std::fs::read(&database).unwrap() == corrupt, "the database was replaced");
    cluster.stop_all();
}
