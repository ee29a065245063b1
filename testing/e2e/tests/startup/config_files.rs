//! Configuration files. A server starts with its file's settings, and rejects an invalid file as Go
//! etcd 3.5.16 does.

use e2e::server_under_test;
use harness::poll::{self, DEADLINE};
use harness::{Folder, LogLine, Port, http_get, reference};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Files that are refused with Go's message. Go's other refusals name its own struct fields.
pub const REFUSED: [&str; 6] = [
    "log-outputs: [stderr, default]",
    "auto-compaction-mode: x",
    "heartbeat-interval: 0",
    "election-timeout: 100",
    "listen-client-urls: http://foo:1",
    "initial-cluster-state: foo",
];

/// Files that Go refuses for a value's type, and whose value the flag would refuse too.
pub const BAD_VALUES: [&str; 12] = [
    "max-txn-ops: -5",
    "snapshot-count: 1.5",
    "x",
    "5",
    "[a, b]",
    "name: [a]",
    "name: {a: 1}",
    "quota-backend-bytes: 8GB",
    "max-concurrent-streams: 99999999999",
    "client-transport-security: 5",
    "client-transport-security:\n  client-cert-auth: 7",
    "socket-options: {reuse-port: x}",
];

/// Runs a server that fails to start, and returns its exit code and error message.
fn refusal(program: &Path, folder: &Path, arguments: &[&str]) -> (i32, String) {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(folder);
    let finished = harness::finish(command);
    let log = finished.err();
    let mut lines = log.lines().filter(|line| line.starts_with('{')).map(LogLine::parse);
    let last = lines.rfind(|line| line.message == "failed to verify flags");
    let message = last.map(|line| line.fields["error"].as_str().unwrap().to_owned());
    let first = || log.lines().next().unwrap_or_default().to_owned();
    (finished.code, message.unwrap_or_else(first))
}

#[test]
fn invalid_files_are_rejected_like_go_etcd() {
    let folder = Folder::new("config-refused").unwrap();
    let programs = [server_under_test(), reference().unwrap().program("etcd")];
    let file = folder.path().join("f.yml");
    let mut cases: Vec<(Option<&str>, &[&str])> =
        REFUSED.iter().map(|content| (Some(*content), &["--config-file=f.yml"][..])).collect();
    cases.push((Some("listen-peer-urls: foo"), &["--config-file", "f.yml"]));
    cases.push((None, &["--config-file=nowhere"]));
    cases.push((None, &["--config-file=."]));
    cases.push((Some("heartbeat-interval: 0"), &["--config-file=f.yml", "--name=x", "--nope"]));
    for (content, arguments) in cases {
        std::fs::write(&file, content.unwrap_or_default()).unwrap();
        let [oxetcd, go] =
            programs.each_ref().map(|program| refusal(program, folder.path(), arguments));
        let go_message = e2e::bad_flags::go_message(&oxetcd.1);
        assert_eq!((oxetcd.0, go_message), (go.0, &*go.1), "{content:?} {arguments:?}");
        assert!(oxetcd.0 > 0, "{content:?} {arguments:?}");
    }
    for content in BAD_VALUES {
        std::fs::write(&file, content).unwrap();
        let refuse = |program: &PathBuf| refusal(program, folder.path(), &["--config-file=f.yml"]);
        let [(code, message), (go_code, _)] = programs.each_ref().map(refuse);
        assert_eq!((code, go_code), (1, 1), "{content:?}");
        assert!(message.contains("; got \"") && message.contains(", expected "), "{message}");
    }
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a server with a configuration file, which `how` passes to it. Returns its log and
/// `/debug/vars` once it is ready.
fn serves(program: &PathBuf, how: impl Fn(&mut Command)) -> (String, String) {
    let folder = Folder::new("config-serves").unwrap();
    let (client, peer) = (Port::take().unwrap(), Port::take().unwrap());
    let content = format!(
        "# a member\nname: of-file\ndata-dir: data\nlog-outputs: [log]\n\
         listen-client-urls: {0}\nadvertise-client-urls: {0}\n\
         listen-peer-urls: {1}\ninitial-advertise-peer-urls: {1}\n\
         initial-cluster: of-file={1}\nsnapshot-count: 77\nno-such-key: 1\n",
        client.url(),
        peer.url()
    );
    std::fs::write(folder.path().join("f.yml"), content).unwrap();
    let mut command = Command::new(program);
    command.current_dir(folder.path()).stdin(Stdio::null()).stdout(Stdio::null());
    command.stderr(Stdio::null());
    how(&mut command);
    let _running = Running(command.spawn().unwrap());
    let port = client.number();
    poll::until("the member serves", || {
        http_get(port, "/health").is_ok_and(|reply| reply.status == 200)
    });
    (std::fs::read_to_string(folder.path().join("log")).unwrap(), variables(port))
}

/// Fetches `/debug/vars` with HTTP/1.0, so that the body is not chunked.
fn variables(port: u16) -> String {
    let mut connection = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    connection.set_read_timeout(Some(DEADLINE)).unwrap();
    connection.write_all(b"GET /debug/vars HTTP/1.0\r\n\r\n").unwrap();
    let mut response = String::new();
    connection.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.contains(" 200 OK\r\n"), "{head}");
    body.to_owned()
}

#[test]
fn a_member_starts_with_the_settings_of_its_file() {
    for program in [server_under_test(), reference().unwrap().program("etcd")] {
        let by_flag = |command: &mut Command| _ = command.args(["--config-file=f.yml", "--name=x"]);
        let by_variable = |command: &mut Command| {
            _ = command.env("ETCD_CONFIG_FILE", "f.yml").env("ETCD_NAME", "y");
        };
        for how in [&by_flag as &dyn Fn(&mut Command), &by_variable] {
            let (log, variables) = serves(&program, how);
            // These include the raft log lines that tools wait for.
            for line in [
                "loaded server configuration, other configuration command line flags",
                " became leader at term 2",
                " elected leader ",
                "\"snapshot-count\":77",
            ] {
                assert!(log.contains(line), "{program:?} does not log {line:?}:\n{log}");
            }
            let variables: serde_json::Value = serde_json::from_str(&variables).unwrap();
            let names: Vec<_> = variables.as_object().unwrap().keys().map(String::as_str).collect();
            assert_eq!(names, ["cmdline", "file_descriptor_limit", "memstats", "raft.status"]);
            let raft = variables["raft.status"].as_object().unwrap();
            let names: Vec<_> = raft.keys().map(String::as_str).collect();
            let expected = [
                "applied",
                "commit",
                "id",
                "lead",
                "leadtransferee",
                "progress",
                "raftState",
                "term",
                "vote",
            ];
            assert_eq!(names, expected);
            assert_eq!((&raft["raftState"], &raft["id"]), (&"StateLeader".into(), &raft["lead"]));
        }
    }
}
