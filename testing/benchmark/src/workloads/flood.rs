//! A noisy neighbour: closed-loop puts that do not back off after an error.

use std::time::{Duration, Instant};

use anyhow::{Error, Result};
use clap::Args;

use super::clients::{Clients, Operations};
use super::kv::{PutOptions, Puts};
use crate::Arguments;
use crate::report::Report;
use crate::stopwatch::Stopwatch;
use crate::wire::{Call, Handler, Pool, Response, Sender};

/// The parameters of the flood workload.
#[derive(Args, Clone, Debug)]
pub struct Options {
    #[command(flatten)]
    puts: PutOptions,
    /// Disconnect after this time, unless --total puts have succeeded before.
    #[arg(long, default_value_t = 10)]
    seconds: u32,
}

struct Flood<'a>(Clients<Puts<'a>>);

impl Handler for Flood<'_> {
    fn on_response(&mut self, sender: &mut Sender, call: Call, response: Response) -> Result<()> {
        self.0.on_response(sender, call, response)
    }

    fn on_completion(&mut self, sender: &mut Sender, call: Call) {
        self.0.on_completion(sender, call);
    }

    fn on_failure(&mut self, sender: &mut Sender, call: Call, _: Error) -> Result<()> {
        self.0.tally.failures += 1;
        self.0.operations.start(sender, call.caller, self.0.tally.failures);
        Ok(())
    }

    fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

/// Reports the puts that succeeded. A latency includes the failed puts before it.
pub fn measure(arguments: &Arguments, pool: &mut Pool, options: &Options) -> Result<Report> {
    let mut flood = Flood(Clients::new(Puts::new(&options.puts), arguments.clients()));
    // Encoding the first requests can take long, and the server sees none of them until the run.
    flood.0.start(pool, 0..arguments.total);
    let stopwatch = Stopwatch::start(&arguments.pids)?;
    let deadline = Instant::now() + Duration::from_secs(options.seconds.into());
    pool.run_until(Some(deadline), &mut flood)?;
    let (cost, tally) = (stopwatch.stop()?, flood.0.tally);
    Ok(Report { requests: tally.latencies.count(), cost, drain: None, tally })
}
