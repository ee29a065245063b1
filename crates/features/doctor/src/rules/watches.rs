//! Watchers that get their events late.

use display::count;

use crate::{Facts, Finding, Severity};

/// The alert `EtcdWatchLagging` has the same limit.
const LAG_REVISIONS_MAX: u64 = 10_000;

pub fn watch_lagging(facts: &Facts) -> Finding {
    let evidence = facts.evidence(|observation| {
        let lag = observation.check.watch_lag_revisions;
        (lag > LAG_REVISIONS_MAX).then(|| format!("a watcher lags by {} revisions", count(lag)))
    });
    Finding {
        name: "watch-lagging",
        severity: Severity::Warning,
        summary: "A watcher lags, so its client has stale data.".to_owned(),
        evidence,
        advice: "A watcher that has just started at an old revision usually catches up. If many \
                 bytes are queued for it, its client reads too slowly. Otherwise check the \
                 member's disk and CPU, or lower the write rate.",
        command: facts.etcdctl("top --cluster"),
        last_resort: None,
    }
}
