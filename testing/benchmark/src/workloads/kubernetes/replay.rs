//! Watches the objects from a past revision. Without writes, the server's CPU time is that of the
//! events alone.

use anyhow::{Context, Result};
use clap::Args;

use super::watcher::Watcher;
use crate::Arguments;
use crate::report::{Report, Tally};
use crate::stopwatch::Stopwatch;
use crate::wire::{Call, Handler, Method, Pool, Response, Sender};
use crate::workloads::{fields, watch};

/// The parameters of the kubernetes-replay workload.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// The revision before the first event.
    #[arg(long)]
    after: i64,
}

struct Replay {
    missing_events: u64,
    tally: Tally,
}

impl Handler for Replay {
    fn on_response(&mut self, _: &mut Sender, _: Call, response: Response) -> Result<()> {
        watch::is_created(response.bytes)?;
        self.tally.add_response(response.length, fields::revision(response.bytes));

        let events = fields::repeated(response.bytes, watch::EVENTS).count() as u64;
        let missing = self.missing_events.checked_sub(events);
        self.missing_events = missing.context("more events arrived than --total")?;
        Ok(())
    }

    fn is_finished(&self) -> bool {
        self.missing_events == 0
    }
}

/// Reports events as requests, and no latencies.
pub fn measure(arguments: &Arguments, pool: &mut Pool, options: &Options) -> Result<Report> {
    let mut replay = Replay { missing_events: arguments.total, tally: Tally::default() };
    let request = Watcher::new(options.after).request();

    let stopwatch = Stopwatch::start(&arguments.pids)?;
    pool.sender(0).call(Method::Watch, 0, &request);
    pool.run(&mut replay)?;
    let cost = stopwatch.stop()?;
    Ok(Report { requests: arguments.total, cost, drain: None, tally: replay.tally })
}
