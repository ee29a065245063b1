//! Each numeric setting of the configuration file, with a slip in its value. The restart loop refuses
//! it, or the restart does no harm. `OXETCD_NUMBER_SLIPS` is the size of the seeded sample.

use std::path::PathBuf;

use env::{Rng, SeededRng};
use harness::{Cluster, ClusterOptions, Network, poll, workspace_folder};

use super::super::{diagnose, etcdctl, etcdctl_may_time_out, finding, oxetcd, tool};
use super::retry;

/// For each key, a usual value that is a thousand times too small, and one without its unit. The two
/// are equal for milliseconds, and a count has no unit. A fraction is rounded.
const SLIPS: &[(&str, &[&str])] = &[
    ("auth-token-ttl", &["0", "5"]),
    ("auto-compaction-retention", &["0.03m", "30"]),
    ("backend-batch-interval", &["0.1ms", "100"]),
    ("backend-batch-limit", &["10"]),
    ("backup-full-interval", &["0.006h", "6"]),
    ("backup-log-interval", &["0.005s", "5"]),
    ("backup-retention", &["0.03d", "30", "2592000"]),
    ("bcrypt-cost", &["0"]),
    ("bootstrap-defrag-threshold-megabytes", &["1"]),
    ("compact-hash-check-time", &["0.001m", "1"]),
    ("compaction-batch-limit", &["1"]),
    ("compaction-sleep-interval", &["0.01ms", "10"]),
    ("corrupt-check-time", &["0.005m", "5"]),
    ("discovery-dial-timeout", &["0.002s", "2"]),
    ("discovery-keepalive-time", &["0.002s", "2"]),
    ("discovery-keepalive-timeout", &["0.006s", "6"]),
    ("discovery-request-timeout", &["0.005s", "5"]),
    ("distributed-tracing-sampling-rate", &["1"]),
    ("downgrade-check-time", &["0.005s", "5"]),
    ("election-timeout", &["1"]),
    ("force-new-cluster-bump-amount", &["1000000"]),
    ("grpc-keepalive-interval", &["0.002h", "2"]),
    ("grpc-keepalive-min-time", &["0.005s", "5"]),
    ("grpc-keepalive-timeout", &["0.02s", "20"]),
    ("heartbeat-interval", &["0.1", "1"]),
    ("leader-priority", &["0"]),
    ("max-concurrent-streams", &["1"]),
    ("max-learners", &["0"]),
    ("max-memory-bytes", &["2MiB", "2"]),
    ("max-request-bytes", &["1572", "2"]),
    ("max-snapshots", &["0", "1"]),
    ("max-txn-ops", &["0", "1"]),
    ("max-wals", &["0", "1"]),
    ("proxy-dial-timeout", &["1"]),
    ("proxy-failure-wait", &["5"]),
    ("proxy-read-timeout", &["5"]),
    ("proxy-refresh-interval", &["30"]),
    ("proxy-write-timeout", &["5"]),
    ("quota-backend-bytes", &["67108", "64"]),
    ("self-signed-cert-validity", &["0"]),
    ("snapshot-catchup-entries", &["5"]),
    ("snapshot-count", &["10"]),
    ("warning-apply-duration", &["0.1ms", "100"]),
    ("warning-unary-request-duration", &["0.3ms", "300"]),
    ("watch-progress-notify-interval", &["0.01m", "10"]),
];

const FLAGS_WITHOUT_KEY: [&str; 2] = ["raft-read-timeout", "raft-write-timeout"];

/// A cluster whose first member has a configuration file and the only backup.
struct Fixture {
    cluster: Cluster,
    /// The client address of that member.
    endpoint: String,
}

impl Fixture {
    /// The first write, at revision 2, precedes the two newest full snapshots.
    fn start(voters: usize) -> Self {
        let programs = vec![oxetcd(); voters];
        let options =
            ClusterOptions { programs, arguments: Vec::new(), network: Network::Loopback };
        let cluster = Cluster::new(&options).unwrap();
        std::fs::create_dir(cluster.folder().join("backup")).unwrap();
        let mut fixture = Self { endpoint: cluster.members()[0].endpoint(), cluster };

        fixture.configure("");
        let flag = format!("--config-file={}", fixture.file().display());
        fixture.cluster.member(0).options.arguments.push(flag);
        fixture.cluster.start().unwrap();

        // The large value exceeds a thousandth of the quota.
        for value in ["first", &"x".repeat(100_000), "third"] {
            fixture.put_and_back_up(value);
        }
        fixture
    }

    fn file(&self) -> PathBuf {
        self.cluster.folder().join("etcd.yaml")
    }

    fn backup_url(&self) -> String {
        format!("file://{}/backup", self.cluster.folder().display())
    }

