//! Snapshots written by Go etcd: each is read and rewritten byte for byte.

#[path = "../../../wal/tests/integration/support/golden.rs"]
mod archives;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use env::{RealClock, RealDisk};
use harness::Folder;
use proto::raftpb::Snapshot;
use proto::walpb;
use serde_json::Value;
use snap::{Snapshots, v2store};
use types::MemberId;

/// All snapshots of all archives of a version: the file, and the archive's name.
fn snapshots(folder: &str) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for archive in archives::archives(folder) {
        let unpacked = archives::unpack(folder, &archive);
        let files = archives::files(&unpacked, ".snap");
        found.extend(files.into_iter().map(|file| (file, archive.clone())));
    }
    found
}

/// The independently produced dump of a snapshot, if there is one. The dumps of cluster members are
/// in a separate archive.
fn dump(folder: &str, archive: &str, file: &Path) -> Option<String> {
    let name = file.file_name()?.to_str()?;
    let (from, suffix) = match archive.rsplit_once("-m") {
        Some((cluster, member)) => (
            archives::unpack(folder, &format!("{cluster}-expected")),
            format!("/m{member}.{name}.txt"),
        ),
        None => (archives::unpack(folder, archive), format!("/{name}.txt")),
    };
    Some(fs::read_to_string(archives::files(&from, &suffix).first()?).expect("read the dump"))
}

/// Loads a snapshot from a scratch directory as a restart would, saves it again, and compares.
fn read_and_rewrite(file: &Path, scratch: &Path, exact: bool) -> Snapshot {
    let bytes = fs::read(file).expect("read");
    let name = file.file_name().expect("a name");
    fs::write(scratch.join(name), &bytes).expect("write");
    let snapshots = Snapshots::new(Arc::new(RealDisk), Arc::new(RealClock::new()), scratch);
    let loaded = snapshots.load_newest().expect("load");
    let snapshot = loaded.snapshot.expect("there is one");
    fs::remove_file(scratch.join(name)).expect("remove");
    let saved = snapshots.save(&snapshot).expect("save");
    assert_eq!(saved.path, scratch.join(name));
    let again = fs::read(&saved.path).expect("read");
    assert!(!exact || again == bytes, "{} differs", file.display());
    assert_eq!(snapshots.load_newest().expect("load").snapshot.as_ref(), Some(&snapshot));
    fs::remove_file(saved.path).expect("remove");
    snapshot
}

