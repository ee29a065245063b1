//! Users named by a client certificate, over gRPC and the JSON gateway.

use harness::Server;
use harness::pki::{Profile, Usage, encode_pem};

use super::listeners::PUT;
use super::support::forge::Chain;
use super::support::member::Member;
use super::support::raw::RawClient;
use super::support::{Pki, assert_contains};

/// Starts `member` and enables auth with two users: `root`, and `alice` without permissions.
fn start_with_auth(pki: &Pki, member: &Member) -> Server {
    let server = member.start();
    for command in ["user add root:pw", "user add alice --no-password", "auth enable"] {
        let finished = member.etcdctl(pki, "client", command);
        assert_eq!(finished.code, 0, "{command}: {}", finished.err());
    }
    server
}

#[test]
fn common_name_is_the_user_unless_a_token_is_sent() {
    let pki = Pki::new();
    for (file, name) in [("root", "root"), ("unknown", "unknown"), ("nameless", "")] {
        pki.issue(file, &Profile::client(name));
    }
    let mut chain = Chain::new(0);
    chain.remove_intermediates();
    (chain.leaf().version, chain.leaf().name) = (1, (12, b"root".to_vec()));
    let (version_1, trusted) = chain.build();
    pki.write("v1.crt", encode_pem("CERTIFICATE", &version_1.chain[0]));
    pki.write("v1.key", encode_pem("PRIVATE KEY", &version_1.key));
    pki.write("ca.crt", pki.read("ca.crt") + &trusted);
    let member = Member::new(&pki).flag("--client-cert-auth").flag("--bcrypt-cost=4");
    let _server = start_with_auth(&pki, &member);
    for (identity, command) in
        [("root", "put k v"), ("v1", "put k v"), ("client", "--user=root:pw put k v")]
    {
        assert_eq!(member.etcdctl(&pki, identity, command).out(), "OK\n", "{identity}");
    }
    for identity in ["client", "unknown", "nameless"] {
        assert_contains(&member.etcdctl(&pki, identity, "put k v").err(), "permission denied");
    }
}

#[tokio::test]
async fn ca_file_alone_requires_a_certificate_but_names_no_user() {
    let pki = Pki::new();
    pki.issue("root", &Profile::client("root"));
    let member = Member::new(&pki).flag("--bcrypt-cost=4");
    let _server = start_with_auth(&pki, &member);
    let error = RawClient::anonymous().request(member.port(), "/version", "").await.unwrap_err();
    assert_eq!(tls::describe(&error).unwrap(), "remote error: tls: certificate required");
    assert_contains(&member.etcdctl(&pki, "root", "put k v").err(), "user name is empty");
}

#[tokio::test]
async fn gateway_works_with_a_server_only_certificate_and_refuses_common_names_under_auth() {
    let pki = Pki::new();
    pki.issue("server", &Profile::loopback("server").usage(Usage::Server));
    let root = RawClient::of(&pki.ca.issue("root", &Profile::client("root")).unwrap());
    let nameless = RawClient::of(&pki.ca.issue("nameless", &Profile::client("")).unwrap());
    let member = Member::new(&pki).flag("--client-cert-auth").flag("--bcrypt-cost=4");
    let server = member.start();
    assert_eq!(root.request(member.port(), "/v3/kv/put", PUT).await.unwrap().status, 200);
    server.terminate().unwrap();

    let _server = start_with_auth(&pki, &member);
    let response = root.request(member.port(), "/v3/kv/put", PUT).await.unwrap();
    assert_eq!(response.status, 400);
    assert_contains(&response.body, "CommonName of client sending a request against gateway");
    let login = r#"{"name":"root","password":"pw"}"#;
    let response = nameless.request(member.port(), "/v3/auth/authenticate", login).await.unwrap();
    assert_contains(&response.body, "\"token\"");
}

/// Go's gateway calls its own server with the server's certificate. Up to 3.7.5, that certificate
/// names the user unless the request has an `Accept` header, which `RawClient` never sends.
#[tokio::test]
async fn gateway_request_without_accept_is_not_the_user_of_the_server_certificate() {
    let pki = Pki::new();
    pki.issue("server", &Profile::loopback("root"));
    let nameless = RawClient::of(&pki.ca.issue("nameless", &Profile::client("")).unwrap());
    let member = Member::new(&pki).flag("--client-cert-auth").flag("--bcrypt-cost=4");
    let _server = start_with_auth(&pki, &member);
    assert_eq!(member.etcdctl(&pki, "server", "put k v").out(), "OK\n");

    for (path, body) in [("/v3/kv/range", r#"{"key":"aw=="}"#), ("/v3/kv/put", PUT)] {
        let response = nameless.request(member.port(), path, body).await.unwrap();
        assert_eq!(response.status, 400, "{path}");
        assert_contains(&response.body, "user name is empty");
    }
}
