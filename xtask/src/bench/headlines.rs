//! The README's table: a few figures of the manual, with labels that need no context.

use anyhow::{Context, Result};

use super::results::{LATEST_VERSION, Medians, shown};

struct Headline {
    figure: &'static str,
    label: &'static str,
    /// Follows each number.
    suffix: &'static str,
    /// The figure of the failed requests, which share the cell.
    failed: Option<&'static str>,
}

const HEADLINES: [Headline; 8] = [
    Headline {
        figure: "apiserver-failover.slowest",
        label: "slowest Kubernetes API write when the leader's process is killed \
                (median round), and failed writes (worst round)",
        suffix: " ms",
        failed: Some("apiserver-failover.failed"),
    },
    Headline {
        figure: "members-1000.rate",
        label: "puts per second, three members, 1,000 clients",
        suffix: "",
        failed: None,
    },
    Headline {
        figure: "get-1000.rate",
        label: "linearizable gets per second, one member, 1,000 clients",
        suffix: "",
        failed: None,
    },
    Headline {
        figure: "put-1000.cpu",
        label: "CPU per 100,000 puts, one member, 1,000 clients",
        suffix: " s",
        failed: None,
    },
    Headline {
        figure: "updates-200.cpu",
        label: "CPU per member and second, three members, 200 Kubernetes updates a second",
        suffix: " ms",
        failed: None,
    },
    Headline {
        figure: "million.resident-restarted",
        label: "resident memory after a restart, including mapped files, \
                with 1,000,000 values of 64 bytes",
        suffix: " MiB",
        failed: None,
    },
    Headline {
        figure: "leader-killed-retry.gap",
        label: "median pause when the leader's process is killed, for a client that retries",
        suffix: " ms",
        failed: None,
    },
    Headline {
        figure: "leader-killed-retry.worst-gap",
        label: "that pause in the worst round",
        suffix: " ms",
        failed: None,
    },
];

/// The table as Markdown. `version` is the reference's. A side without a figure gets an empty cell.
pub fn table(medians: &Medians, version: &str) -> Result<String> {
    let mut text =
        format!("| workload | Go etcd {version} | Go etcd {LATEST_VERSION} | oxetcd |\n");
    text += "|---|--:|--:|--:|\n";
    for Headline { figure, label, suffix, failed } in HEADLINES {
        let mut cells = cells_of(medians, figure, |value| shown(value) + suffix)?;
        if let Some(failed) = failed {
            let counts = cells_of(medians, failed, |count| format!(", {count} failed"))?;
            cells.iter_mut().zip(counts).for_each(|(cell, count)| *cell += &count);
        }
        text += &format!("| {label} | {} |\n", cells.join(" | "));
    }
    Ok(text)
}

fn cells_of(medians: &Medians, figure: &str, show: impl Fn(f64) -> String) -> Result<[String; 3]> {
    let sides = medians.get(figure).with_context(|| format!("no figure {figure}"))?;
    let cell = |value: f64| if value.is_finite() { show(value) } else { String::new() };
    Ok([sides.reference, sides.latest, sides.oxetcd].map(cell))
}
