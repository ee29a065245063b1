//! The hints for the errors that new users meet first. Each is logged once, and names its setting.

use e2e::Member;
use e2e::gateway_client::{base64, enable_auth, post};
use harness::{LogLine, http_get, poll};
use serde_json::json;

use crate::operations::oxetcd;

/// The lines whose hint names `setting`, once the log has all lines of the requests so far.
fn hints(member: &mut Member, setting: &str) -> Vec<LogLine> {
    let path = member.options.log.clone();
    member.terminate();
    let names_setting = |line: &LogLine| line.fields["hint"].to_string().contains(setting);
    harness::read_log(&path).into_iter().filter(names_setting).collect()
}

#[test]
fn member_that_listens_only_on_loopback_says_so() {
    let mut member = Member::started("hint-loopback", oxetcd(), &[]);
    assert_eq!(hints(&mut member, "--listen-client-urls").len(), 1);
}

#[test]
fn request_for_the_disabled_v2_api_gets_one_hint() {
    for (flags, status, count) in [(&[][..], 404, 1), (&["--enable-v2"][..], 200, 0)] {
        let mut member = Member::started("hint-v2", oxetcd(), flags);
        for _ in 0..2 {
            poll::until("Go's status", || {
                http_get(member.client_port(), "/v2/machines").unwrap().status == status
            });
        }
        assert_eq!(hints(&mut member, "--enable-v2").len(), count);
    }
}

#[test]
fn transaction_with_too_many_operations_gets_one_hint() {
    // The largest is refused before it is decoded.
    for (operations, count) in [(128, 0), (129, 1), (5000, 1)] {
        let mut member = Member::started("hint-txn", oxetcd(), &[]);
        let get = json!({ "request_range": { "key": base64("k") } });
        let txn = json!({ "success": vec![get; operations] }).to_string();
        for _ in 0..2 {
            let (_, response) = post(&member, "/v3/kv/txn", &[], &txn);
            let is_refused =
                response["message"] == "etcdserver: too many operations in txn request";
            assert_eq!(is_refused, count == 1, "{response}");
        }
        assert_eq!(hints(&mut member, "--max-txn-ops").len(), count);
    }
}

#[test]
fn invalid_token_gets_one_hint() {
    let mut member = Member::started("hint-token", oxetcd(), &["--bcrypt-cost=4"]);
    enable_auth(&member, "password");

    let range = json!({ "key": base64("k") }).to_string();
    for _ in 0..2 {
        let (_, response) = post(&member, "/v3/kv/range", &["Authorization: expired.1"], &range);
        assert_eq!(response["message"], "etcdserver: invalid auth token");
    }
    assert_eq!(hints(&mut member, "--auth-token-ttl").len(), 1);
}
