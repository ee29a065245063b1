//! Unusual command lines: against the same server, the output and exit code of oxetcd's `etcdctl`
//! match those of Go's 3.5.16.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};

use harness::{Folder, Port, Server, ServerOptions, reference};

/// Command lines and their standard input. `$PORT` is replaced by the server's port.
const LINES: &[(&[&str], &str)] = &[
    (&["--endpoints=", "get", "a"], ""),
    (&["--endpoints=", "member", "list"], ""),
    (&["--endpoints=", "endpoint", "health"], ""),
    (&["--endpoints=:$PORT", "put", "a", "1"], ""),
    (&["--endpoints=http://:$PORT", "put", "a", "2"], ""),
    (&["--endpoints=127.0.0.1:$PORT", "get", "a", "--rev=0x_1"], ""),
    (&["--endpoints=127.0.0.1:$PORT", "get", "a", "--rev=1_0"], ""),
    (&["--endpoints=127.0.0.1:$PORT", "get", "a", "--limit=1_0"], ""),
    (&["--endpoints=127.0.0.1:$PORT", "compaction", "1_0"], ""),
    (&["--endpoints=127.0.0.1:$PORT", "txn"], "value(\"a\")=\"1\"\n\n\n\n"),
    (&["--endpoints=127.0.0.1:$PORT", "txn"], "value(\"a\") =\"1\"\n\n\n\n"),
    (&["--endpoints=127.0.0.1:$PORT", "txn"], "\nget a --rev=1_0\n\n\n"),
];

fn start(folder: &Folder, ports: &[Port; 2]) -> Server {
    let options = ServerOptions {
        program: reference().unwrap().program("etcd"),
        name: "m1".to_owned(),
        data_dir: folder.path().join("data"),
        log: folder.path().join("log"),
        arguments: Vec::new(),
        variables: Vec::new(),
    };
    Server::start(&options, &ports[0], &ports[1]).unwrap()
}

/// Returns the exit code, standard output and the last line of standard error before any hint.
fn outcome(program: &Path, port: &str, (line, input): (&[&str], &str)) -> (i32, String, String) {
    let mut command = Command::new(program);
    command.args(line.iter().map(|word| word.replace("$PORT", port)));
    command.env_remove("ETCDCTL_ENDPOINTS");
    let run = harness::finish_with_input(command, input);
    let last = run.err().lines().rfind(|line| !line.starts_with("Hint: ")).map(str::to_owned);
    (run.code, run.out(), last.unwrap_or_default())
}

#[test]
#[ignore = "needs Go etcd"]
fn unusual_command_lines_match_go() {
    let folder = Folder::new("ctl-lines").unwrap();
    let ports = [Port::take().unwrap(), Port::take().unwrap()];
    let _server = start(&folder, &ports);
    let port = ports[0].number().to_string();
    let (go, oxetcd) =
        (reference().unwrap().program("etcdctl"), Path::new(env!("CARGO_BIN_EXE_etcdctl")));
    for line in LINES {
        assert_eq!(outcome(oxetcd, &port, *line), outcome(&go, &port, *line), "{line:?}");
    }
}

/// Accepts HTTP/2 connections and closes each one after a complete request has arrived.
fn hang_up_on_requests(listener: &TcpListener) {
    const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    const DATA: u8 = 0;
    const END_STREAM: u8 = 1;
    for stream in listener.incoming() {
        let mut stream = stream.unwrap();
        let _ = stream.write_all(&SETTINGS);
        let mut preface = [0; 24];
        let mut frame = [0; 9];
        let mut is_open = stream.read_exact(&mut preface).is_ok();
        while is_open && stream.read_exact(&mut frame).is_ok() {
            let length = u32::from_be_bytes([0, frame[0], frame[1], frame[2]]);
            let mut payload = vec![0; length as usize];
            let is_last = frame[3] == DATA && frame[4] & END_STREAM != 0;
            is_open = stream.read_exact(&mut payload).is_ok() && !is_last;
        }
        // Closing a socket with unread data would reset the connection.
        let _ = stream.shutdown(Shutdown::Write);
        let _ = std::io::copy(&mut stream, &mut std::io::sink());
    }
}

#[test]
#[ignore = "needs Go etcd"]
fn connection_closed_before_response_is_unavailable() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    std::thread::spawn(move || hang_up_on_requests(&listener));
    let line: (&[&str], &str) = (&["--endpoints=127.0.0.1:$PORT", "put", "a", "1"], "");
    let oxetcd = outcome(Path::new(env!("CARGO_BIN_EXE_etcdctl")), &port, line);
    assert_eq!(oxetcd, outcome(&reference().unwrap().program("etcdctl"), &port, line));
    assert!(oxetcd.2.contains("code = Unavailable"), "{oxetcd:?}");
}

#[test]
fn closed_output_pipe_exits_with_sigpipe_code() {
    // A child that another test is spawning would hold the pipe's reader until its `exec`.
    if harness::ran_in_child() {
        return;
    }
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_etcdctl"));
    let refused = command.arg("nonsense").stdin(Stdio::null()).stderr(writer).status().unwrap();
    assert_eq!(refused.code(), Some(141));
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_etcdctl"));
    let helped = command.arg("--help").stdin(Stdio::null()).stdout(writer).status().unwrap();
    assert_eq!(helped.code(), Some(141));
}
