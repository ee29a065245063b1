//! Go etcd's data directories under the server under test. All their data is served, and etcd 3.5
//! can reopen 3.5 directories after SIGTERM, after SIGKILL, and with a backend that lags the WAL.
//!
//! With `OXETCD_GOLDEN=all`, each archive goes through each way of stopping; the default is
//! [`STOPS`]. If the reference is under test, the tests with archives of later versions fail, since
//! it cannot open them.

use e2e::golden::archive::{Archive, Unpacked};
use e2e::golden::contents::{Contents, connect};
use e2e::golden::expected::list;
use e2e::golden::fill::fill;
use e2e::golden::oxetcd;
use e2e::{Member, reference_is_under_test, runtime, server_under_test};
use proto::etcdserverpb::HashKvRequest;
use sha2::{Digest as _, Sha256};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// How the server under test is stopped before the reference takes over.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Stop {
    Terminate,
    Kill,
    /// SIGKILL before any backend commit.
    KillLagging,
}

const ALL_STOPS: [Stop; 3] = [Stop::Terminate, Stop::Kill, Stop::KillLagging];

/// The default subset.
const STOPS: [(&str, &[Stop]); 5] = [
    ("single-sigterm", &ALL_STOPS),
    ("single-sigterm-nosnap", &[Stop::Terminate]),
    ("single-sigkill", &[Stop::Kill]),
    ("single-sigkill-lagging", &[Stop::KillLagging]),
    ("segments-sigkill", &[Stop::KillLagging]),
];

fn stops(archive: Archive) -> &'static [Stop] {
    if std::env::var("OXETCD_GOLDEN").is_ok_and(|value| value == "all") {
        return &ALL_STOPS;
    }
    let found = STOPS.iter().find(|(path, _)| *path == archive.path);
    found.map_or(&[Stop::Terminate], |(_, stops)| stops)
}

/// A member on an unpacked archive, with fresh ports instead of the archive's URLs.
fn member_on(unpacked: &Unpacked, program: PathBuf) -> Member {
    let (name, flags) = unpacked.flags();
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let mut member = Member::new(&name, program, &flags);
    member.options.data_dir = unpacked.data_dir();
    member
}

async fn check(member: &Member, expected: &Contents, what: &str) {
    let api = connect(&member.endpoint()).await;
    let found = Contents::read(&api, &expected.revisions()).await;
    expected.assert_equal(&found, what);
}

/// Writes a key and adds it to `expected`. If an alarm is active, expects the write to fail.
async fn write(member: &Member, expected: &mut Contents, key: &str) {
    let api = connect(&member.endpoint()).await;
    let response = api.put(key.as_bytes(), b"written").await;
    if expected.alarms.is_empty() {
        let revision = response.unwrap().header.unwrap().revision;
        assert_eq!(revision, expected.revision + 1, "a put raises the revision by one");
        expected.revision = revision;
        let keys = api.all_at(revision).await.unwrap().kvs;
        let hash = api.hash_kv(revision).await.unwrap();
        assert!(keys.iter().any(|kv| kv.key == key && kv.mod_revision == revision));
        expected.keys.insert(revision, keys);
        expected.hashes.insert(revision, (hash.hash, hash.compact_revision));
    } else {
        let status = response.expect_err("an alarm forbids writes");
        assert_eq!(status.message(), "etcdserver: mvcc: database space exceeded");
    }
}

/// Opens the archive with the server under test. If 3.5 wrote it, 3.5 then opens the result.
/// Finally the server under test opens it again.
fn round(archive: Archive, mut expected: Contents, stop: Stop, flags: &[&str]) {
    let folder = harness::Folder::new("golden").unwrap();
    let unpacked = archive.unpack(folder.path());
    let mut tested = member_on(&unpacked, server_under_test());
    tested.options.arguments.extend(flags.iter().map(|&flag| flag.to_owned()));
    if stop == Stop::KillLagging {
        let flags = ["--backend-batch-interval=1h", "--backend-batch-limit=1000000"];
        tested.options.arguments.extend(flags.map(str::to_owned));
    }
    let runtime = runtime();
    tested.start();
    runtime.block_on(async {
        check(&tested, &expected, "under test, at first").await;
        write(&tested, &mut expected, "by-the-server-under-test").await;
    });
    match stop {
        Stop::Terminate => assert_eq!(tested.terminate(), 143, "dies by the signal as Go does"),
        Stop::Kill | Stop::KillLagging => tested.kill(),
    }
    if archive.made_by == "3.5" {
        let mut go = member_on(&unpacked, harness::reference().unwrap().program("etcd"));
        go.start();
        runtime.block_on(async {
            check(&go, &expected, "etcd 3.5 afterwards").await;
            write(&go, &mut expected, "by-etcd-3.5").await;
        });
        go.terminate();
    }
    tested.start();
    runtime.block_on(check(&tested, &expected, "under test, again"));
    tested.terminate();
}

