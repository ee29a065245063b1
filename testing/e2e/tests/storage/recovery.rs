//! Recovery from one member's files keeps every write that may have been acknowledged.

use std::process::Command;
use std::sync::Arc;

use e2e::clusters::Membership;
use e2e::{Member, runtime, server_under_test};
use env::{RealClock, RealDisk};
use harness::reference;
use membership::Change;
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader};
use proto::raftpb::{ConfState, Entry, EntryType};
use proto::walpb;
use types::MemberId;
use wal::Wal;

const FORCE: &str = "--force-new-cluster";
const BUMP: &str = "--force-new-cluster-bump-amount=1000";
const PUTS: usize = 50;

/// A sole member that was killed right after its puts, before they reached the database.
fn killed_after_puts() -> Member {
    killed_with(&["--backend-batch-interval=1h"])
}

fn killed_with(flags: &[&str]) -> Member {
    let member = Member::started("killed", server_under_test(), flags);
    runtime().block_on(async {
        let (api, mut member) = (member.api().await, member);
        for number in 0..PUTS {
            api.put(format!("key{number}").as_bytes(), b"value").await.unwrap();
        }
        member.kill();
        member
    })
}

/// Starts the member, checks that it is alone and has `keys` keys, and kills it.
fn assert_serves(member: &mut Member, flags: &[&str], keys: usize) {
    member.options.arguments = flags.iter().map(|flag| (*flag).to_owned()).collect();
    member.start();
    runtime().block_on(async {
        assert_eq!(member.api().await.all_at(0).await.unwrap().kvs.len(), keys, "{flags:?}");
        assert_eq!(Membership::through(&member.endpoint()).list().await.len(), 1, "{flags:?}");
    });
    member.kill();
}

#[test]
fn forced_cluster_keeps_the_last_acknowledged_put() {
    assert_serves(&mut killed_after_puts(), &[FORCE], PUTS);
}

#[test]
fn go_opens_a_killed_members_directory_whole() {
    let mut member = killed_with(&["--max-cluster-version=3.5"]);
    member.options.program = reference().unwrap().program("etcd");
    assert_serves(&mut member, &[], PUTS);
}

/// Starts the member, checks that it has the puts, kills it, and returns its revision.
fn revision_with(member: &mut Member, flags: &[&str]) -> i64 {
    member.options.arguments = flags.iter().map(|flag| (*flag).to_owned()).collect();
    member.start();
    let all = runtime().block_on(async { member.api().await.all_at(0).await.unwrap() });
    member.kill();
    assert_eq!(all.kvs.len(), PUTS, "{flags:?}");
    all.header.unwrap().revision
}

#[test]
fn each_forced_start_bumps_the_revision_and_go_keeps_it() {
    let (at_3_5, last) = ("--max-cluster-version=3.5", PUTS as i64 + 1);
    let mut member = killed_with(&[at_3_5, "--backend-batch-interval=1h"]);
    assert_eq!(revision_with(&mut member, &[at_3_5, FORCE, BUMP]), last + 1000);
    assert_eq!(revision_with(&mut member, &[at_3_5, FORCE, BUMP]), last + 2000);
    member.options.program = reference().unwrap().program("etcd");
    assert_eq!(revision_with(&mut member, &[]), last + 2000);
    member.options.program = server_under_test();
    assert_eq!(revision_with(&mut member, &[]), last + 2000);
}

#[test]
fn bump_that_is_too_large_or_not_forced_changes_nothing() {
    let mut member = killed_after_puts();
    let log = |member: &Member| std::fs::read_to_string(&member.options.log).unwrap();
    member.options.arguments = vec![FORCE.to_owned(), format!("{FORCE}-bump-amount={}", u64::MAX)];
    assert_eq!(member.start_and_fail(harness::poll::DEADLINE), 1);
    assert!(log(&member).contains("would raise the revision"), "{}", log(&member));
    assert_eq!(revision_with(&mut member, &[BUMP]), PUTS as i64 + 1);
    assert!(log(&member).contains("has no effect without --force-new-cluster"));
}

#[test]
fn bump_of_a_mistyped_directory_is_refused() {
    let mut member = killed_after_puts();
    member.options.data_dir.set_file_name("mistyped");
    member.options.arguments = vec![FORCE.to_owned(), BUMP.to_owned()];
    assert_eq!(member.start_and_fail(harness::poll::DEADLINE), 1);
    let log = std::fs::read_to_string(&member.options.log).unwrap();
    assert!(log.contains("needs a member's data, but there is no WAL"), "{log}");
    assert!(!member.options.data_dir.join("member").exists());
}

