//! Requests for keys: their leases, their responses, and which of them are quick.

use proto::etcdserverpb::Compare;
use proto::etcdserverpb::compare::CompareTarget;
use proto::raftpb::{Entry, EntryType};
use proto::raw;
use types::LeaseId;

use super::replica::{Replica, SETTINGS};
use super::requests::*;
use crate::{Effect, RESPONSE_BYTES_MAX, Response};

#[test]
fn revoke_deletes_exactly_the_attached_keys_in_one_revision() {
    // Each change, and how many keys lease 2 has afterwards.
    for (change, attached) in [
        (put("r/key"), 1),
        (delete("r/key"), 1),
        (request!(put { key: "r/key", lease: 1 }), 1),
        (request!(put { key: "r/key", ignore_lease: true }), 2),
        (txn(&[request!(put { key: "new", lease: 2 })], &[]), 3),
    ] {
        let mut replica = Replica::populated();
        let revision = replica.send(&change).revision;
        let keys = replica.applier.view().read.live_keys();

        let applied = replica.send(&request!(lease_revoke { id: 2 }));

        assert_eq!(replica.applier.view().read.live_keys(), keys - attached, "{change:?}");
        assert_eq!(applied.revision, revision + 1);
        assert_eq!(applied.changed_keys as i64, attached);
        assert!(matches!(applied.effects[..], [Effect::LeaseRevoked(LeaseId(2))]));
        assert_eq!(applied.revoked_keys.len() as i64, attached);
    }
}

#[test]
fn waiting_client_gets_the_ranges_of_its_transaction() {
    let mut replica = Replica::populated();
    let outcome = replica.send(&txn(&[put("new"), get("new")], &[])).outcome;

    let Ok(Response::Txn(response)) = outcome else { panic!("{outcome:?}") };
    let range = &response.responses[1].response;
    assert!(matches!(range, Some(raw::Response::ResponseRange(it)) if it.kvs.len() == 1));
}

#[test]
fn large_response_is_left_to_the_caller_to_read() {
    let mut replica = Replica::empty(SETTINGS);
    replica.run(&[request!(put { key: "key", value: vec![0; 2 * RESPONSE_BYTES_MAX] })]);

    let applied = replica.send(&request!(delete_range { key: "key", prev_kv: true }));
    assert!(matches!(applied.outcome, Ok(Response::Draft(_))));
}

#[test]
fn legacy_request_id_overrides_that_of_the_header() {
    let mut replica = Replica::empty(SETTINGS);
    assert_eq!(replica.send(&put("key")).request_id, 7);
    assert_eq!(replica.send(&Request { id: 8, ..put("key") }).request_id, 8);
    assert_eq!(replica.apply(legacy("/1/key", "value")).request_id, 7);
}

#[test]
fn only_small_writes_that_read_no_record_are_quick() {
    let put_or_get = |compare: Compare| {
        request!(txn { compare: [compare], success: ops(&[put("a")]), failure: ops(&[get("a")]) })
    };
    let applier = Replica::populated().applier;

    for (request, is_quick) in [
        (put("new"), true),
        (delete("new"), false),
        (request!(put { value: vec![0; 32 << 10] }), false),
        (request!(put { prev_kv: true }), false),
        (request!(put { ignore_value: true }), false),
        (request!(put { ignore_lease: true }), false),
        (request!(put { lease: 1 }), false),
        (txn(&vec![put("new"); 4], &[]), true),
        (txn(&vec![put("new"); 5], &[]), false),
        (txn(&[], &vec![put("new"); 5]), false),
        (txn(&[], &[delete("new")]), false),
        (txn(&[], &[txn(&[put("new")], &[])]), false),
        (put_or_get(is_absent("new")), true),
        (put_or_get(is_absent("r/key")), false),
        (put_or_get(Compare { range_end: "o".into(), ..is_absent("new") }), false),
        (put_or_get(Compare { target: CompareTarget::Lease.into(), ..is_absent("new") }), false),
    ] {
        assert_eq!(applier.is_quick(&normal(&request)), is_quick, "{request:?}");
    }
    assert!(!applier.is_quick(&Entry { entry_type: EntryType::ConfChange, ..normal(&put("new")) }));
}

#[test]
fn only_responses_with_keys_have_an_encoded_size() {
    let mut replica = Replica::empty(SETTINGS);
    let size = replica.send(&request!(auth_status {})).outcome.unwrap().encoded_len();
    assert_eq!(size, None);

    replica.run(&[request!(put { key: "key", value: vec![0; 1000] })]);
    for request in [
        get("key"),
        txn(&[get("key")], &[]),
        request!(put { key: "key", ignore_value: true, prev_kv: true }),
        request!(delete_range { key: "key", prev_kv: true }),
    ] {
        let size = replica.send(&request).outcome.unwrap().encoded_len();
        assert!(matches!(size, Some(1000..1100)), "{size:?} for {request:?}");
    }
}
