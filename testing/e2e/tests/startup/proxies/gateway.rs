//! `etcd gateway`, in front of listeners that stand for members.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

use e2e::server_under_test;
use harness::poll::DEADLINE;
use harness::{Folder, Port, reference};

use super::{Process, address, ports};

fn connect(gateway: &Port) -> TcpStream {
    let client = TcpStream::connect(address(gateway)).unwrap();
    client.set_read_timeout(Some(DEADLINE)).unwrap();
    client
}

fn read_all(stream: &mut TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

#[test]
fn dead_endpoints_are_skipped_and_retried() {
    let folder = Folder::new("gateway-retry").unwrap();
    let [listen, dead, revived] = ports();
    let line = format!(
        "gateway --endpoints={},{} start --listen-addr={} --retry-delay=50ms",
        dead.url(),
        address(&revived),
        address(&listen)
    );
    let gateway = Process::spawn(&server_under_test(), folder.path(), "gateway", &line);
    gateway.wait_for_log("ready to proxy client requests");
    assert_eq!(read_all(&mut connect(&listen)), "", "without an endpoint, connections are closed");
    gateway.wait_for_log("failed to activate endpoint");

    let member = TcpListener::bind(address(&revived)).unwrap();
    gateway.wait_for_log("\"activated\"");
    assert_eq!(read_all(&mut member.accept().unwrap().0), "", "the probe");
    for _ in 0..3 {
        let mut client = connect(&listen);
        client.write_all(b"request").unwrap();
        // A probe of a silent endpoint sends no data.
        let mut incoming = member.incoming().map(Result::unwrap);
        let mut accepted = incoming.find(|stream| stream.peek(&mut [0]).unwrap() > 0).unwrap();
        let mut request = [0; 7];
        accepted.read_exact(&mut request).unwrap();
        assert_eq!(&request, b"request");
        accepted.write_all(b"response").unwrap();
        accepted.shutdown(Shutdown::Write).unwrap();
        assert_eq!(read_all(&mut client), "response");
    }
}

#[test]
fn bad_command_lines_fail_as_in_go() {
    let folder = Folder::new("gateway-refused").unwrap();
    let [taken, member] = ports();
    let _listener = TcpListener::bind(address(&taken)).unwrap();
    let (taken, member) = (address(&taken), address(&member));
    let cases = [
        ("--nope", "Error: unknown flag: --nope"),
        (
            "--retry-delay=1",
            "invalid argument \"1\" for \"--retry-delay\" flag: time: missing unit",
        ),
        ("--endpoints=127.0.0.1", "error parsing endpoint \"127.0.0.1\""),
        ("--listen-addr=127.0.0.1", "failed to validate listen address: 127.0.0.1"),
        (&format!("--endpoints={taken}"), "should not resolve to the gateway listen addr"),
        ("", &format!("listen tcp {taken}: bind: address already in use")),
    ];
    for program in [server_under_test(), reference().unwrap().program("etcd")] {
        for (flag, message) in cases {
            let line = format!("gateway start --listen-addr={taken} --endpoints={member} {flag}");
            Process::spawn(&program, folder.path(), "gateway", &line).assert_fails_with(message);
        }
    }
}