fn append(wal: &mut Wal, entry_type: EntryType, data: Vec<u8>) {
    let (index, term) = (wal.last_index().get() + 1, wal.hard_state().term);
    wal.append(None, &[Entry { index, term, entry_type, data: data.into() }]).unwrap();
}

fn append_put(wal: &mut Wal) {
    let id = wal.last_index().get();
    let request = InternalRaftRequest {
        header: Some(RequestHeader { id, ..RequestHeader::default() }),
        put: Some(PutRequest { key: format!("key{id}").into(), ..PutRequest::default() }),
        ..InternalRaftRequest::default()
    };
    append(wal, EntryType::Normal, request.encode_to_vec());
}

/// Forces a cluster on the uncommitted tail that `write` adds, and restarts it without the flag.
/// Returns the member without a bump, and the one with it.
fn forced_with_tail(keys: usize, write: impl Fn(&mut Wal, MemberId)) -> [Member; 2] {
    ["--force-new-cluster-bump-amount=0", BUMP].map(|bump| forced_once(bump, keys, &write))
}

fn forced_once(bump: &str, keys: usize, write: impl Fn(&mut Wal, MemberId)) -> Member {
    let at_3_5 = "--max-cluster-version=3.5";
    let mut member = Member::started("tail", server_under_test(), &[at_3_5]);
    let me = MemberId(runtime().block_on(Membership::through(&member.endpoint()).id()));
    member.terminate();
    let dir = member.options.data_dir.join("member/wal");
    let options = wal::Options::new(Arc::new(RealClock::new()));
    let mut wal = Wal::open(Arc::new(RealDisk), &dir, &Default::default(), options).unwrap().0;
    write(&mut wal, me);
    wal.close().unwrap();
    assert_serves(&mut member, &[at_3_5, FORCE, bump], keys);
    assert_serves(&mut member, &[at_3_5], keys);
    member
}

#[test]
fn forced_cluster_keeps_the_writes_between_uncommitted_membership_changes() {
    let ports = [(); 2].map(|()| harness::Port::take().unwrap());
    let add = |id: u64, is_learner| {
        let (id, peer_urls) = (MemberId(id), vec![ports[id as usize - 1].url()]);
        Change::Add(membership::Member { id, peer_urls, is_learner, ..Default::default() })
    };
    let members = forced_with_tail(4, |wal, me| {
        for change in
            [add(1, false), Change::Remove(me), add(2, true), Change::Promote(MemberId(2))]
        {
            append(wal, EntryType::ConfChange, change.to_conf_change(0).encode_to_vec());
            append_put(wal);
        }
    });
    for mut member in members {
        member.options.program = reference().unwrap().program("etcd");
        assert_serves(&mut member, &[], 4);
    }
}

#[test]
fn forced_cluster_does_not_adopt_a_snapshot_within_its_tail() {
    forced_with_tail(3, |wal, me| {
        (0..3).for_each(|_| append_put(wal));
        let (index, term) = (wal.last_index().get() - 1, wal.hard_state().term + 1);
        let conf_state = Some(ConfState { voters: vec![me.get(), 1], ..ConfState::default() });
        wal.save_snapshot(&walpb::Snapshot { index, term, conf_state }).unwrap();
    });
}

#[test]
fn restore_from_a_crashed_members_database_includes_its_wal() {
    let mut member = killed_after_puts();
    let restore = |file: &str, dir: &str, others: &str| {
        let output = Command::new(server_under_test().with_file_name("etcdutl"))
            .args(["snapshot", "restore", file, "--skip-hash-check", "--bump-revision=0"])
            .args(["--name=killed", "--data-dir", dir])
            .arg(format!("--initial-advertise-peer-urls={}", member.peer_url()))
            .arg(format!("--initial-cluster=killed={}{others}", member.peer_url()))
            .current_dir(member.folder())
            .output()
            .unwrap();
        let log = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.success(), others.is_empty(), "{log}");
        log
    };
    let database = "data/member/snap/db";
    std::fs::copy(member.folder().join(database), member.folder().join("copy")).unwrap();
    let log = restore("copy", "copied", "");
    assert!(log.contains("without its WAL") && log.contains("last-restored-revision"), "{log}");
    restore(database, "alone", "");
    let log = restore(database, "one-of-two", ",other=http://127.0.0.1:1");
    member.options.data_dir = member.folder().join("alone");
    assert_serves(&mut member, &[], PUTS);
    assert!(log.contains("the last writes are only in the WAL"), "{log}");
}
