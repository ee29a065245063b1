//! Members whose files are damaged: they give no wrong answer, and get their data from the others, or
//! say what is damaged where.
#![allow(clippy::unwrap_used)]

mod support;

use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::{Clock, Monotonic, RealClock, RealDisk, WallTime};
use node::network::{Answer, Method, Question};
use node::{MaxClusterVersion, Node};
use support::cluster::{Cluster, url};
use support::wire::Wire;
use support::{Folder, get, get_here, options, put, soon, until};

/// Bytes that stand in the files of whoever stored them, and nowhere else.
const MARKED: &str = "a value that is easily found in a file";

/// The places in a file where the marked value stands. Of a database's, any may be in a free page.
fn places(file: &Path) -> Vec<u64> {
    let mut bytes = std::fs::read(file).unwrap();
    // The rest is room to grow.
    bytes.truncate(256 << 10);
    let windows = (0..).zip(bytes.windows(MARKED.len()));
    windows.filter(|(_, window)| *window == MARKED.as_bytes()).map(|(at, _)| at).collect()
}

/// The last of them.
fn find(file: &Path) -> u64 {
    places(file).pop().unwrap()
}

/// Flips a bit in each of them; where.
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
    let cluster = Cluster::found(name, size);
    let leader = cluster.leader().await;
    for number in 1..=size {
        soon("a ready member", cluster.node(number).ready()).await;
    }
    put(cluster.node(leader), "before", "1").await.unwrap();
    put(cluster.node(leader), "marked", MARKED).await.unwrap();
    put(cluster.node(leader), "after", "2").await.unwrap();
    let revision = cluster.node(leader).view().read.revision();
    until("all have it", || cluster.running().all(|node| node.view().read.revision() == revision))
        .await;
    (cluster, leader % size + 1)
}

