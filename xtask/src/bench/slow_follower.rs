//! What the clients of a follower see while only that follower's syncs are slow.
//!
//! Writes and gets start on a schedule. A client that waited for each response would send few
//! requests during a stall, which would hide the stall from the median.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::incidents::{SYNC_DELAY, start_cluster};
use super::journaled::wal_syncs;
use super::kubernetes::Generator;
use super::results::median;
use super::subject::Run;

/// The store starts empty, so with this many objects, hardly any write fails its compare.
const WRITES: &str = "kubernetes-updates --rate=200 --val-size=256 --objects=1000000 --until-eof";
const GETS: u64 = 100;
/// Out of step with the heartbeats and the syncs.
const GET_INTERVAL: Duration = Duration::from_millis(103);

/// Measures the median put, linearizable get and watch delay on a new cluster.
pub fn measure(run: &mut Run, row: &str) -> Result<()> {
    let (subject, leader, follower) = start_cluster(run)?;
    let term = run.subjects.term(&subject, leader)?;
    let start = |workload: &str| {
        let mut client = subject.client_of(follower);
        client.arg("--format=json").args(workload.split(' '));
        Generator::start(client)
    };
    let pid = subject.cluster.members()[follower].server()?.pid();
    let log = subject.cluster.folder().join("strace");
    let warm_up = start(WRITES)?.started()?;
    let _strace = harness::slow_syncs::inject(pid, SYNC_DELAY, &log)?;
    warm_up.finish()?;

    let before = wal_syncs(&subject, follower)?;
    let writes = start(WRITES)?.started()?;
    let mut gets = Vec::new();
    for _ in 0..run.scale.of(GETS) {
        std::thread::sleep(GET_INTERVAL);
        gets.push(start("--total=1 range 0")?);
    }
    let writes = writes.finish()?;
    let gets = gets.into_iter().map(|get| Ok(get.finish()?.get("p50_ms")));
    let gets = gets.collect::<Result<Vec<f64>>>()?;
    let after = wal_syncs(&subject, follower)?;

    // Without a sync, the mean is NaN and fails the check.
    let sync = (after[0] - before[0]) / (after[1] - before[1]);
    ensure!(sync >= SYNC_DELAY.as_secs_f64(), "the follower's mean WAL sync took {sync:.3} s");
    ensure!(run.subjects.leader(&subject)? == leader, "the leader has changed");
    ensure!(run.subjects.term(&subject, leader)? == term, "the term has changed");
    ensure!(writes.get("failures") == 0.0, "writes failed");
    run.record(&format!("{row}.put"), writes.get("p50_ms"));
    run.record(&format!("{row}.get"), median(gets));
    run.record(&format!("{row}.watch"), writes.get("watch_p50_ms"));
    run.record(&format!("{row}.sync"), sync * 1000.0);
    Ok(())
}
