//! Updates of random objects at a fixed rate, with a watcher on each connection.
//!
//! The loop is open: latency and watch delay count from the time that an update was due, so a stall
//! also counts for the updates that could not be sent during it. Times are offsets from the start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result};
use clap::Args;
use env::{Rng, SeededRng};
use proto::etcdserverpb::RangeRequest;

use super::objects::{self, Objects, PREFIX};
use super::series::{Series, median};
use super::watcher::Watcher;
use crate::Arguments;
use crate::report::{Report, Tally};
use crate::stopwatch::Stopwatch;
use crate::wire::{Call, Handler, Method, Pool, Response, Sender};
use crate::workloads::{fields, kv};

/// The most updates in flight on one connection.
const IN_FLIGHT_MAX: usize = 1000;
/// The longest wait for responses and events after the last update was due.
const DRAIN_MAX: Duration = Duration::from_secs(30);
/// The interval between checks for due updates, which is the resolution of the event loop's timer.
const TICK: Duration = Duration::from_millis(1);
/// The interval between samples of the watchers' lag.
const LAG_INTERVAL: Duration = Duration::from_millis(100);

/// The parameters of the kubernetes-updates workload.
#[derive(Args, Clone, Debug)]
pub struct Options {
    #[command(flatten)]
    store: objects::Options,
    /// Updates per second on all connections together; 0 keeps 1,000 in flight on each.
    #[arg(long, default_value_t = 2000)]
    rate: u32,
    /// Time during which updates become due.
    #[arg(long, default_value_t = 20.0)]
    seconds: f64,
    /// Print "started", and run until standard input is closed instead of for --seconds.
    #[arg(long, conflicts_with = "seconds")]
    until_eof: bool,
}

#[derive(Clone, Copy)]
struct Update {
    object: u64,
    due: Duration,
    /// Whether its last compare has failed.
    has_conflict: bool,
}

struct Connection {
    /// The number of the next update. The connections take turns.
    next: u64,
    /// The updates in flight, by stream ID.
    in_flight: BTreeMap<u32, Update>,
    watcher: Watcher,
}

struct Updates {
    objects: Objects,
    rng: SeededRng,
    rate: u32,
    start: Instant,
    /// No update is due from this time on.
    end: Duration,
    connections: Vec<Connection>,
    /// The revision of the newest acknowledged update.
    revision: i64,
    last_response: Duration,
    conflicts: u64,
    latencies: Series,
    delays: Series,
    tally: Tally,
}

impl Updates {
    /// When the next update of the connection `number` is due; `None` if it has no more.
    fn next_due(&self, number: usize, now: Duration) -> Option<Duration> {
        let due = Duration::from_secs(self.connections[number].next).checked_div(self.rate);
        Some(due.unwrap_or(now)).filter(|due| *due < self.end)
    }

    /// Sends the due updates of the connection `number`, as far as it has room.
    fn send_due(&mut self, sender: &mut Sender, number: usize) {
        let now = self.start.elapsed();
        while self.connections[number].in_flight.len() < IN_FLIGHT_MAX
            && let Some(due) = self.next_due(number, now).filter(|due| *due <= now)
        {
            self.connections[number].next += self.connections.len() as u64;
            let object = self.rng.below(self.objects.count());
            self.send(sender, number, Update { object, due, has_conflict: false });
        }
    }

    fn send(&mut self, sender: &mut Sender, number: usize, update: Update) {
        let Update { object, due, .. } = update;
        let (revision, value) = (self.objects.revision(object), self.objects.value(object, due));
        let request = kv::swap(Objects::key(object), revision, value);
        let call = sender.call(Method::Txn, number, &request);
        self.connections[number].in_flight.insert(call.stream, update);
    }

    /// Records the latency of an update that has succeeded or failed, and fills its place.
    fn finish(&mut self, sender: &mut Sender, number: usize, update: Update) {
        self.last_response = self.start.elapsed();
        self.latencies.record(update.due, self.last_response, 1);
        self.send_due(sender, number);
    }

