//! What the programs tell a user: no input is dropped silently, and an error says what to do.

mod commands;
mod key_files;
mod ports;
mod saved_input;
mod settings;
mod starts;
mod waiting;

use e2e::operator::{Shell, member};
use harness::{Background, Port};

const START: &str = "etcd --config-file=pki/a/etcd.yaml";

/// The secure set-up of one member, which does not run yet.
fn set_up() -> (Shell, Vec<Port>) {
    let (mut shell, mut ports) = (Shell::default(), Vec::new());
    shell.ok(&format!("etcdutl init --members={} --out=pki", member("a", &mut ports)));
    shell.ok("echo 'bcrypt-cost: 4' >>pki/a/etcd.yaml");
    shell.setup = ". pki/root.env".to_owned();
    (shell, ports)
}

/// Starts the member, and waits until its log has the lines of the start.
fn start(shell: &Shell, line: &str) -> Background {
    shell.ok(": >background.log");
    let member = shell.spawn(&format!("exec {line}"));
    shell.wait_for("cat background.log", |log| log.contains("ready to serve client requests"));
    member
}

fn log(shell: &Shell) -> String {
    shell.run("cat background.log").out()
}

/// A command that runs `line` on a pseudo-terminal.
fn on_terminal(columns: u16, line: &str) -> String {
    format!("script -qefc 'stty cols {columns}; {line}' /dev/null </dev/null")
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in {text}");
    }
}

#[track_caller]
fn assert_hint(text: &str, part: &str) {
    let last = text.lines().last().unwrap_or_default();
    assert!(last.starts_with("Hint: ") && last.contains(part), "{text}");
}
