//! The audit log's lines for every RPC, over gRPC and the JSON gateway.

use harness::poll;
use serde_json::Value;

use super::fixture::Tokens;
use super::grpc;
use super::identity::{Identity, ROOT_CERTIFICATE, Token};
use super::rpcs::{Matrix, Transport};
use super::table::{RPCS, Row};

/// The only RPCs whose permitted calls have no line, unless they change something.
const ROUTINE: &str = "Lease/LeaseKeepAlive Lease/LeaseTimeToLive Lease/LeaseLeases \
    Cluster/MemberList Maintenance/Alarm Maintenance/Status Auth/AuthStatus KV/Txn \
    Inspect/RevisionTimes Health/Check Health/List Health/Watch";

const fn with(token: Token) -> Identity {
    Identity { token, common_name: None, is_via_go_gateway: false }
}

/// The audit log's new lines, up to that of a call which is made now.
async fn new_lines(matrix: &mut Matrix, offset: &mut usize) -> Vec<Value> {
    let fence = format!("fence-{offset}");
    let request = format!(r#"{{"role":"{fence}"}}"#);
    matrix.fixture.call(ROOT_CERTIFICATE, ("Auth/RoleGet", &request)).await.unwrap_err();
    // A search flushes the log.
    matrix.as_root(&[("Inspect/Authors", r#"{"revisions":[1]}"#)]).await;
    let (text, end) = poll::until("the fence is logged", || {
        let text = matrix.fixture.audit_log();
        let end = text[..text.rfind(&fence)?].rfind('\n')?;
        Some((text, end))
    });
    // The last fence and its flush come first.
    let lines = text[std::mem::replace(offset, end + 1)..end].lines().skip(2);
    lines.map(|line| serde_json::from_str(line).unwrap()).collect()
}

async fn check(
    matrix: &mut Matrix,
    offset: &mut usize,
    row: &Row,
    (identity, transport): (Identity, Transport),
) {
    let (method, request) = (row.call.0, matrix.fixture.expand(row.call.1).await);
    matrix.fixture.token(identity.token).await;
    new_lines(matrix, offset).await;
    let _ = matrix.send(identity, (method, &request), transport).await;
    let mut lines = new_lines(matrix, offset).await;
    let name = method.split_once('/').unwrap().1;
    lines.retain(|line| line["method"] == name || line["via"] == name);
    let context = format!("{:?} {identity:?} {transport:?}: {lines:?}", row.call);
    let result = match row.error {
        _ if identity.refusal(row.rule).is_some() => "denied",
        _ if !row.is_write && ROUTINE.split(' ').any(|it| it == method) => {
            return assert!(lines.is_empty(), "{context}");
        }
        Some("authentication failed") => "denied",
        Some(_) => "failed",
        None => "ok",
    };
    assert!(lines.iter().filter(|line| line["method"] == name).count() <= 1, "{context}");
    let line = lines.iter().rfind(|line| line["result"] == result).expect(&context);
    assert!(line["address"].as_str().unwrap().starts_with("127."), "{context}");
    assert_eq!(line["certificate"].as_str(), identity.common_name, "{context}");
    let user = match identity.token {
        _ if name == "Authenticate" => (result == "ok").then_some("alice"),
        Token::Of(user) => Some(user),
        _ => identity.common_name,
    };
    assert_eq!(line["user"].as_str(), user, "{context}");
}

/// `every_rpc_has_a_row` keeps the table complete.
#[tokio::test]
async fn every_rpc_is_audited() {
    let (mut matrix, mut offset) = (Matrix::start(Tokens::Simple).await, 0);
    let stranger = Identity { common_name: Some("stranger"), ..ROOT_CERTIFICATE };
    for row in RPCS {
        let mut calls = Vec::from(
            [with(Token::Garbage), stranger, ROOT_CERTIFICATE].map(|it| (it, Transport::Grpc)),
        );
        let mut routes = json_gateway::ROUTES.iter();
        let route = routes.find(|route| grpc::short_name(&route.descriptor()) == row.call.0);
        calls.extend(route.map(|it| (with(Token::Of("root")), Transport::Gateway(it.path))));
        for call in calls {
            matrix.as_root(row.setup).await;
            check(&mut matrix, &mut offset, row, call).await;
            matrix.as_root(row.cleanup).await;
        }
    }
    matrix.fixture.assert_no_secret_leaked("");
}
