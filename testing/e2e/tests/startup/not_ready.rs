//! A member that restarts without a quorum: it serves operators at once, and makes clients wait.

use std::io::{ErrorKind, Read, Write};
use std::time::{Duration, Instant};

use e2e::gateway_client::{self, Exchange, post};
use e2e::{clusters, runtime, server_under_test};
use harness::pki::{Ca, Profile};
use harness::poll::{self, DEADLINE};
use harness::{Cluster, HttpReply, Port, http_get_at};
use serde_json::json;

const STATUS: &str = "/v3/maintenance/status";
/// How long a starting member lets a connection wait.
const START_TIMEOUT: Duration = Duration::from_secs(5);

fn two_members(flags: &[&str]) -> Cluster {
    e2e::require_oxetcd("Go etcd serves nothing before it is ready");
    clusters::started(vec![server_under_test(); 2], &[flags, &["--enable-ui"]].concat())
}

/// Kills all members, starts one, and waits until it is alive.
fn restart_alone(cluster: &mut Cluster, survivor: usize) {
    for position in 0..2 {
        if cluster.member(position).is_running() {
            cluster.member(position).kill().unwrap();
        }
    }
    cluster.member(survivor).spawn().unwrap();
    let address = cluster.member(survivor).address.client;
    poll::until("/livez passes", || {
        http_get_at(address, "/livez").is_ok_and(|it| it.status == 200)
    });
}

fn get(endpoint: &str, path: &str) -> HttpReply {
    http_get_at(endpoint.parse().unwrap(), path).unwrap()
}

#[track_caller]
fn assert_reply(endpoint: &str, path: &str, status: u16, text: &str) {
    let reply = get(endpoint, path);
    assert!(reply.status == status && reply.body.contains(text), "{path}: {reply:?}");
}

#[test]
fn a_survivor_serves_health_checks_the_console_and_doctor() {
    let mut cluster = two_members(&[]);
    let (endpoint, secure) = (cluster.member(0).endpoint(), Port::take().unwrap());
    let secure = format!("https://127.0.0.1:{}", secure.number());
    let authority = Ca::new(cluster.folder(), "ca").unwrap();
    let issued = authority.issue("server", &Profile::loopback("server")).unwrap();
    gateway_client::put(&endpoint, "k", "v");
    cluster.member(0).options.arguments.extend([
        format!("--listen-client-urls=http://{endpoint},{secure}"),
        format!("--cert-file={}", issued.cert_file.display()),
        format!("--key-file={}", issued.key_file.display()),
    ]);
    // A member that is killed in its cluster's first seconds restarts as unconfirmed, which is another reason.
    cluster.member(0).terminate().unwrap();
    restart_alone(&mut cluster, 0);

    assert_reply(&endpoint, "/health", 503, "RAFT NO LEADER");
    assert_reply(&endpoint, "/readyz", 503, "not ready");
    assert_reply(&endpoint, "/readyz?exclude=linearizable_read", 503, "not ready");
    assert_reply(&endpoint, "/version", 200, "etcdserver");
    assert_reply(&endpoint, "/metrics", 200, "\netcd_server_has_leader 0\n");
    poll::until("the WAL is applied", || get(&endpoint, "/ui/").status == 200);
    for page in ["/ui/keys", "/ui/key?key=k", "/ui/download?key=k", "/ui/leases", "/ui/users"] {
        assert_reply(&endpoint, page, 503, "Access may have been restricted while it was down");
    }
    let errors = gateway_client::call(&endpoint, STATUS, &json!({}))["errors"].to_string();
    assert!(errors.contains("no leader") && errors.contains("not ready"), "{errors}");
    for url in [format!("http://{endpoint}"), secure] {
        let mut command = harness::etcdctl_at(&url);
        command.args(["doctor", "--cacert"]).arg(&authority.cert_file);
        let doctor = harness::finish(command);
        assert_eq!(doctor.code, 11, "{}{}", doctor.out(), doctor.err());
    }
    assert_eq!(cluster.member(0).terminate().unwrap().code, 143);
}

#[test]
fn clients_wait_until_the_member_is_ready() {
    let mut cluster = two_members(&["--enable-v2", "--election-timeout=1000"]);
    poll::until("a start takes less than the timeout", || serves_waiting_clients(&mut cluster));
}

