//! The flags of `auth enable` that add the user root, and the variables that do so on a new cluster.

use e2e::operator::{Shell, member};
use harness::{Background, Port, poll};

const CREATE_ROOT: &str = "etcdctl auth enable --create-root";
const WITH_FILE: &str = "etcdctl auth enable --root-password-file";
const LOG_WARNING: &str = "the root password in the environment has no effect";
const FINDING: &str = "WARNING root-password-ignored";

/// The secure set-up of one member, which does not run yet. `etcdctl` has root's certificate.
fn set_up() -> (Shell, Vec<Port>) {
    let mut shell = Shell::default();
    let mut ports = Vec::new();
    shell.ok(&format!("etcdutl init --members={} --out=pki", member("a", &mut ports)));
    shell.ok("echo 'bcrypt-cost: 4' >>pki/a/etcd.yaml; echo hunter2 >right; printf other >wrong");
    shell.setup = ". pki/root.env".to_owned();
    (shell, ports)
}

/// Like [`set_up`], but `etcdctl` has a certificate for `alice`. That user does not exist yet.
fn set_up_as_alice() -> (Shell, Vec<Port>) {
    let (mut shell, ports) = set_up();
    shell.ok("cd pki; etcdutl cert user alice");
    shell.setup = ". pki/users/alice/alice.env".to_owned();
    (shell, ports)
}

/// Starts the member with an empty log, and waits until it is ready.
fn start(shell: &Shell, variables: &str) -> Background {
    shell.ok(": >background.log");
    let member = shell.spawn(&format!("exec env {variables} etcd --config-file=pki/a/etcd.yaml"));
    shell.wait_for("cat background.log", |log| log.contains("ready to serve client requests"));
    member
}

/// Runs a command that must fail with `part` in its error, and returns that error.
#[track_caller]
fn fails(shell: &Shell, line: &str, part: &str) -> String {
    let finished = shell.run(line);
    assert!(finished.code != 0 && finished.err().contains(part), "{line}: {}", finished.err());
    finished.err()
}

#[track_caller]
fn assert_unchanged(shell: &Shell) {
    assert_eq!(shell.run("etcdctl user list").out(), "");
    assert!(shell.run("etcdctl auth status").out().contains("Status: false"));
}

#[test]
fn a_root_password_variable_changes_no_existing_cluster_and_is_reported_until_auth_is_on() {
    let (shell, _ports) = set_up();
    let log = || shell.run("cat background.log").out();
    let doctor = || shell.run("etcdctl doctor").out();

    let member = start(&shell, "ETCD_ROOT_PASSWORD=");
    assert!(!log().contains(LOG_WARNING) && !doctor().contains(FINDING));
    drop(member);

    for variable in ["ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"] {
        let _member = start(&shell, &format!("{variable}=hunter2"));
        assert!(log().contains(LOG_WARNING) && !log().contains("hunter2"), "{}", log());
        let report = doctor();
        assert!(report.contains(FINDING) && !report.contains("hunter2"), "{report}");
        assert!(report.contains(&format!("a: {variable} is set")), "{report}");
    }

    let member = start(&shell, "ETCD_ROOT_PASSWORD=hunter2");
    shell.ok(&format!("{WITH_FILE}=right"));
    shell.wait_for_green("etcdctl doctor");
    drop(member);
    let _member = start(&shell, "ETCD_ROOT_PASSWORD=hunter2");
    assert!(!log().contains(LOG_WARNING), "{}", log());
}

/// Plain members `m0`, `m1`, ..., of which the first `initial` ones bootstrap the cluster.
struct NewCluster {
    shell: Shell,
    /// The client port and the peer port of each member.
    ports: [[Port; 2]; 3],
    initial: usize,
}

impl NewCluster {
    fn new(initial: usize) -> Self {
        let ports = std::array::from_fn(|_| std::array::from_fn(|_| Port::take().unwrap()));
        Self { shell: Shell::default(), ports, initial }
    }

    fn line(&self, index: usize, variables: &str) -> String {
        let [client, peer] = self.ports[index].each_ref().map(Port::url);
        let cluster = if index < self.initial {
            let entry = |index: usize| format!("m{index}={}", self.ports[index][1].url());
            format!("--initial-cluster={}", Vec::from_iter((0..self.initial).map(entry)).join(","))
        } else {
            format!("--join={}", self.ports[0][0].url())
        };
        format!(
            "exec env {variables} etcd --name=m{index} --bcrypt-cost=4 {cluster} \
             --strict-reconfig-check=false --allow-empty-start \
             --listen-client-urls={client} --advertise-client-urls={client} \
             --listen-peer-urls={peer} --initial-advertise-peer-urls={peer}"
        )
    }