fn single(path: &'static str, made_by: &'static str) {
    let archive = Archive { path, made_by };
    archive.assert_readable();
    let folder = harness::Folder::new("golden-expected").unwrap();
    let expected = archive.unpack(folder.path()).expected();
    assert!(
        expected.keys.len() >= 8 && expected.users.len() == 3,
        "the archive lists its contents"
    );
    for stop in stops(archive) {
        round(archive, expected.clone(), *stop, &[]);
        println!("{path}: {} revisions, {stop:?}", expected.keys.len());
    }
}

#[test]
#[ignore = "long run"]
fn opens_3_5_stopped_by_sigterm() {
    single("single-sigterm", "3.5");
}

#[test]
#[ignore = "long run"]
fn opens_3_5_without_a_snapshot() {
    single("single-sigterm-nosnap", "3.5");
}

#[test]
fn opens_3_5_stopped_by_sigkill() {
    single("single-sigkill", "3.5");
}

#[test]
#[ignore = "long run"]
fn opens_3_5_with_a_lagging_backend() {
    single("single-sigkill-lagging", "3.5");
}

#[test]
#[ignore = "long run"]
fn opens_3_6_directories() {
    single("v3.6.14/single-sigterm", "3.6");
    single("v3.6.14/single-sigkill-lagging", "3.6");
}

#[test]
fn opens_3_7_directories() {
    single("v3.7.1/single-sigkill", "3.7");
}

#[test]
#[ignore = "long run"]
fn opens_3_7_directories_in_other_states() {
    single("v3.7.1/single-sigterm", "3.7");
    single("v3.7.1/single-sigterm-nosnap", "3.7");
    single("v3.7.1/single-sigkill-lagging", "3.7");
}

/// The archive has only the hashes of the values; the other expected contents come from etcd 3.5.
#[test]
fn opens_a_wal_with_several_segments() {
    let archive = Archive { path: "segments-sigkill", made_by: "3.5" };
    let folder = harness::Folder::new("golden-expected").unwrap();
    let unpacked = archive.unpack(folder.path());
    let mut go = member_on(&unpacked, harness::reference().unwrap().program("etcd"));
    go.start();
    let revisions: Vec<i64> = (125..=133).collect();
    let expected = runtime().block_on(async {
        let api = connect(&go.endpoint()).await;
        Contents::read(&api, &revisions).await
    });
    go.terminate();
    let newest = unpacked.expected_json("get-all-valuehash.json").unwrap();
    let found: Vec<String> = expected.keys[&133]
        .iter()
        .map(|kv| {
            let start = String::from_utf8_lossy(&kv.value[..kv.value.len().min(8)]).into_owned();
            let sum: String =
                Sha256::digest(&kv.value).iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{} {start}... sha256={sum}", kv.mod_revision)
        })
        .collect();
    let expected_sums: Vec<String> = list(&newest["kvs"])
        .iter()
        .map(|kv| format!("{} {}", kv["mod_revision"], kv["value"].as_str().unwrap()))
        .collect();
    assert_eq!(found, expected_sums);
    for stop in stops(archive) {
        round(archive, expected.clone(), *stop, &[]);
    }
}

/// A directory made by `etcdutl snapshot restore` and never opened. Only its database has the cluster
/// version.
#[test]
#[ignore = "long run"]
fn opens_a_freshly_restored_directory() {
    restored("", "3.5");
    if !reference_is_under_test() {
        restored("", "3.7");
        restored("v3.7.1/", "3.7");
    }
}

fn restored(folder: &str, version: &'static str) {
    let leak = |name: &str| -> &'static str { format!("{folder}{name}").leak() };
    let source = Archive { path: leak("single-sigterm"), made_by: version };
    let unpacked = harness::Folder::new("golden-expected").unwrap();
    let mut expected = source.unpack(unpacked.path()).expected();
    expected.members.clear();
    let path = leak("etcdutl-restored-before-first-boot");
    let version_flag = format!("--max-cluster-version={version}");
    let flags: &[&str] = if version == "3.5" { &[] } else { &[&version_flag] };
    round(Archive { path, made_by: version }, expected, Stop::Kill, flags);
}

