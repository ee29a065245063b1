//! The README's table: a few figures of the manual, with labels that need no context.

use anyhow::{Context, Result};

use super::results::{LATEST_VERSION, Medians, counts_failures, shown, shown_count};

struct Headline {
    figure: &'static str,
    label: &'static str,
    /// Follows each number.
    suffix: &'static str,
}

const HEADLINES: [Headline; 11] = [
    Headline {
        figure: "leader-stopped.failed",
        label: "failed puts when the leader is stopped with SIGTERM, \
                as in a rolling restart (worst round)",
        suffix: "",
    },
    Headline {
        figure: "leader-killed.failed",
        label: "failed puts when the leader's process is killed (worst round)",
        suffix: "",
    },
    Headline {
        figure: "apiserver-failover.failed",
        label: "failed Kubernetes API writes when the leader's process is killed (worst round)",
        suffix: "",
    },
    Headline {
        figure: "apiserver-failover.slowest",
        label: "slowest Kubernetes API write when the leader's process is killed (median round)",
        suffix: " ms",
    },
    Headline {
        figure: "members-1000.rate",
        label: "puts per second, three members, 1,000 clients",
        suffix: "",
    },
    Headline {
        figure: "get-1000.rate",
        label: "linearizable gets per second, one member, 1,000 clients",
        suffix: "",
    },
    Headline {
        figure: "put-1000.cpu",
        label: "CPU per 100,000 puts, one member, 1,000 clients",
        suffix: " s",
    },
    Headline {
        figure: "updates-200.cpu",
        label: "CPU per member and second, three members, 200 Kubernetes updates a second",
        suffix: " ms",
    },
    Headline {
        figure: "million.resident-restarted",
        label: "resident memory after a restart, including mapped files, \
                with 1,000,000 values of 64 bytes",
        suffix: " MiB",
    },
    Headline {
        figure: "leader-killed-retry.gap",
        label: "median pause when the leader's process is killed, for a client that retries",
        suffix: " ms",
    },
    Headline {
        figure: "leader-killed-retry.worst-gap",
        label: "that pause in the worst round",
        suffix: " ms",
    },
];

/// The table as Markdown. `version` is the reference's. A side without a figure gets an empty cell.
pub fn table(medians: &Medians, version: &str) -> Result<String> {
    let mut text =
        format!("| workload | Go etcd {version} | Go etcd {LATEST_VERSION} | oxetcd |\n");
    text += "|---|--:|--:|--:|\n";
    for Headline { figure, label, suffix } in HEADLINES {
        let sides = medians.get(figure).with_context(|| format!("no figure {figure}"))?;
        let show = if counts_failures(figure) { shown_count } else { shown };
        let cell =
            |value: f64| if value.is_finite() { show(value) + suffix } else { String::new() };
        let cells = [sides.reference, sides.latest, sides.oxetcd].map(cell);
        text += &format!("| {label} | {} |\n", cells.join(" | "));
    }
    Ok(text)
}
