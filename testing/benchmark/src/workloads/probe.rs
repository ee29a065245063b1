//! A small client that shows what an application sees during an incident.
//!
//! It has one put in flight, and prints each outcome at once, so that the program that causes the
//! incident can tell when the client has recovered.

use std::io::Write;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Error, Result, anyhow};
use clap::Args;
use proto::etcdserverpb::PutRequest;

use super::fields;
use crate::Arguments;
use crate::report::{Report, Tally};
use crate::stopwatch::Stopwatch;
use crate::wire::{Call, Handler, Method, Pool, Response, Sender};

/// The parameters of the probe workload.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Minimum time between the starts of two puts.
    #[arg(long, default_value_t = 5.0)]
    interval_ms: f64,
    /// Value size in bytes.
    #[arg(long, default_value_t = 5)]
    val_size: usize,
    /// Cancel a put after this time and send the next, instead of waiting for its response.
    #[arg(long)]
    retry_after_ms: Option<u32>,
}

#[derive(Default)]
struct Probe {
    tally: Tally,
    /// The result of the put in flight, once it is known.
    outcome: Option<Result<()>>,
}

impl Handler for Probe {
    fn on_response(&mut self, _: &mut Sender, _: Call, response: Response) -> Result<()> {
        self.tally.add_response(response.length, fields::revision(response.bytes));
        Ok(())
    }

    fn on_completion(&mut self, _: &mut Sender, _: Call) {
        self.outcome = Some(Ok(()));
    }

    fn on_failure(&mut self, _: &mut Sender, _: Call, error: Error) -> Result<()> {
        self.outcome = Some(Err(error));
        Ok(())
    }

    fn is_finished(&self) -> bool {
        self.outcome.is_some()
    }
}

/// Sends `--total` puts, and reports those that succeeded.
pub fn measure(arguments: &Arguments, pool: &mut Pool, options: &Options) -> Result<Report> {
    let millis = |count: u32| Duration::from_millis(count.into());
    let interval =
        Duration::try_from_secs_f64(options.interval_ms / 1000.0).context("--interval-ms")?;
    let value = vec![b'v'; options.val_size].into();
    let request = PutRequest { key: "probe".into(), value, ..Default::default() };
    let (mut probe, stopwatch) = (Probe::default(), Stopwatch::start(&arguments.pids)?);
    for _ in 0..arguments.total {
        let (start, unix_start) = (Instant::now(), UNIX_EPOCH.elapsed()?.as_secs_f64());
        let call = pool.sender(0).call(Method::Put, 0, &request);
        pool.run_until(options.retry_after_ms.map(|limit| start + millis(limit)), &mut probe)?;
        let latency = start.elapsed();
        let outcome = probe.outcome.take().unwrap_or_else(|| {
            pool.sender(0).cancel(call);
            Err(anyhow!("canceled by the client"))
        });
        match outcome {
            Ok(()) => probe.tally.latencies.record(latency),
            Err(_) => probe.tally.failures += 1,
        }
        let outcome = outcome.map_or_else(|error| error.to_string(), |()| "ok".to_owned());
        writeln!(std::io::stdout(), "{unix_start:.6} {:.6} {outcome}", latency.as_secs_f64())?;
        std::thread::sleep(interval.saturating_sub(start.elapsed()));
    }
    let (cost, tally) = (stopwatch.stop()?, probe.tally);
    Ok(Report { requests: tally.latencies.count(), cost, drain: None, tally })
}
