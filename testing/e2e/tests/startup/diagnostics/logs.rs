//! Log rotation, sampling and the systemd journal.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

use e2e::{Member, script, server_under_test};
use harness::poll::{self, DEADLINE};
use harness::reference;

const READY: &str = "ready to serve client requests";

fn both_servers() -> [PathBuf; 2] {
    [server_under_test(), reference().unwrap().program("etcd")]
}

/// The sorted names in a folder, with every digit replaced by 0.
fn masked_names(folder: &Path) -> Vec<String> {
    let names = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name());
    let mask = |name: &str| name.replace(|c: char| c.is_ascii_digit(), "0");
    let mut names: Vec<_> = names.map(|name| mask(name.to_str().unwrap())).collect();
    names.sort();
    names
}

#[test]
fn a_full_log_is_rotated_like_go_etcd() {
    for program in both_servers() {
        let settings = r#"--log-rotation-config-json={"MaxSize":1,"maxbackups":1,"compress":true}"#;
        let mut member = Member::new("rotation", program, &["--enable-log-rotation", settings]);
        let folder = member.folder().join("logs");
        let log = folder.join("etcd.log");
        fs::create_dir(&folder).unwrap();
        fs::write(&log, "\n".repeat((1 << 20) - 100)).unwrap();
        let old = folder.join("etcd-2001-01-01T00-00-00.000.log");
        fs::write(&old, "old").unwrap();
        member.options.arguments.push(format!("--log-outputs={},stderr", log.display()));
        member.start();
        poll::until("the log is rotated", || {
            let names = masked_names(&folder);
            let is_rotated = names == ["etcd-0000-00-00T00-00-00.000.log.gz", "etcd.log"];
            (is_rotated && !old.with_extension("log.gz").exists()).then_some(()).ok_or(names)
        });
        let text = fs::read_to_string(&log).unwrap();
        assert!(text.starts_with('{') && text.contains(READY), "{text}");
        assert!(member.server().log().contains(READY));
    }
}

#[test]
fn repeated_lines_are_sampled() {
    const REQUESTS: usize = 500;
    let member = Member::started("sampling", server_under_test(), &["--host-whitelist=127.0.0.1"]);
    let request = "GET /version HTTP/1.1\r\nHost: other\r\n";
    // The hosts differ, because identical lines have a limit of their own.
    let mut distinct = (0..).map(|host| format!("GET /version HTTP/1.1\r\nHost: h{host}\r\n\r\n"));
    let count = || member.server().log().matches("rejecting HTTP request").count();
    // Sampling begins at 100 lines in a second, which a busy machine may not reach in every round.
    poll::until("lines are dropped", || {
        let before = count();
        let requests: String = distinct.by_ref().take(REQUESTS - 1).collect();
        let mut stream = TcpStream::connect(member.endpoint()).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream
            .write_all(format!("{requests}{request}Connection: close\r\n\r\n").as_bytes())
            .unwrap();
        let mut responses = String::new();
        stream.read_to_string(&mut responses).unwrap();
        assert_eq!(responses.matches("HTTP/1.1 421").count(), REQUESTS);
        assert!(count() >= 100, "{}", count());
        count() - before < REQUESTS
    });
}

/// The fields of a journal entry, apart from `PACKAGE`, whose values are each server's own.
fn fields(mut entry: &[u8]) -> Vec<(String, String)> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let mut fields = Vec::new();
    while let Some(end) = entry.iter().position(|byte| b"=\n".contains(byte)) {
        let rest = &entry[end + 1..];
        let (length, rest) = if entry[end] == b'=' {
            (rest.iter().position(|byte| *byte == b'\n').unwrap(), rest)
        } else {
            (u64::from_le_bytes(rest[..8].try_into().unwrap()) as usize, &rest[8..])
        };
        fields.push((text(&entry[..end]), text(&rest[..length])));
        entry = &rest[length + 1..];
    }
    fields.sort();
    assert_eq!(fields.remove(1).0, "PACKAGE");
    fields
}

