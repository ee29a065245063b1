//! The flags of a finished forced start stay in the unit file, and no other member can be reached.

use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::clusters::Membership;
use e2e::{Member, runtime};
use harness::Port;
use harness::poll::DEADLINE;

use super::{diagnose, oxetcd, succeed, tool};

const TAKEOVER: [&str; 2] = ["--force-new-cluster", "--force-new-cluster-bump-amount=1000000000"];
const FORCE: &str = TAKEOVER[0];
const NEXT_AMOUNT: &str = "--force-new-cluster-bump-amount=1000000001";

/// Restarts the member with `flags`, and returns the number of members.
fn members_after_restart(member: &mut Member, flags: &[&str]) -> usize {
    member.kill();
    member.options.arguments = flags.iter().map(|flag| (*flag).to_owned()).collect();
    member.start();
    member_count(member)
}

fn member_count(member: &Member) -> usize {
    runtime().block_on(Membership::through(&member.endpoint()).list()).len()
}

/// A running member that has taken over, and the peer port of a member that was then added.
fn survivor() -> (Member, Port) {
    let mut member = Member::started("survivor", oxetcd(), &[]);
    members_after_restart(&mut member, &TAKEOVER);
    let unstarted = add_unstarted_learner(&member);
    (member, unstarted)
}

fn record_in(data_dir: &Path) -> PathBuf {
    data_dir.join("member/taken-over")
}

fn log(member: &Member) -> String {
    std::fs::read_to_string(&member.options.log).unwrap()
}

#[test]
fn stale_flags_are_ignored_and_reported_and_the_printed_amount_takes_over() {
    let (mut member, _unstarted) = survivor();
    for _ in 0..2 {
        assert_eq!(members_after_restart(&mut member, &TAKEOVER), 2);
    }
    assert!(log(&member).contains(NEXT_AMOUNT));
    diagnose(&member.endpoint(), "", &["force-new-cluster-set"]);

    member.terminate();
    let plan = tool("etcdutl", &format!("recover plan {}", member.options.data_dir.display()));
    assert!(plan.out().contains(NEXT_AMOUNT), "{}{}", plan.out(), plan.err());

    // A drill's copy has another peer address.
    let mut drill = Member::new("drill", oxetcd(), &TAKEOVER);
    let dirs = [&member.options.data_dir, &drill.options.data_dir];
    assert!(Command::new("cp").arg("-r").args(dirs).status().unwrap().success());
    drill.start();
    assert_eq!(member_count(&drill), 1);

    member.options.arguments.push(NEXT_AMOUNT.to_owned());
    member.start();
    assert_eq!(member_count(&member), 1);
}

fn add_unstarted_learner(member: &Member) -> Port {
    let unstarted = Port::take().unwrap();
    runtime().block_on(Membership::through(&member.endpoint()).add_learner(&unstarted.url()));
    unstarted
}

#[test]
fn flag_without_a_bump_is_ignored_too_and_both_printed_ways_force_again() {
    let mut member = Member::started("survivor", oxetcd(), &[]);
    members_after_restart(&mut member, &[FORCE]);
    let _unstarted = add_unstarted_learner(&member);
    for _ in 0..2 {
        assert_eq!(members_after_restart(&mut member, &[FORCE]), 2);
    }
    assert!(log(&member).contains(&TAKEOVER.join(" ")), "{}", log(&member));

    assert_eq!(members_after_restart(&mut member, &[]), 2);
    assert_eq!(members_after_restart(&mut member, &[FORCE]), 1);

    let _unstarted = add_unstarted_learner(&member);
    assert_eq!(members_after_restart(&mut member, &TAKEOVER), 1);
}

#[test]
fn flag_is_ignored_if_only_its_amount_was_removed() {
    let (mut member, _unstarted) = survivor();
    assert_eq!(members_after_restart(&mut member, &[FORCE]), 2);
    assert!(log(&member).contains(NEXT_AMOUNT), "{}", log(&member));
}

#[test]
fn flag_is_ignored_if_the_member_has_had_it_since_its_first_start() {
    let mut member = Member::started("first", oxetcd(), &[FORCE]);
    let _unstarted = add_unstarted_learner(&member);
    assert_eq!(members_after_restart(&mut member, &[FORCE]), 2);
}

#[test]
fn corrupt_record_stops_a_takeover_until_a_start_without_the_flags() {
    let (mut member, _unstarted) = survivor();
    member.kill();
    std::fs::write(record_in(&member.options.data_dir), "?").unwrap();
    assert_eq!(member.start_and_fail(DEADLINE), 1);
    assert!(log(&member).contains("taken-over: the file is corrupt"), "{}", log(&member));

    member.options.arguments.clear();
    member.start();
    assert_eq!(member_count(&member), 2);
    assert_eq!(members_after_restart(&mut member, &TAKEOVER), 1);
}

#[test]
fn record_does_not_apply_to_missing_or_restored_data() {
    let (mut member, unstarted) = survivor();
    let data_dir = member.options.data_dir.clone();
    let snapshot = data_dir.with_extension("db");
    succeed(&member.endpoint(), &format!("snapshot save {}", snapshot.display()));
    member.kill();

    let parts = ["member/snap", "member/wal"];
    for part in parts {
        std::fs::remove_dir_all(data_dir.join(part)).unwrap();
    }
    assert_eq!(member.start_and_fail(DEADLINE), 1);
    assert!(log(&member).contains("needs a member's data"), "{}", log(&member));

    let restored = data_dir.with_extension("restored");
    let own = member.peer_url();
    let other = unstarted.url();
    let line = format!(
        "snapshot restore {} --data-dir={} --name=a --initial-advertise-peer-urls={own} \
         --initial-cluster=a={own},b={other}",
        snapshot.display(),
        restored.display()
    );
    assert_eq!(tool("etcdutl", &line).code, 0);
    for part in parts {
        std::fs::rename(restored.join(part), data_dir.join(part)).unwrap();
    }
    member.start();
    assert_eq!(member_count(&member), 1);
}
