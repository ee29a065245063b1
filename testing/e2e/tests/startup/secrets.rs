//! A secret in the wrong setting reaches no log, error or anonymous page of any program.

use e2e::operator::Shell;
use e2e::{Member, server_under_test};
use harness::{Port, http_get, poll};

/// Every secret below contains this, in upper or lower case.
const SECRET: &str = "hunter2";
const AGE_KEY: &str = "AGE-SECRET-KEY-1HUNTER2";
const PEM_KEY: &str = "-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----";

#[track_caller]
fn assert_redacted(output: &str) {
    assert!(!output.to_lowercase().contains(SECRET), "{output}");
    assert!(output.contains("[redacted]"), "{output}");
}

#[test]
fn running_member_shows_no_secret() {
    let mut member = Member::started("secrets", server_under_test(), &[]);
    member.terminate();
    let endpoint = member.endpoint();
    let password_file = member.folder().join("password");
    std::fs::write(&password_file, "password").unwrap();
    member.options.arguments = vec![
        // The last value counts, and `--join` needs the default.
        "--initial-cluster=default=http://localhost:2380".to_owned(),
        format!("--join=http://root:{SECRET}@{endpoint}"),
        "--join-user".to_owned(),
        format!("root:{SECRET}"),
        format!("--join-password-file={}", password_file.display()),
        format!("--advertise-client-urls=http://root:{SECRET}@{endpoint}"),
        format!("--backup-url=file://{}/backup", member.folder().display()),
        "--restore-from-backup=wait".to_owned(),
        "--enable-pprof".to_owned(),
    ];
    member.options.variables = [("ETCD_IDENTITY", AGE_KEY), ("ETCD_BACKUP_IDENTITY_FILE", AGE_KEY)]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
    member.start();

    for path in ["/debug/vars", "/debug/pprof/cmdline"] {
        assert_redacted(&http_get(member.client_port(), path).unwrap().body);
    }
    member.terminate();
    let log = std::fs::read_to_string(&member.options.log).unwrap();
    assert_redacted(&log);
    for line in log.lines() {
        serde_json::from_str::<serde_json::Value>(line).expect(line);
    }
}

#[test]
fn errors_of_all_programs_show_no_secret() {
    let shell = Shell::default();
    let ports = [(); 2].map(|()| Port::take().unwrap());
    let [client, peer] = ports.each_ref().map(Port::url);
    let etcd = format!(
        "etcd --listen-client-urls={client} --advertise-client-urls={client} --listen-peer-urls={peer}"
    );
    let with_password = client.replace("://", &format!("://root:{SECRET}@"));
    let etcdctl = "ETCDCTL_DIAL_TIMEOUT=100ms ETCDCTL_COMMAND_TIMEOUT=100ms etcdctl";
    shell.ok(&format!("mkdir backup; echo 'join: {with_password}/path' >etcd.yaml"));
    for line in [
        format!("{etcd} --join=http://root:{SECRET}/x@127.0.0.1:1"),
        format!("ETCD_JOIN='http://root:{SECRET} x@127.0.0.1:1' {etcd}"),
        format!("{etcd} {AGE_KEY}"),
        format!("{etcd} --peer-cert-file=etcd.yaml --peer-key-file='{PEM_KEY}'"),
        "etcd --config-file=etcd.yaml".to_owned(),
        format!("etcd gateway start --listen-addr=invalid --endpoints={with_password}"),
        format!("etcd grpc-proxy start --endpoints={client} --cacert={AGE_KEY}"),
        format!("{etcdctl} --endpoints={with_password} --debug endpoint health"),
        format!("{etcdctl} --endpoints={client} --cacert='{PEM_KEY}' get key"),
        format!("etcdutl snapshot verify file://$PWD/backup --identity-file={AGE_KEY}"),
    ] {
        println!("{line}");
        let finished = shell.run(&line);
        assert_ne!(finished.code, 0);
        assert_redacted(&(finished.out() + &finished.err()));
    }
}

#[test]
fn grpc_proxy_serves_its_command_line_without_secrets() {
    let shell = Shell::default();
    let member = Member::started("proxied", server_under_test(), &[]);
    let port = Port::take().unwrap();
    let _proxy = shell.spawn(&format!(
        "exec etcd grpc-proxy start --enable-pprof --listen-addr=127.0.0.1:{} \
         --endpoints=http://root:{SECRET}@{}",
        port.number(),
        member.endpoint()
    ));
    let reply = poll::until("the proxy serves", || http_get(port.number(), "/debug/pprof/cmdline"));
    assert_redacted(&reply.body);
}

#[test]
fn etcdctl_lists_endpoints_without_their_passwords() {
    let member = Member::started("listed", server_under_test(), &[]);
    let etcdctl = format!("etcdctl --endpoints=http://root:{SECRET}@{}", member.endpoint());
    for command in ["endpoint health", "endpoint status -w json", "endpoint hashkv", "defrag"] {
        let finished = Shell::default().run(&format!("{etcdctl} {command}"));
        assert_eq!(finished.code, 0, "{}", finished.err());
        assert_redacted(&finished.out());
    }
}
