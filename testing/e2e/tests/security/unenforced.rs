//! A TLS listener that cannot restrict its callers as its settings demand does not start, nor does
//! a backup whose recipient would be ignored.

use e2e::operator::Shell;
use harness::Port;
use harness::pki::{Ca, Profile};

const CERTIFICATE: &str = "--cert-file=server.crt --key-file=server.key";
const PEER_CERTIFICATE: &str = "--peer-cert-file=server.crt --peer-key-file=server.key";

/// A folder with `ca.crt`, `list.crl`, and the certificates `server`, `alice` and `bob`.
fn set_up() -> Shell {
    let shell = Shell::default();
    let ca = Ca::new(shell.folder.path(), "ca").unwrap();
    ca.issue("server", &Profile::loopback("server")).unwrap();
    for name in ["alice", "bob"] {
        ca.issue(name, &Profile::client(name)).unwrap();
    }
    ca.revoke("list", &[]).unwrap();
    shell
}

/// The URLs of a sole member. Only those of the listener `secure` have TLS.
fn urls(ports: &[Port; 4], secure: &str) -> String {
    let [client, peer, metrics, http] = [(0, "client"), (1, "peer"), (2, "metrics"), (3, "http")]
        .map(|(index, listener)| {
            let scheme = if listener == secure { "https" } else { "http" };
            format!("{scheme}://127.0.0.1:{}", ports[index].number())
        });
    format!(
        "--listen-client-urls={client} --advertise-client-urls={client} --listen-peer-urls={peer} \
         --initial-advertise-peer-urls={peer} --initial-cluster=default={peer} \
         --listen-metrics-urls={metrics} --listen-client-http-urls={http}"
    )
}

/// The same as lines of a configuration file.
fn url_keys(ports: &[Port; 4], secure: &str) -> String {
    let as_key = |flag: &str| flag.trim_start_matches('-').replacen('=', ": ", 1);
    Vec::from_iter(urls(ports, secure).split(' ').map(as_key)).join("\n")
}

fn ports() -> [Port; 4] {
    std::array::from_fn(|_| Port::take().unwrap())
}

/// Asserts that the check and then the start fail, and name the `setting`.
#[track_caller]
fn assert_refused(shell: &Shell, line: &str, setting: &str) {
    for line in [&format!("{line} --check-config"), line] {
        let finished = shell.run(line);
        let output = finished.out() + &finished.err();
        let reason = output.lines().find(|it| it.contains("cannot restrict the callers of https"));
        assert!(reason.is_some_and(|it| it.contains(setting)), "{line}: {output}");
        assert_ne!(finished.code, 0, "{line}");
        // The v2 proxy's errors have no messages of their own.
        assert!(line.contains("--proxy") || !output.contains("discovery failed"), "{output}");
    }
}

#[test]
fn restriction_that_verifies_no_certificate_stops_the_check_and_the_start() {
    let shell = set_up();
    let ports = ports();

    for (listener, certificate, restriction) in [
        ("client", "--auto-tls", "--client-cert-auth"),
        ("client", "--auto-tls", "--trusted-ca-file=ca.crt"),
        ("client", "--auto-tls", "--client-crl-file=list.crl"),
        ("client", "--auto-tls --proxy=on", "--client-cert-auth"),
        ("client", CERTIFICATE, "--client-crl-file=list.crl"),
        ("client", CERTIFICATE, "--client-cert-allowed-cn=alice"),
        ("client", CERTIFICATE, "--client-cert-allowed-hostname=localhost"),
        ("http", "--auto-tls", "--client-cert-auth"),
        ("metrics", "--auto-tls", "--client-cert-auth"),
        ("peer", "--peer-auto-tls", "--peer-client-cert-auth"),
        ("peer", "--peer-auto-tls", "--peer-trusted-ca-file=ca.crt"),
        ("peer", "--peer-auto-tls", "--peer-cert-allowed-cn=server"),
        ("peer", PEER_CERTIFICATE, "--peer-crl-file=list.crl"),
        ("peer", PEER_CERTIFICATE, "--peer-cert-allowed-cn=server"),
        ("peer", PEER_CERTIFICATE, "--peer-cert-allowed-hostname=localhost"),
    ] {
        let line = |secure| format!("etcd {} {certificate} {restriction}", urls(&ports, secure));
        assert_refused(&shell, &line(listener), restriction.split('=').next().unwrap());
        if restriction != "--client-cert-auth" {
            shell.ok(&format!("{} --check-config", line("none")));
        }
    }
    shell.ok("test ! -e default.etcd");
}

#[test]
fn client_cert_auth_needs_a_client_listener_with_tls() {
    let shell = set_up();
    let ports = ports();
    let flags =
        format!("{CERTIFICATE} {PEER_CERTIFICATE} --trusted-ca-file=ca.crt --client-cert-auth");
    let line = |secure| format!("etcd {} {flags}", urls(&ports, secure));

    for secure in ["none", "peer", "metrics"] {
        for line in [format!("{} --check-config", line(secure)), line(secure)] {
            let finished = shell.run(&line);
            let output = finished.out() + &finished.err();
            assert!(finished.code != 0 && output.contains("no client URL has TLS"), "{output}");
        }
    }
    for secure in ["client", "http"] {
        shell.ok(&format!("{} --check-config", line(secure)));
    }
}

