//! Names and keys stay text on a terminal, in a shell and in the log.

use std::path::Path;

use display::shell_word;
use harness::poll::until;

use crate::fixture::{Member, TIMEOUTS, command, run};
use crate::running::program;
use crate::undo::{grant, script};

const TEXT: &str = "x\x1b[2J\u{9b}2J";
const ESCAPED: &str = r"x\x1b[2J\u009b2J";

fn on_terminal(member: &Member, line: &str) -> String {
    let etcdctl = shell_word(program("etcdctl").to_str().unwrap());
    let words = Vec::from_iter(line.split(' ').map(shell_word)).join(" ");
    let mut terminal = command(Path::new("script"), "--quiet --return /dev/null --command");
    terminal.arg(format!("{etcdctl} {} {} {words}", member.flags[0], TIMEOUTS.join(" ")));
    run(terminal).out()
}

#[test]
fn terminal_gets_no_control_characters_and_a_pipe_gets_the_bytes() {
    let member = Member::named(TEXT);
    let lease = grant(&member);
    script(&member, &format!("put {TEXT} {TEXT} --lease={lease}; user add {TEXT} --no-password"));
    script(&member, &format!("role add {TEXT}; role add r; role grant-permission r read {TEXT}"));

    for line in [
        "member list",
        "member list -w table",
        "user list",
        "role list",
        "role get r",
        &format!("lease timetolive {lease} --keys"),
        "get x --prefix",
        "get x --prefix --limit=1 --sort-by=VALUE",
    ] {
        let shown = on_terminal(&member, line);
        assert!(shown.contains(ESCAPED) && !shown.contains('\x1b'), "{line}: {shown:?}");
    }
    assert!(on_terminal(&member, "user list -w json").contains(r#""x\u001b[2J\u009b2J""#));

    assert_eq!(member.ok("get x --prefix"), format!("{TEXT}\n{TEXT}\n"));
    assert_eq!(member.ok("user list"), format!("{TEXT}\n"));
}

#[test]
fn settings_of_member_add_run_no_command() {
    let member = Member::named("$(echo)`echo`");
    let line = "member add n --learner --peer-urls=http://127.0.0.1:1";
    let printed = run(member.command(&program("etcdctl"), line)).out();
    let settings = &printed[printed.find("ETCD_NAME=\"n\"").unwrap()..];

    let mut shell = command(Path::new("sh"), "-c");
    shell.arg(format!("{settings}printf %s \"$ETCD_INITIAL_CLUSTER\""));
    assert!(run(shell).out().contains("$(echo)`echo`=http://"), "{settings}");
}

#[test]
fn log_of_a_failed_login_has_no_control_characters() {
    let member = Member::oxetcd();
    script(&member, "user add root:r; user grant-role root root; auth enable");
    run(member.command(&program("etcdctl"), &format!("get k --user={TEXT}:p")));

    let log = until("the login is logged", || {
        let log = std::fs::read_to_string(member.folder.path().join("log")).unwrap();
        log.contains("invalid authentication").then_some(log)
    });
    assert!(log.contains(r"x\u001b[2J\u009b2J") && !log.contains('\u{9b}'), "{log}");
}
