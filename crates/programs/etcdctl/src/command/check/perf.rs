//! `check perf`: writes at a fixed rate, and judges the throughput and latency.

use cli::failure::{ERROR, Failure};
use std::sync::Arc;
use std::time::Duration;

use super::stats::Stats;
use super::workload::{Amount, Plan, Workload};
use super::{CLIENTS, print_line};
use crate::context::Context;

/// The target rate, by size.
const PUTS_PER_SECOND: [u32; 4] = [150, 1000, 8000, 15_000];
const DURATION: Duration = Duration::from_secs(60);

/// The limits for passing: a fraction of the target rate, and two latencies in seconds.
const THROUGHPUT_MIN: f64 = 0.9;
const SLOWEST_MAX: f64 = 0.5;
const STDDEV_MAX: f64 = 0.1;

/// Runs the check. After a signal it judges the puts so far, as Go does.
///
/// # Errors
/// If the check cannot run or does not pass.
pub async fn run(context: Arc<Context>, size: usize) -> Result<(), Failure> {
    let workload = Workload::prepare(context, CLIENTS[size], "'").await?;

    let per_second = PUTS_PER_SECOND[size];
    let amount = Amount::Paced { per_second, duration: DURATION };
    let (stats, _signal) = workload.run(Plan { key_bytes: 256, value_bytes: 1024, amount }).await?;

    match workload.delete_keys().await {
        Ok(revision) => workload.auto_compact(revision).await?,
        Err(error) => {
            print_line(format!("FAIL: Cleanup failed during key deletion: ERROR({error})"))?;
        }
    }
    workload.auto_defrag().await?;

    let (lines, passed) = judge(&stats, per_second);
    print_line(lines.join("\n"))?;
    if passed { Ok(()) } else { Err(Failure::silent(ERROR)) }
}

/// The lines of the report, and whether the check passed.
fn judge(stats: &Stats, per_second: u32) -> (Vec<String>, bool) {
    let mut lines = stats.error_lines();
    let mut passed = lines.is_empty();
    let mut criterion = |is_met: bool, met: &str, missed: &str, figure: String| {
        lines.push(format!("{} {figure}", if is_met { met } else { missed }));
        passed &= is_met;
    };

    criterion(
        stats.throughput() / f64::from(per_second) > THROUGHPUT_MIN,
        "PASS: Throughput is",
        "FAIL: Throughput too low:",
        format!("{} writes/s", stats.throughput() as u64 + 1),
    );
    criterion(
        stats.slowest <= SLOWEST_MAX,
        "PASS: Slowest request took",
        "Slowest request took too long:",
        format!("{:.6}s", stats.slowest),
    );
    criterion(
        stats.stddev() <= STDDEV_MAX,
        "PASS: Stddev is",
        "Stddev too high:",
        format!("{:.6}s", stats.stddev()),
    );

    lines.push(if passed { "PASS" } else { "FAIL" }.to_owned());
    (lines, passed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(milliseconds: &[u64], errors: &[&str], per_second: u32) -> (String, bool) {
        let mut stats = Stats::default();
        stats.elapsed = Duration::from_secs(1);
        milliseconds.iter().for_each(|ms| stats.record(Ok(Duration::from_millis(*ms))));
        errors.iter().for_each(|error| stats.record(Err((*error).to_owned())));
        let (lines, passed) = judge(&stats, per_second);
        (lines.join("\n"), passed)
    }

    #[test]
    fn report_names_each_criterion_and_any_miss_fails() {
        let passed = "PASS: Throughput is 3 writes/s\nPASS: Slowest request took 0.030000s\n\
                      PASS: Stddev is 0.010000s\nPASS";
        assert_eq!(report(&[10, 30], &[], 2), (passed.to_owned(), true));
        let failed = "FAIL: too many errors\nFAIL: ERROR(full) -> 2\n\
                      FAIL: Throughput too low: 3 writes/s\n\
                      Slowest request took too long: 0.600000s\nStddev too high: 0.250000s\nFAIL";
        assert_eq!(report(&[100, 600], &["full", "full"], 3), (failed.to_owned(), false));
        assert!(!report(&[10, 30], &["full"], 2).1 && !report(&[10, 30], &[], 3).1);
        assert!(!report(&[501, 501], &[], 2).1 && !report(&[10, 300], &[], 2).1);
    }
}
