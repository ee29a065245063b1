//! The files of `init` and `cert`, and bad input. The end-to-end tests run clusters on the files.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use harness::{Finished, Folder};

use crate::fixture::{assert_failed, etcdutl, run, succeeded, text, tree};

fn init(dir: &Path, members: &str) -> Finished {
    etcdutl(&["init", "--members", members, "--out", text(dir)])
}

fn cert(dir: &Path, words: &str) -> Finished {
    etcdutl(&Vec::from_iter(["cert", "--dir", text(dir)].into_iter().chain(words.split(' '))))
}

fn contents(dir: &Path) -> Vec<(Option<String>, String)> {
    tree(dir).into_keys().map(|name| (fs::read_to_string(dir.join(&name)).ok(), name)).collect()
}

fn verifies(dir: &Path, ca: &str, certificate: &str) -> bool {
    let (ca, certificate) = (dir.join(ca), dir.join(certificate));
    let words = ["verify", "-x509_strict", "-CAfile", text(&ca), text(&certificate)];
    run(Path::new("openssl"), &words).code == 0
}

#[test]
fn files_are_private_and_each_side_has_its_own_ca() {
    let folder = Folder::new("init").unwrap();
    let dir = folder.path();
    succeeded(init(dir, "a=Etcd.example:3000,b=192.0.2.1,c=[2001:db8::1]:4000,d=2001:db8::2"));
    let read = |name: &str| fs::read_to_string(dir.join(name)).unwrap();
    let ca_keys = ["ca/client-1.key", "ca/peer-1.key"].map(read);
    for (content, name) in contents(dir) {
        assert_eq!(dir.join(&name).metadata().unwrap().permissions().mode() & 0o77, 0, "{name}");
        let has_ca_key = content.is_some_and(|it| ca_keys.iter().any(|key| it.contains(key)));
        assert!(!has_ca_key || name.starts_with("ca/"), "{name}");
    }
    let peers = "a=https://etcd.example:3001,b=https://192.0.2.1:2380,\
                 c=https://[2001:db8::1]:4001,d=https://[2001:db8::2]:2380\n";
    assert!(read("a/etcd.yaml").contains(peers));
    assert!(read("a/etcd.yaml").contains("listen-client-urls: https://0.0.0.0:3000\n"));
    assert!(verifies(dir, "a/tls/peer-ca.crt", "b/tls/peer.crt"));
    assert!(verifies(dir, "a/tls/client-ca.crt", "users/root/tls/client.crt"));
    assert!(!verifies(dir, "a/tls/peer-ca.crt", "users/root/tls/client.crt"));
}

#[test]
fn bad_input_is_refused_and_changes_nothing() {
    let folder = Folder::new("init-bad").unwrap();
    let dir = &folder.path().join("out");
    for (members, cause) in [
        ("", "needs --members"),
        ("a", "expected NAME=HOST"),
        ("a=https://h:2379", "expected NAME=HOST"),
        ("../a=h", "must start with a letter"),
        ("ca=h", "reserved"),
        ("a=", "neither a host name"),
        ("a=192.0.2.256", "neither a host name"),
        ("a=0.0.0.0", "cannot connect"),
        ("a=h:65535", "from 1 to 65534"),
        ("a=h,a=i", "already a member a"),
        ("a=h,b=h:2380", "ports 2379 and 2380"),
        ("a=localhost,b=h", "loopback"),
    ] {
        assert_failed(&init(dir, members), 128, &[cause]);
    }
    assert_failed(
        &etcdutl(&["init", "--members=a=h", "--days=0", "--out", text(dir)]),
        1,
        &["--days"],
    );
    assert!(!dir.exists());
    assert_failed(&cert(folder.path(), "renew"), 1, &["--out of etcdutl init"]);

    succeeded(init(dir, "a=h"));
    fs::copy(dir.join("ca/jwt.key"), dir.join("ca/peer-1.key")).unwrap();
    let before = contents(dir);
    assert_failed(&init(dir, "b=h"), 1, &["is not empty"]);
    for (words, code, cause) in [
        ("user", 128, "accepts 1 arg"),
        ("user ../a", 128, "must start with a letter"),
        ("user root", 1, "already has a certificate"),
        ("member a=i", 128, "already a member a"),
        ("member b=i", 1, "peer-1.key is not this CA's key"),
        ("renew --days=4000", 1, "CA expires in"),
        ("rotate retire", 1, "the next step is trust"),
        ("rotate trust --ca=all", 128, "both, client or peer"),
    ] {
        assert_failed(&cert(dir, words), code, &[cause]);
    }
    assert_eq!(contents(dir), before);
}

#[test]
fn one_ca_rotates_in_order_and_a_step_can_be_repeated() {
    let folder = Folder::new("rotate").unwrap();
    let dir = folder.path();
    succeeded(init(dir, "a=h"));
    assert!(succeeded(cert(dir, "rotate trust --ca=peer")).out().contains("rotate members"));
    let before = contents(dir);
    succeeded(cert(dir, "rotate trust"));
    assert_failed(&cert(dir, "rotate trust --ca=client"), 1, &["another --ca"]);
    assert_failed(&cert(dir, "rotate retire"), 1, &["the next step is members"]);
    assert_eq!(contents(dir), before);
    succeeded(cert(dir, "member b=i"));
    assert!(verifies(dir, "ca/peer-1.crt", "b/tls/peer.crt"));
    succeeded(cert(dir, "rotate members"));
    succeeded(cert(dir, "rotate retire"));
    assert!(verifies(dir, "ca/peer-2.crt", "b/tls/peer.crt"));
    assert!(verifies(dir, "ca/client-1.crt", "b/tls/server.crt"));
}
