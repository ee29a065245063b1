//! The credentials that only a transport sees: certificates, console sessions and v2 passwords.
//! The tests of `api` have the table for tokens.

use service::Method;
use tls::Protocol::{Http1, Http2};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::http_client::{Client, Request};
use super::site::{CLIENT, Security, Site, accepted_profile};

const DOWNLOAD: &str = "/ui/download?key=key";
/// Both users have the password `pw`.
const V2_ROOT: &str = "Basic cm9vdDpwdw==";
const V2_ANN: &str = "Basic YW5uOnB3";

async fn reads_secret(client: &mut Client, request: &Request) -> bool {
    client.send(request).await.unwrap().body.contains("secret")
}

async fn call_v2_as_root(site: &Site, method: &'static str, path: &str, body: &str) {
    let request = Request::new(method, path, body).with("authorization", V2_ROOT);
    site.plain_client().succeed(&request).await;
}

/// Like [`Site::enable_auth`]. Guests have no permissions.
async fn enable_v2_auth(site: &Site) {
    for (path, body) in [
        ("/v2/keys/key?value=secret", ""),
        ("/v2/auth/users/root", r#"{"user":"root","password":"pw"}"#),
        ("/v2/auth/roles/guest", r#"{"role":"guest"}"#),
        ("/v2/auth/enable", ""),
    ] {
        call_v2_as_root(site, "PUT", path, body).await;
    }
}

#[tokio::test]
async fn certificate_names_a_user_only_with_client_cert_auth_and_no_proxy() {
    let requests =
        [Request::grpc(Method::Range.path()), Request::get("/v2/keys/key"), Request::get(DOWNLOAD)];

    for security in [Security::Tls, Security::TrustedCa, Security::ClientCertAuth] {
        let site = Site::with_one_member(security).await;
        site.enable_auth().await;
        enable_v2_auth(&site).await;
        let mut root = site.client(CLIENT, Http2);

        // Whether each of the requests keeps the certificate's user.
        for (header, keeps_user) in [
            ("x-request-id", [true; 3]),
            ("forwarded", [false; 3]),
            ("via", [false; 3]),
            ("x-real-ip", [false; 3]),
            ("x-forwarded-for", [false; 3]),
            ("x-forwarded-host", [false; 3]),
            ("x-forwarded-proto", [true, false, false]),
            ("grpcgateway-accept", [false; 3]),
        ] {
            for (request, keeps_user) in requests.iter().zip(keeps_user) {
                let request = request.clone().with(header, "a");
                let expected = keeps_user && security == Security::ClientCertAuth;
                let is_served = reads_secret(&mut root, &request).await;
                assert_eq!(is_served, expected, "{security:?} {request:?}");
            }
        }

        let json = Request::new("POST", "/v3/kv/range", r#"{"key":"a2V5"}"#);
        let response = root.send(&json).await.unwrap();
        let error = match security {
            Security::ClientCertAuth => "CommonName of client",
            _ => "user name is empty",
        };
        assert!(response.body.contains(error), "{security:?} {response:?}");
    }
}

#[tokio::test]
async fn console_session_loses_its_access_with_its_user_or_its_login() {
    for (path, body, keeps_access) in [
        ("/v3/auth/role/add", r#"{"name":"unrelated"}"#, true),
        ("/v3/auth/user/revoke", r#"{"name":"ann","role":"root"}"#, false),
        ("/v3/auth/user/changepw", r#"{"name":"ann","password":"new"}"#, false),
        ("/v3/auth/user/delete", r#"{"name":"ann"}"#, false),
        ("/ui/logout", "", false),
    ] {
        let site = Site::with_one_member(Security::Plain).await;
        site.call("/v3/auth/user/add", r#"{"name":"ann","password":"pw"}"#).await;
        site.call("/v3/auth/user/grant", r#"{"user":"ann","role":"root"}"#).await;
        site.enable_auth().await;

        let mut client = site.plain_client();
        let login = Request::new("POST", "/ui/login", "name=ann&password=pw");
        let response = client.send(&login).await.unwrap();
        let (cookie, _) = response.headers["set-cookie"].to_str().unwrap().split_once(';').unwrap();
        let download = Request::get(DOWNLOAD).with("cookie", cookie);
        assert!(reads_secret(&mut client, &download).await);

        let loss = Request::new("POST", path, body)
            .with("authorization", &site.token("root").await)
            .with("cookie", cookie);
        assert!(client.status(&loss).await < 400, "{path}");
        assert_eq!(reads_secret(&mut client, &download).await, keeps_access, "{path}");
    }
}

#[tokio::test]
async fn v2_password_certificate_and_wait_lose_their_access() {
    const USER: &str = "/v2/auth/users/ann";
    const ROLE: &str = "/v2/auth/roles/reader";

    let site = Site::with_one_member(Security::ClientCertAuth).await;
    enable_v2_auth(&site).await;

    // Whether the password, the certificate and an open wait still read the key.
    for (method, path, body, expected) in [
        ("PUT", "/v2/auth/roles/unrelated", r#"{"role":"unrelated"}"#, [true; 3]),
        ("PUT", ROLE, r#"{"role":"reader","revoke":{"kv":{"read":["/key"]}}}"#, [false; 3]),
        ("DELETE", ROLE, "", [false; 3]),
        ("PUT", USER, r#"{"user":"ann","revoke":["reader"]}"#, [false; 3]),
        ("PUT", USER, r#"{"user":"ann","password":"new"}"#, [false, true, true]),
        ("DELETE", USER, "", [false; 3]),
    ] {
        let role = r#"{"role":"reader","permissions":{"kv":{"read":["/key"]}}}"#;
        let user = r#"{"user":"ann","password":"pw","roles":["reader"]}"#;
        call_v2_as_root(&site, "PUT", ROLE, role).await;
        call_v2_as_root(&site, "PUT", USER, user).await;

        let mut profile = accepted_profile();
        profile.common_name = "ann".to_owned();
        let certificate = site.client_ca.issue("ann", &profile).unwrap();
        let mut client = site.tls_client(CLIENT, Http1, Some(&certificate));
        let by_certificate = Request::get("/v2/keys/key");
        let by_password = by_certificate.clone().with("authorization", V2_ANN);
        assert!(reads_secret(&mut client, &by_password).await);
        assert!(reads_secret(&mut client, &by_certificate).await);
        for forbidden in [USER, "/v2/keys/key"] {
            assert_eq!(client.status(&Request::new("DELETE", forbidden, "")).await, 401);
        }

        let mut waiter = site.plain_client();
        let wait = Request::get("/v2/keys/key?wait=true").with("authorization", V2_ANN);
        let wait = waiter.start(&wait).await.unwrap();

        call_v2_as_root(&site, method, path, body).await;
        call_v2_as_root(&site, "PUT", "/v2/keys/key?value=secret", "").await;

        let reads = [
            reads_secret(&mut client, &by_password).await,
            reads_secret(&mut client, &by_certificate).await,
            wait.finish().await.unwrap().body.contains("secret"),
        ];
        assert_eq!(reads, expected, "{method} {path} {body}");

        for remaining in [USER, ROLE] {
            if method != "DELETE" || path != remaining {
                call_v2_as_root(&site, "DELETE", remaining, "").await;
            }
        }
    }
}

#[tokio::test]
async fn grpc_path_without_a_slash_still_needs_a_token() {
    let site = Site::with_one_member(Security::Plain).await;
    site.enable_auth().await;

    let mut headers = vec![
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "etcdserverpb.Cluster/MemberList"),
        ("content-type", "application/grpc"),
    ];
    assert!(!returns_message(site.port(CLIENT), &headers).await);

    let token = site.token("root").await;
    headers.push(("token", &token));
    assert!(returns_message(site.port(CLIENT), &headers).await);
}

/// Calls an RPC with an empty message. Writes the frames itself, because `h2` corrects a path.
async fn returns_message(port: u16, headers: &[(&str, &str)]) -> bool {
    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    const END_STREAM: u8 = 1;
    const END_HEADERS: u8 = 4;

    let frame = |kind, flags, stream, payload: &[u8]| {
        let length = u8::try_from(payload.len()).unwrap();
        [&[0, 0, length, kind, flags, 0, 0, 0, stream], payload].concat()
    };
    let mut block = Vec::new();
    for (name, value) in headers {
        // A literal field without indexing.
        block.push(0);
        for text in [name, value] {
            block.push(text.len() as u8);
            block.extend(text.bytes());
        }
    }
    let request = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(SETTINGS, 0, 0, &[]),
        frame(HEADERS, END_HEADERS, 1, &block),
        frame(DATA, END_STREAM, 1, &[0; 5]),
    ];
    let mut socket = dial::connect("127.0.0.1", port).await.unwrap();
    socket.write_all(&request.concat()).await.unwrap();

    loop {
        let mut head = [0; 9];
        socket.read_exact(&mut head).await.unwrap();
        let [_, high, low, kind, flags, .., stream] = head;
        let mut payload = vec![0; u16::from_be_bytes([high, low]).into()];
        socket.read_exact(&mut payload).await.unwrap();

        let starts_response = kind == HEADERS && flags & END_STREAM == 0;
        if stream == 1 && !starts_response {
            return kind == DATA;
        }
    }
}
