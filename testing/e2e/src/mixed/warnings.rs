//! The warnings that Go etcd logs in a cluster with another implementation.

use harness::{GoRelease, LogLine};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;

/// Messages that depend on how busy the machine is, or on when a connection breaks.
const TIMING: &[&str] = &[
    // Slow requests.
    "apply request took too long",
    "request stats",
    "waiting for ReadIndex response took too long, retrying",
    "ignored out-of-date read index response",
    "timed out waiting for read index response",
    // The tests probe a member's health during startup, when a read finds no leader.
    "Health check error",
    "serving /health false; no leader",
    "failed to publish local member to cluster through raft",
    // Late heartbeats and slow syncs.
    "leader failed to send out heartbeat on time",
    "slow fdatasync",
    "this member was paused",
    // Connections that break and reconnect.
    "closed TCP streaming connection with remote peer",
    "lost TCP streaming connection with remote peer",
    "peer became inactive (message send to peer failed)",
    "prober detected unhealthy status",
    "failed to reach the peer URL",
    "failed to get version",
    // A shutdown that races with a snapshot, a lease expiry or a version update.
    "server has stopped; skipping GoAttach",
    // The tests retry a membership change until all connections are old enough.
    "rejecting member add request; local member has not been connected to all peers",
    "rejecting member add request; local member has not been connected to majority peers",
    // They retry a promotion until the learner has caught up.
    "rejecting promote learner: learner is not ready",
];

const DAY_SECONDS: u32 = 86_400;

/// The distinct warnings and errors, as level and message.
#[derive(Clone, Default, Debug)]
pub struct Warnings {
    /// One line for each, with the fields of its first occurrence.
    pub found: BTreeMap<String, String>,
}

/// The allow list of a release. That of the reference also applies to the later releases.
fn list(release: GoRelease) -> PathBuf {
    crate::testdata(&format!("go-warnings/{}.txt", release.version()))
}

/// The snapshot file that a log line refers to.
fn snapshot_file(line: &LogLine) -> Option<&str> {
    let name = line.fields["path"].as_str()?.rsplit('/').next()?;
    Some(name.strip_suffix(".broken").unwrap_or(name))
}

/// Snapshot files left empty because a member was killed between creating and writing them. Go etcd
/// reports this at its next start, renames them, and mentions them at every later start.
fn left_empty(lines: &[LogLine]) -> BTreeSet<String> {
    let empty = lines.iter().filter(|line| line.message == "failed to read empty snapshot file");
    empty.filter_map(snapshot_file).map(str::to_owned).collect()
}

/// Whether Go etcd dropped a message while a stream to that peer was being connected or closed. It
/// then sends through a pipeline that holds only 64 messages. A drop at any other time means that the
/// peer does not read its stream.
fn is_dropped_between_streams(line: &LogLine, lines: &[LogLine]) -> bool {
    let is_stream_change = |other: &LogLine| {
        other.message.contains("TCP streaming connection")
            && other.fields["remote-peer-id"] == line.fields["remote-peer-id"]
            && second_of_day(other)
                .zip(second_of_day(line))
                .is_some_and(|(one, two)| !(3..DAY_SECONDS - 2).contains(&one.abs_diff(two)))
    };
    line.message.starts_with("dropped internal Raft message since sending buffer is full")
        && lines.iter().any(is_stream_change)
}

/// Whether a new Go member learned the cluster version before its first commit had stored a term.
/// That also happens among Go members, and the member tries again.
fn is_before_first_commit(line: &LogLine) -> bool {
    line.message == "failed to update storage version"
        && line.fields["error"] == "cannot detect storage schema version: missing term information"
}

fn second_of_day(line: &LogLine) -> Option<u32> {
    let mut time = line.fields["ts"].as_str()?.get(11..19)?.split(':');
    time.try_fold(0, |sum, part| Some(sum * 60 + part.parse::<u32>().ok()?))
}

/// Masks member ids in raft's messages, since ids depend on the ports.
fn without_ids(message: &str) -> String {
    let is_id = |word: &&str| word.len() > 8 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let words = message.split(' ').map(|word| if is_id(&word) { "<id>" } else { word });
    words.collect::<Vec<_>>().join(" ")
}

impl Warnings {
    /// Adds the warnings and errors among the lines of a log.
    pub fn add(&mut self, lines: Vec<LogLine>) {
        let empty = left_empty(&lines);
        let is_of_empty =
            |line: &LogLine| snapshot_file(line).is_some_and(|name| empty.contains(name));
        for line in lines.iter().filter(|line| line.is_warning_or_worse() && !is_of_empty(line)) {
            let timing = TIMING.iter().any(|text| line.message.starts_with(text))
                || is_before_first_commit(line)
                || is_dropped_between_streams(line, &lines);
            // The gRPC library prints broken connections directly, with a timestamp.
            let by_grpc = line.level == "none" && line.message.contains("WARNING: [core]");
            if !timing && !by_grpc {
                let warning = format!("{} {}", line.level, without_ids(&line.message));
                self.found.entry(warning).or_insert_with(|| line.fields.to_string());
            }
        }
    }

    /// Adds these warnings to the allow list of `release`.
    pub fn allow(&self, release: GoRelease) {
        let mut file = File::options().create(true).append(true).open(list(release)).unwrap();
        file.lock().unwrap();
        for (line, _) in self.unknown(release) {
            writeln!(file, "{line}").unwrap();
        }
    }

    /// Fails if a warning is not allowed for `release`.
    pub fn assert_known(&self, release: GoRelease) {
        let unknown = self.unknown(release);
        assert!(
            unknown.is_empty(),
            "Go etcd logged warnings that it does not log with Go peers: {unknown:#?}"
        );
    }

    fn unknown(&self, release: GoRelease) -> Vec<(&String, &String)> {
        let read = |release| std::fs::read_to_string(list(release)).unwrap();
        let lists = [GoRelease::V3_5, release].map(read).concat();
        let known: BTreeSet<&str> = lists.lines().collect();
        self.found.iter().filter(|(line, _)| !known.contains(line.as_str())).collect()
    }
}