#[test]
fn configuration_file_drops_no_restriction() {
    let mut shell = set_up();
    let ports = ports();
    let settings = url_keys(&ports, "client");
    let write = |shell: &Shell, keys: &str| {
        let section = format!("{{cert-file: server.crt, key-file: server.key{keys}}}");
        let content = format!("{settings}\nclient-transport-security: {section}\n");
        std::fs::write(shell.folder.path().join("etcd.yaml"), content).unwrap();
    };

    // Go enforces this key, although it has no flag for it.
    write(&shell, ", trusted-ca-file: ca.crt, allowed-cn: [alice]");
    let member = shell.spawn("exec etcd --config-file=etcd.yaml");
    shell.setup = format!(
        "export ETCDCTL_ENDPOINTS=https://127.0.0.1:{} ETCDCTL_CACERT=ca.crt",
        ports[0].number()
    );
    shell.wait_for("etcdctl --cert=alice.crt --key=alice.key put k v", |it| it == "OK\n");
    let as_bob = "ETCDCTL_COMMAND_TIMEOUT=2s etcdctl --cert=bob.crt --key=bob.key put k v";
    assert_ne!(shell.run(as_bob).code, 0);
    shell.wait_for("cat background.log", |log| log.contains("allowed common name"));
    drop(member);

    write(&shell, "");
    for beside in ["etcd --client-cert-auth", "ETCD_CLIENT_CERT_AUTH=true etcd"] {
        assert_refused(&shell, &format!("{beside} --config-file=etcd.yaml"), "--client-cert-auth");
    }
}

#[test]
fn ignored_recipient_stops_the_start_of_a_member_with_a_backup() {
    const KEY: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
    let shell = Shell::default();
    let ports = ports();
    let url = format!("backup-url: file://{}/store", shell.folder.path().display());
    let write = |keys: &str| {
        let content = format!("{}\n{keys}\n", url_keys(&ports, "none"));
        std::fs::write(shell.folder.path().join("etcd.yaml"), content).unwrap();
    };

    for (beside, key) in [
        (format!("etcd --backup-recipient={KEY}"), String::new()),
        (format!("ETCD_BACKUP_RECIPIENT={KEY} etcd"), String::new()),
        (format!("ETCD_BACKUP_RECIPIENTS={KEY} etcd"), String::new()),
        ("etcd".to_owned(), format!("backup-recipients: {KEY}")),
    ] {
        let line = format!("{beside} --config-file=etcd.yaml");
        let check = format!("{line} --check-config");
        write(&format!("{url}\n{key}"));
        for line in [&check, &line] {
            let finished = shell.run(line);
            let output = finished.out() + &finished.err();
            assert!(output.contains("cannot encrypt the backup as requested"), "{line}: {output}");
            assert_ne!(finished.code, 0, "{line}");
        }

        // Nothing is exposed without a backup, or if the key is in force anyway.
        for keys in [key.clone(), format!("{url}\n{key}\nbackup-recipient: {KEY}")] {
            write(&keys);
            shell.ok(&check);
        }
    }
    shell.ok("test ! -e store");
}

#[test]
fn misplaced_key_stops_the_start_only_if_a_tls_listener_loses_a_restriction() {
    const LINE: &str = "etcd --config-file=etcd.yaml";
    const CA: &str = "trusted-ca-file: ca.crt";
    let shell = set_up();
    let ports = ports();
    let write = |secure: &str, side: &str, inside: &str, outside: &str| {
        let urls = url_keys(&ports, secure);
        let section = format!("{{cert-file: server.crt, key-file: server.key, {inside}}}");
        let content = format!("{urls}\n{side}-transport-security: {section}\n{outside}\n");
        std::fs::write(shell.folder.path().join("etcd.yaml"), content).unwrap();
    };

    for (side, inside, outside, key) in [
        ("client", "", "client-cert-auth: true\ntrusted-ca-file: ca.crt", "client-cert-auth"),
        ("client", "client-cert-auth: true", CA, "trusted-ca-file"),
        ("client", "", "ca-file: ca.crt", "trusted-ca-file"),
        ("client", "client_cert_auth: true", "", "client-cert-auth"),
        ("client", CA, "crl-file: list.crl", "crl-file"),
        ("client", CA, "allowed-cn: [alice]", "allowed-cn"),
        ("peer", "", "peer-client-cert-auth: true", "client-cert-auth"),
        ("peer", "peer-trusted-ca-file: ca.crt", "", "trusted-ca-file"),
    ] {
        write(side, side, inside, outside);
        assert_refused(&shell, LINE, &format!("{side}-transport-security.{key}"));
    }

    for (secure, inside, outside) in [
        ("client", CA, "client-cert-auth: true\ntrusted-ca-file: ca.crt"),
        ("client", "", "client-cert-auth: false\ntrusted-ca-file: ''\nallowed-cn: []\ncrl-file:"),
        ("client", "", "peer-client-cert-auth: true"),
        ("none", "", "client-cert-auth: true"),
    ] {
        write(secure, "client", inside, outside);
        shell.ok(&format!("{LINE} --check-config"));
    }
}
