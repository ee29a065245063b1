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
#[ignore = "needs openssl"]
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
        ("user a:b --with-password", 128, "cannot have a colon"),
        ("renew --server-names=lb:2379", 128, "invalid --server-names"),
        ("revoke", 128, "accepts 1 arg"),
        ("revoke bob", 1, "no user or member \"bob\""),
        ("revoke a", 1, "the only member"),
        ("renew --days=4000", 1, "CA expires in"),
        ("rotate retire", 1, "the next step is trust"),
        ("rotate trust --ca=all", 128, "both, client or peer"),
    ] {
        assert_failed(&cert(dir, words), code, &[cause]);
    }
    assert_eq!(contents(dir), before);
}

#[test]
#[ignore = "needs openssl"]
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

#[test]
fn endpoint_lists_follow_the_members_unless_they_were_edited() {
    let folder = Folder::new("endpoints").unwrap();
    let dir = folder.path();
    let read = |name: &str| fs::read_to_string(dir.join(name)).unwrap();
    succeeded(init(dir, "a=h,b=i,c=j"));
    let initial = "https://h:2379,https://i:2379,https://j:2379";
    let edited = read("b/etcd.yaml").replace(initial, "https://balancer:2379");
    fs::write(dir.join("b/etcd.yaml"), &edited).unwrap();

    for (words, list) in [
        ("member d=k", "https://h:2379,https://i:2379,https://j:2379,https://k:2379"),
        ("revoke c", "https://h:2379,https://i:2379,https://k:2379"),
    ] {
        succeeded(cert(dir, words));
        assert!(read("root.env").contains(&format!("ENDPOINTS='{list}'\n")), "{words}");
        assert!(read("a/etcd.yaml").contains(&format!("\njoin: {list}\n")), "{words}");
        assert_eq!(read("b/etcd.yaml"), edited);
    }
}

#[test]
fn revocation_keeps_a_load_balancer_in_an_endpoint_list() {
    let folder = Folder::new("balancer").unwrap();
    let dir = folder.path();
    let read = |name: &str| fs::read_to_string(dir.join(name)).unwrap();
    succeeded(init(dir, "a=h,b=i"));
    let files = ["a/etcd.yaml", "root.env"];
    for file in files {
        let edited = read(file).replace("https://i:2379", "https://i:2379,https://balancer:2379");
        fs::write(dir.join(file), edited).unwrap();
    }

    succeeded(cert(dir, "member c=j"));
    succeeded(cert(dir, "revoke b"));
    for file in files {
        let expected = "https://h:2379,https://balancer:2379,https://j:2379";
        assert!(read(file).contains(expected), "{}", read(file));
    }
}

#[test]
fn revocation_edits_a_hand_written_list_exactly_or_names_its_file() {
    let expand = |form: &str| {
        let form = form.replace("<a>", "https://h:2379");
        form.replace("<b>", "https://i:2379").replace("<set>", "export ETCDCTL_ENDPOINTS=")
    };
    for (file, form, expected) in [
        ("b/etcd.yaml", "join: <a>, <b> # all\r\n", Some("join: <b> # all\r\n")),
        ("b/etcd.yaml", "\u{feff}\"join\" :\n  '<a>/ ,<b>'", Some("\u{feff}\"join\" :\n  '<b>'")),
        ("b/etcd.yaml", "cors: <a>\njoin: <a>\n", Some("cors: <a>\njoin: <b>\n")),
        ("b/etcd.yaml", "join:\n- <b>\n- https://lb\n", Some("join:\n- <b>\n- https://lb\n")),
        ("b/etcd.yaml", "join:\n- <a>\n- <b>\n", None),
        ("b/etcd.yaml", "join: <a>,\n  <b>\n", None),
        ("b/etcd.yaml", "join: &all <a>,<b>\ncors: *all\n", None),
        ("b/etcd.yaml", "join: <a>,<b>\n\tname: [", None),
        ("root.env", "<set>\"<a>, <b>\" # all\n", Some("<set>\"<b>\" # all\n")),
        ("root.env", "<set>h:2379,i:2379", Some("<set>i:2379")),
        ("root.env", "<set>\"<a>,$MORE\"\n", None),
        ("root.env", "<set><a>,\\\n<b>\n", None),
    ] {
        let folder = Folder::new("hand-written").unwrap();
        let dir = folder.path();
        succeeded(init(dir, "a=h,b=i"));
        fs::write(dir.join(file), expand(form)).unwrap();

        let printed = succeeded(cert(dir, "revoke a")).out();
        assert_eq!(fs::read_to_string(dir.join(file)).unwrap(), expand(expected.unwrap_or(form)));
        let is_named = printed.lines().any(|line| line.starts_with("- ") && line.contains(file));
        assert_eq!(is_named, expected.is_none(), "{form:?}: {printed}");
    }
}

