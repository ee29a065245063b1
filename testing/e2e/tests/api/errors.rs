//! Triggers every error that a single member can return, on the server under test and on Go etcd
//! 3.5.16. On both, the code and message must match `proto`'s error table.

use std::collections::BTreeSet;
use std::path::PathBuf;

use e2e::errors::{self, CallResult, Since};
use e2e::{Member, reference_is_under_test, runtime, server_under_test};
use harness::poll;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{LeaseGrantRequest, MemberAddRequest, StatusRequest};
use tonic::Code;

/// Errors that no call to a single member triggers reliably, and why.
const NOT_TRIGGERED: &[(EtcdError, &str)] = &[
    (EtcdError::RangeStreamAdapter, "Go's gRPC proxy only"),
    (EtcdError::RangeStreamProxy, "Go's gRPC proxy only"),
    (EtcdError::ClientClosing, "Go's gRPC proxy only"),
    (EtcdError::NotPrimaryLessor, "leadership lost in the middle of a call"),
    (EtcdError::WatchCanceled, "a lock's watch that is canceled"),
    (EtcdError::MemberExist, "two members with the same id"),
    (EtcdError::ClusterIdMismatch, "peer listener only"),
    (EtcdError::TooManyRequests, "an overload"),
    (EtcdError::AuthOldRevision, "users changed in the middle of a call"),
    (EtcdError::NoLeader, "no leader"),
    (EtcdError::NotLeader, "another leader"),
    (EtcdError::LeaderChanged, "another leader"),
    (EtcdError::NotCapable, "a cluster of etcd 2"),
    (EtcdError::Stopped, "a shutdown during a call"),
    (EtcdError::Timeout, "a disk that hangs"),
    (EtcdError::TimeoutDueToLeaderFail, "another leader"),
    (EtcdError::TimeoutDueToConnectionLost, "another leader"),
    (EtcdError::TimeoutWaitAppliedIndex, "a disk that hangs"),
    (EtcdError::TimeoutLeaderTransfer, "a member that does not take over"),
    (EtcdError::Unhealthy, "a member that is down"),
    (EtcdError::NotSupportedForLearner, "a learner"),
    (EtcdError::NoInflightDowngrade, "kept from the caller since 3.6"),
    (EtcdError::UnknownMethod, "no request of any client"),
    (EtcdError::ClusterVersionUnavailable, "a cluster that is still bootstrapping"),
    (EtcdError::Canceled, "replaced by the client's own message"),
    (EtcdError::DeadlineExceeded, "replaced by the client's own message"),
    (EtcdError::ContextCanceled, "a client that cancels gets no response"),
    (EtcdError::ContextDeadlineExceeded, "the client's own deadline"),
];

fn mismatch(result: &CallResult) -> Option<String> {
    let expected = (result.code, result.error.text().to_owned());
    (result.found.as_ref() != Some(&expected))
        .then(|| format!("{}: expected {expected:?}, found {:?}", result.call, result.found))
}

#[test]
fn every_error_has_its_code_and_text() {
    runtime().block_on(async {
        let arguments = ["--max-request-bytes=100000"];
        let tested = Member::started("errors", server_under_test(), &arguments);
        let program = harness::reference().unwrap().program("etcd");
        let go = Member::started("errors-real", program, &arguments);
        for member in [&tested, &go] {
            e2e::clusters::wait_for_any_version(member.client_port());
        }
        let (endpoint, go_endpoint) = (tested.endpoint(), go.endpoint());
        let (found, expected) =
            tokio::join!(errors::trigger_all(&endpoint), errors::trigger_all(&go_endpoint));

        let of_go = expected.iter().filter(|result| result.since == Since::Always);
        let wrong: Vec<String> = of_go.filter_map(mismatch).collect();
        assert!(wrong.is_empty(), "Go etcd responds differently:\n{}", wrong.join("\n"));
        let is_go = reference_is_under_test();
        let of_tested = found.iter().filter(|result| !is_go || result.since == Since::Always);
        let wrong: Vec<String> = of_tested.filter_map(mismatch).collect();
        assert!(wrong.is_empty(), "{} differ:\n{}", wrong.len(), wrong.join("\n"));

        let triggered: BTreeSet<&str> = found.iter().map(|result| result.error.text()).collect();
        let is_exempt = |error| NOT_TRIGGERED.iter().any(|(other, _)| *other == error);
        for error in EtcdError::ALL.iter().filter(|_| !is_go) {
            let is_triggered = triggered.contains(error.text());
            assert!(is_triggered != is_exempt(*error), "{error}: triggered {is_triggered}");
        }
        println!("{} errors, {} calls compared", triggered.len(), found.len());
    });
}

/// The errors for a put and a lease grant on a member that has lost its quorum and its leader.
async fn without_a_leader(program: PathBuf) -> [(Code, String); 2] {
    let member = Member::started("leaderless", program, &[]);
    let api = member.api().await;
    let nowhere = MemberAddRequest {
        peer_urls: vec!["http://127.0.0.1:9".to_owned()],
        ..MemberAddRequest::default()
    };
    api.cluster.clone().member_add(nowhere).await.unwrap();
    let status = async || api.maintenance.clone().status(StatusRequest {}).await.unwrap();
    poll::until_async("the leader steps down", async || status().await.get_ref().leader == 0).await;
    let put = async { api.put(b"a", b"b").await.map(drop) };
    let grant = LeaseGrantRequest { ttl: 60, ..LeaseGrantRequest::default() };
    let grant = async { api.lease.clone().lease_grant(grant).await.map(drop) };
    let (put, grant) = tokio::join!(put, grant);
    [put, grant].map(|result| {
        let status = result.unwrap_err();
        (status.code(), status.message().to_owned())
    })
}

#[test]
fn a_write_without_a_leader_fails_with_deadline_exceeded() {
    runtime().block_on(async {
        let go = harness::reference().unwrap().program("etcd");
        let (found, expected) =
            tokio::join!(without_a_leader(server_under_test()), without_a_leader(go));
        assert_eq!(found, expected);
        assert_eq!(found[0], (Code::DeadlineExceeded, "context deadline exceeded".to_owned()));
    });
}
