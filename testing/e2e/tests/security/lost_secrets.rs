//! The ways out of "A password or a key is lost" in `docs/troubleshooting.md`.

use e2e::operator::{Shell, member};

#[test]
fn temporary_ca_resets_the_password_of_root() {
    let shell = Shell::default();
    let mut ports = Vec::new();
    member("m", &mut ports);
    let [client, peer] = [0, 1].map(|it| format!("127.0.0.1:{}", ports[it].number()));
    let etcd = format!(
        "exec etcd --bcrypt-cost=4 --listen-peer-urls=http://{peer} \
         --advertise-client-urls=http://{client}"
    );
    let start = || shell.spawn(&format!("{etcd} --listen-client-urls=http://{client}"));
    let etcdctl = format!("etcdctl --endpoints={client}");
    let usual = start();
    shell.wait_for(&format!("{etcdctl} put key kept"), |output| output.contains("OK"));
    shell.ok(&format!("{etcdctl} user add root:lost; {etcdctl} auth enable"));
    drop(usual);

    let manual = include_str!("../../../../docs/troubleshooting.md").replace("\\\n", "");
    let manual = manual.replace("127.0.0.1:32379", &client);
    let command = |start| manual.lines().find(|line| line.starts_with(start)).unwrap();
    shell.ok(command("etcdutl init"));
    let rescue = shell.spawn(&command("etcd ...").replace("etcd ...", &etcd));
    let reset = command(". rescue").replace('#', "--interactive=false <<<new #");
    shell.wait_for(&reset, |output| output.contains("Password updated"));
    drop(rescue);

    let _usual = start();
    shell.wait_for(&format!("{etcdctl} --user=root:new get key"), |it| it.contains("kept"));
}

#[test]
fn lost_certificates_and_cas_are_replaced() {
    let mut shell = Shell::default();
    let mut ports = Vec::new();
    let list = format!("--members={},{}", member("a", &mut ports), member("b", &mut ports));
    let members = shell.start_cluster(&list, |shell| {
        shell.ok("echo 'bcrypt-cost: 4' | tee -a pki/?/etcd.yaml");
    });
    shell.ok("etcdctl put key kept");

    shell.ok("rm -r pki/users/root/tls pki/a/tls; etcdutl cert renew --dir=pki");
    shell.deploy("a/tls");
    shell.ok("etcdctl user passwd root --interactive=false <<<new");

    // This also replaces the JWT key.
    shell.ok(&format!("rm -r pki; etcdutl init {list} --out=pki"));
    shell.deploy("?/tls");
    drop(members);
    let _members =
        ["a", "b"].map(|it| shell.start(&format!("etcd --config-file=pki/{it}/etcd.yaml")));
    shell.wait_for("etcdctl --user=root:new get key", |output| output.contains("kept"));
}
