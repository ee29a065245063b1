//! Every kind of entry under each alarm, over the quota, and without its permission.

use auth::Identity;
use membership::Change;
use proto::error::Error;
use proto::etcdserverpb::AlarmType;
use proto::etcdserverpb::alarm_request::AlarmAction::{Activate, Deactivate, Get};
use proto::raftpb::{Entry, EntryType};
use types::MemberId;

use super::kinds::{Needs, Row, rows};
use super::replica::{OVER_QUOTA, Replica, SETTINGS};
use super::requests::*;
use crate::{Effect, Quota, Response, Waiter};

#[track_caller]
fn assert_refused(replica: &mut Replica, identity: Identity, request: &Request, error: Error) {
    let before = replica.state();
    let applied = replica.send_as(identity.clone(), request);

    assert_eq!(applied.outcome, Err(error), "{identity:?} {request:?}");
    assert_eq!(replica.state(), before, "{request:?}");
    assert!(matches!(applied.effects[..], [] | [Effect::DependsOnPatchRelease]), "{request:?}");
    assert_eq!(applied.changed_keys, 0, "{request:?}");
}

#[track_caller]
fn assert_done(replica: &mut Replica, identity: Identity, row: &Row) {
    let request = &row.request;
    let outcome = replica.send_as(identity, request).outcome;
    let response = outcome.unwrap_or_else(|error| panic!("{error:?} for {request:?}"));
    assert!((row.is_done)(&replica.applier.view(), &response), "{response:?} for {request:?}");
}

#[test]
fn every_kind_of_request_obeys_each_alarm() {
    for (_, row) in rows() {
        for (kind, error) in
            [(AlarmType::Nospace, Error::NoSpace), (AlarmType::Corrupt, Error::Corrupt)]
        {
            let replica = &mut Replica::populated();
            let root = replica.identity("root");
            replica.run(&[alarm(Activate, 2, kind)]);

            if row.refused_under.contains(&kind) {
                assert_refused(replica, root.clone(), &row.request, error);
                replica.run(&[alarm(Deactivate, 2, kind)]);
            }
            assert_done(replica, root, &row);
        }
    }
}

#[test]
fn every_kind_of_request_needs_its_permission() {
    for (_, row) in rows() {
        let replica = &mut Replica::populated();
        let alice = replica.identity("alice");
        let guest = replica.identity("guest");
        let stale = Identity { revision: alice.revision - 1, ..alice.clone() };

        if !matches!(row.needs, Needs::Nothing) {
            assert_refused(replica, Identity::default(), &row.request, Error::UserEmpty);
            assert_refused(replica, guest, &row.request, Error::PermissionDenied);
        }
        let permitted = match row.needs {
            Needs::Nothing => Identity::default(),
            Needs::Account => alice,
            Needs::Keys => {
                assert_refused(replica, stale, &row.request, Error::AuthOldRevision);
                alice
            }
            Needs::Root => {
                assert_refused(replica, alice, &row.request, Error::PermissionDenied);
                replica.identity("root")
            }
        };
        assert_done(replica, permitted, &row);
    }
}

#[test]
fn exceeded_quota_only_raises_the_alarm() {
    for (kind, row) in rows() {
        let mut roomy = Replica::populated();
        let mut full = Replica::populated();
        full.applier.settings = OVER_QUOTA;

        let expected = roomy.send(&row.request).outcome.unwrap();
        let applied = full.send(&row.request);

        let has_cost = row.refused_under.contains(&AlarmType::Nospace);
        assert_eq!(applied.kind, Some(kind));
        assert_eq!(full.state(), roomy.state(), "{kind:?}");
        assert_eq!(matches!(applied.effects.last(), Some(Effect::NoSpace)), has_cost, "{kind:?}");
        assert_eq!(applied.outcome, Ok(expected), "{kind:?}");
    }
}

