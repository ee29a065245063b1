//! Bad requests to the small HTTP endpoints on the client, metrics and peer listeners. Responses
//! match those of Go etcd 3.5.16, and other clients are not delayed.
//!
//! | class | test |
//! |---|---|
//! | methods, odd paths and escapes, `exclude`, `serializable`, `verbose`, single checks | `responses_match_go_etcd` |
//! | non-HTTP input, HTTP/1.0, pipelining, invalid bodies and chunks, long headers and paths | `responses_match_go_etcd` |
//! | garbage right after an unread body | `garbage_after_an_unread_body_does_not_corrupt_the_response` |
//! | debug pages and the log level endpoint | `debug_pages_are_disabled_by_default` |
//! | thousands of half-open connections, clients that read nothing or one byte at a time | `slow_readers_do_not_delay_other_clients` |
//! | invented client versions, methods and user agents | `client_supplied_labels_do_not_grow_the_metrics` |
//! | no quorum | `health_endpoints_respond_without_a_quorum` |
//!
//! `testdata/endpoint-differences.txt` lists the deliberate differences, with their reasons and
//! oxetcd's responses. A listed case that no longer differs fails the test. `OXETCD_SLOW=5000`
//! raises the number of slow connections.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use e2e::bad_endpoints::cases::{self, Case};
use e2e::bad_endpoints::http::{Listener, get, send};
use e2e::bad_input::raw::{self, Raw};
use e2e::clusters::wait_for_any_version;
use e2e::{
    Member, allow_closed, assert_matches_go, bad_endpoints, count, in_parallel,
    raise_descriptor_limit, reference_is_under_test, require_oxetcd, runtime, server_under_test,
    testdata,
};
use harness::poll::{self, DEADLINE};
use harness::{Cluster, ClusterOptions, Compared, Network, Pins, Port};

/// Less than the server's request timeout, which a request that waits for a quorum always takes.
const QUORUM_WAIT_MIN: Duration = Duration::from_secs(5);

/// A member with a metrics listener.
struct Served {
    member: Member,
    metrics: Port,
}

impl Served {
    fn started(name: &str, program: PathBuf, arguments: &[&str]) -> Self {
        let metrics = Port::take().unwrap();
        let listen = format!("--listen-metrics-urls={}", metrics.url());
        let arguments = [&[listen.as_str()], arguments].concat();
        let member = Member::started(name, program, &arguments);
        wait_for_any_version(member.client_port());
        Self { member, metrics }
    }

    fn port(&self, listener: Listener) -> u16 {
        match listener {
            Listener::Clients => self.member.client_port(),
            Listener::Metrics => self.metrics.number(),
            Listener::Peers => self.member.peer_port(),
        }
    }
}

/// How often a pipelined case is sent to Go etcd, whose peer listener sometimes stalls between
/// pipelined requests.
const GO_ATTEMPTS_MAX: usize = 4;

#[test]
fn responses_match_go_etcd() {
    let go = harness::reference().unwrap().program("etcd");
    let go = Served::started("bad-endpoints", go, &[]);
    let tested = Served::started("bad-endpoints", server_under_test(), &[]);
    let pid = tested.member.server().pid();
    let exchange = |case: &Case| {
        let at = |served: &Served| send(served.port(case.listener), case);
        let (mut expected, found) = (at(&go), at(&tested));
        for _ in 1..GO_ATTEMPTS_MAX {
            if expected == found || case.replies == 1 {
                break;
            }
            expected = at(&go);
        }
        Compared { case: case.name.clone(), expected, found }
    };
    let results = in_parallel(&cases::all(), bad_endpoints::WIDTH, exchange);
    assert_matches_go(&Pins::new([testdata("endpoint-differences.txt")]), "http", &results);
    assert_eq!(tested.member.server().pid(), pid);
    assert_eq!(get(tested.member.client_port(), "/readyz").status, 200);
}

/// If an unread body is kept until the response is built, hyper starts its rejection of the garbage
/// in the middle of that response.
#[test]
fn garbage_after_an_unread_body_does_not_corrupt_the_response() {
    let served = Served::started("bad-endpoints-garbage", server_under_test(), &[]);
    let head = "POST /none HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n";
    for listener in [Listener::Clients, Listener::Metrics, Listener::Peers] {
        for chunks in 0..3 {
            let request = format!("{head}{}0\r\n\r\n\0\r\n", "3\r\nabc\r\n".repeat(chunks));
            let mut stream = connect(served.port(listener), request.as_bytes());
            stream.set_read_timeout(Some(DEADLINE)).unwrap();
            let mut response = String::new();
            allow_closed(stream.read_to_string(&mut response));
            let (first, rest) = response.split_once("\r\n\r\n").unwrap_or_default();
            assert!(
                first.starts_with("HTTP/1.1 404") && rest.starts_with("404 page not found\n"),
                "{listener:?}, {chunks} chunks: {response:?}"
            );
        }
    }
}

