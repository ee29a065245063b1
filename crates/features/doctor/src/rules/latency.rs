//! Slow disks and networks, and their effects: lagging members and elections. A member that lacks a
//! CPU measures long syncs and round trips too, so those do not count.

use display::{count, duration};
use std::time::Duration;

use crate::shell::Flag;
use crate::{
    Commands, Facts, Finding, LEADER_PRIORITY, Member, Note, Observation, Severity, State, shell,
};

/// A rolling restart of three members causes up to three.
const LEADER_CHANGES_PER_HOUR_MAX: u64 = 3;
const LAG_ENTRIES_MAX: u64 = 1000;

/// A limit on the latency of WAL syncs, which applies once there are `syncs_min` samples.
struct FsyncLimit {
    micros: u64,
    syncs_min: u64,
}

const FSYNC_MEDIAN_MAX: FsyncLimit = FsyncLimit { micros: 50_000, syncs_min: 10 };
/// The limit of etcd's Prometheus alerts.
const FSYNC_P99_MAX: FsyncLimit = FsyncLimit { micros: 500_000, syncs_min: 100 };

/// The limit of etcd's Prometheus alerts. A longer heartbeat interval raises it.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(150);

/// A member is distant only if each of its round trips takes at least this long.
const DISTANT_ROUND_TRIP_MIN: Duration = Duration::from_millis(20);
/// They must also take this many times as long as those within a quorum of the others.
const DISTANT_FACTOR: u32 = 5;
/// Distances count once every voter has run this long. The first probes include the time to connect
/// and to start.
const DISTANT_UPTIME_MIN: Duration = Duration::from_mins(1);

/// The share of the time without a CPU from which a member is starved.
const STARVED_PERCENT: u64 = 5;
/// That share of the ten seconds of `recent_peer_waited_nanos`.
const PEER_WAIT_MIN: Duration = Duration::from_millis(500);

const DEFAULT_PRIORITY: u32 = 1;
const DEFAULT_ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

fn micros(micros: u64) -> String {
    duration(Duration::from_micros(micros))
}

/// The flags for a heartbeat interval, with etcd's default ratio of the two.
fn timeout_flags(heartbeat: Duration) -> Commands {
    // etcd accepts election timeouts of up to 50 s.
    let millis = heartbeat.as_millis().next_multiple_of(50).min(5000);
    shell::etcd(&[
        Flag::new("heartbeat-interval", millis),
        Flag::new("election-timeout", millis * 10),
    ])
}

pub fn frequent_elections(facts: &Facts) -> Finding {
    let evidence = facts.evidence(|observation| {
        let (changes, period) = observation.leader_changes;
        let hours = period.as_secs().div_ceil(3600).max(1);
        (changes > LEADER_CHANGES_PER_HOUR_MAX * hours)
            .then(|| format!("{changes} leader changes in {}", duration(period)))
    });

    let timeouts = facts.observed().map(|(_, observation)| observation.election_timeout);
    let timeout = timeouts.fold(DEFAULT_ELECTION_TIMEOUT, Duration::max);

    Finding {
        name: "frequent-elections",
        severity: Severity::Warning,
        summary: "The leader changes often, and requests stall during each election.".to_owned(),
        evidence,
        advice: "Unless restarts or transfers explain it, look for a slow disk, a slow network or \
                 a busy CPU. Longer timeouts on all members tolerate longer stalls.",
        command: timeout_flags(timeout / 5),
        last_resort: None,
    }
}

pub fn member_lagging(facts: &Facts) -> Finding {
    let evidence = facts.members.iter().filter_map(|member| {
        let (index, verb) = match &member.state {
            State::Observed(observation) => (observation.status.raft_applied_index, "applied"),
            _ => {
                let mut connected = facts.views_of(member.info.id).filter(|peer| peer.connected);
                (connected.find_map(|peer| peer.match_index)?, "received")
            }
        };

        let lag = facts.commit_index.saturating_sub(index);
        // A new leader's match index starts at 0, and `Status` has no applied index before etcd 3.4.
        let is_unknown = index == 0;
        if is_unknown || lag <= LAG_ENTRIES_MAX {
            return None;
        }
        Some(format!("{}: {} committed entries not {verb} yet", member.label(), count(lag)))
    });

    Finding {
        name: "member-lagging",
        severity: Severity::Warning,
        summary: "A member lags, so its reads are slow or stale.".to_owned(),
        evidence: evidence.collect(),
        advice: "A member that has just started catches up by itself. Otherwise check its disk, \
                 CPU and network, and find the clients that write most.",
        command: facts.etcdctl("top --by=client"),
        last_resort: None,
    }
}