#[test]
fn every_key_that_a_request_touches_needs_its_permission() {
    let compare = |key| request!(txn { compare: [is_absent(key)] });
    // Each permitted request is followed by a similar one that is denied.
    let pairs = [
        (get("r/key"), get("w/key")),
        (compare("r/key"), compare("w/key")),
        (put("w/new"), put("r/new")),
        (delete("w/new"), delete("r/key")),
        (
            request!(put { key: "rw/new", prev_kv: true }),
            request!(put { key: "w/key", prev_kv: true }),
        ),
        (request!(put { key: "rw/new", lease: 1 }), request!(put { key: "rw/new", lease: 2 })),
        (
            request!(delete_range { key: "rw/new", prev_kv: true }),
            request!(delete_range { key: "w/key", prev_kv: true }),
        ),
        (
            request!(delete_range { key: "rw/", range_end: "rw0" }),
            request!(delete_range { key: "rw/", range_end: "w0" }),
        ),
    ];
    let placements: [fn(Request) -> Request; 4] = [
        |request| request,
        |request| txn(&[put("w/first"), request], &[]),
        |request| txn(&[put("w/first")], &[request]),
        |request| txn(&[put("w/first"), txn(&[], &[txn(&[request], &[])])], &[]),
    ];
    let replica = &mut Replica::populated();
    let alice = replica.identity("alice");

    for (permitted, denied) in pairs {
        for place in placements {
            assert_refused(replica, alice.clone(), &place(denied.clone()), Error::PermissionDenied);
            let applied = replica.send_as(alice.clone(), &place(permitted.clone()));
            assert_eq!(applied.outcome.err(), None, "{permitted:?}");
        }
    }
    assert_refused(replica, alice, &request!(lease_revoke { id: 2 }), Error::PermissionDenied);
}

#[test]
fn corrupt_alarm_precedes_nospace_which_precedes_permissions() {
    let replica = &mut Replica::populated();
    replica.run(&[alarm(Activate, 1, AlarmType::Nospace)]);
    assert_refused(replica, Identity::default(), &put("key"), Error::NoSpace);

    replica.run(&[alarm(Activate, 1, AlarmType::Corrupt)]);
    assert_refused(replica, Identity::default(), &put("key"), Error::Corrupt);
}

#[test]
fn entries_without_a_v3_request_pass_all_checks() {
    let mut replica = Replica::populated();
    replica.applier.settings = OVER_QUOTA;
    replica.run(&[alarm(Activate, 1, AlarmType::Nospace), alarm(Activate, 1, AlarmType::Corrupt)]);

    assert!(matches!(replica.apply(Entry::default()).effects[..], [Effect::TermBegun(_)]));
    replica.apply(conf_change(&Change::Add(voter(2))));
    assert_eq!(replica.applier.conf_state().voters, [1, 2]);
    replica
        .apply(normal(&Request { v2: Some(v2_put("/0/version", "3.5.0")), ..Request::default() }));
    replica.apply(legacy("/1/key", "value"));
    assert!(replica.applier.v2.lock().has_data());
}

#[test]
fn nospace_refuses_nested_puts_from_cluster_version_3_6() {
    let replica = &mut Replica::empty(SETTINGS);
    let nested = txn(&[txn(&[put("key")], &[])], &[]);
    replica.run(&[alarm(Activate, 1, AlarmType::Nospace), nested.clone()]);

    replica.run(&[set_version("3.5.0"), nested.clone()]);
    assert_refused(replica, Identity::default(), &txn(&[], &[put("key")]), Error::NoSpace);

    replica.run(&[set_version("3.6.0"), txn(&[get("key"), delete("key")], &[])]);
    assert_refused(replica, Identity::default(), &nested, Error::NoSpace);
}

#[test]
fn transaction_on_which_patch_releases_disagree_is_reported() {
    let is_reported = |replica: &mut Replica, user, request: Request| {
        let effects = replica.send_as(replica.identity(user), &request).effects;
        effects.iter().any(|effect| matches!(effect, Effect::DependsOnPatchRelease))
    };
    let flat = |request| txn(&[request], &[]);
    let nested = |request| flat(flat(request));
    let replica = &mut Replica::populated();

    for (request, expected) in [
        (nested(put("r/new")), true),
        (flat(request!(put { key: "w/key", prev_kv: true })), true),
        (flat(request!(put { key: "rw/new", lease: 2 })), true),
        (nested(put("w/new")), false),
        (flat(put("r/new")), false),
    ] {
        assert_eq!(is_reported(replica, "alice", request.clone()), expected, "{request:?}");
    }

    replica.run(&[alarm(Activate, 1, AlarmType::Nospace)]);
    for version in ["3.5.0", "3.6.0"] {
        replica.run(&[set_version(version)]);
        assert!(is_reported(replica, "root", nested(put("key"))));
        assert!(!is_reported(replica, "root", nested(delete("key"))));
        assert!(!is_reported(replica, "root", txn(&[put("a"), flat(put("b"))], &[])));
    }
}

