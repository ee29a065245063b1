//! The console's lists, the reports of `Inspect`, and the audit log.

use std::sync::Arc;

use api::{Deployment, Server};
use env::RealClock;
use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::request_op::Request;
use proto::oxetcd::v1;
use service::stream::Boxed;
use service::{Caller, Service};

use crate::auth::with_users;
use crate::fixture::{TestMember, anonymous, range, refusal};
use crate::tenants::caller;

/// Lease 1 has only keys of `ann`, lease 2 has one that she may not read, and lease 3 has none.
async fn with_leases(name: &str) -> TestMember {
    let member = with_users(name).await;
    let root = caller("root");
    for id in 1..=3 {
        member.lease_grant(&root, pb::LeaseGrantRequest { ttl: 3600, id }).await.unwrap();
    }
    for (key, lease) in [("a/1", 1), ("a/2", 1), ("a/3", 2), ("b/1", 2)] {
        let put = pb::PutRequest { key: key.into(), lease, ..Default::default() };
        member.put(&root, put).await.unwrap();
    }
    member
}

#[tokio::test(flavor = "multi_thread")]
async fn console_lists_only_the_leases_and_accounts_of_its_user() {
    let member = with_leases("console-lists").await;
    for (user, leases, users, roles) in [
        ("root", &[1, 2, 3][..], &["ann", "root"][..], &["a", "root"][..]),
        ("ann", &[1], &["ann"], &["a"]),
    ] {
        let (count, listed) = member.visible_leases(&caller(user), i64::MIN, 9).await.unwrap();
        assert_eq!(count, leases.len());
        assert_eq!(Vec::from_iter(listed.iter().map(|lease| lease.id)), leases);

        let (listed_users, listed_roles) = member.accounts(&caller(user)).await.unwrap();
        assert_eq!(Vec::from_iter(listed_users.iter().map(|user| user.name.clone())), users);
        assert_eq!(Vec::from_iter(listed_roles.iter().map(|role| role.name.clone())), roles);
        assert_eq!(listed_users[0].roles, ["a"]);
        assert!(!listed_users[0].options.unwrap().no_password);
        assert!(listed_users.iter().all(|user| user.password.is_empty()));
    }

    let ann = caller("ann");
    let second_page = member.lease_keys(&ann, 1, "a/10".into(), 1).await.unwrap().unwrap();
    assert_eq!(second_page.count, 2);
    assert_eq!(second_page.keys, ["a/2"]);
    assert_eq!(member.members_to_inspect(&caller("root")).await.unwrap()[0].name, "m1");

    let denied = Some(EtcdError::PermissionDenied);
    assert_eq!(refusal(member.lease_keys(&ann, 2, "".into(), 1).await), denied);
    assert_eq!(refusal(member.members_to_inspect(&ann).await), denied);
    assert_eq!(refusal(member.lease_keys(&caller("unknown"), 3, "".into(), 1).await), denied);
    assert!(member.is_auth_enabled());
}

