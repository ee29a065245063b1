//! What a small client sees while the leader fails, a disk is slow, or other clients overload the
//! member or the connection.
//!
//! Each incident has fresh servers, and none overlaps with another. The durations keep five rounds
//! of all of them within 15 minutes.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{LinkDelay, Port, Proxy, Route};

use super::probe::{History, Probe, now};
use super::subject::{Load, Run, Subject};
use super::{slow_follower, timeline};

/// The consecutive successful puts, half a second's worth, after which a client has recovered.
const RECOVERY_PUTS: usize = 100;
const RETRY_AFTER_MS: u32 = 100;
/// How long the leader is frozen before a kill: four of a client's intervals, in which the follower
/// forwards each client's next put. It counts towards the gap.
const FORWARDING_TIME: Duration = Duration::from_millis(20);

pub const SYNC_DELAY: Duration = Duration::from_millis(300);
/// The period in which puts are measured, in seconds after the disk became slow.
const SLOW_DISK_PERIOD: [f64; 2] = [12.0, 14.0];

/// The seconds at the start of a flood that the median leaves out. The many quick puts before the
/// queues have filled would outnumber the slow ones.
const FLOOD_RAMP_UP: f64 = 1.0;

const LINK_BITS_PER_SECOND: u64 = 100_000_000;
const LISTS: usize = 70;
/// A list has 2.4 MB.
const LISTED_KEYS: u64 = 2400;
const LISTED_VALUE_BYTES: u64 = 1000;
/// A page waits for a varying part of the lists' turns, so a round takes the median of several.
const PAGES: u64 = 9;

/// An event on one fresh server or cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Incident {
    LeaderKilled,
    LeaderFrozen,
    LeaderStopped,
    SlowDisk,
    SlowFollower,
    ManyPuts,
    LargePuts,
    SlowLink,
}

/// The row whose client retries. The others wait for their responses.
const RETRYING_ROW: &str = "leader-killed-retry";

/// The rows. Those of one incident have a client each, and share the event.
pub const ROWS: [(&str, Incident); 9] = [
    (RETRYING_ROW, Incident::LeaderKilled),
    ("leader-killed", Incident::LeaderKilled),
    ("leader-frozen", Incident::LeaderFrozen),
    ("leader-stopped", Incident::LeaderStopped),
    ("slow-disk", Incident::SlowDisk),
    ("slow-follower", Incident::SlowFollower),
    ("slow-link", Incident::SlowLink),
    ("many-puts", Incident::ManyPuts),
    // Last, because deleting its gigabyte can delay the syncs of the next row.
    ("large-puts", Incident::LargePuts),
];

/// Measures `rows`, which are one or more of those of `incident`.
pub fn measure(run: &mut Run, incident: Incident, rows: &[&str]) -> Result<()> {
    let scale = run.scale;
    let load = |clients, connections, puts| {
        Load::new(scale.of(clients) as usize, connections, scale.of(puts)).cold()
    };
    match incident {
        Incident::LeaderKilled | Incident::LeaderFrozen | Incident::LeaderStopped => {
            lose_leader(run, incident, rows)
        }
        Incident::SlowDisk => slow_disk(run, rows[0]),
        Incident::SlowFollower => slow_follower::measure(run, rows[0]),
        Incident::SlowLink => slow_link(run, rows[0]),
        Incident::ManyPuts => flood(run, rows[0], load(20_000, 20, 2_000_000), 256, 5),
        // One burst. Its puts arrive side by side, so a short time limit would expire before the
        // first is complete.
        Incident::LargePuts => flood(run, rows[0], load(1000, 4, 1000), 500_000, 12),
    }
}

/// Starts three members. Returns them with the positions of the leader and of a follower.
pub fn start_cluster(run: &Run) -> Result<(Subject, usize, usize)> {
    let subject = run.subjects.start_three(run.side)?;
    let leader = run.subjects.leader(&subject)?;
    Ok((subject, leader, (leader + 1) % 3))
}

/// Lets the clients run undisturbed, and returns the time at which the incident starts.
fn lead_in() -> f64 {
    std::thread::sleep(Duration::from_secs_f64(timeline::SECONDS_BEFORE));
    now()
}

