//! Command lines that are rejected only during member startup, or not at all.

use std::time::Duration;

use harness::{Compared, Folder, Port, Server, ServerOptions, poll, reference};

use super::program::messages;
use super::{Outcome, WIDTH, pins};
use crate::{assert_matches_go, in_parallel, server_under_test};

/// How long to keep watching a ready server. If Go etcd cannot bind all its listeners, it may serve
/// briefly before it exits.
const SETTLE: Duration = Duration::from_millis(500);

/// When a listener fails, Go etcd's shutdown races with its startup. If the startup loses, Go can
/// crash after this warning instead of reporting the error, so it is started again.
const GO_CRASH: &str = "server has stopped; skipping GoAttach";
const GO_CRASH_RETRIES: usize = 5;

/// Values of `--initial-cluster`; each is tried with both states.
const CLUSTERS: &[&str] = &[
    "",
    "m",
    "=",
    "m=",
    "m=junk",
    ",",
    "x=$PEER",
    "m=$PEER,m=$PEER",
    "m=$PEER,x=$PEER",
    "m=$PEER,",
    "m=http://127.0.0.1:1",
    "m=$PEER,m=http://127.0.0.1:1",
    "m=$PEER=x",
];

const LINES: &[&str] = &[
    "--listen-client-urls=$CLIENT,$CLIENT",
    "--listen-client-urls=http://localhost:$PORT,$CLIENT",
    "--listen-client-urls=$CLIENT/",
    "--listen-client-urls=unix://$FOLDER/socket",
    "--listen-client-urls=unix:///nowhere/socket",
    "--listen-client-urls=http://127.0.0.1:99999",
    "--listen-client-urls=$PEER",
    "--listen-client-urls=http://10.255.255.1:$PORT",
    "--listen-client-urls=http://[::1]:$PORT",
    "--listen-client-urls=http://[::]:$PORT",
    "--listen-client-urls=http://[::1]:$PORT,$CLIENT",
    "--listen-client-urls=https://127.0.0.1:$PORT",
    "--listen-peer-urls=$PEER,$PEER",
    "--listen-peer-urls=$CLIENT",
    "--initial-advertise-peer-urls=$PEER,$PEER",
    "--initial-advertise-peer-urls=unix://x:1",
    "--initial-advertise-peer-urls=http://127.0.0.1:1,http://127.0.0.1:2",
    "--advertise-client-urls=http://127.0.0.1:1,http://127.0.0.1:1",
    "--advertise-client-urls=http://example.invalid:1",
    "--listen-metrics-urls=$CLIENT",
    "--listen-metrics-urls=$PEER",
    "--listen-metrics-urls=https://127.0.0.1:0",
    "--listen-client-http-urls=$CLIENT",
    "--listen-client-http-urls=$PEER",
    "--listen-client-http-urls=https://127.0.0.1:0",
    "--name=",
    "--auto-compaction-retention=-1",
    "--auto-compaction-retention=junk",
    "--auto-compaction-retention=-1h",
    "--auto-compaction-retention=9223372036854775808",
    "--auto-compaction-retention=0x10",
    "--auto-compaction-retention=1 --auto-compaction-mode=revision",
    "--auto-compaction-retention=0x10 --auto-compaction-mode=revision",
    "--auth-token=",
    "--auth-token=simple,",
    "--auth-token=junk",
    "--auth-token=Simple",
    "--auth-token=,",
    "--auth-token=simple,b=c",
    "--auth-token=simple,a=b,a=c",
    "--auth-token=simple,a=b=c",
    "--quota-backend-bytes=-1",
    "--quota-backend-bytes=1",
    "--quota-backend-bytes=9223372036854775807",
    "--max-txn-ops=0",
    "--max-request-bytes=4294967295",
    "--max-request-bytes=9223372036854775807",
    "--max-request-bytes=18446744073709551615",
    "--max-concurrent-streams=0",
    "--snapshot-count=0",
    "--snapshot-count=18446744073709551615",
    "--max-wals=18446744073709551615",
    "--max-snapshots=0",
    "--backend-batch-limit=-1",
    "--backend-batch-interval=-1s",
    "--auth-token-ttl=0",
    "--auth-token-ttl=18446744073709551615",
    "--bcrypt-cost=32",
    "--experimental-max-learners=-1",
    "--grpc-keepalive-interval=-1s",
    "--experimental-corrupt-check-time=-1s",
    "--experimental-compaction-batch-limit=-1",
    "--experimental-compaction-sleep-interval=-1s",
    "--experimental-watch-progress-notify-interval=-1s",
    "--experimental-downgrade-check-time=-1s",
    "--experimental-warning-apply-duration=-1s",
    "--experimental-bootstrap-defrag-threshold-megabytes=18446744073709551615",
    "--metrics=junk",
    "--backend-bbolt-freelist-type=junk",
    "--initial-cluster-token=",
    "--data-dir=/proc/nowhere",
    "--strict-reconfig-check=0",
    "--peer-cert-file=nowhere",
    "--cert-file=nowhere",
];

