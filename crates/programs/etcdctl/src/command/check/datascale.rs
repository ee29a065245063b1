//! `check datascale`: writes a set of keys, and reports how much the first endpoint's resident
//! memory grew.

use cli::failure::{ERROR, Failure};
use std::sync::Arc;

use super::memory::{METRIC, resident_bytes};
use super::workload::{Amount, Plan, Workload};
use super::{CLIENTS, print_line};
use crate::context::Context;

/// The number of keys, by size.
const KEYS: [u64; 4] = [10_000, 100_000, 1_000_000, 3_000_000];
const KEY_BYTES: usize = 512;
const VALUE_BYTES: usize = 512;

/// Runs the check. The keys are deleted after a failure or a signal too.
///
/// # Errors
/// If the check cannot run or is interrupted, or a put fails.
pub async fn run(context: Arc<Context>, size: usize) -> Result<(), Failure> {
    let keys = KEYS[size];
    let clients = CLIENTS[size];
    let workload = Workload::prepare(context.clone(), clients, "").await?;

    let before = measure(&context, "before").await?;
    print_line(format!(
        "Start data scale check for work load [{keys} key-value pairs, {} bytes per key-value, \
         {clients} concurrent clients].",
        KEY_BYTES + VALUE_BYTES
    ))?;

    let plan = Plan { key_bytes: KEY_BYTES, value_bytes: VALUE_BYTES, amount: Amount::Puts(keys) };
    let (stats, signal) = workload.run(plan).await?;
    let after = match signal {
        Some(code) => Err(Failure::silent(code)),
        None => measure(&context, "after").await,
    };

    // The keys are deleted before a signal or a failed measurement ends the command.
    let revision = workload.delete_keys().await?;
    let after = after?;
    workload.auto_compact(revision).await?;
    workload.auto_defrag().await?;

    let errors = stats.error_lines();
    if !errors.is_empty() {
        print_line(errors.join("\n"))?;
        return Err(Failure::silent(ERROR));
    }
    let used = (after - before) / f64::from(1 << 20);
    print_line(format!("PASS: Approximate system memory used : {used:.2} MB."))
}

/// The first endpoint's resident memory in bytes. `when` is "before" or "after".
async fn measure(context: &Context, when: &str) -> Result<f64, Failure> {
    resident_bytes(&context.globals).await.or_else(|cause| {
        print_line(format!("{cause}\nFAIL: Could not read {METRIC} {when} the put operations."))?;
        Err(Failure::silent(ERROR))
    })
}
