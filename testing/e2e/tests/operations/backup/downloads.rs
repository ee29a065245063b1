//! Restores from a store that is slow or fails.

use e2e::count;
use harness::poll::{self, DEADLINE};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use super::mock::{Fault, MockS3, UNAVAILABLE};
use super::{assert_restored, put};

/// A backup with one put in each log, and its last revision.
fn recorded(logs: u64, value_bytes: usize) -> (MockS3, i64) {
    let store = MockS3::start();
    let member = store.access.member(&["--backup-log-interval=20ms"]);
    let mut revision = 0;
    for _ in 0..logs {
        revision = put(&member.endpoint(), value_bytes);
        poll::until("the put is uploaded", || store.head().revision == revision);
    }
    (store, revision)
}

#[test]
fn restore_outlasts_errors_and_says_so() {
    let ((store, revision), requests) = (recorded(2, 1), AtomicU64::new(0));
    // The first listing, and then the head.
    store.hook(move |_| matches!(requests.fetch_add(1, SeqCst), 0..=4 | 6).then_some(UNAVAILABLE));
    let log = store.access.assert_restores(&[], revision);
    assert!(log.contains("retrying") && log.contains("ServiceUnavailable"), "{log}");

    for (status, code) in [(403, "AccessDenied"), (404, "NoSuchBucket")] {
        store.hook(move |_| Some(Fault::Refuse(status, code, "")));
        let log = store.access.restore_within(&[], DEADLINE).err();
        assert!(log.contains(code) && !log.contains("retrying"), "{log}");
    }
}

#[test]
fn cut_download_resumes_with_and_without_ranges() {
    let (store, revision) = recorded(1, 400_000);
    store.hook(|request| request.is("GET", ".zst").then_some(Fault::Cut(60_000)));
    store.access.assert_restores(&[], revision);

    let requests = AtomicU64::new(0);
    store.hook(move |request| {
        let is_first = request.is("GET", "/log/") && requests.fetch_add(1, SeqCst) == 0;
        Some(if is_first { Fault::Cut(200_000) } else { Fault::IgnoreRange })
    });
    store.access.assert_restores(&[], revision);
}

#[test]
#[ignore = "waits for a request's timeout"]
fn request_without_a_response_is_repeated() {
    let ((store, revision), requests) = (recorded(1, 1), AtomicU64::new(0));
    store.hook(move |request| {
        (request.is("GET", "/log/") && requests.fetch_add(1, SeqCst) == 0).then_some(Fault::Silence)
    });
    store.access.assert_restores(&[], revision);
}

#[test]
fn logs_are_fetched_ahead_up_to_a_bound() {
    const AHEAD: u64 = 32;
    let ((store, revision), logs) = (recorded(AHEAD + 4, 1), AtomicU64::new(0));
    let before_the_snapshot = Arc::new(AtomicU64::new(0));
    let seen = Arc::clone(&before_the_snapshot);
    store.hook(move |request| {
        logs.fetch_add(request.is("GET", "/log/").into(), SeqCst);
        if request.is("GET", "/full/") {
            poll::until("logs are requested", || logs.load(SeqCst) >= AHEAD);
            seen.store(logs.load(SeqCst), SeqCst);
        }
        None
    });
    store.access.assert_restores(&[], revision);
    assert_eq!(before_the_snapshot.load(SeqCst), AHEAD);
}

/// Prints the times. As a benchmark, run it on optimized programs with `OXETCD_BACKUP_LOGS=2000`
/// and `OXETCD_BACKUP_OUTAGE_SECONDS=60`.
#[test]
fn slow_store_restores_also_across_an_outage() {
    const LATENCY: Duration = Duration::from_millis(100);
    let logs = count("OXETCD_BACKUP_LOGS", 4);
    let (store, revision) = recorded(logs, 100);
    for outage in [0, count("OXETCD_BACKUP_OUTAGE_SECONDS", 1)].map(Duration::from_secs) {
        let (requested, failed_at) = (AtomicU64::new(0), OnceLock::new());
        store.hook(move |request| {
            std::thread::sleep(LATENCY);
            let is_late =
                requested.fetch_add(request.is("GET", "/log/").into(), SeqCst) >= logs / 2;
            (is_late && failed_at.get_or_init(Instant::now).elapsed() < outage)
                .then_some(UNAVAILABLE)
        });
        let (start, deadline) = (Instant::now(), DEADLINE + outage + LATENCY * 2 * logs as u32);
        assert_restored(&store.access.restore_within(&[], deadline), revision);
        println!("{logs} logs, with an outage of {outage:?}: {:.1?}", start.elapsed());
    }
}