/// Compares the position and the store's tree with the dump.
fn check_dump(snapshot: &Snapshot, dump: &str) {
    let metadata = &snapshot.metadata;
    let position = format!("'index': {}, 'term': {}}}", metadata.index, metadata.term);
    assert!(dump.contains(&position), "{position}");
    let data = std::str::from_utf8(&snapshot.data).expect("UTF-8");
    let (tree, _) = data.split_once(r#","WatcherHub""#).expect("a watcher hub");
    assert!(dump.contains(tree), "the tree is not that of the dump");
}

/// Checks that the members match the conf state.
fn check_members(snapshot: &Snapshot) -> v2store::Membership {
    let stored = v2store::decode(&snapshot.data).expect("decode");
    assert!(!v2store::load(&snapshot.data).expect("load").has_custom_content());
    let members: BTreeSet<_> = stored.members.iter().map(|at| at.id.0).collect();
    let conf_state = &snapshot.metadata.conf_state;
    let (voters, learners) = (&conf_state.voters, &conf_state.learners);
    assert_eq!(members, voters.iter().chain(learners).copied().collect());
    for member in &stored.members {
        assert_eq!(member.is_learner, learners.contains(&member.id.0));
        assert!(member.peer_urls.iter().all(|url| url.starts_with("http://")));
        assert_eq!(member.name.is_empty(), member.client_urls.is_empty());
    }
    stored
}

/// The index at which a node of the tree was created.
fn created(data: &Bytes, path: &[&str]) -> u64 {
    let value: Value = serde_json::from_slice(data).expect("JSON");
    let node = path.iter().fold(&value["Root"], |node, name| &node["Children"][name]);
    node["CreatedIndex"].as_u64().expect("an index")
}

fn check_all(folder: &str, same_json: bool, snapshots_min: usize, dumps_min: usize) {
    let temporary = Folder::new("snapshots").expect("make a folder");
    let scratch = temporary.path();
    let (mut count, mut dumps) = (0, 0);
    for (file, archive) in snapshots(folder) {
        // etcdutl 3.7 omits a conf state field that is false; the server does not.
        let exact = !(folder == "v3.7.1" && archive.starts_with("etcdutl"));
        let snapshot = read_and_rewrite(&file, scratch, exact);
        if let Some(dump) = dump(folder, &archive, &file) {
            check_dump(&snapshot, &dump);
            dumps += 1;
        }
        let mut membership = check_members(&snapshot);
        let data = &snapshot.data;
        if same_json {
            // Go iterates over the members in random order, which the created indexes reveal.
            let member = |id: MemberId| created(data, &["0", "members", &id.to_string()]);
            membership.members.sort_by_key(|at| member(at.id));
            let removed = |id: &MemberId| created(data, &["0", "removed_members", &id.to_string()]);
            membership.removed.sort_by_key(removed);
            assert!(v2store::encode(&membership) == data, "{} differs", file.display());
        } else {
            let again = v2store::decode(&v2store::encode(&membership)).expect("decode");
            assert_eq!(again, membership);
        }
        count += 1;
    }
    println!("{count} snapshots, {dumps} dumps");
    assert!(count >= snapshots_min && dumps >= dumps_min, "{count} snapshots, {dumps} dumps");
}

#[test]
fn etcd_3_5_1_snapshots_round_trip() {
    check_all("", false, 30, 30);
}

#[test]
fn etcd_3_6_14_snapshots_round_trip() {
    check_all("v3.6.14", true, 6, 6);
}

#[test]
fn etcd_3_7_1_snapshots_round_trip() {
    check_all("v3.7.1", true, 30, 30);
}

/// Loading skips newer snapshots that the WAL does not record, and corrupt ones.
#[test]
fn newest_snapshot_recorded_in_the_wal_is_loaded() {
    let temporary = Folder::new("snapshots").expect("make a folder");
    let scratch = temporary.path();
    let golden = archives::unpack("", "single-sigterm");
    let files = archives::files(&golden, ".snap");
    assert_eq!(files.len(), 3);
    for file in &files {
        fs::copy(file, scratch.join(file.file_name().expect("a name"))).expect("copy");
    }
    let snapshots = Snapshots::new(Arc::new(RealDisk), Arc::new(RealClock::new()), scratch);
    let index = |loaded: snap::Loaded| loaded.snapshot.map(|snapshot| snapshot.metadata.index);
    assert_eq!(index(snapshots.load_newest().expect("load")), Some(153));
    let record = |index, term| walpb::Snapshot { index, term, conf_state: None };
    let of = |records: &[walpb::Snapshot]| index(snapshots.load_newest_of(records).expect("load"));
    assert_eq!(of(&[record(0, 0), record(51, 2), record(102, 2)]), Some(102));
    assert_eq!(of(&[record(0, 0), record(51, 3)]), None);

    let newest = scratch.join(files[2].file_name().expect("a name"));
    let mut bytes = fs::read(&newest).expect("read");
    bytes[100] ^= 1;
    fs::write(&newest, &bytes).expect("write");
    let loaded = snapshots.load_newest().expect("load");
    assert_eq!(loaded.broken.len(), 1);
    assert_eq!(loaded.broken[0].path, newest);
    assert!(loaded.broken[0].reason.to_string().contains("expected crc"));
    assert_eq!(index(loaded), Some(102));
    assert!(!newest.exists());
    assert_eq!(fs::read(newest.with_extension("snap.broken")).expect("read"), bytes);
}
