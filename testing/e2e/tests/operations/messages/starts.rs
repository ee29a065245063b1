//! What a start shows on a terminal, and reports to systemd.

use std::net::TcpListener;
use std::os::unix::net::UnixDatagram;

use e2e::clusters;
use harness::{LogLine, poll};

use super::{START, assert_has, assert_hint, log, on_terminal, set_up, start};
use crate::operations::oxetcd;

#[test]
fn a_start_on_a_terminal_says_where_the_member_is() {
    let (shell, ports) = set_up();
    shell.ok("echo 'enable-ui: true' >>pki/a/etcd.yaml");
    let line = format!("exec setpriv --pdeathsig KILL {START}");
    let _member = start(&shell, &on_terminal(80, &line));
    let url = format!("https://127.0.0.1:{}", ports[0].number());
    shell.wait_for("cat background.log", |it| it.contains(&format!("  Console:  {url}/ui/")));
    let clients = format!("\"a\" is ready.\r\n  Clients:  {url}\r\n");
    assert_has(&log(&shell), &[&clients, "  Data:     /", "/pki/a/data\r\n"]);
}

#[test]
fn a_busy_port_has_a_hint_and_captured_output_stays_json() {
    let (shell, ports) = set_up();
    let _taken = TcpListener::bind(("127.0.0.1", ports[0].number())).unwrap();
    assert_hint(&shell.run(&on_terminal(80, START)).out(), "choose a free port");
    for text in [shell.run(START).err(), shell.run(&on_terminal(0, START)).out()] {
        let last = LogLine::parse(text.lines().last().unwrap());
        assert_eq!(last.message, "discovery failed");
        assert_has(&last.fields["hint"].to_string(), &["choose a free port"]);
    }
}

#[test]
fn systemds_timeout_is_extended_while_a_start_makes_progress_and_not_while_it_waits() {
    let mut cluster = clusters::stopped(vec![oxetcd(); 2], &[]);
    let socket = cluster.folder().join("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    systemd.set_nonblocking(true).unwrap();
    let receive = |start: &str| {
        poll::until(start, || {
            let mut buffer = [0; 256];
            let length = systemd.recv(&mut buffer).ok()?;
            String::from_utf8(buffer[..length].to_vec()).ok().filter(|it| it.starts_with(start))
        })
    };
    let variable = ("NOTIFY_SOCKET".to_owned(), socket.display().to_string());
    cluster.member(0).options.variables.push(variable);
    cluster.member(0).spawn().unwrap();
    assert!(receive("STATUS=Starting: loading").ends_with("\nEXTEND_TIMEOUT_USEC=90000000"));
    assert!(!receive("STATUS=Starting: waiting").contains("EXTEND"));
    cluster.member(1).spawn().unwrap();
    assert_eq!(receive("READY"), "READY=1");
}

#[test]
#[cfg(target_os = "linux")]
fn readiness_waits_for_room_in_systemds_queue_and_the_member_does_not() {
    let mut member = e2e::Member::new("busy-systemd", oxetcd(), &[]);
    let socket = member.folder().join("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    // A sender also has a limit of its own, so each sends only once.
    let notify = || {
        let other_service = UnixDatagram::unbound()?;
        other_service.set_nonblocking(true)?;
        other_service.send_to(b"STATUS=other", &socket)
    };
    while notify().is_ok() {}

    member.options.variables.push(("NOTIFY_SOCKET".to_owned(), socket.display().to_string()));
    member.start();
    poll::until("the member notifies", || member.server().log().contains("notifying init daemon"));
    e2e::gateway_client::put(&member, "key", "value");

    systemd.set_nonblocking(true).unwrap();
    poll::until("READY=1", || {
        let mut buffer = [0; 256];
        std::iter::from_fn(|| {
            systemd.recv(&mut buffer).ok().map(|len| &buffer[..len] == b"READY=1")
        })
        .any(|is_ready| is_ready)
    });
}