    fn configure(&self, edit: &str) {
        let member = &self.cluster.members()[0];
        let lines = [
            format!("name: {}", member.name()),
            format!("data-dir: {}", member.options.data_dir.display()),
            format!("listen-client-urls: http://{}", self.endpoint),
            format!("advertise-client-urls: http://{}", self.endpoint),
            format!("listen-peer-urls: {}", member.peer_url()),
            format!("initial-advertise-peer-urls: {}", member.peer_url()),
            format!("initial-cluster: {}", member.address.initial_cluster),
            format!("backup-url: {}", self.backup_url()),
            "backup-log-interval: 200ms".to_owned(),
            "quota-backend-bytes: 67108864".to_owned(),
            "feature-gates: CompactHashCheck=true".to_owned(),
            edit.to_owned(),
        ];
        std::fs::write(self.file(), lines.join("\n")).unwrap();
    }

    /// Runs the loop's two checks. Waits while the cluster recovers from the previous restart.
    fn is_refused(&self) -> bool {
        let check = format!("--config-file={} --check-config", self.file().display());
        if tool("etcd", &check).code != 0 {
            return true;
        }
        poll::until("the edit gets a verdict", || {
            let finished = etcdctl(&self.endpoint, "doctor --before-stop=m1");
            let text = finished.out() + &finished.err();
            let is_refused = text.contains("would do harm") || text.contains("would not return");
            if is_refused || finished.code == 0 { Ok(is_refused) } else { Err(text) }
        })
    }

    fn restart(&mut self) {
        let member = self.cluster.member(0);
        member.terminate().unwrap();
        member.start().unwrap();
    }

    fn put_and_back_up(&self, value: &str) {
        retry(&self.endpoint, &format!("put key {value}"));
        retry(&self.endpoint, "backup now");
    }

    fn has_first_point(&self) -> bool {
        let line = format!("get {} key --to-revision=2", self.backup_url());
        tool("etcdutl", &line).out().contains("first")
    }
}

/// The edits in a seeded order, cut to the size of the sample.
fn sample() -> Vec<String> {
    let mut edits = Vec::new();
    for (key, values) in SLIPS {
        edits.extend(values.iter().map(|value| format!("{key}: {value}")));
    }
    let seeds = harness::seeds("OXETCD_NUMBER_SLIPS", 3);
    let mut rng = SeededRng::new(seeds.start);
    edits.sort_by_cached_key(|_| rng.below(u64::MAX));
    edits.truncate(seeds.count());
    edits
}

#[test]
fn the_table_has_every_numeric_setting() {
    let page = std::fs::read_to_string(workspace_folder().join("docs/flags.md")).unwrap();
    // This one is text, because its unit depends on a mode.
    let mut keys = vec!["auto-compaction-retention"];
    for row in page.lines() {
        let cells = Vec::from_iter(row.split('|').map(|it| it.trim_matches([' ', '`', '-'])));
        if let [_, name, "integer" | "duration" | "size" | "period", ..] = cells[..]
            && !FLAGS_WITHOUT_KEY.contains(&name)
        {
            keys.push(name);
        }
    }
    keys.sort_unstable();
    assert_eq!(Vec::from_iter(SLIPS.iter().map(|(key, _)| *key)), keys);
}

#[test]
#[ignore = "restarts a member for each value"]
fn a_slip_in_a_number_is_refused_or_harmless() {
    let mut fixture = Fixture::start(3);
    let endpoints = fixture.cluster.endpoints();
    let mut written = 0;
    for edit in sample() {
        fixture.configure(&edit);
        let is_refused = fixture.is_refused();
        println!("{edit}: {}", if is_refused { "refused" } else { "restarting" });
        if is_refused {
            continue;
        }

        fixture.restart();
        // Some settings act only on the leader.
        retry(&endpoints.join(","), "move-leader m1");
        // This may raise an alarm for the whole cluster.
        etcdctl_may_time_out(&fixture.endpoint, "put key edited");
        for endpoint in &endpoints[1..] {
            retry(endpoint, &format!("put written/{written} value"));
            written += 1;
        }

        for endpoint in &endpoints {
            let keys = retry(endpoint, "get written/ --prefix --keys-only");
            assert_eq!(keys.matches("written/").count(), written, "{edit}");
        }
        retry(&fixture.endpoint, "backup now");
        assert!(fixture.has_first_point(), "{edit}");
    }
}

#[test]
#[ignore = "waits for restore points to expire"]
fn a_short_retention_is_obeyed_only_with_a_unit() {
    let mut fixture = Fixture::start(1);
    fixture.configure("backup-retention: 2592000");
    let before_stop = "doctor --before-stop=m1 --accept-downtime";
    let verdict = etcdctl(&fixture.endpoint, before_stop).out();
    assert!(verdict.contains("would do harm"), "{verdict}");

    fixture.restart();
    for value in ["fourth", "fifth", "sixth"] {
        fixture.put_and_back_up(value);
    }
    assert!(fixture.has_first_point());
    let (_, report) = diagnose(&fixture.endpoint, "", &["setting-ignored"]);
    assert!(finding(&report, "setting-ignored").contains("expires nothing"), "{report}");

    // A mistake that the member already runs with does not block its stop.
    retry(&fixture.endpoint, before_stop);
    fixture.configure("backup-retention: 100ms");
    fixture.restart();
    poll::until("the first point expires", || !fixture.has_first_point());
}
