//! Closed-loop clients: each starts its next operation when the previous one completes.

use std::ops::Range;
use std::time::Instant;

use anyhow::Result;

use super::fields;
use crate::Arguments;
use crate::report::{Report, Tally};
use crate::stopwatch::Stopwatch;
use crate::wire::{Call, Handler, Pool, Response, Sender};

/// The requests of a workload.
pub trait Operations {
    /// Starts operation `number` for `client`.
    fn start(&mut self, sender: &mut Sender, client: usize, number: u64);

    /// See [`Handler::bytes_needed`].
    fn bytes_needed(&self) -> usize {
        usize::MAX
    }

    /// Reads a response, and returns the revision in its header.
    fn read(&mut self, _client: usize, response: &[u8]) -> Result<i64> {
        Ok(fields::revision(response))
    }

    /// Starts the next call of an operation that has several; false if the operation is complete.
    fn resume(&mut self, _sender: &mut Sender, _client: usize) -> bool {
        false
    }
}

/// Clients that share a sequence of operations.
pub struct Clients<O> {
    pub operations: O,
    pub tally: Tally,
    /// The operations that have not been started.
    numbers: Range<u64>,
    /// When each client started its current operation.
    started_at: Vec<Instant>,
    in_flight: usize,
}

impl<O: Operations> Clients<O> {
    pub fn new(operations: O, clients: usize) -> Self {
        let started_at = vec![Instant::now(); clients];
        Self { operations, tally: Tally::default(), numbers: 0..0, started_at, in_flight: 0 }
    }

    /// Resets the tally and starts the operations `numbers`. [`Pool::run`] completes them.
    pub fn start(&mut self, pool: &mut Pool, numbers: Range<u64>) {
        self.numbers = numbers;
        self.tally = Tally::default();
        for client in 0..self.started_at.len() {
            self.start_next(pool.sender(client), client, Instant::now());
        }
    }

    fn start_next(&mut self, sender: &mut Sender, client: usize, now: Instant) {
        if let Some(number) = self.numbers.next() {
            self.started_at[client] = now;
            self.in_flight += 1;
            self.operations.start(sender, client, number);
        }
    }
}

impl<O: Operations> Handler for Clients<O> {
    fn bytes_needed(&self) -> usize {
        self.operations.bytes_needed()
    }

    fn on_response(&mut self, _: &mut Sender, call: Call, response: Response) -> Result<()> {
        self.tally
            .add_response(response.length, self.operations.read(call.caller, response.bytes)?);
        Ok(())
    }

    fn on_completion(&mut self, sender: &mut Sender, call: Call) {
        if self.operations.resume(sender, call.caller) {
            return;
        }
        let now = Instant::now();
        self.tally.latencies.record(now - self.started_at[call.caller]);
        self.in_flight -= 1;
        self.start_next(sender, call.caller, now);
    }

    fn is_finished(&self) -> bool {
        self.in_flight == 0
    }
}

/// Runs the warm-up, then measures `--total` operations.
pub fn measure(
    arguments: &Arguments,
    pool: &mut Pool,
    operations: impl Operations,
) -> Result<Report> {
    let mut clients = Clients::new(operations, arguments.clients());
    clients.start(pool, 0..arguments.warm_up);
    pool.run(&mut clients)?;
    let stopwatch = Stopwatch::start(&arguments.pids)?;
    clients.start(pool, arguments.measured());
    pool.run(&mut clients)?;
    let cost = stopwatch.stop()?;
    Ok(Report { requests: arguments.total, cost, drain: None, tally: clients.tally })
}
