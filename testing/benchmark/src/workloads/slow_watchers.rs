//! A writer beside watchers of another key, which start in turn and read too slowly.
//!
//! The writer keeps its rate whatever the responses do, so consecutive delays add up.

use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Args;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest};

use super::{calls, fields, watch};
use crate::Arguments;
use crate::report::{Report, Tally};
use crate::stopwatch::Stopwatch;
use crate::wire::{Call, Handler, Method, Pool, Response, Sender};

/// In each tick, the watched key gets one value, and the writer sends [`PUTS_PER_TICK`].
const TICK: Duration = Duration::from_millis(100);
const PUTS_PER_TICK: u64 = 100;
const WATCHED_KEY: &str = "watched";
const WATCHED_VALUE_BYTES: usize = 100_000;
const START_INTERVAL: Duration = Duration::from_millis(300);
const READ_BYTES_PER_SECOND: f64 = 100_000.0;

/// The parameters of the workload.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Number of watchers, each on its own connection. They start 300 ms apart.
    #[arg(long, default_value_t = 40)]
    watchers: u32,
}

struct SlowReader {
    deadline: Instant,
}

impl Handler for SlowReader {
    fn on_response(&mut self, _: &mut Sender, _: Call, response: Response) -> Result<()> {
        watch::is_created(response.bytes)?;
        let pause = Duration::from_secs_f64(response.length as f64 / READ_BYTES_PER_SECOND);
        sleep_until(self.deadline.min(Instant::now() + pause));
        Ok(())
    }

    fn is_finished(&self) -> bool {
        false
    }
}

/// Puts whose caller is the number of the tick at which they were due.
struct Writer {
    start: Instant,
    incomplete: u64,
    tally: Tally,
}

impl Handler for Writer {
    fn on_response(&mut self, _: &mut Sender, call: Call, response: Response) -> Result<()> {
        let due = self.start + TICK * call.caller as u32;
        self.tally.latencies.record(due.elapsed());
        self.tally.add_response(response.length, fields::revision(response.bytes));
        self.incomplete -= 1;
        Ok(())
    }

    fn is_finished(&self) -> bool {
        self.incomplete == 0
    }
}

fn sleep_until(time: Instant) {
    std::thread::sleep(time.saturating_duration_since(Instant::now()));
}

fn read_slowly(arguments: &Arguments, start: Instant, deadline: Instant) -> Result<()> {
    sleep_until(start.min(deadline));
    let mut pool = arguments.connect_once()?;
    let create =
        WatchCreateRequest { key: WATCHED_KEY.into(), prev_kv: true, ..Default::default() };
    let request_union = Some(RequestUnion::CreateRequest(create));
    pool.sender(0).call(Method::Watch, 0, &WatchRequest { request_union });
    pool.run_until(Some(deadline), &mut SlowReader { deadline })
}

fn write(pool: &mut Pool, put: &PutRequest, ticks: u32, per_tick: u64) -> Result<Tally> {
    let start = Instant::now();
    let incomplete = u64::from(ticks) * per_tick;
    let mut writer = Writer { start, incomplete, tally: Tally::default() };
    for tick in 0..ticks {
        pool.run_until(Some(start + TICK * tick), &mut writer)?;
        for _ in 0..per_tick {
            pool.sender(0).call(Method::Put, tick as usize, put);
        }
    }
    pool.run(&mut writer)?;
    Ok(writer.tally)
}

/// Measures `--total` small puts, rounded up to whole ticks.
pub fn measure(arguments: &Arguments, pool: &mut Pool, options: &Options) -> Result<Report> {
    let ticks = u32::try_from(arguments.total.div_ceil(PUTS_PER_TICK))?;
    let watched = calls::put(WATCHED_KEY.to_owned(), vec![b'v'; WATCHED_VALUE_BYTES].into());
    let unrelated = calls::put("unrelated".to_owned(), "value".into());

    let stopwatch = Stopwatch::start(&arguments.pids)?;
    let start = Instant::now();
    let deadline = start + TICK * ticks;
    let mut tally = std::thread::scope(|scope| {
        let feed = || write(&mut arguments.connect_once()?, &watched, ticks, 1).map(drop);
        let mut threads = vec![scope.spawn(feed)];
        for number in 0..options.watchers {
            let start = start + START_INTERVAL * number;
            threads.push(scope.spawn(move || read_slowly(arguments, start, deadline)));
        }
        let tally = write(pool, &unrelated, ticks, PUTS_PER_TICK);
        for thread in threads {
            thread.join().expect("a client does not panic")?;
        }
        tally
    })?;
    let cost = stopwatch.stop()?;

    tally.details.insert("longest_ms", tally.latencies.quantile(1.0).as_secs_f64() * 1000.0);
    Ok(Report { requests: tally.latencies.count(), cost, drain: None, tally })
}
