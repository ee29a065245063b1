//! The state depends only on the entries: not on the member, its commits or its restarts.

use backend::Position;
use membership::Change;
use proto::authpb::permission::Type;
use proto::raftpb::Entry;
use types::{Index, MemberId, Term};

use super::kinds::rows;
use super::replica::{BATCH_OPERATIONS, OVER_QUOTA, Replica, SETTINGS};
use super::requests::*;
use crate::{Settings, Waiter};

#[test]
fn members_with_other_local_inputs_reach_the_same_state() {
    let future_read = txn(&[put("new"), request!(range { key: "new", revision: 99 })], &[]);
    // Entries of etcd 3.4 carry the password itself, which is salted at apply.
    let old_user = request!(auth_user_add { name: "bob", password: "secret" });
    let others = [("alice", put("r/new")), ("root", future_read), ("root", old_user)];

    for (user, request) in rows().map(|(_, row)| ("root", row.request)).chain(others) {
        let mut proposer = Replica::populated();
        proposer.send_as(proposer.identity(user), &request);

        let mut follower = Replica::empty(Settings { member: MemberId(2), ..OVER_QUOTA });
        follower.waiter = Waiter::Absent;
        follower.applier.set_wall_time(env::WallTime(1 << 60));
        for entry in &proposer.log {
            follower.apply(entry.clone());
        }
        assert_eq!(follower.state(), proposer.state(), "{request:?}");

        follower.commit();
        assert_eq!(follower.restarted().state(), proposer.state(), "{request:?}");
    }
}

#[test]
fn position_and_data_are_committed_together() {
    let mut replica = Replica::populated();
    replica.commit();
    let mut commits = vec![(replica.log.last().unwrap().clone(), replica.state())];

    replica.apply(conf_change(&Change::Add(learner(2))));
    replica.run(&[put("new"), request!(lease_revoke { id: 2 }), add_user("bob")]);
    commits.push((replica.log.last().unwrap().clone(), replica.state()));
    let job = replica.applier.freeze().unwrap();

    // Applying goes on during a commit.
    replica.apply(conf_change(&Change::Promote(MemberId(2))));
    replica.run(&[delete("new")]);
    let start = replica.disk.operations();
    replica.committer.prepare(job).unwrap();
    replica.committer.finish().unwrap();

    for operations in start..=replica.disk.operations() {
        let restarted = Replica::open(replica.disk.killed(operations), SETTINGS);
        let Position { index, term, .. } = *restarted.applier.backend.last_committed().position();
        let (entry, state) = commits.iter().find(|(entry, _)| entry.index == index.get()).unwrap();
        assert_eq!(term, Term(entry.term));
        assert_eq!(restarted.state(), *state);
    }
    assert_eq!(replica.restarted().applier.index().get(), commits[1].0.index);
}

/// Go etcd applied such entries twice (etcd #11652). Its auth revision then ran ahead, and it
/// rejected writes that the other members applied.
#[test]
fn restart_applies_no_change_of_users_and_roles_twice() {
    let mut steady = Replica::populated();
    steady.run(&[
        grant("app", Type::Read, "r"),
        request!(auth_user_change_password { name: "alice", hashed_password: "bmV3" }),
        request!(auth_user_delete { name: "guest" }),
        add_user("guest"),
        put("last"),
    ]);

    let mut replica = Replica::empty(SETTINGS);
    for entry in &steady.log {
        replica.apply(entry.clone());
        replica.commit();

        let mut restarted = replica.restarted();
        for replayed in &steady.log[restarted.applier.index().get() as usize..] {
            restarted.apply(replayed.clone());
        }
        assert_eq!(restarted.state(), steady.state(), "restart after entry {}", entry.index);
    }
}

#[test]
#[should_panic(expected = "entry 1 comes after entry 1")]
fn repeated_entry_panics() {
    let mut replica = Replica::empty(SETTINGS);
    replica.run(&[put("key")]);
    _ = replica.applier.apply(&replica.log[0], |_| Waiter::Absent);
}

