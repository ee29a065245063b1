//! Three members without a client, or with one client that has one request in flight. Waking
//! threads is most of their work, so each row also counts the context switches.

use std::time::Duration;

use anyhow::{Result, bail};

use super::loads::puts;
use super::subject::{Figures, Load, Run, Subject};

/// The rows, in the order in which they run on one cluster.
pub const ROWS: [&str; 4] = ["idle-cluster", "single-gets", "single-puts", "single-renewals"];

const MEMBERS: usize = 3;
/// Lets the members commit the writes of their start.
const SETTLE_MS: u64 = 6000;
const IDLE_MS: u64 = 10_000;
const REQUESTS: u64 = 2000;

/// Measures `rows` on one cluster.
pub fn measure(run: &mut Run, rows: &[&str]) -> Result<()> {
    let subject = run.subjects.start_three(run.side)?;
    let leader = run.subjects.leader(&subject)?;
    let endpoint = &subject.cluster.endpoints()[leader];
    let load = Load::new(1, 1, run.scale.of(REQUESTS));

    for &row in rows {
        match row {
            "idle-cluster" => idle(run, &subject)?,
            "single-gets" => {
                subject.load_at(endpoint, Load::new(1, 1, 1), &puts(1))?;
                record(run, row, &[subject.load_at(endpoint, load, &format!("range {:016}", 0))?]);
            }
            "single-puts" => record(run, row, &[subject.load_at(endpoint, load, &puts(REQUESTS))?]),
            "single-renewals" => renewals(run, &subject, leader, load)?,
            _ => bail!("there is no row {row}"),
        }
    }
    Ok(())
}

/// Records the mean cost of a request, for all members together.
fn record(run: &mut Run, row: &str, runs: &[Figures]) {
    let mean =
        |figure: fn(&Figures) -> f64| runs.iter().map(figure).sum::<f64>() / runs.len() as f64;
    run.record(&format!("{row}.cpu"), mean(Figures::cpu_micros));
    run.record(&format!("{row}.switches"), mean(|figures| figures.switches));
}

/// Records the cost for each member and second.
fn idle(run: &mut Run, subject: &Subject) -> Result<()> {
    std::thread::sleep(Duration::from_millis(run.scale.of(SETTLE_MS)));
    let per_millisecond = subject.load(Load::new(1, 1, run.scale.of(IDLE_MS)).cold(), "idle")?;
    run.record("idle-cluster.cpu", per_millisecond.cpu_micros() / MEMBERS as f64);
    run.record("idle-cluster.switches", per_millisecond.switches * 1000.0 / MEMBERS as f64);
    Ok(())
}

fn renewals(run: &mut Run, subject: &Subject, leader: usize, load: Load) -> Result<()> {
    let workload = "lease-keepalive --leases=1 --streams=1 --in-flight=1";

    // Concurrent clients would send most renewals to the leader, which responds soonest.
    let mut runs = Vec::new();
    for endpoint in subject.cluster.endpoints() {
        runs.push(subject.load_at(&endpoint, load, workload)?);
    }
    record(run, "single-renewals", &runs);

    runs.remove(leader);
    record(run, "single-renewals.follower", &runs);
    Ok(())
}
