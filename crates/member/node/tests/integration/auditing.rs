//! What the audit log learns from apply, and of the member's own proposals.

use std::sync::Arc;

use auth::Identity;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{self as pb, AlarmType, InternalRaftRequest as Request};
use service::Caller;
use simenv::SimClock;

use crate::support::stepped::{COMMITTING, SteppedMember};

async fn audited_member() -> (SteppedMember, Arc<audit::Log>) {
    let member = SteppedMember::start().await;
    let log = audit::Log::new(Arc::new(SimClock::new()), "m1", &[]);
    member.node().audit_to(&log);
    (member, log)
}

fn take_lines(log: &audit::Log) -> String {
    let mut lines = String::new();
    log.take_lines(&mut lines);
    lines
}

fn grant() -> Request {
    Request { lease_grant: Some(pb::LeaseGrantRequest { id: 7, ttl: 1 }), ..Request::default() }
}

#[tokio::test]
async fn result_is_logged_although_the_client_has_left() {
    let (mut member, log) = audited_member().await;
    let put = pb::PutRequest { key: "leased".into(), lease: 7, ..Default::default() };
    let revoke =
        Request { lease_revoke: Some(pb::LeaseRevokeRequest { id: 7 }), ..Request::default() };

    for (request, expected) in [
        (grant(), r#""lease":"#),
        (Request { put: Some(put), ..Request::default() }, r#""revision":2"#),
        (revoke.clone(), r#""key":"leased""#),
        (revoke, "lease not found"),
        (
            Request { auth_role_get: Some(Default::default()), ..Request::default() },
            "the client left",
        ),
    ] {
        let guard = audit::Call::begin(&log, "Method", "", "");
        guard.call().describe(|fields| _ = fields.logged(true));
        let mut caller = Caller::default();
        caller.audit.replace(guard.call().clone());

        let node = member.node();
        let client =
            tokio::spawn(
                async move { node.propose_for(&caller, Identity::default(), request).await },
            );
        member.run(2, &COMMITTING).await;
        client.abort();
        assert!(client.await.is_err());
        drop(guard);

        member.settle().await;
        let lines = take_lines(&log);
        assert!(lines.contains(expected), "{expected} is not in {lines}");
    }
}

#[tokio::test]
async fn members_own_changes_are_logged() {
    let (mut member, log) = audited_member().await;
    member.apply(grant()).await.unwrap();
    member.run(200, &node::stepped::Worker::ALL).await;
    assert!(take_lines(&log).contains("LeaseExpire"));

    for (action, lines) in [(AlarmAction::Get, 0), (AlarmAction::Activate, 1)] {
        let alarm = pb::AlarmRequest {
            action: action.into(),
            member_id: 1,
            alarm: AlarmType::Nospace.into(),
        };
        member.apply(Request { alarm: Some(alarm), ..Request::default() }).await.unwrap();
        assert_eq!(take_lines(&log).lines().count(), lines, "{action:?}");
    }
}
