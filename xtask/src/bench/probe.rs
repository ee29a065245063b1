//! The small client of the incident rows, and the figures that follow from its puts.
//!
//! Times are seconds since 1970, because the client is another process.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use harness::Background;

use super::results::median;

/// The longest wait for the client: several of the servers' request timeouts.
const WAIT_MAX: Duration = Duration::from_secs(30);

pub fn now() -> f64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

/// A put that has succeeded, failed or been canceled.
#[derive(Clone, Debug)]
struct Put {
    start: f64,
    end: f64,
    error: Option<String>,
}

impl Put {
    /// Parses a line of `benchmark probe`.
    fn parse(line: &str) -> Option<Self> {
        let [start, latency, outcome] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        let (start, latency) = (start.parse::<f64>().ok()?, latency.parse::<f64>().ok()?);
        Some(Self { start, end: start + latency, error: (outcome != "ok").then(|| outcome.into()) })
    }
}

/// A running `benchmark probe`.
pub struct Probe {
    process: Background,
    puts: Arc<Mutex<Vec<Put>>>,
    new_put: Arc<Condvar>,
}

impl Probe {
    /// Runs `benchmark`, which has its endpoint, and waits for the first successful put.
    pub fn start(mut benchmark: Command, retry_after_ms: Option<u32>) -> Result<Self> {
        benchmark.args([&format!("--total={}", u32::MAX), "probe"]);
        benchmark.args(retry_after_ms.map(|limit| format!("--retry-after-ms={limit}")));
        let mut child = benchmark.stdout(Stdio::piped()).spawn().context("run benchmark")?;
        let lines = BufReader::new(child.stdout.take().context("the output is piped")?).lines();
        let mut probe =
            Self { process: Background(child), puts: Arc::default(), new_put: Arc::default() };
        let (puts, new_put) = (Arc::clone(&probe.puts), Arc::clone(&probe.new_put));
        std::thread::spawn(move || {
            for put in lines.map_while(|line| Put::parse(&line.ok()?)) {
                puts.lock().unwrap_or_else(PoisonError::into_inner).push(put);
                new_put.notify_one();
            }
        });
        probe.wait_for_successes(1, 0.0)?;
        Ok(probe)
    }

    /// Returns when the next put has finished, which starts the client's pause.
    pub fn wait_for_pause(&self) {
        let puts = self.puts.lock().unwrap_or_else(PoisonError::into_inner);
        drop(self.new_put.wait_timeout(puts, WAIT_MAX));
    }

    /// Waits until the last `count` puts have all succeeded and started after `time`. Returns every
    /// put so far.
    pub fn wait_for_successes(&mut self, count: usize, time: f64) -> Result<History> {
        std::thread::sleep(Duration::from_secs_f64((time - now()).max(0.0)));
        let history = harness::poll::within(WAIT_MAX, "the small client's puts succeed", || {
            if !matches!(self.process.0.try_wait(), Ok(None)) {
                return Ok(None);
            }
            let puts = self.puts.lock().unwrap_or_else(PoisonError::into_inner);
            let good = puts.iter().rev().take_while(|put| put.error.is_none() && put.start > time);
            if good.count() >= count {
                Ok(Some(History(puts.clone())))
            } else {
                Err(puts.last().cloned())
            }
        });
        history?.context("the small client has exited")
    }
}

/// A client's puts, in order.
pub struct History(Vec<Put>);

impl History {
    fn successes(&self) -> impl Iterator<Item = &Put> + Clone {
        self.0.iter().filter(|put| put.error.is_none())
    }

    /// Whether a put had started at `time`, and had no outcome yet.
    pub fn has_put_in_flight(&self, time: f64) -> bool {
        self.0.iter().any(|put| put.start < time && time < put.end)
    }

    /// The longest time between two successful responses, of which the second came after `time`.
    pub fn longest_gap_ms(&self, time: f64) -> f64 {
        let ends = self.successes().map(|put| put.end);
        let gaps = ends.clone().zip(ends.skip(1)).filter(|(_, next)| *next > time);
        gaps.map(|(end, next)| (next - end) * 1000.0).fold(f64::NAN, f64::max)
    }

    /// The median latency of the successful puts that were in flight between `from` and `to`.
    pub fn median_ms(&self, from: f64, to: f64) -> Result<f64> {
        let puts = self.successes().filter(|put| put.end > from && put.start < to);
        let latencies: Vec<f64> = puts.map(|put| (put.end - put.start) * 1000.0).collect();
        ensure!(!latencies.is_empty(), "no put succeeded in the measured period");
        Ok(median(latencies))
    }

    /// The number of puts that failed after `time`, by error.
    pub fn failures(&self, time: f64) -> BTreeMap<&str, u32> {
        let mut counts = BTreeMap::new();
        for error in self.0.iter().filter(|put| put.end > time).flat_map(|put| &put.error) {
            *counts.entry(error.as_str()).or_default() += 1;
        }
        counts
    }

    /// The latency of the slowest write in flight between `from` and `to`. A write lasts from its
    /// first put until one succeeds.
    pub fn slowest_write_ms(&self, from: f64, to: f64) -> Option<f64> {
        let writes = self.0.split_inclusive(|put| put.error.is_none());
        let spans = writes.filter_map(|puts| Some((puts.first()?.start, puts.last()?.end)));
        let spans = spans.filter(|(start, end)| *end > from && *start < to);
        spans.map(|(start, end)| (end - start) * 1000.0).reduce(f64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_puts_lengthen_the_gap_and_the_write() {
        let lines = "0 1 too early\n1 1 ok\n10 0.25 ok\n11 2 timed out\n13 0.5 ok\n14 0.125 ok";
        let history = History(lines.lines().map(|line| Put::parse(line).unwrap()).collect());
        assert_eq!(history.longest_gap_ms(10.5), 3250.0);
        assert_eq!(history.failures(10.5), [("timed out", 1)].into());
        assert_eq!(history.median_ms(10.0, 15.0).unwrap(), 250.0);
        assert!(history.median_ms(11.0, 12.0).is_err());
        assert_eq!(history.slowest_write_ms(10.0, 12.0), Some(2500.0));
        assert_eq!(history.slowest_write_ms(3.0, 9.0), None);
    }

    #[test]
    fn no_put_is_in_flight_during_a_pause() {
        let history =
            History(["1 1 ok", "3 2 timed out"].map(|line| Put::parse(line).unwrap()).into());
        assert_eq!(
            [1.5, 2.5, 4.0].map(|time| history.has_put_in_flight(time)),
            [true, false, true]
        );
    }
}
