//! `etcd --check-config`, and the trial of `etcdctl doctor`, which shares its validation.

mod agreement;
mod hazards;

use std::process::{Command, Stdio};

use harness::pki::{Ca, Profile};
use harness::{Background, Folder, Port, http_get, poll};

/// A folder with the configuration file of one member, and the key pairs `a`, `b` and `expired`.
struct Host {
    folder: Folder,
    ports: [Port; 2],
}

impl Host {
    fn new() -> Self {
        let folder = Folder::new("check-config").unwrap();
        let ca = Ca::new(folder.path(), "ca").unwrap();
        for name in ["a", "b"] {
            ca.issue(name, &Profile::loopback(name)).unwrap();
        }
        ca.issue("expired", &Profile::loopback("expired").valid_days(-2, -1)).unwrap();
        Self { folder, ports: [(); 2].map(|()| Port::take().unwrap()) }
    }

    fn configure(&self, more: &str) {
        let [client, peer] = self.ports.each_ref().map(Port::url);
        let text = format!(
            "name: m\ndata-dir: data\nlisten-client-urls: {client}\nadvertise-client-urls: {client}\n\
             listen-peer-urls: {peer}\ninitial-advertise-peer-urls: {peer}\n{more}\n"
        );
        std::fs::write(self.folder.path().join("etcd.yaml"), text).unwrap();
    }

    fn shell(&self, line: &str) -> Command {
        let programs = harness::oxetcd().unwrap();
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
        let mut command = Command::new("sh");
        command.args(["-c", &format!("exec {line}")]);
        command.current_dir(self.folder.path()).env("PATH", path);
        command
    }

    /// The exit code and both outputs, which must hold no secret and no JSON line.
    fn run(&self, line: &str) -> (i32, String) {
        let finished = harness::finish(self.shell(line));
        let text = finished.err() + &finished.out();
        assert!(!text.contains("hunter2") && !text.contains("\"level\":"), "{text}");
        (finished.code, text)
    }

    #[track_caller]
    fn expect_check(&self, code: i32, part: &str) {
        let found = self.run("etcd --config-file=etcd.yaml --check-config");
        assert!(found.0 == code && found.1.contains(part), "{part}: {found:?}");
        assert!(!found.1.contains("is ignored beside"), "{found:?}");
    }

    /// The variable must not turn the start into a check.
    fn start(&self) -> Background {
        let mut command = self.shell("env ETCD_CHECK_CONFIG=true etcd --config-file=etcd.yaml");
        let member = Background(command.stderr(Stdio::null()).spawn().unwrap());
        poll::until("the member has a cluster version", || {
            let reply = http_get(self.ports[0].number(), "/version");
            reply.is_ok_and(|it| it.body.contains("\"etcdcluster\":\"3.7"))
        });
        member
    }

    fn doctor(&self) -> String {
        self.etcdctl("doctor")
    }

    fn etcdctl(&self, command: &str) -> String {
        let timeouts = e2e::ETCDCTL_TIMEOUTS.join(" ");
        self.run(&format!("etcdctl --endpoints={} {timeouts} {command}", self.ports[0].url())).1
    }

    #[track_caller]
    fn expect_finding(&self, name: &str, part: &str) {
        let report = self.doctor();
        assert!(report.contains(name) && report.contains(part), "{name}, {part}: {report}");
    }
}

