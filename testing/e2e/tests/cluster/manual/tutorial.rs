//! Types the commands of `docs/tutorial.md` into one shell, and compares their output with the page.

use std::fs;
use std::io::Write as _;
use std::net::TcpStream;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Stdio;

use harness::{Background, http_get, poll};
use rustix::process::{Pid, Signal, kill_process_group};

use super::{Fixture, PORTS};

const PAGE: &str = include_str!("../../../../../docs/tutorial.md");

/// Parts of the commands that may be repeated until the cluster has caught up with the page.
const REPEATABLE: [&str; 7] =
    ["member list", " get ", "cat watch.log", "move-leader", "doctor", "history", "status"];

/// The commands of a section's `console` blocks, each with its printed output.
fn steps(section: &str) -> Vec<(&str, &str)> {
    let mut steps = Vec::new();
    for rest in section.split("```console").skip(1) {
        for step in rest.split_once("\n```").unwrap().0.split("\n$ ").skip(1) {
            let is_function = step.contains("() {\n");
            steps.push(step.split_once('\n').filter(|_| !is_function).unwrap_or((step, "")));
        }
    }
    steps
}

/// The parts of a command's output that are equal in every run.
fn stable_parts<'a>(command: &str, output: &'a str) -> Vec<&'a str> {
    let finding = |line: &'a str| match line.split_once(' ')? {
        ("WARNING" | "CRITICAL", rest) => rest.split(':').next(),
        _ if line.starts_with("No findings in") || line.starts_with("Findings:") => Some("verdict"),
        _ => None,
    };
    if command.contains("doctor") {
        // A busy test machine adds these findings.
        let is_load = |name: &str| {
            name.starts_with("slow-") || ["frequent-elections", "distant-leader"].contains(&name)
        };
        output.lines().filter_map(finding).filter(|name| !is_load(name)).collect()
    } else if command.contains("status") {
        // Any member may lead, and the figures vary.
        let words = output.split_whitespace().filter(|it| !it.contains(char::is_numeric));
        words.map(|word| if word == "leader" { "follower" } else { word }).collect()
    } else if command.contains("history") {
        output.lines().map(|line| line.split_once(" at 2").map_or(line, |it| it.0)).collect()
    } else if command.contains("move-leader a") {
        output.trim_end().split(" to ").skip(1).collect()
    } else {
        output.lines().collect()
    }
}

/// A shell that is killed on drop, with its background jobs.
struct Terminal {
    bash: Background,
    folder: PathBuf,
}

impl Terminal {
    fn open(fixture: &Fixture) -> Self {
        let folder = fixture.folder.path().to_owned();
        let mut command = fixture.shell("exec bash");
        command.env("TMPDIR", &folder).stdin(Stdio::piped()).process_group(0);
        Self { bash: Background(command.spawn().unwrap()), folder }
    }

    /// Runs a command, and checks its standard output.
    fn expect(&mut self, command: &str, printed: &str) -> Result<(), String> {
        let input = self.bash.0.stdin.as_mut().unwrap();
        let redirections = r#"</dev/null >"$TMPDIR/out" 2>"$TMPDIR/err""#;
        writeln!(input, "{{ {command}\n}} {redirections}; : >\"$TMPDIR/done\"").unwrap();
        poll::until(command, || fs::remove_file(self.folder.join("done")));
        let [out, err] = ["out", "err"].map(|it| fs::read_to_string(self.folder.join(it)).unwrap());
        if stable_parts(command, &out) == stable_parts(command, printed) {
            return Ok(());
        }
        Err(format!("`{command}` printed {out}{err}"))
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // The processes may have exited already.
        let _ = kill_process_group(Pid::from_child(&self.bash.0), Signal::KILL);
    }
}

fn wait_for_free_ports() {
    for port in PORTS.into_iter().flat_map(|client| [client, client + 1]) {
        poll::until("no member runs", || TcpStream::connect(("127.0.0.1", port)).is_err());
    }
}

fn follow(fixture: &Fixture) -> Result<(), String> {
    wait_for_free_ports();
    let mut terminal = Terminal::open(fixture);
    for section in PAGE.split("\n## ") {
        for (command, printed) in steps(section) {
            if REPEATABLE.iter().any(|part| command.contains(part)) {
                poll::until(command, || terminal.expect(command, printed));
            } else {
                terminal.expect(command, printed)?;
            }
        }
        if section.contains("<http://127.0.0.1:12379/ui/>") {
            poll::until("the console opens", || {
                http_get(PORTS[0], "/ui/").is_ok_and(|reply| reply.body.contains("Overview"))
            });
        }
    }
    wait_for_free_ports();
    Ok(())
}

#[test]
#[ignore = "needs root"]
fn the_tutorial_runs_as_printed() {
    assert!(steps(PAGE).len() > 20 && PAGE.contains("<http://127.0.0.1:12379/ui/>"));
    if e2e::reference_is_under_test() {
        return;
    }
    let fixture = Fixture::new();
    // A write that an election interrupts may still be applied. Repeating it could shift the
    // printed revisions, so the tutorial starts again. Any other difference fails the test.
    poll::until("no election interrupts a write", || {
        follow(&fixture).inspect_err(|error| {
            let causes = ["timed out", "deadline exceeded", "leader"];
            assert!(causes.iter().any(|cause| error.contains(cause)), "{error}");
        })
    });
}