#[test]
#[ignore = "long run"]
fn opens_a_3_4_directory() {
    let program = harness::GoRelease::V3_4.etcd().unwrap();
    let mut old = Member::started("old", program, &["--snapshot-count=20"]);
    let expected = runtime().block_on(fill(&old.endpoint()));
    assert!(expected.keys.len() > 10 && expected.leases.len() == 2 && expected.users.len() == 2);
    for _ in 0..2 {
        old.terminate();
        let mut tested = Member::new("old", server_under_test(), &["--snapshot-count=20"]);
        let copy = tested.folder().join("data");
        copy_folder(&old.options.data_dir, &copy);
        tested.start();
        runtime().block_on(check(&tested, &expected, "a directory of 3.4"));
        tested.kill();
        tested.start();
        runtime().block_on(check(&tested, &expected, "a directory of 3.4, after SIGKILL"));
        tested.terminate();
        old.start();
        // For the second round, 3.4 is stopped by SIGKILL.
        old.kill();
        old.start();
    }
}

/// Every release opens the directories that earlier releases of oxetcd wrote.
#[test]
fn opens_members_of_earlier_oxetcd_releases() {
    for path in [
        "oxetcd-5d84b4b/single-sigterm",
        "oxetcd-5d84b4b/single-sigkill",
        "oxetcd-81c739f/single-sigterm",
        "oxetcd-81c739f/single-sigkill",
        "oxetcd-f47fd99/single-sigterm",
        "oxetcd-f47fd99/single-sigkill",
        "oxetcd-fd3ab9a/single-sigterm",
        "oxetcd-fd3ab9a/single-sigkill",
        "oxetcd-a34bd8d/single-sigterm",
        "oxetcd-a34bd8d/single-sigkill",
        "oxetcd-395cd38/single-sigterm",
        "oxetcd-395cd38/single-sigkill",
        "oxetcd-bbcedc6/single-sigterm",
        "oxetcd-bbcedc6/single-sigkill",
        "oxetcd-96e3666/single-sigterm",
        "oxetcd-96e3666/single-sigkill",
        "oxetcd-9f60a14/single-sigterm",
        "oxetcd-9f60a14/single-sigkill",
        "oxetcd-217deab/single-sigterm",
        "oxetcd-217deab/single-sigkill",
    ] {
        oxetcd::open_single_member(Archive { path, made_by: "3.7" });
    }
}

#[test]
#[ignore = "needs root"]
fn opens_clusters_of_earlier_oxetcd_releases() {
    for path in [
        "oxetcd-5d84b4b/cluster3-sigterm",
        "oxetcd-5d84b4b/cluster3-sigkill",
        "oxetcd-81c739f/cluster3-sigterm",
        "oxetcd-81c739f/cluster3-sigkill",
        "oxetcd-f47fd99/cluster3-sigterm",
        "oxetcd-f47fd99/cluster3-sigkill",
        "oxetcd-fd3ab9a/cluster3-sigterm",
        "oxetcd-fd3ab9a/cluster3-sigkill",
        "oxetcd-a34bd8d/cluster3-sigterm",
        "oxetcd-a34bd8d/cluster3-sigkill",
        "oxetcd-395cd38/cluster3-sigterm",
        "oxetcd-395cd38/cluster3-sigkill",
        "oxetcd-bbcedc6/cluster3-sigterm",
        "oxetcd-bbcedc6/cluster3-sigkill",
        "oxetcd-96e3666/cluster3-sigterm",
        "oxetcd-96e3666/cluster3-sigkill",
        "oxetcd-9f60a14/cluster3-sigterm",
        "oxetcd-9f60a14/cluster3-sigkill",
        "oxetcd-217deab/cluster3-sigterm",
        "oxetcd-217deab/cluster3-sigkill",
    ] {
        oxetcd::open_cluster(Archive { path, made_by: "3.7" });
    }
}

