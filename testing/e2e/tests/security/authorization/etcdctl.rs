//! oxetcd's `etcdctl` over TLS, against Go etcd 3.5 and against oxetcd.

use std::path::{Path, PathBuf};

use harness::pki::{Ca, Profile};
use harness::{Finished, Folder, Port};

use super::running::{self, Running, go_etcd, https, oxetcd, port};

/// A server that requires client certificates. Commands run in `folder`, next to the certificates.
struct Fixture {
    running: Running,
    tls_port: Port,
    folder: Folder,
}

const ROOT: &str = "--cacert=ca.crt --cert=root.crt --key=root.key";

impl Fixture {
    fn start(program: PathBuf) -> Self {
        let folder = Folder::new("etcdctl-tls").unwrap();
        let (ca, other_ca) =
            (Ca::new(folder.path(), "ca").unwrap(), Ca::new(folder.path(), "other").unwrap());
        for name in ["root", "alice"] {
            ca.issue(name, &Profile::client(name)).unwrap();
        }
        ca.issue("expired", &Profile::client("root").valid_days(-9, -1)).unwrap();
        other_ca.issue("foreign", &Profile::client("root")).unwrap();
        let (client, tls_port) = (port(), port());
        let mut flags = running::client_tls_flags(&ca);
        // The server's certificate is valid for the first socket's name only.
        let sockets = ["localhost", "elsewhere"]
            .map(|name| format!("unixs://{}", folder.path().join(name).display()))
            .join(",");
        flags.push(format!("--listen-client-urls={},{},{sockets}", client.url(), https(&tls_port)));
        flags.push(format!("--advertise-client-urls={}", https(&tls_port)));
        Self { running: Running::spawn(program, &flags, client, port()).ready(), tls_port, folder }
    }

    /// Runs a command line; leading `NAME=value` words are variables, `$TLS` and `$PLAIN` addresses.
    fn run(&self, line: &str) -> Finished {
        let address = |port: &Port| format!("127.0.0.1:{}", port.number());
        let line = line.replace("$TLS", &address(&self.tls_port));
        run_in(self.folder.path(), &line.replace("$PLAIN", &address(&self.running.client)))
    }

    fn succeeds(&self, line: &str) -> String {
        let finished = self.run(&format!("{line} --dial-timeout=30s --command-timeout=30s"));
        assert_eq!(finished.code, 0, "{line}: {}", finished.err());
        finished.out() + &finished.err()
    }

    /// The client redials until its timeout, which is raised if a busy machine got no dial done.
    fn fails_to_dial(&self, line: &str, cause: &str) {
        let mut error = String::new();
        for timeout in ["300ms", "2s", "20s"] {
            let finished = self.run(&format!("{line} put k v --command-timeout={timeout}"));
            error = finished.err();
            assert_eq!(finished.code, 1, "{line}: {error}");
            assert!(error.ends_with("Error: context deadline exceeded\n"), "{line}: {error}");
            if error.contains(cause) {
                return;
            }
        }
        panic!("{line}: {error} does not say {cause:?}");
    }
}

fn run_in(folder: &Path, line: &str) -> Finished {
    let mut command = harness::etcdctl();
    harness::clear_env(&mut command).current_dir(folder);
    for word in line.split(' ') {
        match word.split_once('=').filter(|_| word.starts_with(char::is_uppercase)) {
            Some((name, value)) => command.env(name, value),
            None => command.arg(word),
        };
    }
    harness::finish(command)
}

