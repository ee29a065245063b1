//! Latency with members in different zones. Each member has a network namespace, so that a proxy can
//! delay each link between two members. Clients have no delay.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use harness::{Namespaces, Network, Proxies};

use super::subject::{Load, Run, Subject};

/// Each row of reads, with its member's position after the leader's, and its clients.
pub const READS: [(&str, usize, usize); 4] = [
    ("leader-get-1", 0, 1),
    ("leader-get-32", 0, 32),
    ("follower-get-1", 1, 1),
    ("follower-get-32", 1, 32),
];
pub const FAR_LEADER: &str = "far-leader";

const MEMBERS: usize = 3;
const REQUESTS_PER_CLIENT: u64 = 50;
const VALUE_BYTES: u64 = 256;
/// The position of the distant member in the row `far-leader`.
const FAR: usize = 2;
/// The time from the distant member's election to the puts.
const HAND_OVER_WAIT: Duration = Duration::from_secs(15);
const PRIORITY: &str = "--leader-priority";

/// Measures `rows` of [`READS`] on one cluster.
pub fn reads(run: &mut Run, rows: &[&str]) -> Result<()> {
    in_namespaces(run, |run, mut subject, proxies| {
        subject.cluster.start()?;
        set_round_trips(proxies, |_| 20);
        subject.load(Load::new(1, 1, 1), &put())?;
        let (leader, endpoints) = (run.subjects.leader(&subject)?, subject.cluster.endpoints());
        for (row, offset, clients) in READS.into_iter().filter(|(row, ..)| rows.contains(row)) {
            let endpoint = &endpoints[(leader + offset) % MEMBERS];
            let gets = subject.load_at(endpoint, load(run, clients), "range 0")?;
            gets.ensure_responses_of(VALUE_BYTES)?;
            ensure!(run.subjects.leader(&subject)? == leader, "the leader has changed");
            run.record(&format!("{row}.p50"), gets.p50_ms);
        }
        Ok(())
    })
}

/// Makes the distant member the leader, and later measures puts at a near follower.
pub fn far_leader(run: &mut Run) -> Result<()> {
    let help = Command::new(run.subjects.program(run.side)).arg("--help").output();
    let has_priorities =
        String::from_utf8_lossy(&help.context("run etcd")?.stdout).contains(PRIORITY);
    in_namespaces(run, |run, mut subject, proxies| {
        if has_priorities {
            subject.cluster.member(FAR).options.arguments.push(format!("{PRIORITY}=0"));
        }
        subject.cluster.start()?;
        set_round_trips(proxies, |link| if link.contains(&FAR) { 60 } else { 1 });
        run.subjects.move_leader(&subject, FAR)?;
        std::thread::sleep(HAND_OVER_WAIT);
        let follower = usize::from(run.subjects.leader(&subject)? == 0);
        let puts = subject.load_at(&subject.cluster.endpoints()[follower], load(run, 1), &put())?;
        run.record(&format!("{FAR_LEADER}.p50"), puts.p50_ms);
        Ok(())
    })
}

/// The workload that writes the key `0`.
fn put() -> String {
    format!("put --key-size=1 --val-size={VALUE_BYTES}")
}

fn load(run: &Run, clients: usize) -> Load {
    Load::new(clients, clients, run.scale.of(REQUESTS_PER_CLIENT) * clients as u64)
}

fn set_round_trips(proxies: &Proxies, millis: fn([usize; 2]) -> u64) {
    for from in 0..MEMBERS {
        for to in 0..MEMBERS {
            let delay = Duration::from_millis(millis([from, to])) / 2;
            proxies.link_delay(from, to).set(delay, Duration::ZERO);
        }
    }
}

/// Gives `measure` a stopped cluster. A thread stays in the namespace that it has entered, so this
/// uses a new one.
fn in_namespaces(
    run: &mut Run,
    measure: impl FnOnce(&mut Run, Subject, &Proxies) -> Result<()> + Send,
) -> Result<()> {
    let namespaces = Arc::new(Namespaces::proxied(MEMBERS)?);
    let inside = || {
        namespaces.enter()?;
        let proxies = namespaces.start_proxies(0)?;
        let network = Network::Namespaces(Arc::clone(&namespaces));
        let subject =
            run.subjects.cluster_of(run.subjects.program(run.side), MEMBERS, &[], network)?;
        measure(run, subject, &proxies)
    };
    std::thread::scope(|scope| scope.spawn(inside).join())
        .map_err(|_| anyhow!("the row panicked"))?
}