#[test]
#[should_panic(expected = "entry 2 comes after entry 0")]
fn skipped_entry_panics() {
    let entry = Entry { index: 2, ..Entry::default() };
    _ = Replica::empty(SETTINGS).applier.apply(&entry, |_| Waiter::Absent);
}

#[test]
fn writes_and_entries_without_writes_each_need_a_commit() {
    // The first start writes the auth revision.
    let mut replica = Replica::empty(SETTINGS);
    assert!(replica.applier.can_commit());
    replica.commit();
    assert!(replica.applier.is_committed());

    replica.apply(Entry::default());
    assert!(replica.applier.can_commit());
    assert!(!replica.applier.is_committed());

    let _in_progress = replica.applier.freeze().unwrap();
    assert!(!replica.applier.can_commit());
    assert!(!replica.applier.is_committed());
    assert!(replica.applier.freeze().is_none());
}

#[test]
fn pending_writes_are_bounded_and_a_requested_snapshot_includes_them() {
    let mut replica = Replica::empty(SETTINGS);
    let batch = vec![put("key"); BATCH_OPERATIONS];
    assert!(!replica.applier.is_commit_due());
    replica.run(&batch);
    assert!(replica.applier.is_commit_due());
    assert!(!replica.applier.is_full());
    replica.run(&batch);
    assert!(replica.applier.is_full());

    replica.applier.request_snapshot();
    replica.committer.prepare(replica.applier.freeze().unwrap()).unwrap();
    let snapshots = replica.applier.committed(replica.committer.finish().unwrap());
    assert_eq!(snapshots[0].state.position().index, replica.applier.index());
}

#[test]
fn digests_tell_all_different_states_apart() {
    let changes = [
        request!(auth_status {}),
        put("a"),
        put("b"),
        put("r/key"),
        delete("r/key"),
        delete("w/key"),
        request!(lease_grant { id: 3 }),
        request!(lease_grant { id: 4 }),
        request!(auth_disable {}),
        add_user("a"),
        add_user("b"),
        request!(auth_role_add { name: "a" }),
        request!(auth_user_grant_role { user: "guest", role: "app" }),
        grant("app", Type::Read, "a"),
        grant("app", Type::Read, "b"),
        grant("app", Type::Write, "b"),
    ];
    let mut seen = Vec::new();
    for change in changes {
        let mut replica = Replica::populated();
        let earlier = replica.applier.view();
        replica.send(&change);

        let logged = replica.applier.digest_log().get(earlier.index).unwrap();
        assert_eq!(logged.data, earlier.recompute_digest(), "{change:?}");
        assert!(!seen.contains(&replica.digests()), "{change:?}");
        seen.push(replica.digests());
    }
}

#[test]
fn digest_is_empty_until_the_first_key_lease_or_user() {
    for change in [put("key"), request!(lease_grant { id: 1 }), add_user("bob")] {
        let mut replica = Replica::empty(SETTINGS);
        assert!(replica.digests().data.is_empty());
        replica.send(&change);
        assert!(!replica.digests().data.is_empty(), "{change:?}");
    }
}

#[test]
fn received_snapshot_replaces_the_state_behind_existing_handles() {
    let mut leader = Replica::populated();
    leader.run(&[set_version("3.5.0")]);
    leader.apply(legacy("/1/key", "value"));
    leader.commit();
    let data = leader.applier.snapshot_data();
    let received_v2 = crate::snapshot_data::v2(&data, leader.applier.cluster());

    let mut follower = Replica::empty(SETTINGS);
    follower.run(&[put("replaced")]);
    let digest_log = follower.applier.digest_log();
    let v2 = follower.applier.v2.clone();
    follower.applier.install(leader.restarted().applier.with_v2(received_v2));

    assert_eq!(follower.state(), leader.state());
    assert_eq!(digest_log.get(Index(1)), None);
    assert_eq!(digest_log.get(leader.applier.index()), Some(leader.digests()));
    follower.apply(legacy("/1/later", "value"));
    assert!(v2.lock().get("/1/key", false, 0).is_ok());
    assert!(v2.lock().get("/1/later", false, 0).is_ok());
}
