//! Prompts stay out of the output, and work while standard input carries data.

use std::io::Write as _;
use std::path::Path;

use crate::fixture::{Member, TIMEOUTS, command, run};
use crate::running::{Running, program};
use crate::undo::script;
use crate::undo_from_backup::{assert_fails, ok, path};

fn member_with_auth() -> Member {
    let member = Member::go();
    script(&member, "put a/1 one; user add root:secret; user grant-role root root; auth enable");
    member
}

#[test]
#[ignore = "needs Go etcd"]
fn password_from_a_pipe_leaves_no_prompt_in_the_output() {
    let member = member_with_auth();
    let export = member.ok("export a/ --user=root:secret");
    for (line, input, expected) in [
        ("export a/", "secret\n", &export[..]),
        ("get a/1 --print-value-only", "secret\n", "one\n"),
        ("txn", "secret\n\nput a/2 two\n\n\n", "SUCCESS\n\nOK\n"),
        ("user add ann", "new\nnew\nsecret\n", "User ann created\n"),
    ] {
        let command = member.command(&program("etcdctl"), &format!("{line} --user=root"));
        let finished = harness::finish_with_input(command, input);
        assert!(finished.err().contains("Password: "), "{line}: {}", finished.err());
        assert_eq!(ok(finished), expected);
    }
}

#[test]
#[ignore = "needs Go etcd"]
fn terminal_gives_the_password_while_the_data_is_in_a_pipe() {
    let member = member_with_auth();
    let flags = format!("{} {} --user=root", member.flags[0], TIMEOUTS.join(" "));
    let etcdctl = format!("'{}' {flags}", program("etcdctl").display());
    let lines = [
        format!("{etcdctl} export a/ 2>/dev/null | {etcdctl} import b/ - --from-prefix=a/ --yes"),
        format!("printf two | {etcdctl} put b/2"),
        format!(r"printf '\nput b/3 three\n\n\n' | {etcdctl} txn"),
        format!("{etcdctl} txn -i >/dev/null"),
    ];
    let mut terminal = command(Path::new("script"), "--quiet --return /dev/null --command");
    terminal.arg(lines.join(" && "));
    let mut terminal = Running::start(terminal);
    let mut keyboard = terminal.process.0.stdin.take().unwrap();
    for prompts in 1..=5 {
        terminal.runs_until("a prompt", &|it| it.out().matches("Password: ").count() == prompts);
        keyboard.write_all(b"secret\n").unwrap();
    }
    terminal.prints("compares:");
    keyboard.write_all(b"\n\n\n").unwrap();

    terminal.exits_with(0);
    assert!(!terminal.out().contains("secret"), "{}", terminal.out());
    let values = member.ok("get b/ --prefix --print-value-only --user=root:secret");
    assert_eq!(values, "one\ntwo\nthree\n");
}

#[test]
fn empty_password_from_standard_input_is_set_with_a_warning() {
    let member = Member::oxetcd();
    for (line, input) in [("add ann", ""), ("passwd ann", " \n"), ("passwd ann", "secret\n")] {
        let line = format!("user {line} --interactive=false");
        let finished =
            harness::finish_with_input(member.command(&program("etcdctl"), &line), input);
        assert_eq!(finished.err().contains("the password is empty"), input.trim().is_empty());
        ok(finished);
    }
}

#[test]
fn oversized_password_is_refused() {
    let member = Member::oxetcd();
    let file = path(&member, "password");
    let password = "x".repeat((1 << 20) + 1);
    std::fs::write(&file, &password).unwrap();
    let etcdctl = |line: &str| member.command(&program("etcdctl"), line);

    let from_file = run(etcdctl(&format!("auth enable --root-password-file={file}")));
    assert_fails(from_file, 128, "the password is longer than");

    let from_input =
        harness::finish_with_input(etcdctl("user add a --interactive=false"), password);
    assert_fails(from_input, 128, "the password is longer than");
}