    fn spawn(&self, index: usize, variables: &str) -> Background {
        self.shell.spawn(&self.line(index, variables))
    }

    fn etcdctl(&self, index: usize, arguments: &str) -> String {
        format!("etcdctl --endpoints={} {arguments} 2>&1", self.ports[index][0].url())
    }

    /// Whether the member serves the first anonymous read that it responds to.
    fn is_open(&self, index: usize) -> bool {
        poll::until("the member responds", || {
            let finished = self.shell.run(&self.etcdctl(index, "get key"));
            let is_refused = finished.out().contains("user name is empty");
            if finished.code == 0 || is_refused { Ok(!is_refused) } else { Err(finished.out()) }
        })
    }
}

#[test]
fn new_cluster_enables_auth_with_the_root_password_before_it_serves() {
    let cluster = NewCluster::new(3);
    cluster.shell.ok("echo hunter2 >password");
    let variables = "ETCD_ROOT_PASSWORD=other ETCD_ROOT_PASSWORD_FILE=password";
    let _members = [0, 1].map(|index| cluster.spawn(index, variables));

    assert!(!cluster.is_open(0) && !cluster.is_open(1));
    let as_root = |arguments| cluster.etcdctl(0, &format!("--user=root:hunter2 {arguments}"));
    cluster.shell.wait_for(&as_root("user list"), |users| users == "root\n");
    cluster.shell.ok(&as_root("role get root"));
    cluster.shell.ok(&as_root("user get root --detail"));
    cluster
        .shell
        .ok("test -z \"$(grep -rl hunter2 background.log m0.etcd; find . -name root-password)\"");

    // An initial member that starts late must not undo the operator's choice.
    cluster.shell.wait_for(&as_root("auth disable"), |it| it.contains("Disabled"));
    let _late = cluster.spawn(2, variables);
    assert!(cluster.is_open(2));
}

#[test]
fn bootstrap_that_crashed_before_auth_was_on_enables_it_at_the_next_start() {
    const VARIABLE: &str = "ETCD_ROOT_PASSWORD=hunter2";
    let cluster = NewCluster::new(2);

    // Without a quorum, the first start cannot finish.
    let crashed = cluster.spawn(0, VARIABLE);
    cluster.shell.wait_for("cat background.log", |log| log.contains("is starting a new election"));
    drop(crashed);

    let _members = [cluster.spawn(0, VARIABLE), cluster.spawn(1, "")];
    assert!(!cluster.is_open(0));
}

#[test]
fn root_password_leaves_a_cluster_open_that_the_member_has_not_bootstrapped() {
    const VARIABLE: &str = "ETCD_ROOT_PASSWORD=hunter2";
    let cluster = NewCluster::new(1);
    let first = cluster.spawn(0, "");
    assert!(cluster.is_open(0));

    let joined = cluster.spawn(1, VARIABLE);
    assert!(cluster.is_open(1));

    cluster.shell.ok(&cluster.etcdctl(0, "snapshot save empty.db"));
    drop((first, joined));
    let peer = cluster.ports[0][1].url();
    cluster.shell.ok(&format!(
        "rm -r m0.etcd; etcdutl snapshot restore empty.db --name=m0 --initial-cluster=m0={peer} \
         --initial-advertise-peer-urls={peer}"
    ));
    let _restored = cluster.spawn(0, VARIABLE);
    assert!(cluster.is_open(0));
}

#[test]
fn unusable_root_password_stops_the_check_and_the_first_start() {
    let cluster = NewCluster::new(1);
    cluster.shell.ok("echo >empty");

    for (variable, reason) in [
        ("ETCD_ROOT_PASSWORD_FILE=missing", "has no usable password: read missing"),
        ("ETCD_ROOT_PASSWORD_FILE=empty", "the file is empty"),
        ("ETCD_ROOT_PASSWORD=$(printf %073d 0)", "exceeds 72 bytes"),
        (r"ETCD_ROOT_PASSWORD=$'\xff'", "ETCD_ROOT_PASSWORD is not valid UTF-8"),
    ] {
        let line = cluster.line(0, variable);
        fails(&cluster.shell, &format!("{line} --check-config >&2"), reason);
        fails(&cluster.shell, &line, reason);
    }
}

