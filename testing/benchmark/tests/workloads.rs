//! Runs the workloads against Go etcd, whose HTTP/2 stack is independent of the generator's.

use std::process::{Command, Output};

use anyhow::{Result, ensure};
use harness::pki::{Ca, Profile};
use harness::{Folder, Port, Server, ServerOptions, poll};
use serde_json::Value;

struct Reference {
    server: Server,
    _ports: [Port; 2],
    _folder: Folder,
}

impl Reference {
    /// Starts a server with the flags that `flags` returns for its client port.
    fn start(flags: impl Fn(u16) -> Vec<String>, variables: &[(&str, &str)]) -> Result<Self> {
        let (folder, ports) = (Folder::new("benchmark")?, [Port::take()?, Port::take()?]);
        let options = ServerOptions {
            program: harness::reference()?.program("etcd"),
            name: "benchmark".to_owned(),
            data_dir: folder.path().join("data"),
            log: folder.path().join("log"),
            arguments: flags(ports[0].number()),
            variables: variables.iter().map(|&(name, value)| (name.into(), value.into())).collect(),
        };
        let server = Server::start(&options, &ports[0], &ports[1])?;
        Ok(Self { server, _ports: ports, _folder: folder })
    }

    fn output(&self, arguments: &str, more: &[String]) -> Result<Output> {
        Ok(Command::new(env!("CARGO_BIN_EXE_benchmark"))
            .arg(format!("--endpoints={}", self.server.endpoint()))
            .arg(format!("--pids={}", self.server.pid()))
            .arg("--format=json")
            .args(arguments.split(' '))
            .args(more)
            .output()?)
    }

