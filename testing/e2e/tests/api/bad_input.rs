//! Bad input to the gRPC API. The server returns etcd's error or rejects the input cleanly, and the
//! same process keeps serving.
//!
//! The table shows where each class of input is tested. `messages`, `wire` and `streams` are in
//! `e2e::bad_input`; the tests that are named are in `bad_streams.rs`.
//!
//! | class | tested by |
//! |---|---|
//! | no key; inverted range; zero byte as key or range end; zero bytes, non-UTF-8 and 1.5 MiB in keys | `messages::ranges`, `writes`, `transactions`, `streams::watch_cases` |
//! | revision, limit, TTL and lease at the limits of their type | `messages::ranges`, `writes`, `transactions`, `leases` |
//! | watch id 0, duplicate or -1; any revision and filter | `streams::watch_cases`, `a_watch_with_a_negative_start_revision_is_canceled` |
//! | unknown sort, filter, compare, alarm | `messages::ranges`, `transactions`, `cluster`, `streams::watch_cases` |
//! | an unset oneof | `messages::transactions`, `streams::watch_cases` |
//! | a value or lease that is both ignored and given | `messages::writes` |
//! | transactions: 128 operations, 2 to 5000 levels, both branches, duplicate keys, range compares | `messages::transactions` |
//! | unknown fields, huge numbers and lengths | `wire::messages` |
//! | compressed messages and bombs | `wire::frames` |
//! | content types, paths | `wire::paths` |
//! | tokens, long and binary metadata, `hasleader`, client version | `wire::headers` |
//! | zero, negative and malformed deadlines | `wire::headers` |
//! | half-closed streams | `half_closed_streams_behave_like_go_etcd`, `wire::frames` |
//! | thousands of watches, watch churn, endless progress requests | `a_flood_of_watches_uses_bounded_memory`, `watch_churn_uses_bounded_memory`, `unread_watch_responses_use_bounded_memory` |
//! | endless keep-alives, unread snapshots, endless logins | `unread_keep_alive_responses_use_bounded_memory`, `unread_snapshots_use_bounded_memory`, `a_flood_of_logins_does_not_block_authenticated_clients` |
//!
//! Responses must match those of Go etcd 3.5.16 to the same input. If that crashes, or later
//! versions respond differently, the case lists the correct responses.

use e2e::bad_input::messages::{self, Case, Expect};
use e2e::bad_input::raw::send;
use e2e::bad_input::wire;
use e2e::{Member, reference_is_under_test, runtime, server_under_test};

/// How often a case is resent to the reference if its response differs.
const REFERENCE_TRIES: usize = 5;

/// Asserts that the member's original process still serves a put and a get.
async fn assert_serves(member: &Member, pid: u32, after: &str) {
    let api = member.api().await;
    let put = api.put(b"alive", after.as_bytes()).await;
    assert!(put.is_ok(), "no put after {after}: {put:?}");
    let range = api.all_at(0).await.unwrap();
    let alive = range.kvs.iter().find(|kv| kv.key == "alive");
    assert!(alive.is_some_and(|kv| kv.value == after), "no get after {after}");
    assert_eq!(member.server().pid(), pid);
}

fn fits(response: &str, expected: &[String]) -> bool {
    expected.iter().any(|expected| match expected.strip_suffix('*') {
        Some(start) => response.starts_with(start),
        None => response == expected,
    })
}

/// Sends every case to the server under test, and to the reference if that defines the expected
/// response.
async fn compare(cases: Vec<Case>) {
    let program = harness::reference().unwrap().program("etcd");
    let go = Member::started("bad-input-real", program, &[]);
    let tested = Member::started("bad-input", server_under_test(), &[]);
    let pid = tested.server().pid();
    let (mut different, mut compared) = (Vec::new(), 0);
    for case in &cases {
        let tries = if matches!(case.expect, Expect::Same) { REFERENCE_TRIES } else { 0 };
        let mut expected: Vec<String> = match &case.expect {
            Expect::BreaksGo(_) if reference_is_under_test() => continue,
            Expect::Only(responses) | Expect::BreaksGo(responses) => {
                responses.iter().map(|&response| response.to_owned()).collect()
            }
            Expect::Same => vec![send(&go.endpoint(), &case.raw).await],
        };
        let found = send(&tested.endpoint(), &case.raw).await;
        compared += 1;
        // The reference is nondeterministic when it resets the stream after responding: how much of
        // the response is read depends on timing.
        for _ in 0..tries {
            if !fits(&found, &expected) {
                expected.push(send(&go.endpoint(), &case.raw).await);
            }
        }
        if !fits(&found, &expected) {
            different.push(format!("{}: expected {expected:?}, found {found:?}", case.name));
        }
        assert_serves(&tested, pid, &case.name).await;
    }
    println!("{compared} bad requests compared");
    assert!(different.is_empty(), "{} differ:\n{}", different.len(), different.join("\n"));
}

#[test]
fn out_of_range_messages_get_the_expected_response() {
    runtime().block_on(compare(messages::cases()));
}

#[test]
fn malformed_frames_headers_and_paths_get_the_expected_response() {
    runtime().block_on(compare(wire::cases()));
}