fn has_slow_syncs(observation: &Observation) -> bool {
    let syncs = observation.wal_fsync;
    let exceeds =
        |value: u64, limit: FsyncLimit| value > limit.micros && syncs.count >= limit.syncs_min;
    exceeds(syncs.p50_us, FSYNC_MEDIAN_MAX) || exceeds(syncs.p99_us, FSYNC_P99_MAX)
}

/// Whether the WAL thread waited for a CPU for more than half as long as all its syncs took.
fn cpu_explains_syncs(Observation { wal_fsync, cpu, .. }: &Observation) -> bool {
    cpu.wal_waited_nanos / 1000 > wal_fsync.count.saturating_mul(wal_fsync.mean_us) / 2
}

/// Whether the member's latest waits for a CPU explain a slow round trip to it or from it.
fn cpu_explains(member: &Member, round_trip: Duration) -> bool {
    let waited = member.observation().map_or(0, |it| it.cpu.recent_peer_waited_nanos);
    Duration::from_nanos(waited) >= PEER_WAIT_MIN.max(round_trip / 2)
}

/// A note, because a finding would change the exit code on any busy machine.
pub fn cpu_starved(facts: &Facts) -> Option<Note> {
    // A starved leader slows the clients of other members too.
    let was_slow = facts.observed().any(|(_, it)| it.cpu.has_slow_requests);
    let link = facts.observed().flat_map(|(_, it)| slow_links(it)).map(|(_, time)| time).min();
    let evidence = facts.observed().filter_map(|(member, it @ Observation { cpu, .. })| {
        let percent = |nanos: u64| (nanos.saturating_mul(100) / cpu.window_nanos.max(1)).min(100);
        let [throttled, waited] = [cpu.throttled_nanos, cpu.waited_nanos].map(percent);
        // A finding that is left out must not vanish without a word.
        let is_starved = (was_slow && throttled.max(waited) >= STARVED_PERCENT)
            || (has_slow_syncs(it) && cpu_explains_syncs(it))
            || link.is_some_and(|round_trip| cpu_explains(member, round_trip));

        let label = member.label();
        let thread = display::name(&cpu.thread);
        is_starved.then(|| match throttled {
            STARVED_PERCENT.. => format!("{label} was throttled {throttled}% of the time"),
            _ => format!("{label}'s {thread} thread waited for a CPU {waited}% of the time"),
        })
    });

    let evidence = evidence.reduce(|all, next| format!("{all}; {next}"))?;
    let text = format!(
        "In the last 5 min, {evidence}. That slows requests, syncs and round trips. Raise the \
         member's CPU limit or share, or move other programs off its host."
    );
    Some(Note {
        name: "cpu-starved",
        text,
        command: Some(facts.etcdctl("top --cluster --since=5m")),
    })
}

pub fn slow_fsync(facts: &Facts) -> Finding {
    let (evidence, command) = facts.cases(|member, observation| {
        let syncs = observation.wal_fsync;
        if !has_slow_syncs(observation) || cpu_explains_syncs(observation) {
            return Vec::new();
        }

        let period = if observation.has_report { "in the last 5 min" } else { "since its start" };
        let median = micros(syncs.p50_us);
        let p99 = micros(syncs.p99_us);
        let line = format!("median {median}, p99 {p99} of {} syncs {period}", count(syncs.count));
        vec![(line, member.on_host("iostat -x 1 5"))]
    });
    Finding {
        name: "slow-fsync",
        severity: Severity::Warning,
        summary: "Syncs of the WAL are slow. Writes wait for them if a quorum needs the member, or if it leads.".to_owned(),
        evidence,
        advice: "See whether other programs load the disk. If it is too slow, stop the member, move \
                 member/wal to an SSD of its own, and name that directory in --wal-dir.",
        command,
        last_resort: None,
    }
}

/// The peers that a member reaches slowly, with their round-trip times.
fn slow_links(observation: &Observation) -> impl Iterator<Item = (u64, Duration)> {
    let limit = ROUND_TRIP_MAX.max(observation.heartbeat * 3 / 2);
    let links = observation.peers.iter();
    let links = links.filter_map(|it| Some((it.id, Duration::from_micros(it.round_trip_us?))));
    links.filter(move |(_, round_trip)| *round_trip > limit)
}