#[test]
fn upgrade_names_a_replaced_key_and_a_file_that_it_cannot_edit_exactly() {
    let folder = Folder::new("upgrade").unwrap();
    let dir = folder.path();
    let read = |name: &str| fs::read_to_string(dir.join(name)).unwrap();
    succeeded(init(dir, "a=h,b=i"));
    let inventory = read("ca/cluster.json").replace("upgraded\": true", "upgraded\": false");
    fs::write(dir.join("ca/cluster.json"), inventory).unwrap();
    let flow_style = "peer-transport-security: {\n  trusted-ca-file: ca\n  }\n";
    fs::write(dir.join("a/etcd.yaml"), flow_style).unwrap();
    fs::write(dir.join("b/etcd.yaml"), "peer-transport-security:\n  trusted-ca-file: ca").unwrap();

    // A replaced key may have leaked, and must not come back into use.
    fs::write(dir.join("b/jwt.key"), "a replacement").unwrap();
    assert_failed(&cert(dir, "upgrade"), 1, &["b/jwt.key differs"]);
    fs::remove_file(dir.join("b/jwt.key")).unwrap();

    let printed = succeeded(cert(dir, "upgrade")).out();
    assert_eq!(read("a/etcd.yaml"), flow_style);
    assert!(read("b/etcd.yaml").contains("\n  crl-file: tls/revoked.crl\n"));
    assert!(printed.contains("a/etcd.yaml") && !printed.contains("b/etcd.yaml"), "{printed}");
}

#[test]
fn learner_stays_out_of_the_endpoints_and_edited_files_are_named() {
    let folder = Folder::new("learner").unwrap();
    let dir = folder.path();
    let read = |name: &str| fs::read_to_string(dir.join(name)).unwrap();
    succeeded(init(dir, "a=h,b=i"));

    succeeded(cert(dir, "member s=far --learner"));
    assert!(read("s/etcd.yaml").contains("\njoin-as-learner: true\n"));
    assert!(read("s/etcd.yaml").contains("\nadvertise-client-urls: https://h:2379\n"));

    succeeded(cert(dir, "user app"));
    let printed = succeeded(cert(dir, "member c=j")).out();
    assert!(!read("c/etcd.yaml").contains("learner"));
    succeeded(cert(dir, "revoke b"));
    for file in ["root.env", "users/app/app.env", "a/etcd.yaml", "s/etcd.yaml"] {
        assert!(printed.contains(file), "{printed}");
        assert!(read(file).contains("https://h:2379,https://j:2379"), "{file}");
        assert!(!read(file).contains("far:2379"), "{file}");
    }
}

/// Whether OpenSSL accepts a certificate from the client CA, with these further checks.
fn passes(dir: &Path, checks: &[&str], certificate: &str) -> bool {
    let (ca, certificate) = (dir.join("ca/client-1.crt"), dir.join(certificate));
    let words = [&["verify", "-CAfile", text(&ca)], checks, &[text(&certificate)]].concat();
    run(Path::new("openssl"), &words).code == 0
}

#[test]
#[ignore = "needs openssl"]
fn revocation_lists_one_holder_and_gives_root_a_new_certificate() {
    let folder = Folder::new("revoke").unwrap();
    let (dir, list) = (folder.path(), folder.path().join("a/tls/revoked.crl"));
    let is_valid = |file| passes(dir, &["-crl_check", "-CRLfile", text(&list)], file);
    succeeded(init(dir, "a=h,b=i"));
    succeeded(cert(dir, "user b"));
    assert_failed(&cert(dir, "revoke b"), 128, &["members/b or users/b"]);
    let printed = succeeded(cert(dir, "revoke members/b")).out();
    let before = contents(dir);
    assert_eq!(succeeded(cert(dir, "revoke members/b")).out(), printed);
    assert_eq!(contents(dir), before);
    assert!(!fs::read_to_string(dir.join("root.env")).unwrap().contains("//i:"));

    fs::copy(dir.join("users/root/tls/client.crt"), dir.join("old.crt")).unwrap();
    succeeded(cert(dir, "revoke root"));
    assert_eq!(["b/tls/join.crt", "b/tls/server.crt", "old.crt"].map(is_valid), [false; 3]);
    let kept = ["a/tls/join.crt", "users/b/tls/client.crt", "users/root/tls/client.crt"];
    assert_eq!(kept.map(is_valid), [true; 3]);
}

