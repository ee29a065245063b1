//! Settings that are not UTF-8: every program refuses by name those that it would misread.

use e2e::operator::Shell;
use harness::Port;

/// `etcd` on free ports. It exits at `--quota-file`, just after it has accepted its settings.
fn etcd(ports: &[Port; 2]) -> String {
    let [client, peer] = ports.each_ref().map(Port::url);
    format!(
        "etcd --listen-client-urls={client} --advertise-client-urls={client} \
         --listen-peer-urls={peer} --quota-file=missing"
    )
}

#[test]
fn settings_that_locate_the_data_are_refused() {
    let shell = Shell::default();
    let ports = [(); 2].map(|()| Port::take().unwrap());
    let etcd = etcd(&ports);
    for (line, name) in [
        (format!(r"{etcd} --data-dir $'donn\xe9es'"), "--data-dir"),
        (format!(r"ETCD_DATA_DIR=$'\xe9' {etcd} --name=m"), "ETCD_DATA_DIR"),
        (format!(r"ETCD_NAME=$'\xe9' {etcd}"), "ETCD_NAME"),
        (format!(r"ETCD_CONFIG_FILE=$'\xe9' {etcd}"), "ETCD_CONFIG_FILE"),
    ] {
        let finished = shell.run(&line);
        let error = finished.err();
        assert!(error.contains(&format!("{name} is not valid UTF-8")), "{line}: {error}");
        assert_eq!(finished.code, 1);
    }
    assert_eq!(std::fs::read_dir(shell.folder.path()).unwrap().count(), 0);

    let error = shell.run(&format!(r"ETCD_OTHER=$'\xe9' LANG=$'\xe9' {etcd}")).err();
    assert!(error.contains("cannot load the quota file"), "{error}");
}

#[test]
fn tools_and_subcommands_refuse_text_that_they_would_change() {
    let shell = Shell::default();
    let member = e2e::Member::started("encoding", e2e::server_under_test(), &[]);
    let etcdctl = format!("etcdctl --endpoints={}", member.endpoint());
    for (line, subject) in [
        (format!(r"{etcdctl} --cacert=$'\xe9' get key"), "--cacert"),
        (format!(r"ETCDCTL_CACERT=$'\xe9' {etcdctl} get key"), "ETCDCTL_CACERT"),
        (format!(r"{etcdctl} --user=$'root:\xe9' get key"), "--user"),
        (format!(r"ETCDCTL_PASSWORD=$'\xe9' {etcdctl} --user=root get key"), "ETCDCTL_PASSWORD"),
        (format!(r"{etcdctl} user add $'ren\xe9:password'"), "argument 1"),
        (format!(r"{etcdctl} role add $'\xe9'"), "argument 1"),
        (format!(r"{etcdctl} user grant-role name $'\xe9'"), "argument 2"),
        (format!(r"echo $'\xe9' | {etcdctl} user add name --interactive=false"), "valid UTF-8"),
        (r"etcdutl snapshot restore db --name=$'\xe9'".to_owned(), "--name"),
        (r"etcd gateway start --listen-addr=$'\xe9'".to_owned(), "--listen-addr"),
        (r"etcd grpc-proxy start --listen-addr=$'\xe9'".to_owned(), "--listen-addr"),
    ] {
        let finished = shell.run(&line);
        let error = finished.err();
        assert!(error.contains(subject) && error.contains("valid UTF-8"), "{line}: {error}");
        assert_ne!(finished.code, 0, "{line}");
    }
    assert_eq!(shell.run(&format!("{etcdctl} user list; {etcdctl} role list")).out(), "");

    // Keys, values and the paths of data may be any bytes.
    shell.ok(&format!(r"{etcdctl} put $'\xe9' $'\xe9'; {etcdctl} snapshot save $'\xe9.db'"));
    shell.ok(r"etcdutl snapshot restore $'\xe9.db' --data-dir=$'\xe9'; test -d $'\xe9/member'");
}