    /// How far the slowest watcher lags: the age of the update in its last event.
    fn lag(&self, now: Duration) -> Duration {
        let oldest = self.connections.iter().map(|connection| connection.watcher.due).min();
        now.saturating_sub(oldest.unwrap_or(now))
    }

    /// Sends the updates until the end or `is_stopped`, and waits for their responses and events.
    /// Returns the samples of the lag.
    fn run(&mut self, pool: &mut Pool, is_stopped: &AtomicBool) -> Result<Vec<Duration>> {
        let mut lags = Vec::new();
        loop {
            let now = self.start.elapsed();
            if is_stopped.load(Ordering::Relaxed) {
                self.end = self.end.min(now);
            }
            if self.is_finished() || now > self.end.saturating_add(DRAIN_MAX) {
                return Ok(lags);
            }
            if now < self.end && now >= LAG_INTERVAL * (lags.len() as u32 + 1) {
                lags.push(self.lag(now));
            }
            for number in 0..self.connections.len() {
                self.send_due(pool.sender(number), number);
            }
            pool.run_until(Some(Instant::now() + TICK), self)?;
        }
    }

    /// Counts the updates without a response as failed. They and the missing events are recorded
    /// with their wait so far, because leaving them out would lower the quantiles.
    fn abandon_rest(&mut self) {
        let now = self.start.elapsed();
        for number in 0..self.connections.len() {
            let in_flight = self.connections[number].in_flight.values();
            let mut dues: Vec<Duration> = in_flight.map(|update| update.due).collect();
            while let Some(due) = self.next_due(number, now) {
                self.connections[number].next += self.connections.len() as u64;
                dues.push(due);
            }
            self.tally.failures += dues.len() as u64;
            dues.into_iter().for_each(|due| self.latencies.record(due, now, 1));
            let missing = (self.revision - self.connections[number].watcher.revision).max(0);
            self.delays.record(self.end, now, missing as u64);
        }
    }
}

impl Handler for Updates {
    fn on_response(&mut self, _: &mut Sender, call: Call, response: Response) -> Result<()> {
        let connection = &mut self.connections[call.caller];
        if call.method == Method::Watch {
            return connection.watcher.read(response.bytes, self.start.elapsed(), &mut self.delays);
        }
        let update = connection.in_flight.get_mut(&call.stream).context("an unknown call")?;
        let revision = fields::revision(response.bytes);
        let conflict = kv::conflicting_revision(response.bytes)?;
        update.has_conflict = conflict.is_some();
        self.revision = self.revision.max(revision);
        self.tally.add_response(response.length, revision);
        self.objects.set_revision(update.object, conflict.unwrap_or(revision))
    }

    fn on_completion(&mut self, sender: &mut Sender, call: Call) {
        match self.connections[call.caller].in_flight.remove(&call.stream) {
            Some(update) if update.has_conflict => {
                self.conflicts += 1;
                self.send(sender, call.caller, update);
            }
            Some(update) => self.finish(sender, call.caller, update),
            None => {}
        }
    }

    fn on_failure(&mut self, sender: &mut Sender, call: Call, error: Error) -> Result<()> {
        let Some(update) = self.connections[call.caller].in_flight.remove(&call.stream) else {
            return Err(error);
        };
        if self.tally.failures == 0 {
            eprintln!("the first failed update: {error}");
        }
        self.tally.failures += 1;
        self.finish(sender, call.caller, update);
        Ok(())
    }

    fn is_finished(&self) -> bool {
        self.connections.iter().enumerate().all(|(number, connection)| {
            connection.in_flight.is_empty()
                && connection.watcher.revision >= self.revision
                && self.next_due(number, self.start.elapsed()).is_none()
        })
    }
}

/// Reads the store's revision, and creates a watcher of the later events on each connection.
struct Setup {
    revision: Option<i64>,
    watchers: Vec<Watcher>,
}