#[tokio::test(flavor = "multi_thread")]
async fn page_of_leases_begins_at_its_id_after_an_earlier_lease_is_revoked() {
    let member = with_leases("console-pages").await;
    let root = caller("root");
    member.lease_revoke(&root, pb::LeaseRevokeRequest { id: 1 }).await.unwrap();

    for (from, ids) in [(1, &[2, 3][..]), (2, &[2, 3]), (3, &[3]), (4, &[])] {
        let (count, listed) = member.visible_leases(&root, from, 9).await.unwrap();
        assert_eq!(count, 2);
        assert_eq!(Vec::from_iter(listed.iter().map(|lease| lease.id)), ids);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_describe_the_stored_state() {
    let member = with_leases("reports").await;
    let root = caller("root");
    let alarm = pb::AlarmMember { member_id: 1, alarm: pb::AlarmType::Corrupt.into() };
    let action = pb::alarm_request::AlarmAction::Activate.into();
    member
        .alarm(&root, pb::AlarmRequest { action, member_id: 1, alarm: alarm.alarm })
        .await
        .unwrap();

    let report = member.report(&root, v1::ReportRequest::default()).await.unwrap();
    assert_eq!(report.header.unwrap().revision, 5);
    assert_eq!(report.status.unwrap().errors, ["memberID:1 alarm:CORRUPT "]);
    assert_eq!(report.members[0].name, "m1");
    assert_eq!(report.alarms, [alarm]);
    assert_eq!(member.health().alarms, ["CORRUPT"]);

    let check = member.self_check(&root, v1::SelfCheckRequest::default()).await.unwrap();
    assert_eq!(check.users, 2);
    assert!(check.has_root_user);

    let space = member.space(&root, v1::SpaceRequest::default()).await.unwrap();
    assert_eq!(space.total.unwrap().keys, 4);
    assert_eq!(space.prefixes[0].prefix, "a/");
    assert_eq!(space.prefixes[0].keys, 3);

    let below = v1::SpaceRequest { prefix: "b/".into(), ..Default::default() };
    assert_eq!(member.space(&root, below).await.unwrap().total.unwrap().keys, 1);

    let refused = member.backup_now(&root, v1::BackupNowRequest::default()).await.unwrap_err();
    assert_eq!(refused.message, "the member runs without --backup-url");
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_has_changes_and_calls_for_root_without_their_secrets() {
    let member = with_users("audit").await;
    member.version_decided().await;
    let log = audit::Log::new(Arc::new(RealClock::new()), "m1", &[]);
    member.node().audit_to(&log);

    let root = caller("root");
    member.put_as(&root, "the-key", "secret").await.unwrap();
    member.range(&root, range("the-key", "")).await.unwrap();
    member.hash(&root, pb::HashRequest {}).await.unwrap();
    let change = pb::AuthUserChangePasswordRequest {
        name: "missing".to_owned(),
        password: "secret".to_owned(),
        ..Default::default()
    };
    member.user_change_password(&root, change).await.unwrap_err();
    let peer_urls = vec!["http://user:secret@127.0.0.1:3".to_owned()];
    member.member_update(&root, pb::MemberUpdateRequest { id: 1, peer_urls }).await.unwrap_err();

    let mut lines = String::new();
    log.take_lines(&mut lines);
    for expected in ["the-key", r#""Hash""#, r#""UserChangePassword""#, "127.0.0.1:3"] {
        assert!(lines.contains(expected), "{expected}: {lines}");
    }
    for unexpected in ["secret", r#""Range""#, r#""denied""#] {
        assert!(!lines.contains(unexpected), "{unexpected}: {lines}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_has_the_executed_branch_of_a_large_read() {
    let member = TestMember::start("audit-large").await;
    for key in ["k1", "k2"] {
        member.set(key, &"v".repeat(300_000)).await;
    }
    let log = audit::Log::new(Arc::new(RealClock::new()), "m1", &["k".to_owned()]);
    member.node().audit_to(&log);

    let list = || vec![pb::RequestOp { request: Some(Request::RequestRange(range("k", "l"))) }];
    for (key, executed, skipped) in [("none", "success", "failure"), ("k1", "failure", "success")] {
        // It holds if the key does not exist.
        let compare = vec![pb::Compare { key: key.into(), ..Default::default() }];
        let txn = pb::TxnRequest { compare, success: list(), failure: list() };
        let reply = member.server.txn(&anonymous(), txn).await.unwrap();
        assert!(matches!(reply, service::Reply::Chunked(_)));

        let mut lines = String::new();
        log.take_lines(&mut lines);
        assert!(lines.contains(executed) && !lines.contains(skipped), "{lines}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_has_the_console_lists_that_overlap_an_audited_prefix() {
    let member = TestMember::start("audit-console").await;
    let log = audit::Log::new(Arc::new(RealClock::new()), "m1", &["/secret/".to_owned()]);

    for (prefix, is_logged) in [("", true), ("/", true), ("/secret/a/", true), ("/open/", false)] {
        let guard = audit::Call::begin(&log, "Console", "", "");
        let visitor = Caller { audit: Some(guard.call().clone()), ..anonymous() };
        member.children(&visitor, prefix.into(), "".into(), 10).await.unwrap();
        guard.finish(audit::Outcome::Ok);

        let mut lines = String::new();
        log.take_lines(&mut lines);
        assert_eq!(lines.contains(r#""list""#), is_logged, "{prefix}: {lines}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_show_a_missing_root_user_and_a_missing_quota() {
    let member = TestMember::with_quota("no-root", apply::Quota::Unlimited).await;
    let user = pb::AuthUserAddRequest { name: "ann".to_owned(), ..Default::default() };
    member.user_add(&anonymous(), user).await.unwrap();

    let check = member.self_check(&anonymous(), Default::default()).await.unwrap();
    assert!(!check.has_root_user);
    assert!(!member.is_auth_enabled());
    assert_eq!(member.status(&anonymous(), pb::StatusRequest {}).await.unwrap().db_size_quota, -1);
}

/// A program with one of everything, whose backup fails.
struct Program;

impl Deployment for Program {
    fn listeners(&self) -> Vec<v1::Listener> {
        vec![Default::default()]
    }

    fn certificates(&self) -> Vec<v1::Certificate> {
        vec![Default::default()]
    }

    fn check(&self, _: &mut v1::SelfCheckResponse) {}

    fn dial_peers(&self) -> Boxed<'_, Vec<v1::Dial>> {
        Box::pin(async { vec![Default::default()] })
    }

    fn authors(&self, _: Vec<i64>) -> Boxed<'_, Result<Vec<v1::Author>, String>> {
        Box::pin(async { Ok(vec![Default::default()]) })
    }

    fn backup(&self) -> Option<v1::Backup> {
        Some(Default::default())
    }

    fn backup_now(&self) -> Option<Boxed<'_, Result<(), String>>> {
        Some(Box::pin(async { Err("the store is down".to_owned()) }))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_include_the_leases_and_the_facts_of_the_program() {
    let member = with_leases("deployment").await;
    let server = Server::clone(&member).with_deployment(Program);
    let root = caller("root");

    let check = server.self_check(&root, Default::default()).await.unwrap();
    let leases = check.leases.unwrap();
    assert_eq!((leases.count, leases.bytes), (3, 87));
    assert_eq!((leases.keyless_count, leases.keyless_bytes), (1, 29));
    assert_eq!(leases.clients[0].name, "user root from the member's host");
    assert_eq!((leases.clients[0].count, leases.clients[0].latest_id), (1, 3));
    assert_eq!(check.trial.unwrap().dials.len(), 1);

    let report = server.report(&root, Default::default()).await.unwrap();
    assert_eq!(report.listeners.len(), 1);
    assert_eq!(report.certificates.len(), 1);

    let authors = server.authors(&root, v1::AuthorsRequest { revisions: vec![2] }).await.unwrap();
    assert_eq!(authors.authors.len(), 1);

    assert!(server.backup_status(&root, Default::default()).await.unwrap().backup.is_some());
    let failed = server.backup_now(&root, Default::default()).await.unwrap_err();
    assert_eq!(failed.message, "backup failed: the store is down");
}
