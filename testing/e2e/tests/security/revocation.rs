//! `etcdutl cert revoke`, the JWT key's rotation, and JSON clients, on running clusters.

use std::fs;

use e2e::operator::{Shell, curl, member};
use harness::{Background, Port, poll};
use serde_json::Value;

const CLOSED: &str = "grep -c 'certificate or CA is revoked' background.log";

fn start(
    names: &[&str],
    flags: &str,
    prepare: impl FnOnce(&Shell),
) -> (Shell, Vec<Port>, Vec<Background>) {
    let (mut shell, mut ports) = (Shell::default(), Vec::new());
    let members = Vec::from_iter(names.iter().map(|name| member(name, &mut ports))).join(",");
    let members = shell.start_cluster(&format!("--members={members} {flags}"), prepare);
    (shell, ports, members)
}

fn url(port: &Port) -> String {
    format!("https://127.0.0.1:{}", port.number())
}

/// Whether a member accepts the certificate in a user's folder.
fn accepts(shell: &Shell, port: &Port, folder: &str) -> bool {
    let curl = curl(&format!("{folder}/tls/client"));
    shell.run(&format!("{curl} {}/version", url(port))).code == 0
}

fn add_user(shell: &Shell, words: &str) {
    shell.change_auth(&shell.ok(&format!("etcdutl cert user {words} --dir=pki")).join("\n"));
}

#[test]
fn revocation_covers_earlier_certificates_and_doctor_follows_the_list() {
    let (shell, ports, _members) = start(&["a", "b", "c"], "", |_| ());
    add_user(&shell, "alice");
    shell.ok("cp -r pki/users/alice first; etcdutl cert renew --dir=pki");
    let watch = format!("exec etcdctl --endpoints={} watch /alice/k", url(&ports[0]));
    let _alice = shell.watch(&format!(". first/alice.env; {watch}"), "/alice/k", "alice.out");
    let _root = shell.watch(&watch, "/alice/k", "root.out");

    let doctor = &shell.ok("etcdutl cert revoke alice --dir=pki")[1];
    shell.wait_for(doctor, |it| it.contains("a: has client list 1, not 2"));
    shell.ok("head -c -30 pki/a/tls/revoked.crl >'my hosts/pki/a/tls/revoked.crl'");
    shell.wait_for("etcdctl doctor", |it| it.contains("WARNING tls-file-unusable"));
    assert!(accepts(&shell, &ports[0], "first"));
    assert_eq!(shell.run(CLOSED).out(), "0\n");

    // Neither a handshake nor `doctor` makes the member read the list here.
    shell.deploy("a/tls");
    shell.wait_for(CLOSED, |count| count == "1\n");
    shell.ok("etcdctl put /alice/k secret");
    shell.wait_for("cat root.out", |events| events.contains("secret"));
    shell.wait_for("etcdctl doctor", |it| it.contains("b: has an older client list than a"));
    shell.deploy("[bc]/tls");
    shell.wait_for_green(doctor);
    assert!(!shell.run("cat alice.out").out().contains("secret"));
    assert_eq!(shell.run(CLOSED).out(), "1\n");

    shell.ok("mv pki/users/alice second; etcdutl cert user alice --dir=pki");
    for port in [&ports[0], &ports[2]] {
        let accepted = ["first", "second", "pki/users/alice"].map(|it| accepts(&shell, port, it));
        assert_eq!(accepted, [false, false, true]);
    }
}

#[test]
fn half_copied_list_refuses_no_client() {
    let (mut shell, mut ports) = (Shell::default(), Vec::new());
    let printed =
        shell.ok(&format!("etcdutl init --members={} --out=pki", member("a", &mut ports)));
    shell.setup.clone_from(&printed[1]);
    harness::pki::Ca::new(shell.folder.path(), "ca").unwrap().revoke("list", &[]).unwrap();
    let (client, peer) = (url(&ports[0]), ports[1].number());
    let _member = shell.spawn(&format!(
        "exec etcd --listen-client-urls={client} --advertise-client-urls={client} \
         --listen-peer-urls=http://127.0.0.1:{peer} --trusted-ca-file=$ETCDCTL_CACERT \
         --cert-file=pki/a/tls/server.crt --key-file=pki/a/tls/server.key --client-crl-file=list.crl"
    ));
    shell.wait_for_health();
    shell.ok("truncate -s 50 list.crl");
    assert!(accepts(&shell, &ports[0], "pki/users/root"));
}

/// Leaves the set-up of member `a` as release fd3ab9a wrote it.
fn downgrade(shell: &Shell) {
    let path = shell.folder.path().join("pki/ca/cluster.json");
    let mut inventory: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let released = ["members", "users", "days", "client", "peer", "step"];
    inventory.as_object_mut().unwrap().retain(|key, _| released.contains(&key.as_str()));
    fs::write(path, inventory.to_string()).unwrap();
    shell.ok("cd pki/a; rm -f tls/{jwt.*,revoked.crl}; cp ../ca/jwt.key .");
    shell.ok("sed -i '/crl-file/d; s/priv-key=.*/priv-key=jwt.key/' pki/a/etcd.yaml");
}