/// Returns `false` if the start took so long that the member had to reset a connection.
fn serves_waiting_clients(cluster: &mut Cluster) -> bool {
    let endpoint = cluster.member(0).endpoint();
    restart_alone(cluster, 0);
    let began = Instant::now();

    let post = |path: &str, body: &str| {
        format!("POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n{body}", body.len())
    };
    let ok = "HTTP/1.1 200";
    let requests = [
        (post("/v3/kv/range", r#"{"key":"aw==","serializable":true}"#), ok),
        (post("/v3/watch", r#"{"create_request":{"key":"aw=="}}"#), ok),
        (post("/v3/lease/leases", "{}"), ok),
        (post("/v3/maintenance/snapshot", "{}"), ok),
        ("GET /v2/keys/ HTTP/1.1\r\nHost: x\r\n\r\n".to_owned(), "HTTP/1.1 "),
        // gRPC's balancers send calls to a member once its first frame has arrived.
        ("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".to_owned(), "\0\0"),
    ];
    let waiting = requests.map(|(request, expected)| {
        let mut stream = gateway_client::connect(&endpoint);
        stream.write_all(request.as_bytes()).unwrap();
        stream.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        assert!(stream.read(&mut [0]).is_err(), "served before the member was ready: {request}");
        (stream, expected)
    });
    // oxetcd's client uses a member once its health check passes.
    runtime().block_on(async {
        let client = e2e::connect(vec![endpoint.clone()]).await;
        let check = proto::grpc::health::v1::HealthCheckRequest::default();
        let error = client.send(client::Safety::Write, &check).await.unwrap_err();
        assert!(error.to_string().contains("not ready"), "{error}");
    });

    cluster.member(1).spawn().unwrap();
    for (mut stream, expected) in waiting {
        let mut response = vec![0; expected.len()];
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        match stream.read_exact(&mut response).map_err(|error| error.kind()) {
            Err(ErrorKind::ConnectionReset) if began.elapsed() >= START_TIMEOUT => return false,
            read => read.unwrap(),
        }
        assert_eq!(String::from_utf8_lossy(&response), expected);
    }
    true
}

#[test]
fn waiting_connections_are_reset_if_the_member_stays_unready() {
    let mut cluster = two_members(&[]);
    let endpoint = cluster.member(0).endpoint();
    restart_alone(&mut cluster, 0);
    let http2 = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let headers = "\0\x07:method\x04POST\0\x07:scheme\x04http\0\x05:path\x0a/v3/kv/put";
    let requests = [
        "POST /v3/lease/leases HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}".to_owned(),
        http2.to_owned(),
        format!("{http2}\0\0{}\x01\x04\0\0\0\x01{headers}", char::from(headers.len() as u8)),
    ];
    let streams = requests.map(|request| {
        let mut stream = gateway_client::connect(&endpoint);
        stream.write_all(request.as_bytes()).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream
    });
    for mut stream in streams {
        let read = stream.read_to_end(&mut Vec::new());
        assert_eq!(read.map_err(|error| error.kind()), Err(ErrorKind::ConnectionReset));
    }
}

#[test]
fn reports_need_a_user_while_auth_is_on() {
    let mut cluster = two_members(&["--bcrypt-cost=4"]);
    let endpoint = cluster.member(0).endpoint();
    gateway_client::enable_auth(&endpoint, "secret");
    // Unlike a kill, this stores the applied index.
    cluster.member(0).terminate().unwrap();
    restart_alone(&mut cluster, 0);
    let (_, refusal) = post(&endpoint, STATUS, &[], "{}");
    assert_eq!(refusal["message"], "etcdserver: user name is empty");
    assert_eq!(get(&endpoint, "/ui/").status, 303);
}

/// The member cannot tell whether it had applied the entry before it was killed.
#[test]
fn reports_are_refused_while_an_unapplied_entry_enables_auth() {
    let mut cluster = two_members(&[]);
    let leader = runtime().block_on(clusters::wait_for_leader(&cluster));
    let endpoint = cluster.member(leader).endpoint();
    cluster.member(1 - leader).kill().unwrap();
    let _enable = Exchange::send(&endpoint, "POST /v3/auth/enable", &[], b"{}");
    poll::until("the proposal is pending", || {
        gateway_client::metric(&endpoint, "etcd_server_proposals_pending") > 0.0
    });
    let _marker = Exchange::send(&endpoint, "POST /v3/auth/role/add", &[], br#"{"name":"marker"}"#);
    let wal = format!("member/wal/{0:016}-{0:016}.wal", 0);
    let wal = cluster.member(leader).options.data_dir.join(wal);
    poll::until("both entries are in the WAL", || {
        let mut start = Vec::new();
        std::fs::File::open(&wal).unwrap().take(64 << 10).read_to_end(&mut start).unwrap();
        start.windows(6).any(|bytes| bytes == b"marker")
    });
    restart_alone(&mut cluster, leader);
    for page in ["/ui/", "/ui/keys"] {
        assert_reply(&endpoint, page, 503, "not ready");
    }
    for path in [STATUS, "/v3/cluster/member/list"] {
        assert_eq!(post(&endpoint, path, &[], "{}").0, 503, "{path}");
    }
}
