//! Requests beside a large state that should not affect their cost. Each needs an empty server.
//!
//! One client sends [`BATCHES`] batches of `--total` requests. The report is that of the batch with
//! the median CPU time, which leaves out the warm-up and the database commits of the setup.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use proto::etcdserverpb as pb;

use super::calls::{add_role, add_user, call, enable_auth, put, put_together};
use super::{fields, lease, watch};
use crate::Arguments;
use crate::report::{Report, Tally};
use crate::stopwatch::Stopwatch;
use crate::wire::{Method, Pool};

const BATCHES: u64 = 21;
const PUTS_PER_TXN: usize = 500;
const LEASE: i64 = 1;
const BUSY_KEYS: u64 = 5000;
const QUIET_PREFIXES: u64 = 300;
/// The time between two new connections of [`Request::ResumeTogether`].
const CONNECT_INTERVAL: Duration = Duration::from_millis(10);

/// The parameters of the workload.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// The request to measure.
    request: Request,
    /// Size of the state.
    #[arg(long)]
    size: u64,
    /// Time between the setup and the watches of resume-together.
    #[arg(long, default_value_t = 0)]
    rest_ms: u64,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum Request {
    /// A non-root put on a lease with --size keys. Enables authentication.
    LeasePut,
    /// A renewal of that lease. Enables authentication.
    LeaseRenew,
    /// A new role beside --size users and roles. Enables authentication.
    RoleAdd,
    /// A watch that resumes on a quiet prefix, after --size other writes.
    ResumeOne,
    /// A single batch of such watches, each on a new connection, 10 ms apart.
    ResumeTogether,
}

/// Builds the state, and measures the request.
pub fn measure(arguments: &Arguments, pool: &mut Pool, options: &Options) -> Result<Report> {
    let Options { request, size, rest_ms } = *options;
    let mut history = 0;
    match request {
        Request::LeasePut | Request::LeaseRenew => fill_lease(pool, size)?,
        Request::RoleAdd => {
            (0..size).try_for_each(|number| add_user(pool, &format!("user-{number}"), ""))?;
            enable_auth(pool, "root")?;
        }
        Request::ResumeOne | Request::ResumeTogether => history = fill_history(pool, size)?,
    }
    if matches!(request, Request::ResumeTogether) {
        std::thread::sleep(Duration::from_millis(rest_ms));
        return resume_together(arguments, history);
    }
    let mut reports = Vec::new();
    for _ in 0..BATCHES {
        let (mut tally, stopwatch) = (Tally::default(), Stopwatch::start(&arguments.pids)?);
        for number in 0..arguments.total {
            let start = Instant::now();
            match request {
                Request::LeasePut => drop(call(pool, Method::Put, &leased_put(number))?),
                Request::LeaseRenew => renew(pool)?,
                Request::RoleAdd => add_role(pool, &number.to_string())?,
                Request::ResumeOne | Request::ResumeTogether => resume(pool, number, history)?,
            }
            tally.latencies.record(start.elapsed());
        }
        let cost = stopwatch.stop()?;
        reports.push(Report { requests: arguments.total, cost, drain: None, tally });
        if matches!(request, Request::RoleAdd) {
            for role in (0..arguments.total).map(|number| number.to_string()) {
                call(pool, Method::RoleDelete, &pb::AuthRoleDeleteRequest { role })?;
            }
        }
    }
    let cpu = |report: &Report| report.cost.servers.iter().map(|it| it.cpu_seconds).sum::<f64>();
    reports.sort_by(|left, right| cpu(left).total_cmp(&cpu(right)));
    Ok(reports.swap_remove(reports.len() / 2))
}

/// Writes `count` puts in transactions, and returns the last revision.
fn fill(pool: &mut Pool, count: u64, put: &dyn Fn(u64) -> pb::PutRequest) -> Result<i64> {
    let mut revision = 0;
    for first in (0..count).step_by(PUTS_PER_TXN) {
        revision = put_together(pool, (first..count).take(PUTS_PER_TXN).map(put))?;
    }
    Ok(revision)
}

fn leased_put(number: u64) -> pb::PutRequest {
    pb::PutRequest { lease: LEASE, ..put(format!("app/{number:08}"), "value".into()) }
}

fn fill_lease(pool: &mut Pool, keys: u64) -> Result<()> {
    call(pool, Method::LeaseGrant, &pb::LeaseGrantRequest { ttl: lease::TTL_SECONDS, id: LEASE })?;
    fill(pool, keys, &leased_put)?;
    add_user(pool, "app", "app")?;
    enable_auth(pool, "app").map(drop)
}

fn renew(pool: &mut Pool) -> Result<()> {
    let response = call(pool, Method::LeaseKeepAlive, &pb::LeaseKeepAliveRequest { id: LEASE })?;
    ensure!(fields::number(&response, lease::TTL) > 0, "the lease expired");
    Ok(())
}

/// Writes the busy keys, and then one key under each quiet prefix. Returns the last revision.
fn fill_history(pool: &mut Pool, writes: u64) -> Result<i64> {
    let value = Bytes::from(vec![b'v'; 2000]);
    fill(pool, writes, &|number| put(format!("busy/{}", number % BUSY_KEYS), value.clone()))?;
    fill(pool, QUIET_PREFIXES, &|number| put(format!("quiet/{number}/key"), "value".into()))
}

/// Watches a quiet prefix from the first three quarters of `history` revisions, until its event.
fn resume(pool: &mut Pool, number: u64, history: i64) -> Result<()> {
    /// A prime, which scatters the start revisions.
    const STRIDE: i64 = 7919;
    let prefix = number % QUIET_PREFIXES;
    let create = pb::WatchCreateRequest {
        key: format!("quiet/{prefix}/").into(),
        range_end: format!("quiet/{prefix}0").into(),
        start_revision: 1 + prefix as i64 * STRIDE % (history * 3 / 4).max(1),
        ..Default::default()
    };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let response = call(pool, Method::Watch, &pb::WatchRequest { request_union })?;
    let events = fields::repeated(&response, watch::EVENTS).count();
    ensure!(events == 1, "a resumed watch received {events} events, expected 1");
    Ok(())
}

fn resume_together(arguments: &Arguments, history: i64) -> Result<Report> {
    ensure!(arguments.total <= QUIET_PREFIXES, "--total must be at most {QUIET_PREFIXES}");
    let client = |number| {
        let start = Instant::now();
        let mut pool = arguments.connect_once()?;
        resume(&mut pool, number, history)?;
        // The connection stays open until the measurement stops.
        anyhow::Ok((start.elapsed(), pool))
    };
    let (mut tally, stopwatch) = (Tally::default(), Stopwatch::start(&arguments.pids)?);
    let clients: Result<Vec<_>> = std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for number in 0..arguments.total {
            threads.push(scope.spawn(move || client(number)));
            std::thread::sleep(CONNECT_INTERVAL);
        }
        threads.into_iter().map(|thread| thread.join().expect("a client does not panic")).collect()
    });
    let cost = stopwatch.stop()?;
    clients?.iter().for_each(|(latency, _)| tally.latencies.record(*latency));
    Ok(Report { requests: arguments.total, cost, drain: None, tally })
}
