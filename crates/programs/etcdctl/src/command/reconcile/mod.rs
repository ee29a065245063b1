//! Makes the keys of a range equal to those of another source, for `revert`, `import` and `diff`.
//!
//! `source` and `backup` read the desired and the current keys, `diff` merges them into changes,
//! and `plan` collects those. `writer` then writes them in batches, by default the deletions last.
//! Memory holds one page of each side and one batch.
//!
//! No state is kept. A key that already has its desired value and lease is not a change, so a
//! second run continues where an interrupted one stopped.

pub mod backup;
pub mod diff;
mod plan;
pub mod report;
pub mod source;
pub mod writer;

use cli::failure::{ERROR, Failure};
use cli::{Flag, errln};
use client::{Client, EtcdError};
use proto::error::QUOTA_EXCEEDED;

use super::batch::BATCH_BYTES;
use crate::context::Context;
use diff::{Change, Diff};
use plan::Plan;
use report::{Report, Revisions};
use writer::Writer;

pub const YES: Flag<bool> = Flag::new("yes", "write the changes instead of only listing them");
pub const MAX_DELETES: Flag<u64> =
    Flag::new("max-deletes", "write nothing if more keys than this would be deleted");
pub const DELETE_FIRST: Flag<bool> =
    Flag::new("delete-first", "delete before any put, to make room in a full quota");

/// The most changes in a batch: the default of the server's `--max-txn-ops`.
pub const BATCH_CHANGES_MAX: usize = 128;

/// Lists the changes, and with `--yes` writes them. `command` is the name in messages.
/// `suspects_slip` means that the caller has warned of one, so a deletion needs `--max-deletes`.
///
/// # Errors
/// If the deletions exceed `--max-deletes`, a request fails, or a key is skipped for another reason
/// than its lease.
pub async fn run(
    context: &Context,
    command: &'static str,
    client: &Client,
    mut diff: Diff<'_>,
    suspects_slip: bool,
) -> Result<(), Failure> {
    let is_dry_run = !context.arguments.get(YES);
    let is_json = context.is_json()?;
    let revisions =
        Revisions { current: diff.current.revision(), desired: diff.desired.revision() };
    let writer = Writer::new(context, client, is_dry_run);

    if is_dry_run {
        let mut report = Report::start(command, revisions, is_dry_run, is_json)?;
        let outcome = write(async || diff.next_change().await, writer, &mut report).await;
        let delete_count = report.deleted();
        report.finish(outcome, None)?;
        return check_deletions(context, command, delete_count);
    }

    let deletes_first = context.arguments.get(DELETE_FIRST);
    let mut plan = Box::pin(Plan::collect(diff, deletes_first)).await?;
    check_deletions(context, command, plan.delete_count)?;
    // No one reads a warning in a script.
    if suspects_slip && plan.delete_count > 0 && !context.arguments.changed(MAX_DELETES) {
        let count = plan.delete_count;
        let problem = format!("to delete keys despite the warning, add --max-deletes={count}");
        return Err(Failure::new(ERROR, format!("{problem}; nothing was written")));
    }
    if plan.put_count + plan.delete_count > 0 {
        // After an interruption, a second run can no longer know this revision.
        errln!("To undo this {command}, use revert with --to-revision={}.", revisions.current);
    }

    let mut report = Report::start(command, revisions, is_dry_run, is_json)?;
    let outcome = write(async || plan.next_change(), writer, &mut report).await;
    let could_delete = !deletes_first && plan.delete_count > 0;
    let advice = outcome.as_ref().err().map(|failure| advice(failure, command, could_delete));
    report.finish(outcome, advice)
}

/// How to continue after `failure`. `could_delete` is true if deletions were still to come.
fn advice(failure: &Failure, command: &str, could_delete: bool) -> String {
    if !failure.cause().is_some_and(lacks_space) {
        return "Run the command again to continue it.".to_owned();
    }
    let next = if could_delete {
        "A quota is full. To make room with the deletions, run the command again with --delete-first."
    } else {
        "A quota is full. Make room or raise it, and then run the command again."
    };
    let mut advice = format!("{next}\nDeleted keys free their bytes only after a compaction.");
    if command == "revert" {
        advice += " That discards old revisions, so save a snapshot first, and continue with \
                   --from=SNAPSHOT.";
    }
    advice
}

/// Whether the database's quota, or a prefix's limit on keys or bytes, refused a write.
fn lacks_space(error: &client::Error) -> bool {
    let client::Error::Status(status) = error else { return false };
    error.known() == Some(EtcdError::NoSpace)
        || (status.message().starts_with(QUOTA_EXCEEDED) && !error.is_rate_limited())
}

fn check_deletions(context: &Context, command: &str, delete_count: u64) -> Result<(), Failure> {
    let max = context.arguments.get(MAX_DELETES);
    if !context.arguments.changed(MAX_DELETES) || delete_count <= max {
        return Ok(());
    }
    let count = display::count(delete_count);
    let problem =
        format!("the {command} would delete more keys ({count}) than --max-deletes={max}");
    Err(Failure::new(ERROR, format!("{problem}; nothing was written")))
}

/// Passes all changes to the writer in batches, and reports each batch.
async fn write(
    mut next_change: impl AsyncFnMut() -> Result<Option<Change>, Failure>,
    mut writer: Writer<'_>,
    report: &mut Report,
) -> Result<(), Failure> {
    loop {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < BATCH_CHANGES_MAX && bytes < BATCH_BYTES {
            let Some(change) = next_change().await? else { break };
            bytes += change.key.len() + change.value.len();
            batch.push(change);
        }
        if batch.is_empty() {
            return Ok(());
        }

        let written = writer.write(&mut batch).await;
        // A part of the batch may have been written before a failure.
        batch.sort_by(|one, other| one.key.cmp(&other.key));
        report.changes(&batch)?;
        written?;
    }
}
