//! Makes the keys of a range equal to those of another source, for `revert`, `import` and `diff`.
//!
//! `source` and `backup` read the desired and the current keys, `diff` merges them into changes, and
//! `writer` writes those in batches. Memory holds one page of each side and one batch.
//!
//! No state is kept. A key that already has its desired value and lease is not a change, so a second
//! run continues where an interrupted one stopped.

pub mod backup;
pub mod diff;
pub mod report;
pub mod source;
mod writer;

use cli::Flag;
use cli::failure::Failure;
use client::Client;

use crate::context::Context;
use diff::Diff;
use report::Report;
use writer::Writer;

pub const YES: Flag<bool> = Flag::new("yes", "write the changes instead of only listing them");

/// Lists the changes, and with `--yes` writes them. `command` is the name in messages.
///
/// # Errors
/// If a request fails, or a key is skipped for another reason than its lease.
pub async fn run(
    context: &Context,
    command: &'static str,
    client: &Client,
    diff: Diff<'_>,
) -> Result<(), Failure> {
    let is_dry_run = !context.arguments.get(YES);
    let mut report = Report::start(command, &diff, is_dry_run, context.is_json()?)?;
    let outcome = write(diff, Writer::new(context, client, is_dry_run), &mut report).await;
    report.finish(outcome)
}

async fn write(
    mut diff: Diff<'_>,
    mut writer: Writer<'_>,
    report: &mut Report,
) -> Result<(), Failure> {
    loop {
        let mut batch = diff.next_batch().await?;
        if batch.is_empty() {
            return Ok(());
        }
        let written = writer.write(&mut batch).await;
        // A part of the batch may have been written before a failure.
        report.changes(&batch)?;
        written?;
    }
}