    fn run_with(&self, arguments: &str, more: &[String]) -> Result<Value> {
        let output = self.output(arguments, more)?;
        ensure!(
            output.status.success(),
            "{arguments}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    fn run(&self, arguments: &str) -> Result<Value> {
        self.run_with(arguments, &[])
    }
}

#[test]
#[ignore = "needs Go etcd"]
fn every_workload_sends_its_requests() -> Result<()> {
    let etcd = Reference::start(|_| vec!["--max-concurrent-streams=8".to_owned()], &[])?;
    // More clients than streams, and enough calls to turn the HPACK table over.
    let puts = etcd.run("--clients=20 --warm-up=50 --total=250 put --key-space-size=300")?;
    assert_eq!((&puts["requests"], &puts["newest_revision"]), (&250.into(), &301.into()));
    assert!(puts["servers"][0]["peak_resident_bytes"].as_u64() > Some(1 << 20));

    let bytes =
        |arguments| anyhow::Ok(etcd.run(arguments)?["response_bytes"].as_u64().unwrap_or(0));
    let (count, whole) =
        (bytes("--total=1 range 0 : --count-only")?, bytes("--total=1 range 0 :")?);
    assert!(count < 50 && whole > 300 * 16, "{count} {whole}");
    // Three pages differ from one response by two more headers.
    let pages = bytes("--total=1 range 0 : --limit=100 --paginate")?;
    assert!(pages.abs_diff(whole + 2 * count) < 10, "{pages} {whole} {count}");

    assert_eq!(etcd.run("--conns=2 --total=5 range missing --watchers=7")?["requests"], 5);

    let swap = "--clients=4 --conns=2 --total=40 compare-and-swap";
    assert_eq!(etcd.run(swap)?["newest_revision"], 341);
    // The keys exist now, so each client's first compare fails.
    assert_eq!(etcd.run(swap)?["newest_revision"], 377);

    let watch = etcd.run("--clients=2 --conns=2 --warm-up=3 --total=20 watch --watchers=101")?;
    assert_eq!((&watch["requests"], &watch["newest_revision"]), (&2020.into(), &400.into()));

    assert!(bytes("--total=10 lease-grant")? > 10 * 20);
    assert!(bytes("--clients=4 --total=5000 lease-keepalive --leases=20")? > 5000 * 20);

    let failed = etcd.output("range 0 --rev=1000", &[])?;
    let message = String::from_utf8_lossy(&failed.stderr);
    assert!(!failed.status.success());
    assert!(message.contains("gRPC status 11: etcdserver: mvcc: required revision"), "{message}");
    Ok(())
}

#[test]
#[ignore = "needs Go etcd"]
fn incident_workloads_report_successes_and_failures() -> Result<()> {
    let etcd = Reference::start(|_| vec!["--max-request-bytes=1000".to_owned()], &[])?;
    let probe = |arguments| -> Result<Vec<String>> {
        let lines = String::from_utf8(etcd.output(arguments, &[])?.stdout)?;
        Ok(lines.lines().filter_map(|line| Some(line.splitn(3, ' ').nth(2)?.to_owned())).collect())
    };
    assert_eq!(probe("--total=2 probe")?, ["ok"; 2]);

    let flood = etcd.run("--clients=5 --total=50 flood --seconds=60 --key-space-size=50")?;
    assert_eq!((&flood["requests"], &flood["failures"]), (&50.into(), &0.into()));
    // The server refuses these before it has read them.
    poll::until("a client is refused twice", || {
        let refused = etcd.run("flood --seconds=1 --val-size=600000").unwrap();
        assert_eq!(refused["requests"], 0);
        refused["failures"].as_u64() > Some(1)
    });

    let pages = etcd.run("--clients=3 --total=2 pages-after-lists 0 : --rev=10 --delay-ms=0")?;
    let bytes = pages["response_bytes"].as_u64().unwrap_or(0);
    assert!((2 * 40..2 * 80).contains(&bytes), "{bytes}");

    assert_eq!(probe("--total=2 probe --retry-after-ms=0")?, ["canceled by the client"; 2]);
    Ok(())
}

#[test]
#[ignore = "needs Go etcd"]
fn kubernetes_runs_share_a_store() -> Result<()> {
    let (etcd, folder) = (Reference::start(|_| Vec::new(), &[])?, Folder::new("revisions")?);
    let store = ["--objects=100".to_owned(), "--val-size=1000,3000".to_owned()];
    let file = [format!("--revisions={}", folder.path().join("file").display())];
    let with_file = [store.as_slice(), &file].concat();
    let fill = etcd.run_with("--clients=3 kubernetes-fill", &with_file)?;
    assert_eq!((&fill["requests"], &fill["newest_revision"]), (&100.into(), &8.into()));
    let bytes = fill["key_and_value_bytes"].as_f64().unwrap_or(0.0);
    assert!((170_000.0..240_000.0).contains(&bytes), "{bytes}");

    let list = etcd.run("kubernetes-list --limit=30 --seconds=600")?;
    assert_eq!(list["requests"], 100);
    assert!(list["response_bytes"].as_f64() > Some(bytes));
    assert_eq!(etcd.run("kubernetes-list --limit=30 --seconds=0")?["requests"], 30);

    // A single update conflicts only if the object's revision is unknown.
    let single = "kubernetes-updates --rate=1000 --seconds=0.001";
    assert_eq!(etcd.run_with(single, &with_file)?["conflicts"], 0.0);
    assert_eq!(etcd.run_with(single, &store)?["conflicts"], 1.0);

    let updates = etcd.run_with("--conns=2 kubernetes-updates --seconds=0.125", &with_file)?;
    assert_eq!((&updates["requests"], &updates["newest_revision"]), (&250.into(), &260.into()));
    assert_eq!(updates["events"], 500.0);
    assert!(updates["watch_p50_ms"].as_f64() > Some(0.0));
    assert!(updates["watch_p99_ms"].as_f64() >= updates["watch_p50_ms"].as_f64());

    assert_eq!(etcd.run_with("kubernetes-fill --overwrite=40", &store)?["newest_revision"], 263);
    let replay = etcd.run("--total=40 kubernetes-replay --after=260")?;
    assert!(replay["response_bytes"].as_u64() > Some(40 * 3000), "no previous values: {replay}");
    assert!(etcd.run("--total=39 kubernetes-replay --after=260").is_err());
    assert!(etcd.run("kubernetes-fill --objects=3 --overwrite=4").is_err());

    let refused = etcd.run("kubernetes-updates --rate=1000 --seconds=0.002 --val-size=1800000")?;
    assert_eq!((&refused["requests"], &refused["failures"]), (&0.into(), &2.into()));
    Ok(())
}

#[test]
#[ignore = "needs Go etcd"]
fn mutual_tls_carries_messages_larger_than_the_windows() -> Result<()> {
    let (folder, metrics) = (Folder::new("benchmark-pki")?, Port::take()?);
    let ca = Ca::new(folder.path(), "ca")?;
    let identity = ca.issue("identity", &Profile::loopback("identity"))?;
    let files = [&ca.cert_file, &identity.cert_file, &identity.key_file];
    let with_files = |flags: [&str; 3]| -> Vec<String> {
        flags.iter().zip(files).map(|(flag, file)| format!("--{flag}={}", file.display())).collect()
    };
    let flags = |port| {
        let mut flags = with_files(["trusted-ca-file", "cert-file", "key-file"]);
        flags.push(format!("--listen-client-urls=https://127.0.0.1:{port}"));
        flags.push(format!("--listen-metrics-urls={}", metrics.url()));
        flags
    };
    let etcd = Reference::start(flags, &[])?;
    let tls = with_files(["cacert", "cert", "key"]);
    etcd.run_with("--clients=4 --total=4 put --key-space-size=4 --val-size=1200000", &tls)?;
    let lists = etcd.run_with("--clients=2 --total=2 range 0 :", &tls)?;
    assert!(lists["response_bytes"].as_u64() > Some(2 * 4 * 1_200_000));
    assert_eq!(lists["newest_revision"], 5);
    assert!(!etcd.output("--total=1 range 0", &tls[..1])?.status.success());
    Ok(())
}

#[test]
#[ignore = "needs Go etcd"]
fn server_decodes_the_headers_of_clientv3() -> Result<()> {
    let etcd = Reference::start(|_| Vec::new(), &[("GODEBUG", "http2debug=2")])?;
    etcd.run("--total=200 range 0")?;
    let log = etcd.server.log();
    let fields: Vec<String> = log
        .lines()
        .filter_map(|line| line.split_once("decoded hpack field header field "))
        .map(|(_, field)| field.replace(['"', '\\', '}'], ""))
        .collect();
    let calls = fields.split(|field| field == ":method = POST");
    let calls: Vec<_> = calls.filter(|call| call.iter().any(|f| f.ends_with("KV/Range"))).collect();
    assert_eq!(calls.len(), 200);
    for (number, call) in calls.into_iter().enumerate() {
        let expected = [
            ":scheme = http",
            ":path = /etcdserverpb.KV/Range",
            &format!(":authority = {}", etcd.server.endpoint()),
            "content-type = application/grpc",
            "user-agent = grpc-go/1.82.1",
            "te = trailers",
            &format!("grpc-timeout = {}u", 59_999_999 - number),
            "client-api-version = 3.7",
        ];
        assert_eq!(call[..expected.len()], expected);
    }
    Ok(())
}

#[test]
#[ignore = "needs Go etcd"]
fn requests_beside_unrelated_state_succeed() -> Result<()> {
    for request in ["lease-put", "lease-renew", "role-add"] {
        let flags = |_| ["--max-txn-ops=500", "--bcrypt-cost=4"].map(str::to_owned).into();
        let etcd = Reference::start(flags, &[])?;
        if request == "lease-put" {
            assert_eq!(etcd.run("--total=3 unrelated resume-together --size=501")?["requests"], 3);
        }
        assert_eq!(etcd.run(&format!("--total=1 unrelated {request} --size=3"))?["requests"], 1);
        assert!(etcd.run("--total=1 put").is_err(), "{request} ran without authentication");
    }
    Ok(())
}

#[test]
#[ignore = "needs Go etcd"]
fn slow_lagging_and_authenticated_clients_get_their_responses() -> Result<()> {
    let etcd = Reference::start(|_| vec!["--bcrypt-cost=4".to_owned()], &[])?;
    let slow = etcd.run("--total=200 slow-watchers --watchers=1")?;
    assert_eq!(slow["requests"], 200);
    assert!(slow["longest_ms"].as_f64() >= slow["p99_ms"].as_f64());

    let lagging = etcd.run("--total=50 lagging-watchers --watchers=20 --rest-ms=0")?;
    assert!(lagging["response_bytes"].as_u64() > Some(50 * 4000));

    let gets = etcd.run("--clients=2 --conns=2 --total=4 authenticated-get")?;
    assert!(gets["response_bytes"].as_u64() > Some(4 * 256));
    assert!(etcd.run("--total=1 put").is_err(), "the gets ran without authentication");
    Ok(())
}
