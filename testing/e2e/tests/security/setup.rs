//! Clusters from `etcdutl init` and `etcdutl cert`, run with the commands that those print.

use std::fs;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use e2e::operator::{Shell, member};
use harness::{Background, Port, poll};

const AS_ALICE: &str = ". 'my hosts/pki/users/alice/alice.env'";

/// Puts by the user alice, each on a new connection to one member.
#[derive(Default)]
struct Load {
    /// Held while a request takes its copy of the user's files, or while these are replaced.
    files: Mutex<()>,
    requests: AtomicUsize,
}

impl Load {
    fn put(&self, shell: &Shell) {
        let files = self.files.lock().unwrap();
        shell.ok("cp -r 'my hosts/pki/users/alice' .");
        drop(files);
        let field = self.requests.load(Ordering::SeqCst) % 3 + 1;
        let one = format!("ETCDCTL_ENDPOINTS=$(echo $ETCDCTL_ENDPOINTS | cut -d, -f{field})");
        shell.ok(&format!(". alice/alice.env; {one} etcdctl put /alice/key value"));
        self.requests.fetch_add(1, Ordering::SeqCst);
    }

    /// Deploys `tls` folders, and waits until every member has served a later request.
    fn deploy(&self, shell: &Shell, holders: &str) {
        let files = self.files.lock().unwrap();
        shell.deploy(&format!("{holders}/tls"));
        drop(files);
        let before = self.requests.load(Ordering::SeqCst);
        poll::until("the load goes on", || self.requests.load(Ordering::SeqCst) > before + 3);
    }
}

fn renew_and_rotate(shell: &Shell, load: &Load) {
    let printed = shell.ok("etcdutl cert renew --dir=pki");
    shell.ok("for f in pki/{[abc]/tls/{server,peer,join},users/alice/tls/client}.key; do cmp -s $f \"my hosts/$f\" && exit 1; done; true");
    ["a", "users/alice", "[bc]"].iter().for_each(|holders| load.deploy(shell, holders));
    shell.wait_for_green(&printed[0]);
    shell.ok("cp -r pki/users/alice old");
    let old_client = shell.spawn(". old/alice.env; exec etcdctl watch /alice/key >events");
    shell.wait_for("cat events", |events| events.contains("PUT"));

    let deploy_members = |doctor: &str, evidence: &str| {
        load.deploy(shell, "[ab]");
        shell.wait_for_unsafe(doctor, evidence);
        shell.wait_for_unsafe("etcdctl doctor", evidence);
        load.deploy(shell, "c");
        shell.wait_for_green(doctor);
    };
    let trust = shell.ok("etcdutl cert rotate trust --dir=pki");
    shell.wait_for_unsafe(&trust[0], "no member has a new CA");
    deploy_members(&trust[0], "c: does not trust the new peer CA");

    let users = shell.ok(&trust[1]);
    load.deploy(shell, "users/alice");
    shell.wait_for_unsafe(&users[0], "alice at 127.0.0.1 is connected with a certificate from");
    drop(old_client);
    shell.wait_for_green(&users[0]);

    let members = shell.ok(&users[1]);
    shell.wait_for_unsafe(&members[0], "a: presents a certificate from the old peer CA");
    deploy_members(&members[0], "c: presents a certificate from the old client CA");

    let retire = shell.ok(&members[1]);
    load.deploy(shell, "users/alice");
    deploy_members(&retire[0], "c: still trusts the old client CA");
}

#[test]
fn seven_commands_make_a_secure_cluster_that_rotates_its_cas_under_load() {
    let (mut shell, mut ports) = (Shell::default(), Vec::new());
    let members = ["a", "b", "c"].map(|name| member(name, &mut ports)).join(",");
    let printed = shell.ok(&format!("etcdutl init --members={members} --out=pki"));
    let [a, b, c, setup, enable, doctor] = &printed[..] else { panic!("{printed:?}") };
    shell.keep_leader();
    shell.deploy("[abc]");
    let _members = [a, b, c].map(|line| shell.start(line));
    shell.setup.clone_from(setup);
    shell.wait_for("etcdctl endpoint health 2>&1", |it| it.matches("is healthy").count() == 3);
    shell.change_auth(enable);
    shell.wait_for_green(doctor);

    shell.change_auth(&shell.ok("etcdutl cert user alice --dir=pki").join("\n"));
    shell.deploy("users/alice");
    assert!(shell.run(&format!("{AS_ALICE}; etcdctl get /b")).err().contains("permission denied"));
    let load = Load::default();
    std::thread::scope(|scope| {
        let operator = scope.spawn(|| renew_and_rotate(&shell, &load));
        while !operator.is_finished() {
            load.put(&shell);
        }
    });
    let log = fs::read_to_string(shell.folder.path().join("background.log")).unwrap();
    assert!(!log.contains("unknown authority"), "{log}");
    shell.ok("cp pki/users/alice/tls/ca.crt old/tls");
    let old_client = shell.spawn(". old/alice.env; exec etcdctl get /alice/key");
    shell.wait_for("grep -c 'unknown authority' background.log", |count| count.trim() != "0");
    drop(old_client);

    let printed = shell.ok(&format!("etcdutl cert member {} --dir=pki", member("d", &mut ports)));
    shell.deploy("d");
    let _further = shell.start(&printed[0]);
    shell.wait_for("etcdctl member list", |list| list.matches(", false").count() == 4);
    shell.wait_for_green(doctor);
}

