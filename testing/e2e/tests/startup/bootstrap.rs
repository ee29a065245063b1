//! First starts. A failed start logs Go etcd's message and cause last, an unresolvable host name
//! does not fail the start, and a member logs the attributes that it published.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use e2e::server_under_test;
use harness::poll::{self, DEADLINE};
use harness::{Address, Folder, LogLine, Port, Server, ServerOptions, read_log, reference};

/// Failing first starts of member `b` while member `a` is running: a description,
/// `--initial-cluster` and `--initial-cluster-state`.
const STARTS: &[(&str, &str, &str)] = &[
    ("one member too many is named", "a=$A,b=$B", "existing"),
    ("one member too few is named", "b=$B,a=$A,c=$C,d=http://127.0.0.1:1", "existing"),
    ("it is not named itself", "a=$A,x=$B", "existing"),
    ("the other member's URL is unreachable", "b=$B,a=$C", "existing"),
    ("no other is named", "b=$B", "existing"),
    ("a duplicate URL", "a=$B,b=$B", "existing"),
    ("it is named with another URL", "b=$C", "new"),
    ("an initial member does not list itself", "x=$B", "new"),
    ("a duplicate URL among initial members", "b=$B,x=$B", "new"),
];

/// The member was added to the cluster with a different peer URL than it starts with.
const ADDED: (&str, &str, &str) = ("it comes with another URL", "a=$A,b=$B", "existing");

/// The directory and ports that both servers use, one after the other.
struct Fixture {
    folder: Folder,
    a: [Port; 2],
    b: [Port; 2],
    free: Port,
}

fn port() -> Port {
    Port::take().unwrap()
}

impl Fixture {
    fn new() -> Self {
        let folder = Folder::new("first-start").unwrap();
        Self { folder, a: [port(), port()], b: [port(), port()], free: port() }
    }

    fn options(&self, program: &Path, name: &str, folder: &str) -> ServerOptions {
        ServerOptions {
            program: program.to_owned(),
            name: name.to_owned(),
            data_dir: self.folder.path().join(folder),
            log: self.folder.path().join(format!("{folder}.log")),
            arguments: Vec::new(),
            variables: Vec::new(),
        }
    }

    fn address(&self, cluster: &str) -> Address {
        let at = |port: &Port| SocketAddr::from((Ipv4Addr::LOCALHOST, port.number()));
        let named = [("$A", &self.a[1]), ("$B", &self.b[1]), ("$C", &self.free)];
        let initial_cluster = named
            .iter()
            .fold(cluster.to_owned(), |cluster, (name, port)| cluster.replace(name, &port.url()));
        Address {
            client: at(&self.b[0]),
            peer: at(&self.b[1]),
            advertised_peer: at(&self.b[1]),
            initial_cluster,
            namespace: None,
        }
    }

    /// Runs a start that must fail, and returns its structured log lines.
    fn fails(
        &self,
        program: &Path,
        folder: &str,
        (what, cluster, state): (&str, &str, &str),
    ) -> Vec<LogLine> {
        let state = format!("--initial-cluster-state={state}");
        let options =
            ServerOptions { arguments: vec![state], ..self.options(program, "b", folder) };
        let mut server = Server::spawn_at(&options, &self.address(cluster)).unwrap();
        let exit = server.wait(DEADLINE).unwrap();
        assert_eq!(exit.map(|exit| exit.code), Some(1), "{what}: {}", server.log());
        read_log(&options.log).into_iter().filter(|line| line.level != "none").collect()
    }

    /// The last two log lines of each failing start, by description.
    fn last_lines(&self, program: &Path, tag: &str) -> Vec<(&'static str, [LogLine; 2])> {
        let running = self.options(program, "a", &format!("{tag}-a"));
        let running = Server::start(&running, &self.a[0], &self.a[1]).unwrap();
        let fail = |number: usize, start: (&'static str, &str, &str)| {
            let lines = self.fails(program, &format!("{tag}-{number}"), start);
            let last = lines.last_chunk().expect("a log has more lines");
            (start.0, last.clone())
        };
        let mut last: Vec<_> =
            STARTS.iter().enumerate().map(|(number, start)| fail(number, *start)).collect();
        let mut add = harness::go_etcdctl_at(&running.endpoint());
        add.args(["member", "add", "b"]).arg(format!("--peer-urls={}", self.free.url()));
        harness::succeed(add);
        last.push(fail(STARTS.len(), ADDED));
        running.terminate().unwrap();
        last
    }
}