async fn holds_all(cluster: &Cluster, number: usize) {
    let node = cluster.node(number);
    soon("a linearizable read", node.linearize()).await.unwrap();
    assert_eq!(get(node, "marked").await, Some(MARKED.into()));
    assert_eq!(get(node, "after").await, Some("2".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_database_is_replaced_by_another_members() {
    let (mut cluster, injured) = cluster_with_value("injured-db", 3).await;
    cluster.stop(injured);
    flip(&cluster.options[injured - 1].paths.database());
    let segments_before = segments(&cluster, injured);
    cluster.start(injured).unwrap();
    holds_all(&cluster, injured).await;
    assert_eq!(segments(&cluster, injured), segments_before, "the log is kept");
    // With it the cluster goes on.
    let leader = cluster.leader().await;
    let other = (1..=3).find(|number| ![leader, injured].contains(number)).unwrap_or(injured);
    cluster.stop(other);
    let leader = cluster.leader().await;
    put(cluster.node(leader), "later", "3").await.unwrap();
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_record_of_the_log_is_replaced_by_another_members() {
    let (mut cluster, injured) = cluster_with_value("injured-record", 3).await;
    cluster.stop(injured);
    let segment = segments(&cluster, injured).pop().unwrap();
    let whole = std::fs::read(&segment).unwrap();
    flip(&segment);
    cluster.start(injured).unwrap();
    holds_all(&cluster, injured).await;
    assert!(!segment.with_extension("wal.damaged").exists());
    cluster.stop(injured);
    let mended = std::fs::read(&segment).unwrap();
    let used = whole.len() - whole.iter().rev().take_while(|byte| **byte == 0).count();
    assert!(mended[..used] == whole[..used], "it is what it was");
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_log_is_begun_anew_behind_another_members_state() {
    let (mut cluster, injured) = cluster_with_value("injured-log", 3).await;
    cluster.stop(injured);
    let segment = segments(&cluster, injured).pop().unwrap();
    let at = flip(&segment)[0];
    let open = std::fs::OpenOptions::new().write(true).open(&segment).unwrap();
    // Hard states are lost with it, which nobody else has.
    open.write_all_at(&[7; 200], at).unwrap();
    cluster.start(injured).unwrap();
    holds_all(&cluster, injured).await;
    assert!(segment.with_extension("wal.damaged").exists());
    let leader = cluster.leader().await;
    put(cluster.node(leader), "later", "3").await.unwrap();
    cluster.stop(injured);
    cluster.start(injured).unwrap();
    holds_all(&cluster, injured).await;
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn wal_repair_keeps_a_symlinked_directory_and_the_other_files_in_it() {
    let (mut cluster, injured) = cluster_with_value("injured-link", 3).await;
    cluster.stop(injured);
    let paths = cluster.options[injured - 1].paths.clone();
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
    let segment = segments(&cluster, injured).pop().unwrap();
    let at = flip(&segment)[0];
    let open = std::fs::OpenOptions::new().write(true).open(&segment).unwrap();
    open.write_all_at(&[7; 200], at).unwrap();
    cluster.start(injured).unwrap();
    holds_all(&cluster, injured).await;
    assert!(paths.wal.is_symlink());
    assert!(foreign.iter().all(|dir| dir.join("file").exists()));
    assert!(segment.with_extension("wal.damaged").exists());
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn wal_swap_that_an_earlier_release_left_unfinished_is_completed() {
    let (mut cluster, injured) = cluster_with_value("injured-swap", 3).await;
    cluster.stop(injured);
    let name = segments(&cluster, injured)[0].file_name().unwrap().to_owned();
    let dir = cluster.options[injured - 1].paths.wal.clone();
    std::fs::rename(&dir, dir.with_extension("new")).unwrap();
    std::fs::create_dir(dir.with_extension("damaged")).unwrap();
    std::fs::write(dir.with_extension("damaged").join(name), "corrupt").unwrap();
    cluster.start(injured).unwrap();
    holds_all(&cluster, injured).await;
    cluster.stop_all();
}

/// At version 3.5 a member cannot start from a snapshot without its file, nor from an older one.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_healed_whose_log_ends_with_a_received_snapshot_that_is_damaged() {
    let mut cluster = Cluster::found_with("injured-snapshot", 3, |options| {
        options.settings.max_cluster_version = MaxClusterVersion::At(proto::version::V3_5);
        // A leader that stays writes nothing behind its snapshot.
        options.election_ticks = 40;
    });
    let (leader, injured) = (cluster.leader().await, cluster.follower().await);
    for number in 1..=3 {
        soon("a ready member", cluster.node(number).ready()).await;
    }
    until("the version is known", || cluster.node(leader).view().cluster.version().is_some()).await;
    cluster.wire.isolate(&url(injured));
    for (key, value) in [("marked", MARKED); 60].into_iter().chain([("after", "2")]) {
        put(cluster.node(leader), key, value).await.unwrap();
    }
    cluster.wire.heal();
    until("it catches up", || get_here(cluster.node(injured), "after").is_some()).await;
    cluster.stop(injured);
    let files = std::fs::read_dir(&cluster.options[injured - 1].paths.snap).unwrap();
    let files = files.map(|entry| entry.unwrap().path());
    let received = files.filter(|path| path.extension() == Some("snap".as_ref())).max().unwrap();
    let mut bytes = std::fs::read(&received).unwrap();
    bytes[100] ^= 4;
    std::fs::write(&received, bytes).unwrap();
    cluster.start(injured).unwrap();
    holds_all(&cluster, injured).await;
    cluster.stop_all();
}

/// A kill right behind a received snapshot's record leaves it, and nothing that it stands for.
#[tokio::test(flavor = "multi_thread")]
async fn the_record_of_a_snapshot_that_was_never_taken_up_does_not_pass_for_entries() {
    let (mut cluster, injured) = cluster_with_value("injured-record-alone", 3).await;
    cluster.stop(injured);
    let paths = cluster.options[injured - 1].paths.clone();
    let how = wal::Options::new(Arc::new(RealClock::new()));
    let mut log =
        wal::Wal::open(Arc::new(RealDisk), &paths.wal, &Default::default(), how).unwrap().0;
    let (term, conf_state) = (log.hard_state().term, Some(Default::default()));
    log.save_snapshot(&proto::walpb::Snapshot { index: 1000, term, conf_state }).unwrap();
    drop(log);
    flip(&paths.database());
    let inode = || std::fs::metadata(paths.database()).unwrap().ino();
    let before = inode();
    // Or the checksums would be let go of, as after Go's etcd.
    std::fs::remove_file(paths.wal.join("closed.tmp")).unwrap();
    put(cluster.node(cluster.leader().await), "later", "3").await.unwrap();
    until("both have it", || cluster.running().all(|node| get_here(node, "later").is_some())).await;
    cluster.start(injured).unwrap();
    assert_ne!(inode(), before, "the file is replaced");
    holds_all(&cluster, injured).await;
    cluster.stop_all();
}

/// A sector that cannot be read stays so.
#[tokio::test(flavor = "multi_thread")]
async fn files_that_cannot_be_read_are_replaced_by_another_members() {
    let (mut cluster, injured) = cluster_with_value("unreadable", 3).await;
    cluster.stop(injured);
    let database = cluster.options[injured - 1].paths.database();
    let inode = || std::fs::metadata(&database).unwrap().ino();
    let before = inode();
    places(&database).iter().for_each(|at| cluster.databases[injured - 1].lose(&database, *at));
    cluster.start(injured).unwrap();
    assert_ne!(inode(), before, "the file is replaced");
    holds_all(&cluster, injured).await;
    cluster.stop(injured);
    let segment = segments(&cluster, injured).pop().unwrap();
    cluster.switches[injured - 1].lose(&segment, find(&segment));
    cluster.start(injured).unwrap();
    holds_all(&cluster, injured).await;
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_is_fetched_though_pieces_are_lost() {
    let (mut cluster, injured) = cluster_with_value("lost-pieces", 3).await;
    let leader = cluster.leader().await;
    for key in ["a", "b", "c"] {
        put(cluster.node(leader), key, &"v".repeat(900 << 10)).await.unwrap();
    }
    until("it has them", || get_here(cluster.node(injured), "c").is_some()).await;
    cluster.stop(injured);
    let database = cluster.options[injured - 1].paths.database();
    let mut bytes = std::fs::read(&database).unwrap();
    // Wherever the value stood in between as well.
    let is_marked = |at: &usize| bytes[*at..].starts_with(MARKED.as_bytes());
    for at in (0..bytes.len()).filter(is_marked).collect::<Vec<_>>() {
        bytes[at] ^= 4;
    }
    std::fs::write(&database, bytes).unwrap();
    cluster.wire.lose_pieces();
    cluster.start(injured).unwrap();
    holds_all(&cluster, injured).await;
    assert!(cluster.wire.pieces() >= 6, "{} pieces", cluster.wire.pieces());
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_alone_says_what_is_damaged_where() {
    let (mut cluster, _) = cluster_with_value("injured-alone", 1).await;
    cluster.stop(1);
    let database = cluster.options[0].paths.database();
    let whole = std::fs::read(&database).unwrap();
    let flipped = flip(&database);
    let refused = cluster.start(1).err().unwrap().to_string();
    let says = |page| format!("{} is corrupted at offset {page}:", database.display());
    assert!(flipped.iter().any(|at| refused.starts_with(&says(at / 4096 * 4096))), "{refused}");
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
async fn checksums_are_made_anew_if_another_program_has_written_the_log() {
    let (mut cluster, _) = cluster_with_value("written-by-another", 1).await;
    cluster.stop(1);
    let paths = cluster.options[0].paths.clone();
    // Other rows under the same meta pages.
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
async fn damage_that_is_found_while_it_runs_ends_a_member_before_it_answers() {
    let (mut cluster, injured) = cluster_with_value("injured-running", 3).await;
    // A start leaves nothing in its cache but what it needs.
    cluster.stop(injured);
    cluster.start(injured).unwrap();
    soon("a ready member", cluster.node(injured).ready()).await;
    flip(&cluster.options[injured - 1].paths.database());
    let request = proto::etcdserverpb::RangeRequest {
        key: "marked".into(),
        ..proto::etcdserverpb::RangeRequest::default()
    };
    let view = cluster.node(injured).view();
    match view.read.range(&request) {
        Ok(found) => assert!(found.kvs[0].windows(MARKED.len()).any(|v| v == MARKED.as_bytes())),
        Err(error) => assert!(error.answer().is_none(), "{error}"),
    }
    drop(view);
    cluster.stop(injured);
    cluster.start(injured).unwrap();
    holds_all(&cluster, injured).await;
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_that_a_defragmentation_finds_ends_the_member() {
    let (mut cluster, _) = cluster_with_value("injured-defragmented", 1).await;
    // So that the value has a page which no later commit touches.
    for key in ["a", "b", "c", "d", "e", "f"] {
        put(cluster.node(1), key, &"v".repeat(3000)).await.unwrap();
    }
    cluster.stop(1);
    cluster.start(1).unwrap();
    soon("a ready member", cluster.node(1).ready()).await;
    cluster.node(1).ticket().await.unwrap();
    flip(&cluster.options[0].paths.database());
    assert!(cluster.node(1).defragment().await.is_err());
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

/// What a member answers to who wants a copy of its database, or a piece of one.
async fn ask(node: &Node, method: Method, path: String, body: &str) -> Answer {
    let question = Question {
        url: String::new(),
        method,
        path,
        cluster: Some(node.ids().0),
        token: None,
        body: Some(("text/plain", body.to_owned().into())),
        timeout: Duration::from_secs(5),
    };
    soon("an answer", node.answer(question)).await
}

/// Begins to fetch a copy; its number and size, and how long the first piece is.
async fn borrow(node: &Node, member: &str) -> Result<(u64, u64, u64), u16> {
    let body = format!("any {member}");
    let answer = ask(node, Method::Post, "/members/copies".to_owned(), &body).await;
    if answer.status != 200 {
        return Err(answer.status);
    }
    let word = |at: usize| u64::from_le_bytes(answer.body[at..at + 8].try_into().unwrap());
    let (copy, size) = (word(0), word(8));
    Ok((copy, size, piece(node, copy, 0).await.unwrap()))
}

async fn piece(node: &Node, copy: u64, offset: u64) -> Result<u64, u16> {
    let answer = ask(node, Method::Get, format!("/members/copies/{copy:x}/{offset}"), "").await;
    if answer.status == 200 { Ok(answer.body.len() as u64) } else { Err(answer.status) }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_needs_a_copy_waits_for_who_is_fetching_one() {
    let folder = Folder::new("lending");
    let clock = Arc::new(Ahead::default());
    let (wire, registry) = (Arc::<Wire>::default(), telemetry::Registry::new());
    let network = wire.end("http://127.0.0.1:2380");
    let member = tokio::task::block_in_place(|| {
        let (disk, clock) = (Arc::new(RealDisk), Arc::clone(&clock));
        node::start(disk, clock, &network, &registry, &options(&folder.0)).unwrap()
    });
    let node = member.node();
    for key in ["a", "b", "c"] {
        put(node, key, &"v".repeat(1 << 19)).await.unwrap();
    }
    let (copy, size, mut fetched) = borrow(node, "a1").await.unwrap();
    assert_eq!(borrow(node, "a2").await, Err(429));
    while fetched < size {
        fetched += piece(node, copy, fetched).await.unwrap();
    }
    let (copy, _, fetched) = borrow(node, "a2").await.unwrap();
    assert_eq!(borrow(node, "a3").await, Err(429));
    // Who begins again does not wait for itself, and who is gone is not waited for.
    let (again, ..) = borrow(node, "a2").await.unwrap();
    assert_eq!(piece(node, copy, fetched).await, Err(404));
    clock.1.store(11, Ordering::Relaxed);
    borrow(node, "a3").await.unwrap();
    assert_eq!(piece(node, again, fetched).await, Err(404));
    support::stop(member);
}