#[test]
fn rotation_locks_out_a_certificate_that_an_earlier_release_did_not_record() {
    let (shell, ports, members) = start(&["a"], "", downgrade);
    add_user(&shell, "alice");
    shell.ok("cp -r pki/users/alice first; etcdutl cert renew --dir=pki");
    downgrade(&shell);

    let printed = shell.ok("etcdutl cert revoke alice --dir=pki");
    let [_, doctor, steps @ .., retire] = &printed[..] else { panic!("{printed:?}") };
    assert!(shell.run("etcdutl cert user alice --dir=pki").err().contains("rotate the CAs first"));
    shell.deploy("a");
    shell.wait_for(doctor, |it| it.contains("a: runs without a client crl-file"));
    drop(members);
    let _member = shell.start("etcd --config-file=pki/a/etcd.yaml");
    shell.wait_for_green(doctor);
    assert!(!accepts(&shell, &ports[0], "pki/users/alice"));

    let _alice = shell.watch(". first/alice.env; exec etcdctl watch /alice/k", "/alice/k", "out");
    for step in steps.iter().chain([retire]) {
        assert_eq!(shell.run(CLOSED).out(), "0\n");
        let printed = shell.ok(step);
        assert_eq!(printed.len(), if step == retire { 1 } else { 2 });
        shell.deploy("a/tls");
        shell.wait_for_green(&printed[0]);
    }
    shell.wait_for(CLOSED, |count| count == "1\n");
    shell.ok("etcdctl put /alice/k secret");
    assert!(!accepts(&shell, &ports[0], "first"));
    shell.ok("rm -r pki/users/alice; etcdutl cert user alice --dir=pki");
    assert!(!shell.run("cat out").out().contains("secret"));
}

#[test]
fn unrecorded_certificate_of_a_revoked_member_cannot_hold_up_the_rotation() {
    let mut reserved = Vec::new();
    let (shell, _ports, _members) = start(&["a"], "", |shell| {
        shell.ok(&format!("etcdutl cert member {} --dir=pki", member("b", &mut reserved)));
        shell.ok("cp -r pki/b/tls first; etcdutl cert renew --dir=pki");
        downgrade(shell);
        shell.ok("etcdutl cert revoke b --dir=pki");
    });
    let watch = "ETCDCTL_CERT=first/join.crt ETCDCTL_KEY=first/join.key exec etcdctl watch k";
    let _watcher = shell.watch(watch, "k", "out");
    shell.ok("etcdutl cert rotate trust --dir=pki");
    shell.deploy("a/tls");

    let (step, flag) = ("etcdutl cert rotate users --dir=pki", "--revoked-users=root");
    assert!(shell.run(step).out().contains(flag));
    let doctor = &shell.ok(step)[0];
    shell.wait_for_unsafe(doctor, "root at 127.0.0.1 is connected");
    shell.wait_for_green(&format!("{doctor} {flag}"));
}

#[test]
fn rotation_is_unsafe_if_no_member_reloads_its_jwt_key() {
    let (shell, _ports, _members) = start(&["a"], "", |shell| {
        downgrade(shell);
        shell.ok("sed -i 's|=jwt.key|=./jwt.key|' pki/a/etcd.yaml; etcdutl cert upgrade --dir=pki");
    });
    let doctor = &shell.ok("etcdutl cert rotate trust --dir=pki")[0];
    shell.deploy("a/tls");
    shell.wait_for_unsafe(doctor, "a: cannot accept a second JWT key");
    shell.wait_for_unsafe(doctor, &format!("$ {doctor}\n"));
}

#[test]
fn doctor_reports_a_go_member_once_a_certificate_is_revoked() {
    let (mut shell, mut ports) = (Shell::default(), Vec::new());
    let members = ["a", "b"].map(|name| member(name, &mut ports)).join(",");
    let printed = shell.ok(&format!("etcdutl init --members={members} --out=pki"));
    // With `join`, a new cluster waits until all of its initial members have that setting.
    shell.ok("sed -i '/^join/d' pki/a/etcd.yaml");
    let go = harness::reference().unwrap().program("etcd");
    let _members = [
        shell.spawn(&format!("exec {}", printed[0])),
        shell.spawn(&format!("cd pki/b; exec '{}' --config-file=etcd.yaml", go.display())),
    ];
    shell.setup.clone_from(&printed[2]);
    shell.wait_for_health();
    assert!(!shell.run("etcdctl doctor").out().contains("revocation-list-outdated"));

    shell.ok("etcdutl cert user alice --dir=pki; etcdutl cert revoke alice --dir=pki");
    let accepted = [0, 2].map(|port| accepts(&shell, &ports[port], "pki/users/alice"));
    assert_eq!(accepted, [false, true]);
    shell.wait_for("etcdctl doctor", |it| it.contains("b: runs Go etcd or an older release"));
}

