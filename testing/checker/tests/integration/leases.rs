//! Lease checks: each kind of violation is detected, with no false positives.

use checker::{Call, Kind, Outcome, Refusal, Reply};
use std::time::Duration;
use types::LeaseId;

use crate::support::{Recorder, all_keys};

const TTL: i64 = 5;

/// A lease of 5 s with two keys, granted at 0 s and renewed at 3 s.
fn leased() -> Recorder {
    let mut recorder = Recorder::new();
    recorder.grant(7, TTL);
    recorder.put_with_lease("x", "x1", 7);
    recorder.put_with_lease("y", "y1", 7);
    recorder.wait(3000);
    recorder.keep_alive(7, TTL);
    recorder
}

fn expire(recorder: &mut Recorder) {
    recorder.apply_delete(&["x", "y"]);
    recorder.watch(0, all_keys());
}

#[test]
fn expiry_after_the_deadline_is_clean() {
    let mut recorder = leased();
    recorder.wait(5000);
    recorder.apply_delete(&["x", "y"]);
    recorder.wait(100);
    recorder.keep_alive(7, 0);
    recorder.time_to_live(7, -1, 0);
    recorder.watch(0, all_keys());
    let counts = recorder.assert_clean();
    assert_eq!((counts.expiries, counts.renewals), (1, 1));
}

#[test]
fn early_expiry_is_detected() {
    let mut recorder = leased();
    // Past the grant's deadline, but before the renewal's.
    recorder.wait(4000);
    expire(&mut recorder);
    recorder.assert_found(&[Kind::LeaseExpiredEarly]);
}

#[test]
fn revocation_is_not_an_early_expiry() {
    let mut recorder = leased();
    recorder.apply_delete(&["x", "y"]);
    recorder.done(0, Call::Revoke(LeaseId(7)), recorder.revision, Reply::Revoke);
    recorder.watch(0, all_keys());
    assert_eq!(recorder.assert_clean().expiries, 0);
    // A revocation with an unknown outcome also rules out early expiry.
    let mut recorder = leased();
    recorder.record(0, Call::Revoke(LeaseId(7)), Outcome::Unknown);
    expire(&mut recorder);
    recorder.assert_clean();
}

#[test]
fn revocation_that_leaves_a_key_is_detected() {
    let mut recorder = leased();
    recorder.apply_delete(&["x"]);
    recorder.done(0, Call::Revoke(LeaseId(7)), recorder.revision, Reply::Revoke);
    recorder.watch(0, all_keys());
    recorder.assert_found(&[Kind::LostWrite, Kind::LeasePartial]);
}

#[test]
fn partial_or_unordered_expiry_is_detected() {
    for keys in [&["y"][..], &["y", "x"]] {
        let mut recorder = leased();
        recorder.wait(6000);
        recorder.apply_delete(keys);
        recorder.watch(0, all_keys());
        recorder.assert_found(&[Kind::LeasePartial]);
    }
}

#[test]
fn live_lease_reported_as_missing_is_detected() {
    type Query = fn(&mut Recorder) -> usize;
    let queries: [Query; 4] = [
        |recorder| recorder.keep_alive(7, 0),
        |recorder| recorder.time_to_live(7, -1, 0),
        |recorder| {
            let put = Call::Put(proto::etcdserverpb::PutRequest {
                key: "x".into(),
                value: "x2".into(),
                lease: 7,
                ..Default::default()
            });
            recorder.refused(put, Refusal::LeaseNotFound)
        },
        |recorder| recorder.refused(Call::Revoke(LeaseId(7)), Refusal::LeaseNotFound),
    ];
    for query in queries {
        let mut recorder = leased();
        recorder.wait(4000);
        query(&mut recorder);
        recorder.assert_found(&[Kind::LeaseLost]);
        // After the deadline, not found is a valid response.
        let mut recorder = leased();
        recorder.wait(6000);
        query(&mut recorder);
        recorder.assert_clean();
    }
}

#[test]
fn use_of_an_expired_or_revoked_lease_is_detected() {
    let mut recorder = leased();
    recorder.wait(6000);
    expire(&mut recorder);
    recorder.wait(10);
    recorder.keep_alive(7, TTL);
    recorder.assert_found(&[Kind::LeaseDeadUsed]);
    let mut recorder = leased();
    recorder.wait(6000);
    recorder.apply_delete(&["x", "y"]);
    recorder.put("z", "z1");
    recorder.put_with_lease("x", "x2", 7);
    recorder.watch(0, all_keys());
    recorder.assert_found(&[Kind::LeaseDeadUsed]);
    let mut recorder = leased();
    recorder.apply_delete(&["x", "y"]);
    recorder.done(0, Call::Revoke(LeaseId(7)), recorder.revision, Reply::Revoke);
    recorder.keep_alive(7, TTL);
    recorder.watch(0, all_keys());
    recorder.assert_found(&[Kind::LeaseDeadUsed]);
}

#[test]
fn short_ttl_is_detected() {
    let mut recorder = Recorder::new();
    let grant = recorder.grant(7, TTL);
    if let Outcome::Done { reply: Reply::Grant { ttl, .. }, .. } = recorder.outcome(grant) {
        *ttl = 4;
    }
    recorder.assert_found(&[Kind::LeaseTtl]);
    let mut recorder = leased();
    recorder.keep_alive(7, 4);
    recorder.assert_found(&[Kind::LeaseTtl]);
    let mut recorder = leased();
    recorder.wait(1000);
    recorder.time_to_live(7, 3, TTL);
    recorder.assert_clean();
    recorder.time_to_live(7, 1, TTL);
    recorder.assert_found(&[Kind::LeaseTtl]);
}

#[test]
fn lease_that_never_expires_is_detected() {
    let mut recorder = leased();
    recorder.history.lease_grace = Some(Duration::from_secs(10));
    recorder.wait(14_000);
    recorder.put("z", "z1");
    recorder.assert_clean();
    recorder.wait(2_000);
    recorder.put("z", "z2");
    recorder.assert_found(&[Kind::LeaseNeverExpired]);
}

#[test]
fn detached_key_survives_expiry() {
    let mut recorder = leased();
    recorder.put("x", "free");
    recorder.wait(6000);
    recorder.apply_delete(&["y"]);
    recorder.watch(0, all_keys());
    assert_eq!(recorder.assert_clean().expiries, 1);
}