pub fn slow_peer(facts: &Facts) -> Finding {
    let mut evidence = Vec::new();
    let mut slowest = Duration::ZERO;
    for (member, observation) in facts.observed() {
        for (id, round_trip) in slow_links(observation) {
            // Go etcd keeps the metrics of removed members.
            let Some(peer) = facts.members.iter().find(|peer| peer.info.id == id) else { continue };
            if cpu_explains(member, round_trip) || cpu_explains(peer, round_trip) {
                continue;
            }
            let from = member.label();
            let to = peer.label();
            evidence.push(format!("{from}: a round trip to {to} takes {}", duration(round_trip)));
            slowest = slowest.max(round_trip);
        }
    }

    Finding {
        name: "slow-peer",
        severity: Severity::Warning,
        summary: "The network between members is slow, which delays writes and heartbeats."
            .to_owned(),
        evidence,
        advice: "Check the link for congestion and loss. If the distance explains the time, raise \
                 the timeouts on all members.",
        command: timeout_flags(slowest),
        last_resort: None,
    }
}

/// The shorter of the round trips that two members have measured between each other.
fn round_trip(facts: &Facts, one: u64, other: u64) -> Option<Duration> {
    let measured = |from, to| {
        let (_, observation) = facts.observed().find(|(member, _)| member.info.id == from)?;
        observation.peers.iter().find(|peer| peer.id == to)?.round_trip_us
    };
    Some(Duration::from_micros(measured(one, other)?.min(measured(other, one)?)))
}

/// The round trip from `leader` to its nearest voter, and the one in which the best-placed other
/// voter reaches a quorum without it.
fn distances(facts: &Facts, leader: u64) -> Option<(Duration, Duration)> {
    let voters = facts.members.iter().filter(|it| !it.info.is_learner && it.info.id != leader);
    let others: Vec<u64> = voters.map(|member| member.info.id).collect();
    let nth_nearest = |from, position: usize| {
        let mut times: Vec<_> =
            others.iter().filter_map(|to| round_trip(facts, from, *to)).collect();
        times.sort_unstable();
        times.get(position).copied()
    };
    let to_quorum = others.iter().filter_map(|from| nth_nearest(*from, (others.len() - 1) / 2));
    Some((nth_nearest(leader, 0)?, to_quorum.min()?))
}

/// `None` if the member does not report one.
fn priority(member: &Member) -> Option<u32> {
    member.trial()?.settings.get(LEADER_PRIORITY)?.parse().ok()
}

pub fn distant_leader(facts: &Facts) -> Finding {
    let voters = facts.members.iter().filter(|it| !it.info.is_learner);
    let is_settled = voters.clone().filter_map(Member::uptime).all(|it| it >= DISTANT_UPTIME_MIN);
    let highest = voters.map(|it| priority(it).unwrap_or(DEFAULT_PRIORITY)).max();

    let (evidence, command) = facts.cases(|member, observation| {
        let leads = observation.status.leader == member.info.id;
        // A member that reports no priority lacks the flag, so it counts only while it leads.
        let would_keep_leading = match priority(member) {
            Some(priority) => Some(priority) == highest,
            None => leads,
        };
        if !is_settled || member.info.is_learner || !would_keep_leading {
            return Vec::new();
        }

        let Some((far, near)) = distances(facts, member.info.id) else { return Vec::new() };
        if far < DISTANT_ROUND_TRIP_MIN.max(near * DISTANT_FACTOR) {
            return Vec::new();
        }

        let verb = if leads { "leads" } else { "could lead" };
        let far = duration(far);
        let near = duration(near);
        let line = format!("{verb} from {far} away; the others reach a quorum in {near}");
        vec![(line, member.etcd(&[Flag::new("leader-priority", 0)]))]
    });

    Finding {
        name: "distant-leader",
        severity: Severity::Warning,
        summary: "A voter is far from the others, and delays every request if it leads.".to_owned(),
        evidence,
        advice: "Restart it with a lower priority than theirs, so that it leads only when it must. \
                 Go etcd lacks the flag: use etcdctl move-leader there.",
        command,
        last_resort: None,
    }
}
