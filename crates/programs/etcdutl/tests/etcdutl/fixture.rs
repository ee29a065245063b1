//! Servers with sample data, their backups, and ways to run the programs.

use harness::{
    Cluster, ClusterOptions, ETCDCTL_TIMEOUTS, Finished, Folder, Network, oxetcd, reference,
};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

pub use harness::on_both_servers;

/// The program under test.
pub const ETCDUTL: &str = env!("CARGO_BIN_EXE_etcdutl");
/// The keys that exist in the sample data.
pub const LIVE_KEYS: u64 = 41;
/// The revision of the sample data, and the one that it is compacted at.
pub const REVISION: i64 = 7;
pub const COMPACTED: i64 = 4;

/// A server, and the version of the data that it writes.
#[derive(Clone, Copy, Debug)]
pub enum Etcd {
    Go,
    Oxetcd35,
    Oxetcd37,
}

impl Etcd {
    pub fn program(self) -> PathBuf {
        match self {
            Self::Go => reference().unwrap().program("etcd"),
            Self::Oxetcd35 | Self::Oxetcd37 => oxetcd().unwrap().join("etcd"),
        }
    }

    /// The `etcdctl` that is released with this server.
    fn etcdctl(self) -> PathBuf {
        self.program().with_file_name("etcdctl")
    }

    /// The servers that can start on this server's data.
    pub fn readers(self) -> &'static [Self] {
        match self {
            Self::Go | Self::Oxetcd35 => &[Self::Oxetcd37, Self::Go],
            Self::Oxetcd37 => &[Self::Oxetcd37],
        }
    }

    /// A cluster that is not started yet.
    pub fn cluster(self, size: usize) -> Cluster {
        let mut flags = vec!["--bcrypt-cost=4"];
        if matches!(self, Self::Oxetcd35) {
            flags.push("--max-cluster-version=3.5");
        }
        let arguments = flags.into_iter().map(str::to_owned).collect();
        let programs = vec![self.program(); size];
        Cluster::new(&ClusterOptions { programs, arguments, network: Network::Loopback }).unwrap()
    }

    /// A running member with keys, deleted keys, a compaction, a lease, and a user.
    pub fn with_data(self) -> Cluster {
        let mut cluster = self.cluster(1);
        cluster.start().unwrap();
        let endpoint = cluster.members()[0].endpoint();
        let run = |line: &str, input: &str| {
            let mut command = Command::new(self.etcdctl());
            command
                .arg(format!("--endpoints={endpoint}"))
                .args(ETCDCTL_TIMEOUTS)
                .args(line.split(' '));
            succeeded(harness::finish_with_input(command, input)).out()
        };
        let puts = |count: usize, prefix: &str, bytes: usize| {
            let put = |number| format!("put {prefix}{number} {}\n", "v".repeat(bytes));
            format!("\n{}\n\n", (0..count).map(put).collect::<String>())
        };
        run("txn", &puts(60, "garbage/", 2000));
        run("txn", &puts(41, "key/", 300));
        run("del --prefix garbage/", "");
        run("put key/1 changed", "");
        run("del key/2", "");
        let granted = run("lease grant 3600", "");
        run(&format!("put leased x --lease={}", granted.split(' ').nth(1).unwrap()), "");
        run(&format!("compaction --physical {COMPACTED}"), "");
        for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
            run(line, "");
        }
        cluster
    }

    /// The backup of [`with_data`](Self::with_data), made once.
    pub fn backup(self) -> &'static Backup {
        static BACKUPS: [OnceLock<Backup>; 3] = [const { OnceLock::new() }; 3];
        BACKUPS[self as usize].get_or_init(|| {
            let cluster = self.with_data();
            let endpoint = cluster.members()[0].endpoint();
            let path = cluster.folder().join("backup.db");
            succeeded(as_root(&self.etcdctl(), &endpoint, &["snapshot", "save", text(&path)]));
            let hashes = [0, COMPACTED + 1].map(|revision| {
                let line = ["endpoint", "hashkv", "-w=json", &format!("--rev={revision}")];
                json(etcdctl(&endpoint, &line))[0]["HashKV"]["hash"].as_u64().unwrap()
            });
            Backup { bytes: std::fs::read(path).unwrap(), contents: contents(&endpoint), hashes }
        })
    }
}

impl From<harness::Etcd> for Etcd {
    fn from(etcd: harness::Etcd) -> Self {
        match etcd {
            harness::Etcd::Go => Self::Go,
            harness::Etcd::Oxetcd => Self::Oxetcd37,
        }
    }
}

