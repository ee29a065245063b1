//! `check perf` and `check datascale`: write keys under an unused prefix, measure the cluster, and
//! delete the keys again. The workloads and the limits for passing are Go's.

mod datascale;
mod memory;
mod perf;
mod stats;
mod workload;

use bytes::Bytes;
use cli::failure::{BAD_FEATURE, Failure};
use cli::{Flag, Spec, flags, write_out};
use std::fmt::Display;
use std::sync::Arc;

use crate::context::Context;

const LOAD: Flag<String> =
    Flag::new("load", "workload: s (small), m (medium), l (large) or xl (xLarge)")
        .default("s")
        .choices(&LOADS);
const PREFIX: Flag<Bytes> = Flag::new("prefix", "unused prefix for the check's keys");
const AUTO_COMPACT: Flag<bool> =
    Flag::new("auto-compact", "compact the whole history after the check");
const AUTO_DEFRAG: Flag<bool> =
    Flag::new("auto-defrag", "defragment the endpoints after the check");

/// The values of `--load`: the long names of the four sizes, then their short names.
const LOADS: [&str; 8] = ["small", "medium", "large", "xLarge", "s", "m", "l", "xl"];

/// The number of concurrent clients, by size.
const CLIENTS: [usize; 4] = [50, 200, 500, 1000];

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    let flags = |prefix| flags![LOAD, PREFIX.default(prefix), AUTO_COMPACT, AUTO_DEFRAG];
    Spec {
        name: "check",
        summary: "Checks a cluster's performance or memory use",
        commands: vec![
            Spec {
                name: "datascale",
                arguments: "[options]",
                summary: "Measures the memory that the first endpoint needs for a set of keys",
                flags: flags("/etcdctl-check-datascale/"),
                ..Spec::default()
            },
            Spec {
                name: "perf",
                arguments: "[options]",
                summary: "Checks the throughput and latency of writes for 60 seconds",
                flags: flags("/etcdctl-check-perf/"),
                ..Spec::default()
            },
        ],
        ..Spec::default()
    }
}

/// Runs the subcommand `which`.
///
/// # Errors
/// If the arguments are invalid, the prefix has keys, or the check fails.
pub async fn run(context: &Arc<Context>, which: &str) -> Result<(), Failure> {
    let load = context.arguments.get(LOAD);
    let Some(position) = LOADS.iter().position(|name| *name == load) else {
        return Err(Failure::new(BAD_FEATURE, format_args!("unknown load option {load}")));
    };
    let size = position % CLIENTS.len();

    // The larger workloads would saturate the program's single thread and measure that instead.
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let check = match which {
        "perf" => runtime.spawn(perf::run(context.clone(), size)),
        "datascale" => runtime.spawn(datascale::run(context.clone(), size)),
        other => unreachable!("{other:?} is declared and not dispatched"),
    };

    let outcome = check.await;
    // Dropping a runtime blocks, which tokio forbids in async code.
    runtime.shutdown_background();
    outcome?
}

fn print_line(line: impl Display) -> Result<(), Failure> {
    write_out(format!("{line}\n").as_bytes())
}
