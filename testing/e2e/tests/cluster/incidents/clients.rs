//! Long-lived Go clients that have all endpoints, with one stream of each kind on each member.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use harness::{Background, Cluster, Tool, poll, reference};

/// The address of Go's `grpc-proxy`, in the network's own namespace.
pub const PROXY: &str = "127.0.0.1:23790";
/// The key that is written and watched.
pub const KEY: &str = "watched";
/// The default of `etcdctl lock`, in seconds.
const TTL: &str = "10";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// `etcdctl watch`, which requires a leader.
    Watch,
    /// The proxy's watch, which does not.
    PlainWatch,
    Lock,
    Lease,
}

/// A running `etcdctl`.
pub struct Stream {
    pub kind: Kind,
    /// The position of the member that the stream began on.
    pub member: usize,
    process: Background,
    output: PathBuf,
}

impl Stream {
    pub fn output(&self) -> String {
        std::fs::read_to_string(&self.output).unwrap()
    }

    pub fn has_exited(&mut self) -> bool {
        self.process.0.try_wait().unwrap().is_some()
    }

    /// Whether this is a watch that has not printed all of `values`.
    pub fn lacks(&self, values: &[String]) -> bool {
        let output = self.output();
        let seen: BTreeSet<&str> = output.lines().collect();
        matches!(self.kind, Kind::Watch | Kind::PlainWatch)
            && values.iter().any(|value| !seen.contains(value.as_str()))
    }
}

/// Starts the proxy and the streams, and waits until each is connected to every member. The proxy's
/// watch begins on the member at `target`.
pub fn start(cluster: &Cluster, target: usize) -> (Background, Vec<Stream>) {
    let all = cluster.endpoints().join(",");
    etcdctl(&all, &format!("put {KEY} first")).unwrap();
    let spawn = |program: &str, arguments: &str, name: &str| {
        let output = cluster.folder().join(name);
        let file = File::create(&output).unwrap();
        let mut command = go(program, arguments);
        command.current_dir(cluster.folder()).stdin(Stdio::null());
        command.stdout(file.try_clone().unwrap()).stderr(file);
        (Background(command.spawn().unwrap()), output)
    };
    let (mut proxy, mut streams) = (None, Vec::new());
    for member in 0..cluster.members().len() {
        let mut open = |kind, endpoints: &str, command: &str, first_output: &str| {
            let arguments = format!("--endpoints={endpoints} {command}");
            let (process, output) = spawn("etcdctl", &arguments, &format!("{kind:?}-{member}"));
            let stream = Stream { kind, member, process, output };
            poll::until(command, || stream.output().contains(first_output));
            streams.push(stream);
        };
        // Go's client opens a stream on any connection that is ready, so only one may be.
        let address = cluster.members()[member].address.client.ip();
        nft(&format!(
            "add table ip dials\n\
             add chain ip dials output {{ type filter hook output priority 0; }}\n\
             add rule ip dials output ip daddr != {address} tcp dport 2379 tcp flags syn drop\n"
        ));
        let watch = format!("watch --rev=1 {KEY}");
        open(Kind::Watch, &all, &watch, "first");
        open(Kind::Lock, &all, &format!("lock --ttl={TTL} lock-{member}"), "lock-");
        let granted = etcdctl(&all, &format!("lease grant {TTL}")).unwrap();
        let lease = granted.split(' ').nth(1).unwrap();
        open(Kind::Lease, &all, &format!("lease keep-alive {lease}"), "keepalived");
        if member == target {
            let arguments = format!("grpc-proxy start --endpoints={all} --listen-addr={PROXY}");
            proxy = Some(spawn("etcd", &arguments, "proxy").0);
            poll::until("the proxy listens", || std::net::TcpStream::connect(PROXY));
            etcdctl(PROXY, &format!("get {KEY}")).unwrap();
            open(Kind::PlainWatch, PROXY, &watch, "first");
        }
        nft("delete table ip dials\n");
    }
    poll::until("all dials have finished", || {
        const SYN_SENT: &str = "02";
        let sockets = std::fs::read_to_string("/proc/thread-self/net/tcp").unwrap();
        sockets.lines().all(|line| line.split_whitespace().nth(3) != Some(SYN_SENT))
    });
    (proxy.unwrap(), streams)
}

/// Runs Go's `etcdctl`, and returns its output or its error.
pub fn etcdctl(endpoints: &str, arguments: &str) -> Result<String, String> {
    harness::finish(harness::go_etcdctl_at(endpoints).args(arguments.split(' '))).into_result()
}

fn go(program: &str, arguments: &str) -> Command {
    let mut command = Command::new(reference().unwrap().program(program));
    command.args(arguments.split(' '));
    command
}

fn nft(script: &str) {
    let mut command = Tool::nft().unwrap().command(None);
    command.args(["-f", "-"]);
    harness::finish_with_input(command, script).into_result().unwrap();
}