impl Setup {
    fn run(pool: &mut Pool, connections: usize) -> Result<(i64, Vec<Watcher>)> {
        let mut setup = Self { revision: None, watchers: Vec::new() };
        let get = RangeRequest { key: PREFIX.into(), ..RangeRequest::default() };
        pool.sender(0).call(Method::Range, 0, &get);
        pool.run(&mut setup)?;
        let revision = setup.revision.context("no revision")?;
        for number in 0..connections {
            let watcher = Watcher::new(revision);
            pool.sender(number).call(Method::Watch, number, &watcher.request());
            setup.watchers.push(watcher);
        }
        pool.run(&mut setup)?;
        Ok((revision, setup.watchers))
    }
}

impl Handler for Setup {
    fn on_response(&mut self, _: &mut Sender, call: Call, response: Response) -> Result<()> {
        if call.method == Method::Watch {
            let watcher = &mut self.watchers[call.caller];
            return watcher.read(response.bytes, Duration::ZERO, &mut Series::default());
        }
        self.revision = Some(fields::revision(response.bytes));
        Ok(())
    }

    fn is_finished(&self) -> bool {
        self.revision.is_some() && self.watchers.iter().all(|watcher| watcher.is_created)
    }
}

/// Reports the updates that succeeded. The latencies include those that failed.
pub fn measure(arguments: &Arguments, pool: &mut Pool, options: &Options) -> Result<Report> {
    let seconds = Duration::try_from_secs_f64(options.seconds).context("--seconds")?;
    let objects = Objects::open(&options.store)?;
    let (revision, watchers) = Setup::run(pool, arguments.connections())?;
    let connection = |(next, watcher)| Connection { next, in_flight: BTreeMap::new(), watcher };
    let stopwatch = Stopwatch::start(&arguments.pids)?;
    let mut updates = Updates {
        objects,
        // The same objects as in an earlier run would be cached.
        rng: SeededRng::new(revision as u64),
        rate: options.rate,
        start: Instant::now(),
        end: if options.until_eof { Duration::MAX } else { seconds },
        connections: (0..).zip(watchers).map(connection).collect(),
        revision,
        last_response: Duration::ZERO,
        conflicts: 0,
        latencies: Series::default(),
        delays: Series::default(),
        tally: Tally::default(),
    };
    let is_stopped = if options.until_eof { stop_at_eof() } else { Arc::default() };
    let lags = updates.run(pool, &is_stopped)?;
    updates.abandon_rest();
    let mut cost = stopwatch.stop()?;
    let Updates { objects, latencies, delays, mut tally, conflicts, last_response, .. } = updates;
    objects.close()?;
    let drain = Some(cost.elapsed.saturating_sub(last_response));
    cost.elapsed = last_response;
    let quarter = lags.len().div_ceil(4);
    let times = [
        ("typical_p99_ms", latencies.typical_p99()),
        ("max_ms", latencies.all.quantile(1.0)),
        ("watch_p50_ms", delays.all.quantile(0.5)),
        ("watch_typical_p99_ms", delays.typical_p99()),
        ("watch_p99_ms", delays.all.quantile(0.99)),
        ("watch_max_ms", delays.all.quantile(1.0)),
        ("watch_first_lag_ms", median(lags[..quarter].to_vec())),
        ("watch_last_lag_ms", median(lags[lags.len() - quarter..].to_vec())),
    ];
    tally.details.extend(times.map(|(name, time)| (name, time.as_secs_f64() * 1000.0)));
    tally.details.insert("conflicts", conflicts as f64);
    tally.details.insert("events", delays.all.count() as f64);
    tally.latencies = latencies.all;
    Ok(Report { requests: tally.latencies.count() - tally.failures, cost, drain, tally })
}

/// Announces the start. The result becomes true when standard input is closed.
fn stop_at_eof() -> Arc<AtomicBool> {
    println!("started");
    let is_stopped = Arc::new(AtomicBool::new(false));
    let result = Arc::clone(&is_stopped);
    std::thread::spawn(move || {
        // An error also means that no more input will come.
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        is_stopped.store(true, Ordering::Relaxed);
    });
    result
}