/// The words of a line's error, sorted because Go lists members in any order. The added member's id
/// is random, so it is masked. Go's dump of the cluster is left out, as is oxetcd's list of members.
fn words(line: &LogLine) -> Vec<String> {
    let error = line.fields["error"].as_str().unwrap();
    let error = match (error.split_once(" {ClusterID:"), error.split_once("RemovedMemberIDs:[]}")) {
        (Some((before, _)), Some((_, after))) => format!("{before}{after}"),
        _ => error.split("; the cluster has ").next().unwrap().to_owned(),
    };
    let separators = [' ', '[', ']', '{', '}', '(', ')', ','];
    let words = error.split(separators).filter(|word| !word.is_empty());
    let added = error.split_once("existing member (").and_then(|(_, rest)| rest.split(',').next());
    let mut words: Vec<String> =
        words.map(|word| added.map_or(word.to_owned(), |id| word.replace(id, "ID"))).collect();
    words.sort();
    words
}

#[test]
fn a_failed_bootstrap_logs_the_same_error_as_go_etcd() {
    let fixture = Fixture::new();
    let go = fixture.last_lines(&reference().unwrap().program("etcd"), "go");
    let oxetcd = fixture.last_lines(&server_under_test(), "oxetcd");
    assert_eq!((go.len(), oxetcd.len()), (STARTS.len() + 1, STARTS.len() + 1));
    for ((what, [_, go]), (_, [before, oxetcd])) in go.iter().zip(&oxetcd) {
        assert_eq!(go.message, "discovery failed", "{what}");
        assert_eq!((&oxetcd.level, &oxetcd.message), (&go.level, &go.message), "{what}");
        assert_eq!(words(oxetcd), words(go), "{what}: {oxetcd:?}");
        // The previous line has the same error; its message changed after 3.5.
        assert_eq!((&*before.level, &*before.message), ("error", "bootstrap failed"), "{what}");
        assert_eq!(before.fields["error"], oxetcd.fields["error"], "{what}");
    }
}

#[test]
fn published_attributes_are_logged_like_go_etcd() {
    let fixture = Fixture::new();
    let published = |program: &Path, folder: &str| {
        let options = fixture.options(program, "a", folder);
        let _server = Server::start(&options, &fixture.a[0], &fixture.a[1]).unwrap();
        let LogLine { message, fields, .. } = poll::until("the member is published", || {
            let mut lines = read_log(&options.log).into_iter();
            lines.rfind(|line| line.message.starts_with("published local member"))
        });
        let names = ["local-member-id", "local-member-attributes", "cluster-id", "publish-timeout"];
        (message, names.map(|name| fields[name].as_str().unwrap().to_owned()))
    };
    let go = published(&reference().unwrap().program("etcd"), "go");
    assert_eq!(published(&server_under_test(), "oxetcd"), go);
}

#[test]
fn an_unresolvable_host_name_is_retried_during_startup() {
    let fixture = Fixture::new();
    let member = fixture.options(&server_under_test(), "b", "unknown");
    let address = fixture.address("b=http://nobody.invalid:1");
    let mut server = Server::spawn_at(&member, &address).unwrap();
    let warned = || {
        let lines = read_log(&member.log).into_iter();
        lines.filter(|line| line.message == "failed to resolve URL Host").collect::<Vec<_>>()
    };
    poll::until("the lookup is retried", || {
        assert!(server.wait(Duration::ZERO).unwrap().is_none(), "{}", server.log());
        warned().len() >= 2
    });
    let fields = &warned()[0].fields;
    assert_eq!(fields["url"], "http://nobody.invalid:1");
    assert_eq!(fields["host"], "nobody.invalid:1");
    assert_eq!(fields["retry-interval"], "1s");
    assert!(fields["error"].as_str().unwrap().starts_with("lookup nobody.invalid: "), "{fields}");
    server.kill().unwrap();
}