#[test]
fn a_single_client_port_is_logged_without_a_warning() {
    let host = Host::new();
    host.configure("log-outputs: [etcd.log]");
    let _member = host.start();

    let (code, checked) = host.run("etcd --config-file=etcd.yaml --check-config");
    assert!(code == 0 && !checked.contains("Warning"), "{checked}");

    let line = poll::until("the port is logged", || {
        let log = std::fs::read_to_string(host.folder.path().join("etcd.log")).unwrap();
        log.lines().find(|line| line.contains("grpc server on single port")).map(str::to_owned)
    });
    assert!(line.contains(r#""level":"info""#), "{line}");
    assert!(!line.contains("not recommended"), "{line}");
}

/// Edits that fail a start, each with a part of its error.
const FATAL_EDITS: &[(&str, &str)] = &[
    ("peer-transport-security: {cert-file: none.crt, key-file: a.key}", "none.crt"),
    ("peer-transport-security: {cert-file: a.crt, key-file: b.key}", "does not match"),
    ("peer-transport-security: {auto-tls: true}\nself-signed-cert-validity: 0", "greater than 0"),
    ("cipher-suites: [TLS_NONE]", "TLS_NONE"),
    ("listen-peer-urls: https://127.0.0.1:0", "cannot listen on TLS"),
    ("listen-metrics-urls: http://127.0.0.1:99999", "invalid port"),
    ("auth-token: jwt,sign-method=HS256,priv-key=none.key", "none.key"),
    ("quota-file: none.yaml", "none.yaml"),
    ("backup-url: s3://id:hunter2@bucket", "--backup-url"),
    ("enable-distributed-tracing: true\ndistributed-tracing-address: x", "expected host:port"),
    ("audit-log: a.crt/audit.log", "--audit-log"),
    ("log-outputs: [none/etcd.log]", "--log-outputs"),
    ("log-outputs: [a.crt/etcd.log]\nenable-log-rotation: true", "--log-outputs"),
];

/// An edit whose files a start would create.
const CREATING_EDIT: &str = "log-outputs: [logs/etcd.log]\nenable-log-rotation: true\n\
                             audit-log: audit/log\npeer-transport-security: {auto-tls: true}";

#[test]
fn the_trial_and_the_check_name_fatal_edits_beside_a_running_member() {
    let host = Host::new();
    host.configure("");
    let _member = host.start();

    for (edit, error) in FATAL_EDITS {
        host.configure(edit);
        host.expect_finding("restart-fails", error);
        host.expect_check(1, error);
    }
    host.configure("max-cluster-version: '3.6'");
    host.expect_finding("restart-fails", "invalid downgrade");

    for edit in ["peer-transport-security: {cert-file: b.crt, key-file: b.key}", CREATING_EDIT] {
        host.configure(edit);
        host.expect_check(0, "The configuration is valid");
        let report = host.doctor();
        assert!(
            report.contains("restart-changes") && !report.contains("restart-fails"),
            "{report}"
        );
    }
    for name in ["logs", "audit", "data/fixtures"] {
        assert!(!host.folder.path().join(name).exists(), "{name}");
    }
}

#[test]
fn doctor_reports_a_rotated_log_whose_directory_is_unusable() {
    let host = Host::new();
    host.configure("log-outputs: [logs/etcd.log]\nenable-log-rotation: true");
    let _member = host.start();
    host.run("mv logs old");
    host.run("touch logs");
    host.expect_finding("restart-fails", "--log-outputs");
}

#[test]
fn doctor_reports_a_learner_limit_below_the_number_of_learners() {
    let host = Host::new();
    host.configure("max-learners: 2");
    let _member = host.start();
    let ports = [(); 2].map(|()| Port::take().unwrap());
    for url in ports.iter().map(Port::url) {
        poll::until("the learner is listed", || {
            host.etcdctl(&format!("member add learner --learner --peer-urls={url}"));
            host.etcdctl("member list").contains(&url)
        });
    }
    assert!(!host.doctor().contains("restart-fails"));

    host.configure("");
    host.expect_finding("restart-fails", "--max-learners is 1, but the cluster has 2");
}

#[test]
fn a_flag_without_its_value_does_not_turn_the_check_into_a_start() {
    let host = Host::new();
    host.configure("");
    let (code, text) = host.run("etcd --config-file=etcd.yaml --name --check-config");
    assert!(code == 2 && text.contains("needs a value"), "{text}");
}

#[test]
fn the_check_warns_of_a_forced_start() {
    let host = Host::new();
    host.configure("force-new-cluster: true");
    host.expect_check(0, "Warning: force-new-cluster is set");
}

/// The pipe has no writer, so a read would block.
#[test]
fn a_pipe_is_not_read_and_hides_no_other_error() {
    let host = Host::new();
    host.configure("");
    let _member = host.start();
    host.run("mkfifo pipe");

    let join = format!("join: {}", host.ports[0].url());
    for edit in [
        "peer-transport-security: {cert-file: a.crt, key-file: pipe}",
        "auth-token: jwt,sign-method=HS256,priv-key=pipe",
        &format!("{join}\njoin-cacert: pipe"),
        &format!("{join}\njoin-user: root\njoin-password-file: pipe"),
    ] {
        host.configure(edit);
        host.expect_check(0, "Not checked: the pipe pipe");
        host.configure(&format!("{edit}\nquota-file: none.yaml"));
        host.expect_check(1, "none.yaml");
        host.expect_finding("restart-fails", "none.yaml");
    }
    let expected = "Error: read pipe: only a start reads a pipe\n";
    assert_eq!(host.run("etcd --check-config --config-file=pipe"), (1, expected.to_owned()));
}

#[test]
fn unknown_settings_are_named_without_their_values() {
    let host = Host::new();
    host.configure("backup_url: hunter2\nowner: hunter2\ncheck-config: true");
    let _member = host.start();

    let near_miss = "the unknown key backup_url on line 7 is ignored; did you mean backup-url?";
    host.expect_finding("setting-ignored", near_miss);
    host.expect_check(0, near_miss);
    host.expect_check(0, "Warning: the unknown key owner on line 8 is ignored\n");

    let (code, text) = host.run("env ETCD_CHECK_CONFIG=hunter2 etcd --check-config");
    assert!(code == 0 && text.contains("unknown variable ETCD_CHECK_CONFIG is ignored"), "{text}");
}

#[test]
#[cfg(target_os = "linux")]
fn doctor_reports_a_limit_that_has_fallen_since_the_start() {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    let host = Host::new();
    host.configure("");
    let member = host.start();
    let limit = Rlimit { current: Some(300), maximum: Some(300) };
    prlimit(Some(Pid::from_child(&member.0)), Resource::Nofile, limit).unwrap();
    host.expect_finding("limit-lowered", " to 300");
}
