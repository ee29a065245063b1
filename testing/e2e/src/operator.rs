//! An operator who runs the commands that `etcdutl init` and `etcdutl cert` print.

use std::fs::File;
use std::process::Command;

use harness::{Background, Finished, Folder, Port, poll};

use crate::STABLE_LEADER;

/// An operator's shell, whose set-up is in `pki`. The folders in use are copies in `my hosts/pki`.
pub struct Shell {
    /// The working directory.
    pub folder: Folder,
    /// The command that sets up `etcdctl`.
    pub setup: String,
}

impl Default for Shell {
    fn default() -> Self {
        Self { folder: Folder::new("setup").unwrap(), setup: String::new() }
    }
}

impl Shell {
    fn command(&self, line: &str) -> Command {
        let (programs, path) = (harness::oxetcd().unwrap(), std::env::var("PATH").unwrap());
        let mut command = Command::new("bash");
        command.args(["-ec", &format!("{}\n{line}", self.setup)]).current_dir(self.folder.path());
        command.env("PATH", format!("{}:{path}", programs.display()));
        command.envs(["ETCDCTL_DIAL_TIMEOUT", "ETCDCTL_COMMAND_TIMEOUT"].map(|it| (it, "30s")));
        command
    }

    /// Runs a command that may fail.
    pub fn run(&self, line: &str) -> Finished {
        let command = self.command(line);
        harness::finish(command)
    }

    /// Runs a command that must succeed, and returns the commands that it prints.
    #[track_caller]
    pub fn ok(&self, line: &str) -> Vec<String> {
        let finished = self.run(line);
        assert_eq!(finished.code, 0, "{line}: {}{}", finished.out(), finished.err());
        finished.out().lines().filter_map(|it| Some(it.strip_prefix("  ")?.to_owned())).collect()
    }

    /// Starts a command, whose output goes to `background.log`.
    pub fn spawn(&self, line: &str) -> Background {
        let log = self.folder.path().join("background.log");
        let log = File::options().create(true).append(true).open(log).unwrap();
        Background(self.command(line).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap())
    }

    /// Starts a member from the folders in use.
    pub fn start(&self, line: &str) -> Background {
        self.spawn(&format!("cd 'my hosts'; exec {line}"))
    }

    /// Gives the members of the set-up [`STABLE_LEADER`], since an election can fail a write.
    pub fn keep_leader(&self) {
        let setting = STABLE_LEADER.trim_start_matches('-').replace('=', ": ");
        self.ok(&format!("echo '{setting}' | tee -a pki/?/etcd.yaml"));
    }

    /// Copies paths of the set-up into use.
    pub fn deploy(&self, paths: &str) {
        self.ok(&format!("mkdir -p 'my hosts'; cp -r --parents pki/{paths} 'my hosts'"));
    }

    /// Repeats a command until its output is as expected.
    #[track_caller]
    pub fn wait_for(&self, line: &str, is_expected: impl Fn(&str) -> bool) {
        poll::until(line, || {
            let finished = self.run(line);
            if is_expected(&finished.out()) {
                Ok(())
            } else {
                Err(finished.out() + &finished.err())
            }
        });
    }

    /// Waits for a report with no findings but those that a busy test machine causes.
    #[track_caller]
    pub fn wait_for_green(&self, doctor: &str) {
        self.wait_for(doctor, |report| {
            let is_finding = |it: &&str| it.starts_with("WARNING") || it.starts_with("CRITICAL");
            let is_load = |it: &str| it.contains(" slow-") || it.contains(" frequent-elections");
            let has_verdict = report.contains("No findings in") || report.contains("Findings:");
            let is_safe = !doctor.contains("rotation") || report.contains("It is safe to go on");
            has_verdict && is_safe && report.lines().filter(is_finding).all(is_load)
        });
    }

    /// Sets up and starts a cluster with auth on. `prepare` can change the set-up before the start.
    pub fn start_cluster(
        &mut self,
        init_flags: &str,
        prepare: impl FnOnce(&Self),
    ) -> Vec<Background> {
        let printed = self.ok(&format!("etcdutl init {init_flags} --out=pki"));
        let [starts @ .., setup, enable, _] = &printed[..] else { panic!("{printed:?}") };
        if starts.len() > 1 {
            self.keep_leader();
        }
        prepare(self);
        self.deploy("?");
        let members = Vec::from_iter(starts.iter().map(|line| self.start(line)));
        self.setup.clone_from(setup);
        self.wait_for_health();
        self.change_auth(enable);
        members
    }

    /// Runs commands that change the auth state, and waits until every member has applied them. A
    /// member identifies its callers and authorizes watches by its own state.
    #[track_caller]
    pub fn change_auth(&self, lines: &str) {
        self.ok(lines);
        self.wait_for_health();
    }

    /// Waits until all endpoints are healthy, which takes a linearizable read on each.
    #[track_caller]
    pub fn wait_for_health(&self) {
        self.wait_for("etcdctl endpoint health 2>&1; echo all", |it| it.ends_with("all\n"));
    }

    /// Starts `watch`, with its output in `file`, and waits until it receives the changes of `key`.
    #[track_caller]
    pub fn watch(&self, watch: &str, key: &str, file: &str) -> Background {
        let watcher = self.spawn(&format!("{watch} >{file}"));
        let put = format!("etcdctl put {key} ready; cat {file}");
        self.wait_for(&put, |it| it.contains("PUT") || it.contains("events"));
        watcher
    }

    /// Waits until `doctor` reports an incomplete rotation with this evidence.
    #[track_caller]
    pub fn wait_for_unsafe(&self, doctor: &str, evidence: &str) {
        self.wait_for(doctor, |report| {
            assert!(!report.contains("It is safe"), "{report}");
            report.contains("WARNING ca-rotation-incomplete") && report.contains(evidence)
        });
    }
}

/// `NAME=HOST:PORT`, with the member's two ports added to `ports`.
pub fn member(name: &str, ports: &mut Vec<Port>) -> String {
    let pair = poll::until("two consecutive ports are free", || {
        let pair = [(); 2].map(|()| Port::take().unwrap());
        (pair[0].number() + 1 == pair[1].number()).then_some(pair)
    });
    let text = format!("{name}=127.0.0.1:{}", pair[0].number());
    ports.extend(pair);
    text
}

/// A `curl` command that presents the certificate `<stem>.crt` and trusts the client CAs.
pub fn curl(stem: &str) -> String {
    format!(
        "curl -sSN --noproxy '*' --http1.1 --cacert $ETCDCTL_CACERT --cert {stem}.crt --key {stem}.key"
    )
}
