//! The latencies and errors of a check's requests, in constant memory.

use std::collections::BTreeMap;
use std::time::Duration;

/// Statistics of the requests so far. Failed requests count only in `errors`.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// The time from the start of the workload to its latest response.
    pub elapsed: Duration,
    /// The highest latency, in seconds.
    pub slowest: f64,
    successes: f64,
    /// The sum of the latencies in seconds, and of their squares.
    sum: f64,
    sum_of_squares: f64,
    /// The number of failed requests by error text.
    errors: BTreeMap<String, u64>,
}

impl Stats {
    /// Adds a request's latency or error text.
    pub fn record(&mut self, outcome: Result<Duration, String>) {
        match outcome.map(|latency| latency.as_secs_f64()) {
            Ok(latency) => {
                self.successes += 1.0;
                self.sum += latency;
                self.sum_of_squares += latency * latency;
                self.slowest = self.slowest.max(latency);
            }
            Err(error) => *self.errors.entry(error).or_default() += 1,
        }
    }

    /// Successful requests per second.
    pub fn throughput(&self) -> f64 {
        if self.elapsed.is_zero() { 0.0 } else { self.successes / self.elapsed.as_secs_f64() }
    }

    /// The population standard deviation of the latencies, in seconds.
    pub fn stddev(&self) -> f64 {
        let count = self.successes.max(1.0);
        (self.sum_of_squares / count - (self.sum / count).powi(2)).max(0.0).sqrt()
    }

    /// The lines that report the errors; empty if there were none.
    pub fn error_lines(&self) -> Vec<String> {
        let title = (!self.errors.is_empty()).then(|| "FAIL: too many errors".to_owned());
        let errors = self.errors.iter().map(|(text, n)| format!("FAIL: ERROR({text}) -> {n}"));
        title.into_iter().chain(errors).collect()
    }
}
