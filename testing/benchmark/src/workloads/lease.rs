//! The lease workloads: grants and keep-alives.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::Args;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};

use super::clients::{Clients, Operations};
use super::fields;
use crate::Arguments;
use crate::report::{Report, Tally};
use crate::stopwatch::Stopwatch;
use crate::wire::{Call, Handler, Method, Pool, Response, Sender};

/// Long enough that no lease expires during a run.
pub const TTL_SECONDS: i64 = 3600;

// The tags of `LeaseGrantResponse` and `LeaseKeepAliveResponse`.
const ID: u64 = 2;
pub const TTL: u64 = 3;

/// The parameters of the keep-alive workload.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Number of leases, which --clients grant before the warm-up.
    #[arg(long, default_value_t = 20_000)]
    leases: u64,
    /// Number of keep-alive streams, spread over the connections.
    #[arg(long, default_value_t = 4)]
    streams: usize,
    /// Number of requests in flight on each stream.
    #[arg(long, default_value_t = 64)]
    in_flight: usize,
}

/// Grants of leases whose IDs the server chooses.
#[derive(Default)]
pub struct Grants {
    ids: Vec<i64>,
}

impl Operations for Grants {
    fn start(&mut self, sender: &mut Sender, client: usize, _: u64) {
        sender.call(Method::LeaseGrant, client, &LeaseGrantRequest { ttl: TTL_SECONDS, id: 0 });
    }

    fn read(&mut self, _: usize, response: &[u8]) -> Result<i64> {
        self.ids.push(fields::number(response, ID));
        Ok(fields::revision(response))
    }
}

/// A keep-alive stream. Its responses arrive in the order of its requests.
#[derive(Clone, Default)]
struct Stream {
    /// `None` until the first request.
    call: Option<Call>,
    sent_at: VecDeque<Instant>,
}

struct KeepAlives {
    ids: Vec<i64>,
    streams: Vec<Stream>,
    /// The requests that have not been sent.
    numbers: Range<u64>,
    tally: Tally,
}

impl KeepAlives {
    /// Resets the tally, and sends the requests `numbers`.
    fn run(&mut self, pool: &mut Pool, numbers: Range<u64>, in_flight: usize) -> Result<()> {
        self.numbers = numbers;
        self.tally = Tally::default();
        for _ in 0..in_flight {
            for stream in 0..self.streams.len() {
                self.send_next(pool.sender(stream), stream, Instant::now());
            }
        }
        pool.run(self)
    }

    fn send_next(&mut self, sender: &mut Sender, stream: usize, now: Instant) {
        let Some(number) = self.numbers.next() else { return };
        let request = LeaseKeepAliveRequest { id: self.ids[number as usize % self.ids.len()] };
        let Stream { call, sent_at } = &mut self.streams[stream];
        sent_at.push_back(now);
        match *call {
            Some(call) => sender.send(call, &request),
            None => *call = Some(sender.call(Method::LeaseKeepAlive, stream, &request)),
        }
    }
}

impl Handler for KeepAlives {
    fn on_response(&mut self, sender: &mut Sender, call: Call, response: Response) -> Result<()> {
        let Response { bytes, length } = response;
        ensure!(fields::number(bytes, TTL) > 0, "lease {:x} expired", fields::number(bytes, ID));
        let sent_at = self.streams[call.caller].sent_at.pop_front();
        let now = Instant::now();
        self.tally.latencies.record(now - sent_at.context("a keep-alive without a request")?);
        self.tally.add_response(length, fields::revision(bytes));
        self.send_next(sender, call.caller, now);
        Ok(())
    }

    fn is_finished(&self) -> bool {
        self.streams.iter().all(|stream| stream.sent_at.is_empty())
    }
}

/// Grants the leases, runs the warm-up, then measures `--total` keep-alives.
pub fn measure(arguments: &Arguments, pool: &mut Pool, options: &Options) -> Result<Report> {
    let Options { leases, streams, in_flight } = *options;
    ensure!(
        leases > 0 && streams > 0 && in_flight > 0,
        "--leases, --streams and --in-flight must be at least 1"
    );
    let mut grants = Clients::new(Grants::default(), arguments.clients());
    grants.start(pool, 0..leases);
    pool.run(&mut grants)?;
    let mut keep_alives = KeepAlives {
        ids: grants.operations.ids,
        streams: vec![Stream::default(); streams],
        numbers: 0..0,
        tally: Tally::default(),
    };
    keep_alives.run(pool, 0..arguments.warm_up, in_flight)?;
    let stopwatch = Stopwatch::start(&arguments.pids)?;
    keep_alives.run(pool, arguments.measured(), in_flight)?;
    let cost = stopwatch.stop()?;
    Ok(Report { requests: arguments.total, cost, drain: None, tally: keep_alives.tally })
}
