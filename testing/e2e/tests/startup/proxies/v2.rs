//! The v2 proxy: its responses beside Go's, its data directory, TLS, and the discovery fallback.

use std::fs;
use std::path::Path;

use e2e::http_client::{HttpClient, connector};
use e2e::{runtime, server_under_test};
use harness::pki::{Ca, Profile};
use harness::{Folder, Port, poll, reference};
use http_body_util::BodyExt;

use super::{Process, address, ports};

const LISTENING: &str = "v2 proxy started listening on client requests";
const SERVING: &str = "serving client traffic";

/// The flags of a member, except those that name its cluster.
fn member_flags(name: &str, scheme: &str, [client, peer]: &[Port; 2]) -> String {
    let [client, peer] = [client, peer].map(|port| format!("{scheme}://{}", address(port)));
    format!(
        "--name={name} --data-dir={name} --listen-client-urls={client} --listen-peer-urls={peer} \
         --advertise-client-urls={client} --initial-advertise-peer-urls={peer} --unsafe-no-fsync"
    )
}

/// Starts a single Go member that serves the v2 API.
fn go_member(folder: &Path, ports: &[Port; 2]) -> Process {
    let line = format!("{} --enable-v2", member_flags("go", "http", ports));
    let member = Process::spawn(&reference().unwrap().program("etcd"), folder, "go", &line);
    member.wait_for_log(SERVING);
    e2e::clusters::wait_for_any_version(ports[0].number());
    member
}

/// Starts a proxy whose data directory is `name`.
fn proxy(program: &Path, folder: &Path, name: &str, listen: &Port, flags: &str) -> Process {
    let line = format!("--data-dir={name} --listen-client-urls={} {flags}", listen.url());
    let proxy = Process::spawn(program, folder, name, &line);
    proxy.wait_for_log(LISTENING);
    proxy
}

fn client(port: &Port) -> HttpClient {
    let headers = vec![("content-type", "application/x-www-form-urlencoded".to_owned())];
    HttpClient { headers, ..HttpClient::new(address(port), None) }
}

/// Sends `METHOD path [body]`, and returns the status, the allowed origin and the body.
fn send(client: &HttpClient, request: &str) -> (u16, Option<String>, String) {
    let words: Vec<&str> = request.split(' ').chain([""]).collect();
    let response = client.send(words[0].parse().unwrap(), words[1], words[2]);
    let response = runtime().block_on(response).unwrap();
    let origin = response.headers().get("access-control-allow-origin");
    let origin = origin.map(|origin| origin.to_str().unwrap().to_owned());
    (response.status().as_u16(), origin, String::from_utf8_lossy(response.body()).into_owned())
}

#[test]
fn responses_and_cluster_file_match_go() {
    let folder = Folder::new("v2proxy-go").unwrap();
    let (folder, member_ports) = (folder.path(), ports());
    let _member = go_member(folder, &member_ports);
    assert_eq!(send(&client(&member_ports[0]), "PUT /v2/keys/a/b value=1").0, 201);
    let requests = [
        "GET /v2/keys/a?recursive=true",
        "GET /v2/keys/a%2Fb",
        "PUT /v2/keys/a/b?prevValue=0 value=2",
        "DELETE /v2/keys/missing",
        "OPTIONS /v2/keys",
        "GET /v2/members",
        "GET /v2/config/local/proxy",
        "POST /v2/config/local/proxy",
        "POST /v3/kv/range {\"key\":\"YQ==\"}",
        "GET /version",
        "GET /nowhere",
    ];
    for mode in ["on", "readonly"] {
        let programs = [("ox", server_under_test()), ("go", reference().unwrap().program("etcd"))];
        let [found, expected] = programs.map(|(name, program)| {
            let (name, [listen]) = (format!("{name}-{mode}"), ports());
            let peer = member_ports[1].url();
            let flags = format!("--proxy={mode} --initial-cluster=go={peer} --cors=http://a:1");
            let _proxy = proxy(&program, folder, &name, &listen, &flags);
            let responses = [Some("http://a:1"), None].map(|origin| {
                let mut client = client(&listen);
                client.headers.extend(origin.map(|origin| ("origin", origin.to_owned())));
                requests.map(|request| (request, send(&client, request)))
            });
            let metrics = send(&client(&listen), "GET /metrics").2;
            let counts = metrics.lines().filter(|line| line.starts_with("etcd_proxy_"));
            let counts: Vec<_> = counts.filter(|line| line.contains("_total")).collect();
            let file = fs::read_to_string(folder.join(name).join("proxy/cluster")).unwrap();
            (responses, counts.join("\n"), file)
        });
        assert_eq!(found, expected, "{mode}");
        assert!(found.1.contains("etcd_proxy_handled_total"));
    }
}