#[test]
fn rotation_accepts_the_new_jwt_key_then_signs_with_it_then_drops_the_old() {
    let (shell, ports, _members) = start(&["a", "b", "c"], "", |_| ());
    shell.change_auth("etcdctl user add admin:secret; etcdctl user grant-role admin root");
    // A member's certificate has no common name, as the gateway requires.
    let (curl, [a, b]) = (curl("pki/a/tls/server"), [0, 2].map(|it| url(&ports[it])));
    let login = || {
        let request = r#"'{"name":"admin","password":"secret"}'"#;
        let reply = shell.run(&format!("{curl} {a}/v3/auth/authenticate -d {request}")).out();
        serde_json::from_str::<Value>(&reply).unwrap()["token"].as_str().unwrap().to_owned()
    };
    let accepted = |token: &str| {
        let list =
            |url| format!("{curl} -f {url}/v3/auth/user/list -d {{}} -H Authorization:{token}");
        [&a, &b].map(|url| shell.run(&list(url)).code == 0)
    };
    let old = login();

    let trust = shell.ok("etcdutl cert rotate trust --ca=peer --dir=pki");
    shell.deploy("?/tls");
    shell.wait_for_green(&trust[0]);
    let members = shell.ok(&trust[1]);
    shell.deploy("a/tls");
    shell.wait_for_unsafe(&members[0], "b: presents a certificate");
    let new = login();
    assert_eq!([accepted(&old), accepted(&new)], [[true; 2]; 2]);
    shell.deploy("[bc]/tls");
    shell.wait_for_green(&members[0]);

    let retire = shell.ok(&members[1]);
    shell.deploy("{a/tls,b/tls/*.crt}");
    poll::until("a refuses the old key", || accepted(&old) == [false, true]);
    shell.wait_for_unsafe(&retire[0], "b: signs with the JWT key");
    // A copy that stops after the first of two keys.
    shell.ok("sed -i '/END/q' 'my hosts/pki/b/tls/jwt.pub'");
    shell
        .wait_for("cat background.log", |log| log.contains("must hold the public key of priv-key"));
    assert_eq!([accepted(&old), accepted(&new)], [[false, true], [true; 2]]);
    shell.deploy("[bc]/tls");
    shell.wait_for_green(&retire[0]);
    assert_eq!([accepted(&old), accepted(&new)], [[false; 2], [true; 2]]);
}

#[test]
fn json_client_logs_in_at_a_further_server_name_and_a_rotation_waits_for_it() {
    let (shell, ports, _members) = start(&["a"], "--server-names=etcd.example", |_| ());
    add_user(&shell, "web --with-password");
    shell.ok(". pki/users/web/web.env; etcdctl put /web/k v; . pki/root.env; etcdctl user list");
    let (curl, host) =
        (curl("pki/users/web/tls/client"), format!("etcd.example:{}", ports[0].number()));
    let post = format!("{curl} --resolve {host}:127.0.0.1 https://{host}/v3");
    let login = r#"'{"name":"web","password":"'$(cat pki/users/web/password)'"}'"#;
    let reply = shell.run(&format!("{post}/auth/authenticate -d {login}")).out();
    let token = &serde_json::from_str::<Value>(&reply).unwrap()["token"];
    let create = r#"'{"create_request":{"key":"L3dlYi9r"}}'"#;
    let watch = format!("exec {post}/watch -H Authorization:{token} -d {create}");
    let mut watcher = shell.watch(&watch, "/web/k", "out");

    let trust = shell.ok("etcdutl cert rotate trust --dir=pki");
    shell.deploy("a/tls");
    let users = shell.ok(&trust[1]);
    shell.wait_for_unsafe(&users[0], "OU=web at 127.0.0.1 is connected");
    shell.ok(&format!("{post}/auth/authenticate -f -d {login}"));
    shell.ok("etcdutl cert revoke web --dir=pki");
    shell.deploy("a/tls");
    poll::until("the idle watch is closed", || watcher.0.try_wait().unwrap());
    shell.wait_for_green(&users[0]);
}

#[test]
fn further_member_has_the_settings_of_the_others() {
    let (shell, mut ports, _members) = start(&["a", "b"], "", |shell| {
        shell.ok("echo 'max-txn-ops: 500' | tee -a pki/?/etcd.yaml");
        shell.ok("sed -i 's/ES256/ES256,ttl=1h/; s/retention: 1h/retention: 2h/' pki/?/etcd.yaml");
    });
    let printed = shell.ok(&format!("etcdutl cert member {} --dir=pki", member("c", &mut ports)));
    shell.deploy("c");
    let _further = shell.start(&printed[0]);
    shell.wait_for("etcdctl member list", |list| list.matches(", false").count() == 3);
    shell.wait_for_green("etcdctl doctor");
}