#[test]
fn rotation_is_printed_until_a_revoked_members_jwt_key_is_dropped() {
    let folder = Folder::new("exposed").unwrap();
    let dir = folder.path();
    succeeded(init(dir, "a=h,b=i"));
    let last_output = |commands: &[&str]| {
        commands.iter().fold(String::new(), |_, words| succeeded(cert(dir, words)).out())
    };
    let [trust, members, retire] = ["rotate trust --ca=peer", "rotate members", "rotate retire"];
    assert!(last_output(&[trust, members, "revoke b", retire]).contains(trust));
    assert!(last_output(&[trust, "rotate trust --keep-jwt-key", members, retire]).contains(trust));
    assert!(!last_output(&[trust, members, retire]).contains(trust));
}

#[test]
#[ignore = "needs openssl"]
fn server_names_outlast_renewals() {
    let folder = Folder::new("names").unwrap();
    let dir = folder.path();
    succeeded(init(dir, "a=h"));
    for words in ["renew --server-names=*.lb.example", "member b=i --server-names=own", "renew"] {
        succeeded(cert(dir, words));
    }
    let serve = |host| {
        ["a/tls/server.crt", "b/tls/server.crt"]
            .map(|file| passes(dir, &["-verify_hostname", host], file))
    };
    assert_eq!([serve("x.lb.example"), serve("own")], [[true, true], [false, true]]);
}

#[test]
fn further_host_gets_the_absolute_directories_that_the_others_share() {
    let cases: [(&[&str], &str, bool); 5] = [
        (&["/srv/etcd", "/srv/etcd"], "192.0.2.3", true),
        (&["/srv/etcd", "/srv/etcd"], "192.0.2.1:3000", false),
        (&["/srv/a", "/srv/b"], "192.0.2.3", false),
        (&["../etcd", "../etcd"], "192.0.2.3", false),
        (&["/srv/etcd"], "192.0.2.3", false),
    ];
    for (paths, host, is_shared) in cases {
        let folder = Folder::new("directories").unwrap();
        let dir = folder.path();
        succeeded(init(dir, &["a=192.0.2.1", "b=192.0.2.2"][..paths.len()].join(",")));
        for (name, path) in ["a", "b"].iter().zip(paths) {
            let file = dir.join(name).join("etcd.yaml");
            let settings = format!("data-dir: {path}\nwal-dir: {path}-wal");
            let config = fs::read_to_string(&file).unwrap().replace("data-dir: data", &settings);
            fs::write(file, config).unwrap();
        }

        let printed = succeeded(cert(dir, &format!("member c={host}"))).out();

        let config = fs::read_to_string(dir.join("c/etcd.yaml")).unwrap();
        let directories = Vec::from_iter(config.lines().filter(|line| line.contains("-dir:")));
        let expected: &[&str] = match is_shared {
            true => &["work-dir: .", "data-dir: /srv/etcd", "wal-dir: /srv/etcd-wal"],
            false => &["work-dir: .", "data-dir: data"],
        };
        assert_eq!(directories, expected, "{paths:?}, {host}");
        assert_eq!(printed.contains("is not carried over"), !is_shared, "{printed}");
    }
}

#[test]
fn further_member_gets_shared_settings_and_the_rest_is_reported() {
    let folder = Folder::new("settings").unwrap();
    let dir = folder.path();
    succeeded(init(dir, "a=192.0.2.1,b=192.0.2.2"));
    let read = |name: &str| fs::read_to_string(dir.join(name)).unwrap();
    let shared = "log-outputs:\n- stderr\nquota-file: 'quotas.yaml' # teams\n";
    for (file, number) in [("a/etcd.yaml", 1), ("b/etcd.yaml", 2)] {
        let config = format!(
            "\u{feff}---\n{}{shared}listen-metrics-urls: http://192.0.2.{number}:2381\n\
             max-txn-ops: {number}\nforce-new-cluster: true",
            read(file)
        );
        fs::write(dir.join(file), config.replace('\n', "\r\n")).unwrap();
    }
    fs::write(dir.join("a/quotas.yaml"), "limits").unwrap();
    let (printed, config) = (succeeded(cert(dir, "member c=192.0.2.3")).out(), read("c/etcd.yaml"));
    assert!(config.ends_with(&format!("{shared}listen-metrics-urls: http://192.0.2.3:2381\n")));
    assert_eq!(read("c/quotas.yaml"), "limits");
    assert_eq!(printed.matches("is not carried over").count(), 2, "{printed}");
    assert!(printed.contains("max-txn-ops") && printed.contains("force-new-cluster"));
}
