//! The live view of `etcdctl top`, on a terminal of 80 columns.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use e2e::{Member, runtime};
use harness::poll;
use rustix::process::Signal;

use super::oxetcd;

/// `top` under util-linux's `script`, followed by a listing of the terminal's settings.
struct Terminal {
    script: Child,
    output: PathBuf,
}

impl Terminal {
    fn open(members: &[&Member], timeout: &str) -> Self {
        let endpoints: Vec<_> = members.iter().map(|member| member.endpoint()).collect();
        let line = format!(
            "stty cols 80 rows 40; \"$PROGRAM\" top --endpoints={} --command-timeout={timeout} && stty -a",
            endpoints.join(",")
        );
        let output = members[0].folder().join("screen");
        let mut command = Command::new("script");
        command.args(["--quiet", "--return", "/dev/null", "--command", &line]);
        command.env("PROGRAM", oxetcd().with_file_name("etcdctl")).env("SHELL", "/bin/sh");
        command.stdin(Stdio::piped()).stdout(std::fs::File::create(&output).unwrap());
        Self { script: command.spawn().unwrap(), output }
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.output).unwrap()).into_owned()
    }

    /// Waits until the last complete frame meets the condition.
    #[track_caller]
    fn frame(&self, condition: impl Fn(&str) -> bool) -> String {
        poll::until("the screen changes", || {
            let text = self.text();
            let last = text.rsplit("\x1b[H").find_map(|frame| frame.split_once("\x1b[J"));
            let frame = last.unwrap_or_default().0.replace("\x1b[K\r", "");
            if condition(&frame) { Ok(frame) } else { Err(frame) }
        })
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Closing the terminal sends SIGHUP to `top`.
        let _ = self.script.kill();
        let _ = self.script.wait();
    }
}

/// A member that lists every request as slow.
fn member(name: &str) -> Member {
    Member::started(name, oxetcd(), &["--warning-unary-request-duration=1ns"])
}

fn put(member: &Member, key: &str) {
    runtime().block_on(async {
        e2e::connect(vec![member.endpoint()]).await.put(key, "v").await.unwrap()
    });
}

#[test]
fn whole_columns_are_dropped_to_fit() {
    let member = member("narrow");
    let terminal = Terminal::open(&[&member], "30s");
    put(&member, "/registry/pods/a-namespace-with-a-long-name/a-pod");
    let frame = terminal.frame(|frame| frame.contains("SLOW REQUEST"));
    assert!(frame.lines().all(|line| line.chars().count() < 80), "{frame}");
    assert!(["REQ/S", "MAX", "TOOK", "FSYNC"].iter().all(|it| frame.contains(it)), "{frame}");
}

#[test]
fn q_quits_and_restores_the_terminal() {
    let member = member("quit");
    let mut terminal = Terminal::open(&[&member], "30s");
    terminal.frame(|frame| frame.contains("watchers"));
    terminal.script.stdin.as_mut().unwrap().write_all(b"xq").unwrap();
    assert!(poll::until("top exits", || terminal.script.try_wait().unwrap()).success());
    let text = terminal.text();
    assert!(["icanon", "echo"].iter().all(|mode| text.split_whitespace().any(|it| it == *mode)));
}

#[test]
fn view_goes_on_while_a_member_hangs_and_after_it_restarts() {
    let (steady, mut lost) = (member("steady"), member("lost"));
    // Neither a deadline nor a keep-alive ping ends the request to the frozen member.
    let terminal = Terminal::open(&[&steady, &lost], "1h --keepalive-time=1h");
    terminal.frame(|frame| frame.matches("watchers").count() == 2);
    lost.server().signal(Signal::STOP).unwrap();
    put(&steady, "k");
    terminal.frame(|frame| frame.contains("Put"));
    lost.kill();
    lost.start();
    put(&lost, "k");
    terminal.frame(|frame| {
        frame
            .split_once(&format!("{}: last", lost.endpoint()))
            .is_some_and(|it| it.1.contains("Put"))
    });
}
