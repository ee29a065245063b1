//! Archives written by a release of oxetcd: a data directory per member, the flags of each in
//! `args.json`, and what the cluster served in `expected.json`.

use std::net::SocketAddr;
use std::path::Path;

use harness::{Cluster, ClusterOptions, Folder, Namespaces, Network};
use serde_json::Value;

use crate::golden::archive::Archive;
use crate::golden::contents::{Contents, connect};
use crate::golden::expected::{list, pair, permission};
use crate::{Member, runtime, server_under_test};

/// The revision of `old` in `expected.json`.
const OLD_REVISION: i64 = 150;
/// The revision of `hash` in `expected.json`.
const HASH_REVISION: i64 = 300;

/// Unpacks an archive, and returns its directory, its members' flags and the expected data.
fn unpack(archive: Archive) -> (Folder, Value, Value) {
    archive.assert_readable();
    let folder = Folder::new("golden-oxetcd").unwrap();
    archive.unpack_flat(folder.path());
    let flags = json(&folder.path().join("args.json"));
    let expected = json(&folder.path().join("expected.json"));
    (folder, flags, expected)
}

/// Starts the only member of an archive on fresh ports, and checks that it serves the expected data
/// and accepts a write.
pub fn open_single_member(archive: Archive) {
    let (folder, flags, expected) = unpack(archive);
    let [flags] = list(&flags) else { panic!("{} has several members", archive.path) };
    let name = flag(flags, "--name=");
    let all = list(flags).iter().map(|flag| flag.as_str().unwrap());
    let without_urls: Vec<&str> = all.filter(|flag| !flag.contains("http://")).collect();
    let mut member = Member::new(name, server_under_test(), &without_urls);
    member.options.data_dir = folder.path().join(name);
    serves(member, &expected, archive.path);
}

/// Verifies the continuous backup of an archive and restores it, then checks that a member serves
/// the expected data and accepts a write.
pub fn restore_backup(archive: Archive) {
    let (folder, _, mut expected) = unpack(archive);
    let member = Member::new("restored", server_under_test(), &[]);
    let url = format!("file://{}", folder.path().join("backup").display());
    let flags = [
        "--name=restored".to_owned(),
        "--bump-revision=0".to_owned(),
        format!("--data-dir={}", member.options.data_dir.display()),
        format!("--initial-cluster=restored={}", member.peer_url()),
        format!("--initial-advertise-peer-urls={}", member.peer_url()),
    ];
    for (action, flags) in [("verify", &[][..]), ("restore", &flags[..])] {
        let finished =
            harness::finish(harness::etcdutl().args(["snapshot", action, &url]).args(flags));
        assert_eq!(finished.code, 0, "{action} {}: {}", archive.path, finished.err());
    }
    expected["members"] = Value::from(["restored"]);
    serves(member, &expected, archive.path);
}

fn serves(mut member: Member, expected: &Value, what: &str) {
    member.start();
    runtime().block_on(async {
        compare(&member.endpoint(), expected, what).await;
        connect(&member.endpoint()).await.put(b"new", b"written").await.unwrap();
    });
}

/// Starts all members of an archive, and checks that each serves the expected data and accepts a
/// write. Needs root.
pub fn open_cluster(archive: Archive) {
    let (folder, flags, expected) = unpack(archive);
    let program = server_under_test();
    // The directories contain fixed ports, so the members run in a private network.
    let network = Namespaces::new(1).unwrap();
    let run = || {
        network.enter().unwrap();
        let programs = vec![program; list(&flags).len()];
        let options =
            ClusterOptions { programs, arguments: Vec::new(), network: Network::Loopback };
        let mut cluster = Cluster::new(&options).unwrap();
        for (number, flags) in list(&flags).iter().enumerate() {
            let member = cluster.member(number);
            member.options.name = flag(flags, "--name=").to_owned();
            member.options.data_dir = folder.path().join(&member.options.name);
            let all = list(flags).iter().map(|flag| flag.as_str().unwrap().to_owned());
            member.options.arguments = all.collect();
            member.address.client = address(flags, "--listen-client-urls=http://");
            member.address.peer = address(flags, "--listen-peer-urls=http://");
            member.address.advertised_peer = member.address.peer;
        }
        cluster.start().unwrap();
        runtime().block_on(async {
            for member in cluster.members() {
                let what = format!("{} of {}", member.name(), archive.path);
                compare(&member.endpoint(), &expected, &what).await;
            }
            for member in cluster.members() {
                connect(&member.endpoint()).await.put(b"new", b"written").await.unwrap();
            }
        });
    };
    std::thread::scope(|scope| scope.spawn(run).join().unwrap());
}

async fn compare(endpoint: &str, expected: &Value, what: &str) {
    let api = connect(endpoint).await;
    let now = api.revision().await;
    let found = Contents::read(&api, &[OLD_REVISION, HASH_REVISION, now]).await;
    for (name, revision) in [("old", OLD_REVISION), ("now", now)] {
        let keys: Vec<_> = list(&expected[name]["kvs"]).iter().map(pair).collect();
        assert!(!keys.is_empty() && found.keys[&revision] == keys, "{what}: keys at {revision}");
    }
    assert_eq!(expected["hash"], found.hashes[&HASH_REVISION].0, "{what}");
    assert_eq!(expected["leases"], found.leases.into_keys().collect::<Value>(), "{what}");
    assert_eq!(expected["users"]["users"], found.users.into_keys().collect::<Value>(), "{what}");
    let permissions: Vec<_> = list(&expected["role"]["perm"]).iter().map(permission).collect();
    let roles = found.roles.into_iter().filter(|(name, _)| name != "root");
    assert_eq!(roles.map(|(_, granted)| granted).collect::<Vec<_>>(), [permissions], "{what}");
    assert!(matches!(found.auth, Some((true, _))), "{what}: auth is enabled");
    let mut names: Vec<String> = found.members.into_iter().map(|(_, name, _)| name).collect();
    names.sort();
    assert_eq!(expected["members"], Value::from(names), "{what}");
}

fn json(file: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap()
}

fn flag<'a>(flags: &'a Value, prefix: &str) -> &'a str {
    list(flags).iter().find_map(|flag| flag.as_str()?.strip_prefix(prefix)).unwrap()
}

fn address(flags: &Value, prefix: &str) -> SocketAddr {
    flag(flags, prefix).parse().unwrap()
}