#[test]
fn size_and_cost_must_stay_below_the_quota() {
    for (request, cost) in [(put("key"), 256 + 3 + 5), (request!(lease_grant { id: 1 }), 64)] {
        for (room, is_exceeded) in [(cost, true), (cost + 1, false)] {
            let mut replica = Replica::empty(SETTINGS);
            let size = replica.applier.sizes().size();
            replica.applier.settings.quota = Quota::Bytes(size + room);
            let effects = replica.send(&request).effects;
            assert_eq!(matches!(effects.last(), Some(Effect::NoSpace)), is_exceeded, "{room}");
        }
    }
}

#[test]
fn failed_request_changes_nothing_and_keeps_its_error_over_the_quota() {
    let replica = &mut Replica::populated();
    replica.applier.settings = OVER_QUOTA;
    let root = replica.identity("root");

    for (request, error) in [
        (
            txn(&[delete("r/key"), request!(put { key: "new", lease: 9 })], &[]),
            Error::LeaseNotFound,
        ),
        (request!(put { key: "new", ignore_value: true }), Error::KeyNotFound),
        (request!(compaction { revision: 99 }), Error::FutureRev),
        (request!(lease_grant { id: 1, ttl: 5 }), Error::LeaseExist),
        (request!(lease_revoke { id: 9 }), Error::LeaseNotFound),
        (request!(authenticate { name: "bob" }), Error::AuthFailed),
        (add_user("alice"), Error::UserAlreadyExist),
    ] {
        assert_refused(replica, root.clone(), &request, error);
    }
}

#[test]
fn alarms_are_stored_and_listed_by_member_and_type() {
    let mut replica = Replica::empty(SETTINGS);
    // Each request, and the members in its response.
    let steps: [(Request, &[u64]); 9] = [
        (alarm(Activate, 3, AlarmType::None), &[]),
        (alarm(Activate, 2, AlarmType::Nospace), &[2]),
        (alarm(Activate, 2, AlarmType::Nospace), &[2]),
        (alarm(Activate, 1, AlarmType::Corrupt), &[1]),
        (alarm(Deactivate, 1, AlarmType::Nospace), &[]),
        (alarm(Get, 0, AlarmType::None), &[1, 2]),
        (alarm(Get, 0, AlarmType::Nospace), &[2]),
        (alarm(Deactivate, 2, AlarmType::Nospace), &[2]),
        (alarm(Get, 0, AlarmType::None), &[1]),
    ];
    for (request, members) in steps {
        let Ok(Response::Alarms(listed)) = replica.send(&request).outcome else {
            panic!("{request:?}")
        };
        assert_eq!(listed.iter().map(|it| it.member_id).collect::<Vec<_>>(), members);
    }

    replica.commit();
    assert_eq!(replica.restarted().state(), replica.state());
    assert!(!replica.applier.view().alarms.is_raised_by(MemberId(2), AlarmType::Corrupt));
}

#[test]
fn check_rejects_the_entries_that_would_stop_every_member() {
    let mut replica = Replica::empty(SETTINGS);
    for fatal in [
        normal(&Request { id: 7, ..Request::default() }),
        normal(&set_version("three")),
        normal(&Request { v2: Some(v2_put("/0/version", "three")), ..Request::default() }),
        legacy("/0/version", "three"),
        Entry { data: vec![0xff].into(), ..Entry::default() },
        Entry { entry_type: EntryType::ConfChange, data: vec![0xff].into(), ..Entry::default() },
        Entry { entry_type: EntryType::ConfChangeV2, ..Entry::default() },
    ] {
        let fatal = Entry { index: 1, ..fatal };
        assert!(crate::check(&fatal).is_err(), "{fatal:?}");
        assert!(replica.applier.apply(&fatal, |_| Waiter::Absent).is_err(), "{fatal:?}");
    }
    assert!(crate::check(&normal(&request!(downgrade_info_set { enabled: true }))).is_err());

    for (kind, row) in rows() {
        assert_eq!(crate::check(&normal(&row.request)), Ok(()), "{kind:?}");
    }
    for valid in [
        Entry::default(),
        normal(&request!(downgrade_info_set {})),
        legacy("/1/key", "value"),
        conf_change(&Change::Add(voter(1))),
    ] {
        assert_eq!(crate::check(&valid), Ok(()), "{valid:?}");
    }
}