#[test]
#[ignore = "needs root for a mount namespace"]
fn the_journal_gets_the_same_entries_as_from_go_etcd() {
    for program in both_servers() {
        let mut member = Member::new("journal", PathBuf::new(), &["--log-outputs=systemd/journal"]);
        // The server sees this folder as `/run`, so it cannot reach the machine's journal.
        let run = member.folder().join("r");
        fs::create_dir_all(run.join("systemd/journal")).unwrap();
        let inner = format!("mount --bind {run:?} /run && exec {program:?} \"$@\"");
        let text = format!("#!/bin/sh\nexec unshare --mount sh -c '{inner}' sh \"$@\"\n");
        member.options.program = script(&member.folder().join("wrapper"), &text);

        assert_eq!(member.start_and_fail(DEADLINE), 1);
        let refusal = fs::read_to_string(&member.options.log).unwrap();
        let expected = "can't find journal (dial unixgram /run/systemd/journal/socket: connect: \
                        no such file or directory)";
        assert!(refusal.contains(expected), "{refusal}");

        let socket = UnixDatagram::bind(run.join("systemd/journal/socket")).unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        member.spawn();
        let mut entry = vec![0; 1 << 16];
        let ready = loop {
            let length = socket.recv(&mut entry).unwrap();
            let fields = fields(&entry[..length]);
            if fields[0].1.contains(READY) {
                break fields;
            }
        };
        let line: serde_json::Value = serde_json::from_str(&ready[0].1).unwrap();
        assert_eq!(line["msg"], READY);
        let others: Vec<_> = ready[1..].iter().map(|(name, value)| [name, value]).collect();
        assert_eq!(others, [["PRIORITY", "6"], ["SYSLOG_IDENTIFIER", "etcd"]]);
        assert!(!member.server().log().contains(READY));
    }
}

/// Makes standard error a FIFO that is full and has no other reader.
fn stall_standard_error(member: &mut Member, redirection: &str) {
    let text = format!(
        "#!/bin/sh\ncd '{}'\nmkfifo fifo\nexec 2<>fifo\n\
         dd if=/dev/zero of=fifo oflag=nonblock 2>/dev/null\nexec '{}' \"$@\" {redirection}\n",
        member.folder().display(),
        member.options.program.display()
    );
    member.options.program = script(&member.folder().join("stall"), &text);
}

#[test]
#[ignore = "needs fail points"]
fn panic_exits_and_reaches_other_outputs_while_standard_error_stalls() {
    let server = harness::oxetcd_with_fail_points().unwrap();
    let mut member = Member::new("stalled-panic", server, &["--log-outputs=stderr,log"]);
    // Printing to a full device panics.
    stall_standard_error(&mut member, ">/dev/full");
    let fail_point = "beforeApplyOneEntryNormal=print".to_owned();
    member.options.variables.push(("GOFAIL_FAILPOINTS".to_owned(), fail_point));
    assert_eq!(member.start_and_fail(poll::DEADLINE), 101);
    let log = std::fs::read_to_string(&member.options.log).unwrap();
    assert!(log.contains(r#""level":"fatal""#), "{log}");
}

#[test]
fn stalled_standard_error_stops_neither_requests_nor_other_outputs_nor_the_exit() {
    let mut member = Member::new("stalled", server_under_test(), &["--log-outputs=stderr,stdout"]);
    stall_standard_error(&mut member, "");
    member.start();
    e2e::runtime().block_on(async { member.api().await.put(b"k", b"v").await.unwrap() });
    poll::until("standard output has the log", || member.server().log().contains(READY));
    assert_eq!(member.terminate(), 143);
}

#[test]
fn variables_of_the_go_runtime_are_logged_with_their_equivalents() {
    let mut member = Member::new("go-variables", server_under_test(), &[]);
    let variables = [("GOMAXPROCS", "2"), ("GOMEMLIMIT", "1GiB")];
    member.options.variables.extend(variables.map(|(name, value)| (name.into(), value.into())));
    member.start();
    member.terminate();
    let log = harness::read_log(&member.options.log);
    let named = Vec::from_iter(log.iter().filter_map(|line| line.fields["equivalent"].as_str()));
    assert_eq!(named, ["TOKIO_WORKER_THREADS", "--max-memory-bytes"]);
}