/// A backup, and what its server reported at the time.
pub struct Backup {
    pub bytes: Vec<u8>,
    pub contents: String,
    /// `HashKV` at the latest revision, and at the one after the compaction.
    pub hashes: [u64; 2],
}

impl Backup {
    /// Writes the backup into a new folder.
    pub fn file(&self) -> (Folder, PathBuf) {
        let folder = Folder::new("etcdutl").unwrap();
        let path = folder.path().join("backup.db");
        std::fs::write(&path, &self.bytes).unwrap();
        (folder, path)
    }

    /// The database, without the digest.
    pub fn database(&self) -> &[u8] {
        &self.bytes[..self.bytes.len() - 32]
    }
}

/// The keys with their revisions and leases, the leases, the users and the auth status of a member.
pub fn contents(endpoint: &str) -> String {
    let keys = json(etcdctl(endpoint, &["get", "", "--prefix", "-w=json"]));
    assert_eq!(keys["count"], LIVE_KEYS);
    let lines = [["lease", "list"], ["user", "list"], ["auth", "status"]];
    let rest = lines.map(|line| succeeded(etcdctl(endpoint, &line)).out());
    format!("{}\n{}", keys["kvs"], rest.concat())
}

/// Restores `file` for each member of a cluster, with further `flags`.
pub fn restore_all(cluster: &Cluster, file: &Path, flags: &[&str]) {
    for member in cluster.members() {
        let own = [
            format!("--name={}", member.name()),
            format!("--data-dir={}", text(&member.options.data_dir)),
            format!("--initial-advertise-peer-urls={}", member.peer_url()),
            format!("--initial-cluster={}", cluster.initial_cluster()),
        ];
        let own = own.each_ref().map(String::as_str);
        succeeded(etcdutl(&[&["snapshot", "restore", text(file)], &own[..], flags].concat()));
    }
}

pub fn etcdutl(words: &[&str]) -> Finished {
    run(Path::new(ETCDUTL), words)
}

pub fn go_etcdutl(words: &[&str]) -> Finished {
    run(&reference().unwrap().program("etcdutl"), words)
}

/// Runs oxetcd's `etcdctl` as the user `root`.
pub fn etcdctl(endpoint: &str, words: &[&str]) -> Finished {
    as_root(&Etcd::Oxetcd37.etcdctl(), endpoint, words)
}

fn as_root(etcdctl: &Path, endpoint: &str, words: &[&str]) -> Finished {
    let global = ["--endpoints", endpoint, "--user=root:pw"];
    run(etcdctl, &[&global[..], &ETCDCTL_TIMEOUTS, words].concat())
}

pub fn run(program: &Path, words: &[&str]) -> Finished {
    let mut command = Command::new(program);
    command.args(words);
    harness::finish(command)
}

#[track_caller]
pub fn succeeded(finished: Finished) -> Finished {
    assert_eq!(finished.code, 0, "{}", finished.err());
    finished
}

/// Asserts that a command failed with `code`, and that its error contains each of `parts`.
#[track_caller]
pub fn assert_failed(finished: &Finished, code: i32, parts: &[&str]) {
    let log = finished.err();
    assert_eq!(finished.code, code, "{log}");
    let error = &log[log.find("Error: ").unwrap()..];
    assert!(parts.iter().all(|part| error.contains(part)), "{parts:?} are not all in: {log}");
    assert_eq!(finished.out(), "");
}

#[track_caller]
pub fn json(finished: Finished) -> Value {
    serde_json::from_str(&succeeded(finished).out()).unwrap()
}

pub fn status(file: &Path) -> Value {
    json(etcdutl(&["snapshot", "status", "-w=json", text(file)]))
}

pub fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Every path under a directory, relative to it, with the size of each file.
pub fn tree(dir: &Path) -> BTreeMap<String, u64> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        let metadata = entry.metadata().unwrap();
        if metadata.is_dir() {
            let below = tree(&entry.path()).into_iter();
            found.extend(below.map(|(path, size)| (format!("{name}/{path}"), size)));
        }
        found.insert(name, if metadata.is_dir() { 0 } else { metadata.len() });
    }
    found
}

/// The revision at which a sole member is restored by default: 50,000 for each second since 2025.
pub fn clock_floor() -> i64 {
    let since_1970 = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    (since_1970 - 1_735_689_600_000) * 50
}
