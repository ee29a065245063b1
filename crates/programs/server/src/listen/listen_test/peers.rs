//! Every peer route against the callers that the peer listener accepts.

use harness::Port;
use peer_api::{CLUSTER_ID_HEADER, Method, RULES, Rule};
use tls::Protocol::Http1;

use super::http_client::{Client, Request};
use super::site::{ALLOWED_HOST, Listener, Security, Site, accepted_profile};

/// The routes for any caller. All others are only for members.
const OPEN: [&str; 10] = [
    "/downgrade/enabled",
    "/leases",
    "/leases/internal",
    "/members",
    "/members/hashkv",
    "/members/history",
    "/members/join",
    "/members/promote/",
    "/members/status",
    "/version",
];
/// The one route whose check also covers a connection's later requests.
const POLLED: &str = "/members/digest";

/// The routes that serve a member of another cluster.
const FOR_ANY_CLUSTER: [&str; 6] = [
    "/downgrade/enabled",
    "/members",
    "/members/copies/",
    "/members/join",
    "/members/promote/",
    "/version",
];

fn request(rule: &Rule) -> Request {
    let method = if rule.method == Method::Get { "GET" } else { "POST" };
    Request::new(method, rule.path, "")
}

async fn assert_admitted_to(client: &mut Client, is_expected: &dyn Fn(&str) -> bool, case: &str) {
    for rule in RULES {
        let is_admitted = client.status(&request(rule)).await != 403;
        let expected = OPEN.contains(&rule.path) || is_expected(rule.path);
        assert_eq!(is_admitted, expected, "{case}: {}", rule.path);
    }
}

/// Returns the ID of a new learner that never starts.
async fn add_learner(site: &Site, host: &str, port: &Port) -> String {
    let body = format!(r#"{{"peerURLs":["http://{host}:{}"],"isLearner":true}}"#, port.number());
    site.call("/v3/cluster/member/add", &body).await.field("ID").to_owned()
}

#[tokio::test]
async fn repair_routes_serve_only_current_members() {
    let site = Site::with_one_member(Security::TrustedCa).await;
    // The caller's address is 127.0.0.1, like that of the serving member.
    for (learner_host, certified_hosts, is_member) in [
        ("127.0.0.1", &[][..], true),
        (ALLOWED_HOST, &["127.0.0.1", ALLOWED_HOST], true),
        (ALLOWED_HOST, &["127.0.0.1"], false),
        (ALLOWED_HOST, &[], false),
    ] {
        let case = format!("a learner at {learner_host}, a certificate for {certified_hosts:?}");
        let profile = accepted_profile().hosts(certified_hosts);
        let certificate = site.peer_ca.issue("caller", &profile).unwrap();
        let connect = || site.tls_client(Listener::Peer, Http1, Some(&certificate));
        let mut client = connect();
        assert_admitted_to(&mut client, &|_| false, &case).await;

        // Within one second, the same URL would get the ID of the removed learner.
        let port = Port::take().unwrap();
        let id = add_learner(&site, learner_host, &port).await;
        assert_admitted_to(&mut client, &|_| is_member, &case).await;

        site.call("/v3/cluster/member/remove", &format!(r#"{{"ID":"{id}"}}"#)).await;
        assert_admitted_to(&mut connect(), &|_| false, &case).await;
        if is_member {
            assert_admitted_to(&mut client, &|path| path == POLLED, &case).await;
        }
    }
}

#[tokio::test]
async fn peer_routes_refuse_another_cluster_another_method_and_a_large_body() {
    let port = Port::take().unwrap();
    let site = Site::with_one_member(Security::Plain).await;
    add_learner(&site, "127.0.0.1", &port).await;
    let mut client = site.client(Listener::Peer, Http1);

    for rule in RULES {
        let status = client.status(&request(rule).with(CLUSTER_ID_HEADER, "1")).await;
        assert_eq!(status != 412, FOR_ANY_CLUSTER.contains(&rule.path), "{}", rule.path);
        assert_eq!(client.status(&Request::new("PUT", rule.path, "")).await, 405, "{}", rule.path);
    }
    // A repair sends no cluster ID if the member has lost it.
    assert_eq!(client.status(&Request::new("POST", "/members/status", "")).await, 200);

    let large = Request::new("POST", "/leases", &"x".repeat((64 << 10) + 1));
    assert_eq!(client.status(&large).await, 413);
}

#[tokio::test]
async fn promotion_on_the_peer_listener_needs_the_token_of_an_administrator() {
    let site = Site::with_one_member(Security::ClientCertAuth).await;
    site.call("/v3/auth/user/add", r#"{"name":"ann","password":"pw"}"#).await;
    site.enable_auth().await;
    let mut client = site.client(Listener::Peer, Http1);

    // As in Go, a refusal has status 500. The member to promote does not exist.
    for (token, status) in [
        (None, 500),
        (Some("forged".to_owned()), 500),
        (Some(site.token("ann").await), 500),
        (Some(site.token("root").await), 404),
    ] {
        let mut request = Request::new("POST", "/members/promote/1", "");
        if let Some(token) = token {
            request = request.with("authorization", &token);
        }
        assert_eq!(client.status(&request).await, status, "{request:?}");
    }
}