#[test]
fn enabling_with_a_password_file_can_be_repeated_and_keeps_the_password() {
    let (shell, _ports) = set_up_as_alice();
    let _member = start(&shell, "");

    shell.ok("echo >empty");
    fails(&shell, &format!("{WITH_FILE}=empty"), "the file has no password");
    fails(&shell, &format!("{WITH_FILE}=missing"), "\"missing\": No such file");
    fails(&shell, &format!("{WITH_FILE}="), "No such file");
    fails(&shell, &format!("{WITH_FILE}=right --create-root"), "cannot be combined");
    assert_unchanged(&shell);

    // An earlier run may have been interrupted before it granted the role.
    shell.ok("etcdctl user add root:hunter2; etcdctl role add root");
    shell.ok(&format!("{WITH_FILE}=right; {WITH_FILE}=right"));
    fails(&shell, "etcdctl put key value", "permission denied");
    fails(&shell, &format!("{WITH_FILE}=wrong"), "root has another password");

    shell.ok("etcdctl auth disable --user=root:hunter2");
    fails(&shell, &format!("{WITH_FILE}=wrong"), "stays off, because root has another");
    assert_eq!(shell.run("etcdctl user list").out(), "root\n");
    shell.ok(&format!("{WITH_FILE}=right"));
    assert_eq!(shell.run("etcdctl user list --user=root:hunter2").out(), "root\n");
}

#[test]
fn wrong_password_file_leaves_watches_running() {
    let (shell, _ports) = set_up_as_alice();
    let _member = start(&shell, "");
    shell.ok("etcdctl user add root:hunter2");
    let _watcher = shell.watch("exec etcdctl watch key", "key", "events");
    let status = shell.run("etcdctl auth status").out();

    fails(&shell, &format!("{WITH_FILE}=wrong"), "stays off");

    assert_eq!(shell.run("etcdctl auth status").out(), status);
    shell.ok("etcdctl put key later");
    shell.wait_for("cat events", |events| events.contains("later"));
}

#[test]
fn wrong_password_file_is_undone_on_go_etcd() {
    let go = harness::reference().unwrap().program("etcd");
    let cluster = e2e::clusters::started(vec![go], &["--bcrypt-cost=4"]);
    let (mut shell, _ports) = set_up();
    shell.setup = format!("export ETCDCTL_ENDPOINTS={}", cluster.endpoints()[0]);
    shell.ok("etcdctl user add root:hunter2");

    fails(&shell, &format!("{WITH_FILE}=wrong"), "stays off, because root has another");
    assert_eq!(shell.run("etcdctl user list").out(), "root\n");
    shell.ok(&format!("{WITH_FILE}=right"));
    assert_eq!(shell.run("etcdctl user list --user=root:hunter2").out(), "root\n");
}

#[test]
fn root_without_a_password_causes_no_lockout() {
    let (shell, _ports) = set_up_as_alice();
    let _member = start(&shell, "");
    shell.ok("etcdctl user add root --no-password");

    fails(&shell, &format!("{WITH_FILE}=right"), "stays off, because root was added without");
    assert_eq!(shell.run("etcdctl user list").out(), "root\n");

    // After an interrupted run, a later one names the way in, but must not open the cluster.
    let user = "etcdctl-auth-enable";
    shell.ok(&format!("etcdctl user add {user}:hunter2; etcdctl user grant-role {user} root"));
    shell.ok("etcdctl auth enable");
    fails(&shell, &format!("{WITH_FILE}=right"), user);
    fails(&shell, "etcdctl put key value", "permission denied");

    shell.ok(&format!("etcdctl auth disable --user={user}:hunter2; etcdctl user delete root"));
    shell.ok(&format!("{WITH_FILE}=right"));
    assert_eq!(shell.run("etcdctl user list --user=root:hunter2").out(), "root\n");
}

#[test]
fn a_concurrent_run_with_a_wrong_password_cannot_undo_a_success() {
    let (shell, _ports) = set_up_as_alice();
    let _member = start(&shell, "");
    shell.ok("etcdctl user add root:hunter2");

    // The delays vary the order of the two runs' requests.
    for millis in (0..60).step_by(4) {
        let right = shell.run(&format!(
            "trap wait EXIT; {WITH_FILE}=wrong & sleep 0.{millis:03}; {WITH_FILE}=right"
        ));
        if right.code != 0 {
            shell.ok(&format!("{WITH_FILE}=right"));
        }
        fails(&shell, "etcdctl put key value", "permission denied");
        shell.ok("etcdctl auth disable --user=root:hunter2");
    }
}