#[test]
fn restores_backups_of_earlier_oxetcd_releases() {
    for path in [
        "oxetcd-f47fd99/single-sigterm",
        "oxetcd-f47fd99/single-sigkill",
        "oxetcd-f47fd99/cluster3-sigterm",
        "oxetcd-f47fd99/cluster3-sigkill",
        "oxetcd-fd3ab9a/single-sigterm",
        "oxetcd-fd3ab9a/single-sigkill",
        "oxetcd-fd3ab9a/cluster3-sigterm",
        "oxetcd-fd3ab9a/cluster3-sigkill",
        "oxetcd-a34bd8d/single-sigterm",
        "oxetcd-a34bd8d/single-sigkill",
        "oxetcd-a34bd8d/cluster3-sigterm",
        "oxetcd-a34bd8d/cluster3-sigkill",
        "oxetcd-395cd38/single-sigterm",
        "oxetcd-395cd38/single-sigkill",
        "oxetcd-395cd38/cluster3-sigterm",
        "oxetcd-395cd38/cluster3-sigkill",
        "oxetcd-bbcedc6/single-sigterm",
        "oxetcd-bbcedc6/single-sigkill",
        "oxetcd-bbcedc6/cluster3-sigterm",
        "oxetcd-bbcedc6/cluster3-sigkill",
        "oxetcd-96e3666/single-sigterm",
        "oxetcd-96e3666/single-sigkill",
        "oxetcd-96e3666/cluster3-sigterm",
        "oxetcd-96e3666/cluster3-sigkill",
        "oxetcd-9f60a14/single-sigterm",
        "oxetcd-9f60a14/single-sigkill",
        "oxetcd-9f60a14/cluster3-sigterm",
        "oxetcd-9f60a14/cluster3-sigkill",
        "oxetcd-217deab/single-sigterm",
        "oxetcd-217deab/single-sigkill",
        "oxetcd-217deab/cluster3-sigterm",
        "oxetcd-217deab/cluster3-sigkill",
    ] {
        oxetcd::restore_backup(Archive { path, made_by: "3.7" });
    }
}

fn copy_folder(from: &Path, to: &Path) {
    let mut copy = Command::new("cp");
    let status = copy.arg("-a").arg("--sparse=always").arg(from).arg(to).status().unwrap();
    assert!(status.success(), "copy {}", from.display());
}

fn tool(program: PathBuf, arguments: &[&str]) -> String {
    let mut command = Command::new(program);
    command.args(arguments);
    let finished = harness::run_within(command, Duration::from_secs(30)).unwrap();
    assert_eq!(finished.code, 0, "{arguments:?}: {}{}", finished.out(), finished.err());
    finished.out()
}

/// The `etcdctl` executables that save a snapshot: Go's and, if oxetcd is under test, oxetcd's.
fn savers() -> Vec<PathBuf> {
    let mut savers = vec![harness::reference().unwrap().program("etcdctl")];
    if !reference_is_under_test() {
        savers.push(harness::oxetcd().unwrap().join("etcdctl"));
    }
    savers
}

#[test]
fn snapshots_restore_and_boot() {
    let folder = harness::Folder::new("golden-snapshot").unwrap();
    let archive = Archive { path: "single-sigkill-lagging", made_by: "3.5" };
    let unpacked = archive.unpack(folder.path());
    let mut expected = unpacked.expected();
    let mut tested = member_on(&unpacked, server_under_test());
    tested.start();
    runtime().block_on(write(&tested, &mut expected, "before-the-snapshot"));
    let hash = runtime().block_on(async {
        let mut api = connect(&tested.endpoint()).await;
        let hash = api.maintenance.hash_kv(HashKvRequest { revision: 0 }).await.unwrap();
        hash.into_inner().hash
    });
    assert_eq!(expected.hashes[&expected.revision].0, hash);
    // The restored member has its own name and id.
    expected.members.clear();
    let etcdutl = harness::reference().unwrap().program("etcdutl");
    for (number, saver) in savers().into_iter().enumerate() {
        let file = folder.path().join(format!("{number}.db"));
        let file = file.to_str().unwrap();
        let endpoint = format!("--endpoints={}", tested.endpoint());
        let save = [&endpoint, "--user=root:rootpw", "snapshot", "save", file];
        tool(saver, &[&save[..], &e2e::ETCDCTL_TIMEOUTS].concat());
        let status = tool(etcdutl.clone(), &["snapshot", "status", file, "-w", "json"]);
        let status: serde_json::Value = serde_json::from_str(&status).unwrap();
        assert_eq!(status["revision"].as_i64(), Some(expected.revision), "{status}");
        assert!(status["hash"].as_u64().is_some_and(|hash| hash != 0), "{status}");
        for program in [server_under_test(), harness::reference().unwrap().program("etcd")] {
            let mut restored = Member::new("restored", program, &[]);
            let flags = [
                "snapshot".to_owned(),
                "restore".to_owned(),
                file.to_owned(),
                "--name=restored".to_owned(),
                format!("--data-dir={}", restored.options.data_dir.display()),
                format!("--initial-cluster=restored={}", restored.peer_url()),
                format!("--initial-advertise-peer-urls={}", restored.peer_url()),
            ];
            let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
            tool(etcdutl.clone(), &flags);
            restored.start();
            runtime().block_on(check(&restored, &expected, "a restored snapshot"));
            restored.terminate();
        }
    }
    tested.terminate();
}
