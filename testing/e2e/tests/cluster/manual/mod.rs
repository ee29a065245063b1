//! Runs the commands of `docs/migration.md` verbatim: those that start three members, try a learner,
//! and swap a Go member and back.
//!
//! The commands use fixed ports, so each test runs in a private network. Needs root.

mod tutorial;

use e2e::server_under_test;
use harness::{Exit, Folder, Namespaces, http_get, poll, reference, workspace_folder};
use rustix::process::{Pid, Signal, kill_process};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, Stdio};

const PORTS: [u16; 3] = [12_379, 22_379, 32_379];

/// A section of a page in `docs`, up to the next heading of any level.
#[derive(Default)]
struct Section {
    /// The commands of each code block, with continued lines joined.
    blocks: Vec<Vec<String>>,
    /// The text outside of code blocks, on one line.
    prose: String,
}

impl Section {
    fn read(page: &str, heading: &str) -> Self {
        let text = std::fs::read_to_string(workspace_folder().join("docs").join(page)).unwrap();
        let text = text.replace("\\\n", " ");
        let mut lines = text.lines().map(str::trim);
        let is_heading =
            |line: &str| line.starts_with('#') && line.trim_start_matches(['#', ' ']) == heading;
        assert!(lines.any(is_heading), "docs/{page} has no heading {heading:?}");
        let mut section = Self::default();
        while let Some(line) = lines.next().filter(|line| !line.starts_with('#')) {
            if line.starts_with("```") {
                let block = lines.by_ref().take_while(|line| *line != "```");
                let commands = block.filter(|line| !line.is_empty() && !line.starts_with('#'));
                let joined = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
                section.blocks.push(commands.map(joined).collect());
            } else {
                section.prose.extend([line, " "]);
            }
        }
        section
    }

    /// The only command, in a block or inline, that starts with `start` and contains `part`.
    fn command(&self, start: &str, part: &str) -> String {
        let inline = self.prose.split('`').skip(1).step_by(2);
        let all = self.blocks.iter().flatten().map(String::as_str).chain(inline);
        let fits = |command: &&str| command.starts_with(start) && command.contains(part);
        let found: Vec<&str> = all.filter(fits).collect();
        assert_eq!(found.len(), 1, "commands like `{start}... {part}`: {found:?}");
        found[0].to_owned()
    }
}

/// The commands that the tests take from the manual.
struct Commands {
    /// The commands that start three Go members.
    members: Vec<String>,
    /// The arguments of `etcdctl` that list the status of all members.
    status: String,
    swap: String,
    go_back: String,
}

impl Commands {
    fn read() -> Self {
        let migration = |heading| Section::read("migration.md", heading);
        let cluster = migration("A practice cluster");
        let status = cluster.command("etcdctl --endpoints=", "endpoint status -w table");
        Self {
            members: cluster.blocks[0].clone(),
            status: status.replacen("etcdctl ", "", 1),
            swap: migration("Swap a Go member for oxetcd").command("etcd ", "--data-dir"),
            go_back: cluster.command("go-etcd ", "--name=a "),
        }
    }
}

/// A working directory with the executables that the commands refer to.
struct Fixture {
    servers: Vec<Child>,
    folder: Folder,
    /// Dropped last, since the members run in it.
    _network: Namespaces,
}

impl Fixture {
    fn new() -> Self {
        // Both may need downloads, so resolve them before leaving the machine's network.
        let tested = server_under_test();
        let go_etcd = reference().unwrap().folder.join("etcd");
        let network = Namespaces::new(1).unwrap();
        network.enter().unwrap();
        let folder = Folder::new("manual").unwrap();
        let bin = folder.path().join("bin");
        std::fs::create_dir_all(&bin).unwrap();
        let etcdctl = tested.with_file_name("etcdctl");
        for (program, name) in [(etcdctl, "etcdctl"), (tested, "etcd"), (go_etcd, "go-etcd")] {
            std::os::unix::fs::symlink(program, bin.join(name)).unwrap();
        }
        Self { servers: Vec::new(), folder, _network: network }
    }

    fn shell(&self, line: &str) -> Command {
        let mut command = Command::new("sh");
        let bin = self.folder.path().join("bin");
        let path = std::env::var("PATH").unwrap_or_default();
        command.args(["-c", line]).current_dir(self.folder.path());
        command.env("PATH", format!("{}:{path}", bin.display()));
        command
    }

    /// Starts a command in its own process group, as a terminal would, and returns its index.
    fn start(&mut self, line: &str) -> usize {
        let log = self.folder.path().join(format!("log-{}", self.servers.len()));
        let log = std::fs::File::create(log).unwrap();
        let mut command = self.shell(&format!("exec {line}"));
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        self.servers.push(command.process_group(0).spawn().unwrap());
        self.servers.len() - 1
    }