#[test]
fn only_the_proxys_own_list_decides_about_an_origin() {
    let folder = Folder::new("v2proxy-origin").unwrap();
    let member = e2e::Member::started("v2proxy-origin", server_under_test(), &[]);
    let [listen] = ports();
    let peer = format!("http://127.0.0.1:{}", member.peer_port());
    let flags = format!("--proxy=on --initial-cluster=a={peer} --cors=http://a:1");
    let _proxy = proxy(&server_under_test(), folder.path(), "proxy", &listen, &flags);

    let put_from = |origin: &str| {
        let mut client = client(&listen);
        client.headers.push(("origin", origin.to_owned()));
        send(&client, "POST /v3/kv/put {\"key\":\"YQ==\"}")
    };
    poll::until("the proxy reaches the member", || put_from("http://a:1").0 == 200);
    let (status, _, body) = put_from("http://b:1");
    assert!(status == 403 && body.contains("--cors"), "{status} {body}");
}

#[test]
fn waits_are_streamed_and_the_proxy_recovers_after_an_outage() {
    let folder = Folder::new("v2proxy-outage").unwrap();
    let (folder, member_ports, [listen]) = (folder.path(), ports(), ports());
    let flags = format!("--proxy=on --initial-cluster=go={}", member_ports[1].url());
    let flags = format!("{flags} --proxy-failure-wait=1000");
    let _proxy = proxy(&server_under_test(), folder, "proxy", &listen, &flags);
    let client = client(&listen);
    let (status, _, body) = send(&client, "GET /v2/keys/a");
    let unavailable = r#"{"message":"httpproxy: zero endpoints currently available"}"#;
    assert_eq!((status, body.as_str()), (503, unavailable));

    let member = go_member(folder, &member_ports);
    poll::until("the proxy reaches the member", || {
        send(&client, "PUT /v2/keys/a value=1").0 == 201
    });
    let event = runtime().block_on(async {
        let wait = client.open(http::Method::GET, "/v2/keys/a?wait=true", "").await.unwrap();
        client.send(http::Method::PUT, "/v2/keys/a", "value=2").await.unwrap();
        wait.into_body().collect().await.unwrap().to_bytes()
    });
    assert!(String::from_utf8_lossy(&event).contains(r#""value":"2""#), "{event:?}");

    drop(member);
    assert!([502, 503].contains(&send(&client, "GET /v2/keys/a").0));
    let _member = go_member(folder, &member_ports);
    poll::until("the proxy reaches the member", || {
        send(&client, "GET /v2/keys/a").2.contains(r#""value":"2""#)
    });
}

#[test]
fn tls_is_used_on_both_sides() {
    let folder = Folder::new("v2proxy-tls").unwrap();
    let (folder, member_ports, [listen, untrusting]) = (folder.path(), ports(), ports());
    let ca = Ca::new(folder, "ca").unwrap();
    let issued = ca.issue("server", &Profile::loopback("server")).unwrap();
    let [cert, key, roots] = [&issued.cert_file, &issued.key_file, &ca.cert_file]
        .map(|path| path.strip_prefix(folder).unwrap().display());
    let [client_tls, peer_tls] = ["--", "--peer-"].map(|side| {
        format!("{side}cert-file={cert} {side}key-file={key} {side}trusted-ca-file={roots}")
    });
    let program = server_under_test();
    let line = format!("{} {client_tls} {peer_tls}", member_flags("m", "https", &member_ports));
    let member = Process::spawn(&program, folder, "m", &line);
    member.wait_for_log(SERVING);
    let cluster = format!("--proxy=on --initial-cluster=m=https://{}", address(&member_ports[1]));

    let listen_url = format!("--listen-client-urls=https://{}", address(&listen));
    let flags = format!("{cluster} {listen_url} {client_tls} {peer_tls}");
    let secure = proxy(&program, folder, "secure", &listen, &flags);
    let https =
        |identity| HttpClient::new(address(&listen), Some(connector(&ca.cert_file, identity)));
    poll::until("the proxy serves", || send(&https(Some(&issued)), "GET /version").0 == 200);
    assert!(runtime().block_on(https(None).send(http::Method::GET, "/version", "")).is_err());
    drop(secure);

    // Without a client certificate, the peer's settings apply to the client URLs too.
    let _plain = proxy(&program, folder, "plain", &listen, &format!("{cluster} {peer_tls}"));
    poll::until("the proxy serves", || send(&client(&listen), "GET /version").0 == 200);
    let _untrusting = proxy(&program, folder, "untrusting", &untrusting, &cluster);
    assert_eq!(send(&client(&untrusting), "GET /version").0, 503);
}

#[test]
fn a_fourth_member_falls_back_to_a_proxy_and_restarts_as_one() {
    let folder = Folder::new("v2proxy-fallback").unwrap();
    let (folder, service_ports) = (folder.path(), ports());
    let service = go_member(folder, &service_ports);
    assert_eq!(send(&client(&service_ports[0]), "PUT /v2/keys/t/_config/size value=3").0, 201);
    let discovery = format!("--discovery={}/v2/keys/t", service_ports[0].url());
    let member_ports: [[Port; 2]; 4] = std::array::from_fn(|_| ports());
    let start = |number: usize, flags: &str| {
        let name = format!("m{number}");
        let line = format!("{} {flags}", member_flags(&name, "http", &member_ports[number]));
        Process::spawn(&server_under_test(), folder, &name, &line)
    };
    let members = [0, 1, 2].map(|number| start(number, &discovery));
    members.iter().for_each(|member| member.wait_for_log(SERVING));

    start(3, &format!("{discovery} --discovery-fallback=exit"))
        .assert_fails_with("cluster is full");
    let fourth = start(3, &discovery);
    fourth.wait_for_log(LISTENING);
    assert!(fourth.log().contains("discovery cluster is full, falling back to proxy"));
    assert!(!folder.join("m3/member").exists());
    let client = client(&member_ports[3][0]);
    poll::until("a put succeeds", || {
        send(&client, r#"POST /v3/kv/put {"key":"YQ==","value":"Yg=="}"#).0 == 200
    });

    // The data directory alone selects the mode and names the cluster.
    drop((fourth, service));
    for flags in [discovery.as_str(), ""] {
        let fourth = start(3, flags);
        fourth.wait_for_log(LISTENING);
        assert!(fourth.log().contains("proxy using peer URLS from cluster file"));
        poll::until("the value is read", || {
            send(&client, r#"POST /v3/kv/range {"key":"YQ=="}"#).2.contains("Yg==")
        });
    }
}

#[test]
fn a_member_directory_stays_a_member_and_a_mixed_one_is_refused() {
    let folder = Folder::new("v2proxy-directories").unwrap();
    let (folder, ports) = (folder.path(), ports());
    let flags = member_flags("m", "http", &ports);
    let start = |program: &Path, more: &str| {
        Process::spawn(program, folder, "m", &format!("{flags} {more}"))
    };
    start(&server_under_test(), "").wait_for_log(SERVING);
    start(&server_under_test(), "--proxy=on").wait_for_log(SERVING);
    fs::create_dir(folder.join("m/proxy")).unwrap();
    for program in [server_under_test(), reference().unwrap().program("etcd")] {
        let message = "invalid datadir; both member and proxy directories exist";
        start(&program, "--proxy=on").assert_fails_with(message);
    }
}