/// The ports of one start. Both servers use the same ports, one after the other.
struct Ports {
    client: Port,
    peer: Port,
}

impl Ports {
    fn fill(&self, text: &str, folder: &str) -> String {
        text.replace("$CLIENT", &self.client.url())
            .replace("$PEER", &self.peer.url())
            .replace("$PORT", &self.client.number().to_string())
            .replace("$FOLDER", folder)
    }

    /// Replaces the values that differ between runs by placeholders.
    fn mask(&self, text: &str, folder: &str) -> String {
        text.replace(folder, "$FOLDER")
            .replace(&format!(":{}", self.client.number()), ":$PORT")
            .replace(&format!(":{}", self.peer.number()), ":$PEER_PORT")
    }

    /// Starts a server, waits until it is ready or exits, and describes the outcome.
    fn start(&self, program: &std::path::Path, line: &str) -> String {
        let folder = Folder::new("bad-flags-start").unwrap();
        let path = folder.path().to_str().unwrap();
        let options = ServerOptions {
            program: program.to_owned(),
            name: "m".to_owned(),
            data_dir: folder.path().join("data"),
            log: folder.path().join("log"),
            arguments: line.split(' ').map(|argument| self.fill(argument, path)).collect(),
            variables: Vec::new(),
        };
        let mut server = Server::spawn(&options, &self.client, &self.peer).unwrap();
        poll::until(&format!("{line}: the server is ready or exits"), || {
            server.log().contains("\"ready to serve client requests\"")
                || server.wait(Duration::ZERO).unwrap().is_some()
        });
        let Some(harness::Exit { code }) = server.wait(SETTLE).unwrap() else {
            return "serves".to_owned();
        };
        let last = messages(&server.log()).pop().unwrap_or_default();
        Outcome { code, messages: vec![self.mask(&last, path)] }.response()
    }
}

/// All lines, with the placeholders `$CLIENT`, `$PEER`, `$PORT` and `$FOLDER`.
pub fn lines() -> Vec<String> {
    let clusters = CLUSTERS.iter().flat_map(|value| {
        let line = format!("--initial-cluster={value}");
        [line.clone(), line + " --initial-cluster-state=existing"]
    });
    LINES.iter().map(|&line| line.to_owned()).chain(clusters).collect()
}

/// Starts both servers with every line, and fails on differences that are not pinned.
pub fn compare() {
    let (go, tested) = (reference().unwrap().program("etcd"), server_under_test());
    let results = in_parallel(&lines(), WIDTH, |line| {
        let ports = Ports { client: Port::take().unwrap(), peer: Port::take().unwrap() };
        let (mut expected, found) = (ports.start(&go, line), ports.start(&tested, line));
        for _ in 0..GO_CRASH_RETRIES {
            if !expected.contains(GO_CRASH) {
                break;
            }
            expected = ports.start(&go, line);
        }
        Compared { case: line.clone(), expected, found }
    });
    assert_matches_go(&pins(), "starts", &results);
}