/// Starts two members with auth, the console and audit logs. Only `a` audits reads.
fn audited_pair(shell: &mut Shell, ports: &mut Vec<Port>) -> ([Background; 2], [String; 2]) {
    let members = ["a", "b"].map(|name| member(name, ports)).join(",");
    let printed = shell.ok(&format!("etcdutl init --members={members} --out=pki"));
    shell.keep_leader();
    shell.ok("echo 'enable-ui: true\naudit-log: data/audit.log' | tee -a pki/[ab]/etcd.yaml");
    shell.ok("echo 'audit-reads: /s' >>pki/a/etcd.yaml");
    let members = [0, 1].map(|it| shell.spawn(&format!("exec {}", printed[it])));
    shell.setup.clone_from(&printed[2]);
    shell.wait_for("etcdctl endpoint health 2>&1", |it| it.matches("is healthy").count() == 2);
    shell.change_auth(&printed[3]);
    (members, [0, 2].map(|it| format!("https://127.0.0.1:{}", ports[it].number())))
}

#[tokio::test]
async fn root_with_a_certificate_picks_a_member_and_sees_all_authors() {
    let (mut shell, mut ports) = (Shell::default(), Vec::new());
    let (_members, [a, b]) = audited_pair(&mut shell, &mut ports);
    shell.ok(&format!("etcdctl --endpoints={a} snapshot save saved.db"));
    assert!(shell.run("etcdctl --endpoints=unix://other:0 get k").err().contains("conflicting"));

    shell.ok(&format!("etcdctl --endpoints={b} put k v"));
    let file = |name: &str| Some(shell.folder.path().join("pki/users/root/tls").join(name));
    let options = client::TlsOptions {
        cert_file: file("client.crt"),
        key_file: file("client.key"),
        trusted_ca_file: file("ca.crt"),
        ..client::TlsOptions::default()
    };
    let tls = client::Tls::load(options).unwrap();
    poll::until_async("the console shows the other member's author", async || {
        let page = client::fetch_path(&a, "/ui/key?key=k", Some(&tls)).await;
        page.is_ok_and(|page| String::from_utf8_lossy(&page).contains("by root from 127."))
    })
    .await;
}

#[test]
fn refused_certificates_are_audited_and_other_audited_reads_are_a_finding() {
    let (mut shell, mut ports) = (Shell::default(), Vec::new());
    let _members = audited_pair(&mut shell, &mut ports);
    assert_eq!(shell.run("stat -c %a pki/a/data").out(), "700\n");
    shell.wait_for("etcdctl doctor", |it| it.contains("--audit-reads: unset on b; /s on a"));

    shell.ok("etcdutl init --members=a=localhost --out=other");
    let _stranger = shell.spawn(
        "cd other/users/root/tls; ETCDCTL_CERT=client.crt ETCDCTL_KEY=client.key exec etcdctl get k",
    );
    let parts = [r#""Handshake","address":"127."#, r#""name":"root","result":"denied""#];
    shell.wait_for("cat pki/[ab]/data/audit.log", |log| parts.iter().all(|it| log.contains(it)));
}

#[test]
fn go_member_and_client_accept_the_files() {
    let (mut shell, mut ports) = (Shell::default(), Vec::new());
    let go = |name| format!("'{}'", harness::reference().unwrap().program(name).display());
    let printed =
        shell.ok(&format!("etcdutl init --members={} --out=pki", member("a", &mut ports)));
    let _go = shell.spawn(&format!("cd pki/a; exec {} --config-file=etcd.yaml", go("etcd")));
    shell.setup.clone_from(&printed[1]);
    shell.wait_for("etcdctl endpoint health 2>&1", |it| it.contains("is healthy"));
    shell.ok(&printed[2]);
    shell.ok("etcdctl user add admin:secret; etcdctl user grant-role admin root");
    shell.ok(&format!("{} put key value --user=admin:secret", go("etcdctl")));

    let printed = shell.ok(&format!("etcdutl cert member {} --dir=pki", member("b", &mut ports)));
    shell.deploy("b");
    let _own = shell.start(&printed[0]);
    shell.wait_for("etcdctl member list", |list| list.matches(", false").count() == 2);
    let endpoint = format!("ETCDCTL_ENDPOINTS=https://127.0.0.1:{}", ports[2].number());
    let get = format!("{endpoint} {} get key --user=admin:secret", go("etcdctl"));
    shell.wait_for(&get, |output| output == "key\nvalue\n");
    shell.wait_for_unsafe("etcdctl doctor --after-rotation-step=trust", "a: did not report its");
}
