//! One stream with many watchers, whose client pauses and then reads its backlog.

use std::num::NonZeroUsize;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use clap::Args;

use super::{calls, fields, watch};
use crate::Arguments;
use crate::report::{Report, Tally};
use crate::stopwatch::Stopwatch;
use crate::wire::{Call, Handler, Pool, Response, Sender};

const PREFIX: &str = "lagging";
const PUTS_PER_TXN: usize = 100;
const VALUE_BYTES: usize = 4000;

/// The parameters of the workload.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Number of watchers, each of its own prefix. The puts go to them in turn.
    #[arg(long, default_value = "20000")]
    watchers: NonZeroUsize,
    /// Time between the last put and the first read, in which the server commits the puts.
    #[arg(long, default_value_t = 3000)]
    rest_ms: u64,
}

struct Backlog {
    missing_events: u64,
    tally: Tally,
}

impl Handler for Backlog {
    fn on_response(&mut self, _: &mut Sender, _: Call, response: Response) -> Result<()> {
        watch::is_created(response.bytes)?;
        let events = fields::repeated(response.bytes, watch::EVENTS).count();
        let missing = self.missing_events.checked_sub(events as u64);
        self.missing_events = missing.context("more events arrived than the puts explain")?;
        self.tally.add_response(response.length, fields::revision(response.bytes));
        Ok(())
    }

    fn is_finished(&self) -> bool {
        self.missing_events == 0
    }
}

/// Writes a backlog of `--total` events, and measures its delivery.
pub fn measure(arguments: &Arguments, pool: &mut Pool, options: &Options) -> Result<Report> {
    let mut reader = arguments.connect_once()?;
    watch::create_idle(&mut reader, 1, PREFIX, options.watchers.get())?;

    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    let put = |number: u64| {
        let key = match number as usize % options.watchers {
            0 => format!("{PREFIX}/key"),
            watcher => format!("{PREFIX}-{watcher}/key"),
        };
        calls::put(key, value.clone())
    };
    // A transaction may put a key only once.
    let per_txn = PUTS_PER_TXN.min(options.watchers.get());
    for first in (0..arguments.total).step_by(per_txn) {
        calls::put_together(pool, (first..arguments.total).take(per_txn).map(put))?;
    }
    std::thread::sleep(Duration::from_millis(options.rest_ms));

    let mut backlog = Backlog { missing_events: arguments.total, tally: Tally::default() };
    let stopwatch = Stopwatch::start(&arguments.pids)?;
    reader.run(&mut backlog)?;
    let cost = stopwatch.stop()?;
    Ok(Report { requests: arguments.total, cost, drain: None, tally: backlog.tally })
}
