//! The watch workload: many watchers of one key, and clients that write to it.
//!
//! Every put produces one event per watcher. A run finishes when all events have arrived.
//!
//! The events of a response are counted, and one is read for the latency of all of them.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest};

use super::clients::{Clients, Operations};
use super::fields;
use crate::Arguments;
use crate::report::{Report, Tally};
use crate::stopwatch::Stopwatch;
use crate::wire::{Call, Handler, Method, Pool, Response, Sender};

const KEY: &[u8] = b"watched";

// The tags of `WatchResponse`, `Event` and `KeyValue`.
const CREATED: u64 = 3;
const CANCELED: u64 = 4;
const CANCEL_REASON: u64 = 6;
pub const EVENTS: u64 = 11;
pub const KV: u64 = 2;
pub const VALUE: u64 = 5;

/// Whether `response` confirms a new watcher. Fails if it cancels one.
pub fn is_created(response: &[u8]) -> Result<bool> {
    let reason = fields::bytes(response, CANCEL_REASON).escape_ascii();
    ensure!(fields::number(response, CANCELED) == 0, "a watch was cancelled: {reason}");
    Ok(fields::number(response, CREATED) != 0)
}

/// The parameters of the watch workload.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Number of watch streams, spread over the connections.
    #[arg(long, default_value_t = 4)]
    streams: usize,
    /// Number of watchers, spread over the streams.
    #[arg(long, default_value_t = 1000)]
    watchers: usize,
    /// Value size in bytes, at least 8.
    #[arg(long, default_value_t = 64)]
    val_size: usize,
}

/// Puts whose values start with the nanoseconds since `origin`.
struct TimedPuts {
    origin: Instant,
    val_size: usize,
}

impl Operations for TimedPuts {
    fn start(&mut self, sender: &mut Sender, client: usize, _: u64) {
        let mut value = (self.origin.elapsed().as_nanos() as u64).to_be_bytes().to_vec();
        value.resize(self.val_size.max(value.len()), b'v');
        let put = PutRequest { key: KEY.into(), value: value.into(), ..PutRequest::default() };
        sender.call(Method::Put, client, &put);
    }
}

struct Watches {
    writers: Clients<TimedPuts>,
    watchers: u64,
    missing_creates: u64,
    missing_events: u64,
    responses: usize,
    last_put: Instant,
    tally: Tally,
}

impl Watches {
    /// Resets the tally, sends the puts `numbers`, and waits for all their events.
    fn run(&mut self, pool: &mut Pool, numbers: Range<u64>) -> Result<()> {
        self.missing_events = (numbers.end - numbers.start) * self.watchers;
        self.tally = Tally::default();
        self.last_put = Instant::now();
        self.writers.start(pool, numbers);
        pool.run(self)
    }

    fn on_watch_response(&mut self, response: &[u8]) -> Result<()> {
        let count = fields::repeated(response, EVENTS).count();
        if count == 0 {
            let created = u64::from(is_created(response)?);
            self.missing_creates = self.missing_creates.saturating_sub(created);
            return Ok(());
        }
        let missing = self.missing_events.checked_sub(count as u64);
        self.missing_events = missing.context("more events arrived than the puts explain")?;
        // The sample's position rotates, since the first event of a response is the oldest.
        self.responses += 1;
        let event = fields::repeated(response, EVENTS).nth(self.responses % count);
        let value = fields::bytes(fields::bytes(event.unwrap_or_default(), KV), VALUE);
        let nanos = u64::from_be_bytes(*value.first_chunk().context("an event without a time")?);
        let now = self.writers.operations.origin.elapsed();
        let latency = now.saturating_sub(Duration::from_nanos(nanos));
        self.tally.latencies.record_many(latency, count as u64);
        Ok(())
    }
}

impl Handler for Watches {
    fn on_response(&mut self, _: &mut Sender, call: Call, response: Response) -> Result<()> {
        self.tally.add_response(response.length, fields::revision(response.bytes));
        if call.method == Method::Watch { self.on_watch_response(response.bytes) } else { Ok(()) }
    }

    fn on_completion(&mut self, sender: &mut Sender, call: Call) {
        self.last_put = Instant::now();
        self.writers.on_completion(sender, call);
    }

    fn is_finished(&self) -> bool {
        self.missing_creates == 0 && self.missing_events == 0 && self.writers.is_finished()
    }
}

/// Creates the watchers, runs the warm-up, then measures the events of `--total` puts.
pub fn measure(arguments: &Arguments, pool: &mut Pool, options: &Options) -> Result<Report> {
    let Options { streams, watchers, val_size } = *options;
    ensure!(streams > 0 && watchers >= streams, "every stream needs a watch");
    let create = WatchCreateRequest { key: KEY.into(), ..WatchCreateRequest::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    for stream in 0..streams {
        let sender = pool.sender(stream);
        let call = sender.call(Method::Watch, stream, &request);
        for _ in 1..watchers / streams + usize::from(stream < watchers % streams) {
            sender.send(call, &request);
        }
    }
    let origin = Instant::now();
    let mut watches = Watches {
        writers: Clients::new(TimedPuts { origin, val_size }, arguments.clients()),
        watchers: watchers as u64,
        missing_creates: watchers as u64,
        missing_events: 0,
        responses: 0,
        last_put: origin,
        tally: Tally::default(),
    };
    pool.run(&mut watches)?;
    watches.run(pool, 0..arguments.warm_up)?;
    let stopwatch = Stopwatch::start(&arguments.pids)?;
    watches.run(pool, arguments.measured())?;
    let drain = Some(watches.last_put.elapsed());
    let cost = stopwatch.stop()?;
    Ok(Report { requests: arguments.total * watches.watchers, cost, drain, tally: watches.tally })
}

/// The number of create requests without a response.
struct PendingCreates(usize);

impl Handler for PendingCreates {
    fn on_response(&mut self, _: &mut Sender, _: Call, response: Response) -> Result<()> {
        self.0 = self.0.saturating_sub(usize::from(is_created(response.bytes)?));
        Ok(())
    }

    fn is_finished(&self) -> bool {
        self.0 == 0
    }
}

/// Spreads watchers with progress notifications over one stream per connection. A stream's first
/// watches the prefix `key/`, and each other one a prefix of its own.
pub fn create_idle(pool: &mut Pool, connections: usize, key: &str, watchers: usize) -> Result<()> {
    let request = |name: &str| {
        let [key, range_end] = ["/", "0"].map(|last| format!("{name}{last}").into());
        let create =
            WatchCreateRequest { key, range_end, progress_notify: true, ..Default::default() };
        WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    };
    for connection in 0..connections.min(watchers) {
        let sender = pool.sender(connection);
        let call = sender.call(Method::Watch, 0, &request(key));
        for number in (connection..watchers).step_by(connections).skip(1) {
            sender.send(call, &request(&format!("{key}-{number}")));
        }
    }
    pool.run(&mut PendingCreates(watchers))
}
