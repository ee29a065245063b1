//! What operators' tools see: etcdctl without a server, the quota metric, the log file.

use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use harness::poll::{self, DEADLINE};
use harness::{Folder, Port, http_get, http_get_at};

use e2e::{Member, in_parallel, server_under_test};

#[test]
fn etcdctl_gives_up_on_a_closed_or_silent_port_and_names_it() {
    let folder = Folder::new("no-server").unwrap();
    let closed = Port::take().unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoints =
        [format!("127.0.0.1:{}", closed.number()), silent.local_addr().unwrap().to_string()];
    let commands = [
        "snapshot save backup.db",
        "watch key",
        "lock name",
        "elect name proposal",
        "elect --listen name",
        "lease keep-alive 7",
        "lease keep-alive --once 7",
        "defrag",
        "get key",
        "--user=root:secret get key",
        "member list",
        "lease grant 5",
        "endpoint status --cluster",
        "endpoint status",
    ];
    let cases: Vec<_> =
        endpoints.iter().flat_map(|endpoint| commands.map(|line| (endpoint, line))).collect();
    in_parallel(&cases, 8, |(endpoint, line)| {
        let mut command = harness::etcdctl();
        command.current_dir(folder.path()).arg(format!("--endpoints={endpoint}"));
        command.args(["--dial-timeout=500ms"]).args(line.split(' '));
        let result = harness::finish(command);
        assert_ne!(result.code, 0, "{line}");
        assert!(result.err().contains(*endpoint), "{line}: {}", result.err());
    });
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[test]
fn etcdctl_skips_a_stalled_first_endpoint() {
    let member = Member::started("stalled-first", server_under_test(), &[]);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoints = format!("--endpoints={},{}", silent.local_addr().unwrap(), member.endpoint());
    assert_eq!(etcdctl(&[&endpoints, "--command-timeout=20s", "put", "a", "1"], &[]), "");
}

#[test]
fn a_directory_link_without_a_target_is_named() {
    let mut member = Member::new("dangling", server_under_test(), &[]);
    std::os::unix::fs::symlink("unmounted/etcd", &member.options.data_dir).unwrap();
    assert_eq!(member.start_and_fail(DEADLINE), 1);
    let log = std::fs::read_to_string(&member.options.log).unwrap();
    assert!(log.contains("is a symbolic link to unmounted/etcd, which does not exist"), "{log}");
}

#[test]
fn a_disabled_quota_is_exported_as_minus_one() {
    let member = Member::started("no-quota", server_under_test(), &["--quota-backend-bytes=-1"]);
    let metrics = http_get_at(member.endpoint().parse().unwrap(), "/metrics").unwrap().body;
    assert!(metrics.lines().any(|line| line == "etcd_server_quota_backend_bytes -1"));
}

#[test]
fn a_log_file_is_readable_by_log_shippers() {
    let folder = Folder::new("log-mode").unwrap();
    let mut command = Command::new("sh");
    command.current_dir(folder.path()).args(["-c", "umask 022 && exec \"$@\"", "sh"]);
    // The start is refused after the logger is set up.
    command.arg(server_under_test()).args(["--log-outputs=etcd.log", "--heartbeat-interval=0"]);
    harness::finish(command);
    let mode = folder.path().join("etcd.log").metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o644);
}

fn etcdctl(arguments: &[&str], variables: &[(&str, &str)]) -> String {
    let mut command = harness::etcdctl();
    command.args(arguments).envs(variables.iter().copied());
    harness::finish(command).err()
}

#[test]
fn etcdctl_prints_no_secret() {
    let closed = Port::take().unwrap();
    let endpoint = format!("--endpoints={}", closed.url());
    let secrets = ["--user=root:hunter2", "--password=hunter2", "--auth-jwt-token=hunter2"];
    let arguments = [&secrets[..], &[&endpoint, "--debug", "--command-timeout=1ms", "get", "a"]];
    let output = etcdctl(&arguments.concat(), &[("ETCDCTL_PASWORD", "hunter2")]);
    assert!(!output.contains("hunter2"), "{output}");
    assert_eq!(output.matches("[redacted]").count(), 4, "{output}");
}

#[test]
fn etcdctl_suggests_tls_to_a_plain_text_caller_of_a_tls_port() {
    let port = Port::take().unwrap();
    let address = format!("127.0.0.1:{}", port.number());
    let listen = format!("--listen-client-http-urls=https://{address}");
    let metrics = Port::take().unwrap();
    let ready = format!("--listen-metrics-urls={}", metrics.url());
    let mut member =
        Member::new("forgot-tls", server_under_test(), &["--auto-tls", &listen, &ready]);
    member.spawn();
    poll::until("the server is ready", || {
        http_get(metrics.number(), "/readyz").is_ok_and(|response| response.status == 200)
    });
    // A dial that times out gets no hint.
    poll::until("etcdctl suggests TLS", || {
        let output = etcdctl(&[&format!("--endpoints={address}"), "get", "a"], &[]);
        assert!(output.contains(&address), "{output}");
        output.contains("if the server uses TLS").then_some(()).ok_or(output)
    });
}