fn check_connections(fixture: &Fixture) {
    let certificate = "--cert=root.crt --key=root.key";
    let variables = "ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=root.crt ETCDCTL_KEY=root.key";
    for flags in [
        format!("--endpoints=https://$TLS {ROOT}"),
        format!("--endpoints=$TLS {ROOT}"),
        format!("--endpoints=http://$PLAIN {ROOT}"),
        format!("--endpoints=unixs://localhost {ROOT}"),
        format!("--endpoints=unix:localhost {ROOT}"),
        format!("--endpoints=unixs://elsewhere,$TLS {ROOT}"),
        format!("--endpoints=unixs://elsewhere --insecure-skip-tls-verify {certificate}"),
        format!("SSL_CERT_FILE=ca.crt --endpoints=https://$TLS {certificate}"),
        format!("{variables} ETCDCTL_ENDPOINTS=$TLS"),
    ] {
        assert_eq!(fixture.succeeds(&format!("{flags} put k v")), "OK\n");
    }
    let root = format!("--endpoints=$TLS {ROOT}");
    assert!(fixture.succeeds(&format!("{root} endpoint health --cluster")).contains("is healthy"));
    assert!(
        fixture.succeeds(&format!("{root} snapshot save backup.db")).contains("Snapshot saved")
    );
}

fn check_failures(fixture: &Fixture) {
    let (trusting, unknown) = ("--endpoints=$TLS --cacert=ca.crt", "signed by unknown authority");
    for (line, cause) in [
        ("--endpoints=$TLS --cacert=other.crt", unknown),
        ("SSL_CERT_FILE=other.crt --endpoints=https://$TLS", unknown),
        ("SSL_CERT_FILE=other.crt --endpoints=$TLS --insecure-transport=false", unknown),
        (&format!("--endpoints=unixs://elsewhere {ROOT}"), "not elsewhere"),
        (trusting, "remote error: tls: certificate required"),
        (&format!("{trusting} --cert=foreign.crt --key=foreign.key"), "remote error: tls: "),
        (&format!("{trusting} --cert=expired.crt --key=expired.key"), "tls: expired certificate"),
        ("--endpoints=$PLAIN --insecure-skip-tls-verify", "authentication handshake failed"),
    ] {
        fixture.fails_to_dial(line, cause);
    }
}

async fn check_common_names(fixture: &Fixture) {
    running::enable_auth(&fixture.running.channel().await).await;
    let alice = "--endpoints=$TLS --cacert=ca.crt --cert=alice.crt --key=alice.key";
    fixture.succeeds(&format!("{alice} put app/key v"));
    let denied = fixture.run(&format!("{alice} put private v --command-timeout=30s"));
    assert_eq!(denied.err(), "Error: etcdserver: permission denied\n");
    fixture.succeeds(&format!("{alice} --user=root:canary-root put private v"));
}

#[tokio::test]
#[ignore = "long run"]
async fn etcdctl_works_over_tls_with_go_etcd() {
    let fixture = Fixture::start(go_etcd());
    check_connections(&fixture);
    check_failures(&fixture);
    check_common_names(&fixture).await;
}

#[tokio::test]
async fn etcdctl_works_over_tls_with_oxetcd() {
    let fixture = Fixture::start(oxetcd());
    check_connections(&fixture);
    check_failures(&fixture);
    check_common_names(&fixture).await;
}

#[test]
fn unusable_files_are_named_before_any_dial() {
    let (folder, unused) = (Folder::new("etcdctl-tls").unwrap(), port());
    let ca = Ca::new(folder.path(), "ca").unwrap();
    for name in ["one", "two"] {
        ca.issue(name, &Profile::client(name)).unwrap();
    }
    for (flags, parts) in [
        ("--cacert=", &["empty string is passed to --cacert option"][..]),
        ("--cert=one.crt", &["--cert and --key must be given together"]),
        ("--cacert=missing.crt", &["missing.crt", "o such file"]),
        ("--cacert=one.key", &["one.key"]),
        ("--cacert=ca.crt --cert=one.crt --key=two.key", &["two.key", "match"]),
    ] {
        let finished =
            run_in(folder.path(), &format!("--endpoints={} {flags} get k", https(&unused)));
        let error = finished.err();
        assert_eq!(finished.code, 128, "{flags}: {error}");
        assert!(parts.iter().all(|part| error.contains(part)), "{flags}: {error}");
    }
}