    /// Sends SIGTERM and waits for the process to exit.
    fn stop(&mut self, server: usize) -> Exit {
        let child = &mut self.servers[server];
        let pid = Pid::from_raw(child.id().try_into().unwrap()).unwrap();
        kill_process(pid, Signal::TERM).unwrap();
        let status = poll::until("the member exits", || child.try_wait().unwrap());
        Exit { code: status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default()) }
    }

    fn wait_ready(&mut self) {
        for port in PORTS {
            poll::until(&format!("the member at {port} serves"), || {
                http_get(port, "/health").is_ok_and(|reply| reply.status == 200)
            });
            // The health check that the manual recommends.
            self.etcdctl(&format!("--endpoints=127.0.0.1:{port} endpoint health"));
        }
    }

    /// Runs a command that may fail.
    fn run(&self, line: &str) -> harness::Finished {
        harness::finish(self.shell(line))
    }

    fn etcdctl(&self, arguments: &str) -> String {
        let finished = self.run(&format!("etcdctl {arguments}"));
        assert_eq!(finished.code, 0, "{arguments}: {}", finished.err());
        finished.out()
    }

    /// Writes through one member and reads through all.
    fn check(&self, value: &str) {
        self.etcdctl(&format!("--endpoints 127.0.0.1:{} put key {value}", PORTS[0]));
        for port in PORTS {
            let found = self.etcdctl(&format!("--endpoints 127.0.0.1:{port} get key"));
            assert_eq!(found, format!("key\n{value}\n"));
        }
    }

    fn version(port: u16) -> String {
        http_get(port, "/version").unwrap().body
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        for server in &mut self.servers {
            // The process may have exited already.
            let _ = server.kill();
            let _ = server.wait();
        }
    }
}

#[test]
fn the_manual_has_the_commands() {
    let commands = Commands::read();
    assert_eq!(commands.members.len(), 3);
    assert!(commands.members.iter().all(|line| line.starts_with("go-etcd ")));
}

#[test]
#[ignore = "needs root"]
fn three_commands_start_a_cluster() {
    let (commands, mut fixture) = (Commands::read(), Fixture::new());
    for line in &commands.members {
        fixture.start(&line.replace("go-etcd ", "etcd "));
    }
    fixture.wait_ready();
    fixture.check("1");
    // The status command lists all members, one of which is the leader.
    let status = fixture.etcdctl(&commands.status);
    assert_eq!(status.matches("127.0.0.1:").count(), 3, "{status}");
    let rows: Vec<Vec<&str>> = status
        .lines()
        .filter(|line| line.contains("IS LEADER") || line.contains("127.0.0.1:"))
        .map(|line| line.split(['|', '│']).map(str::trim).collect())
        .collect();
    let column = rows[0].iter().position(|head| *head == "IS LEADER").unwrap();
    let leads: Vec<&str> = rows[1..].iter().map(|row| row[column]).collect();
    assert_eq!(leads.iter().filter(|leads| **leads == "true").count(), 1, "{status}");
    assert!(fixture.folder.path().join("a.etcd").is_dir());
}

#[test]
#[ignore = "needs root"]
fn a_go_member_is_swapped_for_oxetcd_and_back() {
    let (commands, mut fixture) = (Commands::read(), Fixture::new());
    for line in &commands.members {
        fixture.start(line);
    }
    fixture.wait_ready();
    fixture.check("1");
    let real = Fixture::version(PORTS[0]);
    assert_eq!(fixture.stop(0).code, 143);
    let oxetcd = fixture.start(&commands.swap);
    fixture.wait_ready();
    fixture.check("2");
    if !e2e::reference_is_under_test() {
        assert_ne!(Fixture::version(PORTS[0]), real);
    }
    assert_eq!(fixture.stop(oxetcd).code, 143);
    fixture.start(&commands.go_back);
    fixture.wait_ready();
    assert_eq!(Fixture::version(PORTS[0]), real);
    fixture.check("3");
}

#[test]
#[ignore = "needs root"]
fn a_learner_is_tried_beside_go_members_and_removed() {
    if e2e::reference_is_under_test() {
        return;
    }
    let learner_first = Section::read("migration.md", "Try a learner first");
    let start = learner_first.command("etcd", "--join=");
    let [status, doctor, remove] = ["endpoint status", "doctor", "member remove"]
        .map(|part| learner_first.command("ETCDCTL_ENDPOINTS=", part));
    let mut fixture = Fixture::new();
    for line in Commands::read().members {
        fixture.start(&line);
    }
    let put = "etcdctl --endpoints=127.0.0.1:12379 put key value";
    poll::until("the cluster serves", || fixture.run(put).code == 0);
    let learner = fixture.start(&start);
    poll::until("the learner responds", || fixture.run(&status).out().contains(":4379"));
    poll::until("doctor compares the learner", || {
        let report = fixture.run(&doctor).out();
        let is_expected = report.contains("indings")
            && ["version-skew", "hash", "learner-discoverable"]
                .iter()
                .all(|it| !report.contains(it));
        is_expected.then_some(()).ok_or(report)
    });
    let health = "etcdctl --endpoints=127.0.0.1:12379 endpoint health --cluster";
    poll::until("every URL in the member list serves", || fixture.run(health).code == 0);
    fixture.stop(learner);
    // A removal whose response is lost has still happened, so the list decides.
    poll::until("only the Go members are listed", || {
        fixture.run(&remove);
        let listed = fixture.run(&health.replace("health", "status"));
        listed.code == 0 && listed.out().matches("127.0.0.1:").count() == 3
    });
}