fn lose_leader(run: &mut Run, incident: Incident, rows: &[&str]) -> Result<()> {
    let (mut subject, leader, follower) = start_cluster(run)?;
    let start_probe = |row: &&str| {
        Probe::start(subject.client_of(follower), (*row == RETRYING_ROW).then_some(RETRY_AFTER_MS))
    };
    let mut probes = rows.iter().map(start_probe).collect::<Result<Vec<_>>>()?;
    let start = lead_in();
    let leader = subject.cluster.member(leader);
    if incident == Incident::LeaderStopped {
        leader.terminate()?;
    } else {
        // A put that the leader has just replicated survives it, and spares a waiting client the
        // request timeout. The median would depend on how many rounds had that luck.
        probes[rows.len() - 1].wait_for_pause();
        leader.pause()?;
        // Otherwise a kill would race with the next put, which is not lost if the follower notices
        // the kill first.
        std::thread::sleep(FORWARDING_TIME);
    }
    let lost = now();
    if incident == Incident::LeaderKilled {
        leader.kill()?;
    }

    for (row, probe) in rows.iter().zip(&mut probes) {
        let mut history = probe.wait_for_successes(RECOVERY_PUTS, lost)?;
        if incident == Incident::LeaderKilled {
            ensure!(history.has_put_in_flight(lost), "{row}: no put was in flight at the kill");
        }
        if timeline::shows(row) {
            history = probe.wait_for_successes(1, start + timeline::SECONDS_AFTER)?;
            timeline::record(run, row, &history, start);
        }
        record_gap_and_failures(run, row, &history, start);
    }
    Ok(())
}

fn slow_disk(run: &mut Run, row: &str) -> Result<()> {
    let (subject, leader, follower) = start_cluster(run)?;
    let mut probe = Probe::start(subject.client_of(follower), None)?;
    let pid = subject.cluster.members()[leader].server()?.pid();
    let start = lead_in();
    let _strace =
        harness::slow_syncs::inject(pid, SYNC_DELAY, &subject.cluster.folder().join("strace"))?;
    let [from, to] = SLOW_DISK_PERIOD.map(|seconds| start + seconds);
    let history = probe.wait_for_successes(1, to)?;
    run.record(&format!("{row}.p50"), history.median_ms(from, to)?);
    record_gap_and_failures(run, row, &history, start);
    Ok(())
}

/// Runs the small client beside `load`, which stops after `seconds` at the latest.
fn flood(run: &mut Run, row: &str, load: Load, value_bytes: u64, seconds: u32) -> Result<()> {
    let subject = run.subjects.start(run.side)?;
    let mut probe = Probe::start(subject.client_of(0), None)?;
    let puts = format!("--key-size=16 --val-size={value_bytes} --key-space-size={}", load.clients);
    let start = now();
    let noise = subject.load(load, &format!("flood --seconds={seconds} {puts}"))?;
    let history = probe.wait_for_successes(1, now())?;
    // Under overload, every put may fail. That is a result, not a failure of the benchmark.
    match history.median_ms(start + FLOOD_RAMP_UP, start + noise.seconds) {
        Ok(median) => run.record(&format!("{row}.p50"), median),
        Err(error) => eprintln!("    {row}.p50: {error}"),
    }
    record_gap_and_failures(run, row, &history, start);
    run.record(&format!("{row}.noise-rate"), noise.per_second);
    run.record(&format!("{row}.noise-failed"), noise.failures);
    Ok(())
}

fn slow_link(run: &mut Run, row: &str) -> Result<()> {
    let subject = run.subjects.start(run.side)?;
    let puts =
        format!("put --key-size=16 --val-size={LISTED_VALUE_BYTES} --key-space-size={LISTED_KEYS}");
    let past = subject.load(Load::new(100, 10, LISTED_KEYS).cold(), &puts)?.newest_revision;
    subject.load(Load::new(10, 10, 100).cold(), &puts)?;
    let list = subject.load(Load::new(1, 1, 1), "range 0 :")?;
    list.ensure_responses_of(LISTED_KEYS * LISTED_VALUE_BYTES)?;

    let link = Arc::new(LinkDelay::new(0));
    link.throttle(LINK_BITS_PER_SECOND);
    let (target, port) = (subject.cluster.members()[0].address.client, Port::take()?);
    let route = Route { target, source: target.ip(), forward: Arc::clone(&link), back: link };
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port.number()));
    let _proxy = Proxy::start(address, move |_| Some(route.clone()))?;
    let (load, workload) =
        (Load::new(LISTS, 1, PAGES).cold(), format!("pages-after-lists 0 : --rev={past}"));
    let pages = subject.load_at(&address.to_string(), load, &workload)?;
    pages.ensure_responses_of(LISTED_VALUE_BYTES)?;
    run.record(&format!("{row}.p50"), pages.p50_ms);
    Ok(())
}

fn record_gap_and_failures(run: &mut Run, row: &str, history: &History, start: f64) {
    let gap = history.longest_gap_ms(start);
    run.record(&format!("{row}.gap"), gap);
    run.samples.add(&format!("{row}.worst-gap"), run.side, gap);

    let failures = history.failures(start);
    run.record(&format!("{row}.failed"), failures.values().sum::<u32>().into());
    for (error, count) in failures {
        eprintln!("        {count} times: {error}");
    }
}