#[test]
fn debug_pages_are_disabled_by_default() {
    // At this log level, Go etcd exposes its profiles to all clients.
    let served =
        Served::started("bad-endpoints-debug", server_under_test(), &["--log-level=debug"]);
    let pages = [
        "/debug/pprof/",
        "/debug/pprof/profile",
        "/debug/pprof/heap",
        "/debug/requests",
        "/debug/events",
        "/config/local/log",
    ];
    for listener in [Listener::Clients, Listener::Metrics, Listener::Peers] {
        for page in pages {
            let is_open = reference_is_under_test() && listener == Listener::Clients;
            let status = get(served.port(listener), page).status;
            assert!(status == 404 || is_open, "{listener:?} {page}: {status}");
        }
    }
    let put = "PUT /config/local/log HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\
               Content-Length: 17\r\n\r\n{\"Level\":\"DEBUG\"}";
    let case = Case::new("put", Listener::Clients, put);
    assert!(send(served.member.client_port(), &case).starts_with("404"));
}

/// The resident memory of a process, in bytes.
fn resident(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10
}

fn descriptors(pid: u32) -> usize {
    std::fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count()
}

fn connect(port: u16, first: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.write_all(first).unwrap();
    stream
}

/// Whether the server has neither written to the connection nor closed it.
fn is_pending(stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).unwrap();
    let peeked = stream.peek(&mut [0]);
    stream.set_nonblocking(false).unwrap();
    peeked.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

#[test]
fn slow_readers_do_not_delay_other_clients() {
    /// Clients that request 50 pages and read none. Rendering the pages competes with other
    /// clients.
    const NON_READERS: usize = 4;
    raise_descriptor_limit();
    let slow = usize::try_from(count("OXETCD_SLOW", 400)).unwrap();
    let served = Served::started("bad-endpoints-slow", server_under_test(), &[]);
    let pid = served.member.server().pid();
    let listeners = [Listener::Clients, Listener::Metrics, Listener::Peers];
    let (before, memory) = (descriptors(pid), resident(pid));

    let starts: [&[u8]; 4] =
        [b"", b"GET /met", b"GET /metrics HTTP/1.1\r\nHost: a\r\nA: ", b"PRI * "];
    let ports: Vec<u16> = listeners.iter().map(|listener| served.port(*listener)).collect();
    let page = b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n";
    let non_readers: Vec<TcpStream> =
        (0..NON_READERS).map(|number| connect(ports[number % 2], &page.repeat(50))).collect();
    let mut bytewise = connect(ports[0], page);

    // Other clients are served before the server gives up on the oldest half-open connection.
    let half_open = poll::until("clients are served beside half-open connections", || {
        let half_open: Vec<TcpStream> = (0..slow)
            .map(|number| connect(ports[number % 3], starts[number % starts.len()]))
            .collect();
        for _ in 0..3 {
            bytewise.read_exact(&mut [0]).unwrap();
            for listener in [Listener::Clients, Listener::Metrics] {
                for path in ["/health", "/readyz", "/metrics"] {
                    assert_eq!(get(served.port(listener), path).status, 200, "{path}");
                }
            }
            assert_eq!(get(served.port(Listener::Peers), "/version").status, 200);
        }
        is_pending(&half_open[0]).then_some(half_open)
    });
    let grown = resident(pid).saturating_sub(memory);
    let allowed =
        (32 << 20) + (slow as u64) * (64 << 10) + (non_readers.len() as u64) * (512 << 10);
    println!("{slow} half-open, {} non-readers: {} KiB more", non_readers.len(), grown >> 10);
    assert!(grown < allowed || reference_is_under_test(), "{grown} bytes more than {memory}");

    // The server closes connections that never start or never finish their request head.
    for number in (0..slow).filter(|_| !reference_is_under_test()) {
        let mut half = &half_open[number];
        half.set_read_timeout(Some(DEADLINE)).unwrap();
        let end = half.read(&mut [0; 1024]);
        let is_timeout = end.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        assert!(!is_timeout, "{:?} is waited for", starts[number % starts.len()]);
    }
    drop((non_readers, bytewise, half_open));
    poll::until("the descriptors are released", || descriptors(pid) <= before + 8);
    assert_eq!(get(served.member.client_port(), "/readyz").status, 200);
}