#[test]
fn hidden_characters_in_a_file_of_secrets_are_reported_and_kept() {
    let (shell, ports) = set_up();
    shell.ok(r"printf '\357\273\277hunter2\r\n' >pki/a/secret");
    shell.ok("echo 'auth-token: jwt,sign-method=HS256,priv-key=secret' >>pki/a/etcd.yaml");
    let member = start(&shell, "");
    shell.wait_for("cat background.log", |log| log.contains("are part of the JWT secret"));

    let add_user = "etcdctl user add alice --interactive=false <pki/a/secret";
    for line in [add_user, &format!("{WITH_FILE}=pki/a/secret")] {
        let warning = shell.run(line).err();
        assert!(warning.contains("a byte order mark") && !warning.contains("hunter2"), "{warning}");
    }
    shell.ok("etcdctl put key value --user=root:\u{feff}hunter2");
    drop(member);

    let absent = Port::take().unwrap();
    let [client, peer, join] =
        [&ports[0], &ports[1], &absent].map(|port| format!("http://127.0.0.1:{}", port.number()));
    let _joiner = shell.spawn(&format!(
        "exec etcd --name=b --listen-client-urls={client} --advertise-client-urls={client} \
         --listen-peer-urls={peer} --initial-advertise-peer-urls={peer} --join={join} \
         --join-user=root --join-password-file=pki/a/secret"
    ));
    shell.wait_for("cat background.log", |log| log.contains("are part of the password"));
}

#[test]
fn create_root_changes_nothing_if_the_caller_would_lose_access() {
    let (mut shell, ports) = set_up();
    shell.ok("cd pki; etcdutl cert user alice");
    let member = start(&shell, "");
    let as_alice = format!(". pki/users/alice/alice.env; {CREATE_ROOT}");
    fails(&shell, &as_alice, "\"alice\" is not a user with the root role");
    fails(&shell, &format!("{CREATE_ROOT} --user=root:new"), "nothing was changed");
    assert_unchanged(&shell);
    drop(member);

    let url = format!("https://127.0.0.1:{}", ports[0].number());
    let files = "--cert-file=pki/a/tls/server.crt --key-file=pki/a/tls/server.key";
    let peer_url = format!("http://127.0.0.1:{}", ports[1].number());
    let _member = shell.spawn(&format!(
        "exec etcd --listen-client-urls={url} --advertise-client-urls={url} \
         --listen-peer-urls={peer_url} {files}"
    ));
    shell.wait_for_health();
    fails(&shell, CREATE_ROOT, "the member does not check client certificates");
    shell.setup.push_str("; unset ETCDCTL_CERT ETCDCTL_KEY");
    fails(&shell, CREATE_ROOT, "no --cert is given");
    assert_unchanged(&shell);
}

#[test]
fn create_root_accepts_the_certificate_of_another_administrator() {
    let (shell, _ports) = set_up_as_alice();
    let _member = start(&shell, "");
    shell.ok("etcdctl user add --no-password alice; etcdctl user grant-role alice root");
    shell.ok(CREATE_ROOT);
    assert!(shell.run("etcdctl auth status").out().contains("Status: true"));
}

/// Such a member requires a certificate, but takes no user from it.
#[test]
fn create_root_locks_no_one_out_of_a_member_that_only_has_a_trusted_ca() {
    let (shell, _ports) = set_up();
    shell.ok("sed -i 's/client-cert-auth: true/client-cert-auth: false/' pki/a/etcd.yaml");
    let _member = start(&shell, "");
    let error = fails(&shell, CREATE_ROOT, "--client-cert-auth");
    let login = error.lines().find_map(|line| line.split_once("log in with ")).unwrap().1;
    shell.ok(&format!("etcdctl auth disable {login}"));
}

#[test]
fn after_a_timeout_both_flags_say_to_run_the_command_again() {
    let (shell, _ports) = set_up();
    for line in [CREATE_ROOT.to_owned(), format!("{WITH_FILE}=right")] {
        let line = format!("ETCDCTL_COMMAND_TIMEOUT=200ms {line}");
        let error = fails(&shell, &line, "Run the command again");
        assert!(!error.contains("--cert"), "{error}");
    }
}