#[test]
fn client_supplied_labels_do_not_grow_the_metrics() {
    const CALLS: usize = 1500;
    /// The allowed growth of the page in bytes. Up to 2048 distinct short values of a label are
    /// kept.
    const GROWN_MAX: usize = 128 << 10;
    require_oxetcd("Go etcd keeps a series for every client version");
    let served =
        Served::started("bad-endpoints-labels", server_under_test(), &["--metrics=extensive"]);
    let endpoint = served.member.endpoint();
    let page = || get(served.metrics.number(), "/metrics").body;
    let before = page();
    runtime().block_on(async {
        for number in 0..CALLS {
            let (path, version) = match number % 3 {
                0 => ("/etcdserverpb.KV/Range".to_owned(), format!("made-up-{number}")),
                1 => (format!("/etcdserverpb.KV/MadeUp{number}"), "3.7".to_owned()),
                _ => (format!("/made.Up{number}/Range"), "made-up-long".repeat(200)),
            };
            let call = Raw::call(&path, b"\x0a\x01k")
                .header("client-api-version", version.as_bytes())
                .header("user-agent", format!("made-up-{number}").as_bytes());
            raw::send(&endpoint, &call).await;
        }
        let long = Raw::call("/etcdserverpb.KV/Range", b"\x0a\x01k")
            .header("client-api-version", "made-up-long".repeat(200).as_bytes());
        assert!(raw::send(&endpoint, &long).await.starts_with("0"));
    });
    for number in 0..200 {
        get(served.metrics.number(), &format!("/readyz/made-up-{number}"));
        get(served.metrics.number(), &format!("/health?exclude=made-up-{number}"));
        let head = format!(
            "POST /raft HTTP/1.1\r\nHost: a\r\nX-Server-From: {number}\r\nX-Etcd-Cluster-ID: 1\r\n\
             Connection: close\r\nContent-Length: 0\r\n\r\n"
        );
        send(served.member.peer_port(), &Case::new("raft", Listener::Peers, &head));
    }
    let after = page();
    println!("{CALLS} calls: the page has {} bytes, {} before", after.len(), before.len());
    assert!(after.len() < before.len() + GROWN_MAX, "{} of {}", after.len(), before.len());
    for made_up in ["MadeUp", "made.Up", "made-up-long", "exclude"] {
        assert!(!after.contains(made_up), "{made_up} is in the metrics");
    }
}

#[test]
fn health_endpoints_respond_without_a_quorum() {
    let metrics = Port::take().unwrap();
    let options = ClusterOptions {
        programs: vec![server_under_test(); 3],
        arguments: Vec::new(),
        network: Network::Loopback,
    };
    let mut cluster = Cluster::new(&options).unwrap();
    cluster.member(0).options.arguments.push(format!("--listen-metrics-urls={}", metrics.url()));
    cluster.start().unwrap();
    for position in [1, 2] {
        cluster.member(position).kill().unwrap();
    }
    let client = cluster.members()[0].endpoint();
    let client: u16 = client.rsplit(':').next().unwrap().parse().unwrap();
    poll::until("the leader is lost", || get(client, "/health").body.contains("RAFT NO LEADER"));
    poll::until("the gauge shows it", || {
        get(client, "/metrics").body.contains("\netcd_server_has_leader 0\n")
    });
    for port in [client, metrics.number()] {
        let response = |path: &str| get(port, path);
        // Load may delay some attempts, but a wait for a quorum would delay all of them.
        poll::until("these endpoints respond without waiting for a quorum", || {
            let begin = Instant::now();
            for path in
                ["/livez", "/livez/serializable_read", "/health?serializable=true", "/metrics"]
            {
                assert_eq!(response(path).status, 200, "{path}");
            }
            assert_eq!(response("/livez?verbose").body, "[+]serializable_read ok\nok\n");
            let health = response("/health");
            assert_eq!(health.status, 503);
            assert_eq!(health.body, "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n");
            assert!(response("/metrics").body.contains("\netcd_server_has_leader 0\n"));
            begin.elapsed() < QUORUM_WAIT_MIN
        });

        let readyz = response("/readyz");
        assert_eq!(readyz.status, 503);
        let failed = "[-]linearizable_read failed: ";
        assert!(readyz.body.contains(failed), "{}", readyz.body);
        assert_eq!(response("/readyz?exclude=linearizable_read").body, "ok\n");
        assert_eq!(response("/readyz/data_corruption").status, 200);
    }
    assert_eq!(get(client, "/version").status, 200);
    // A second member restores the quorum.
    cluster.member(1).start().unwrap();
    poll::until("two members form a quorum", || get(client, "/readyz").status == 200);
}
