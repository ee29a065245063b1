//! Lists or writes a plan of `revert` or `import`, with the flags that both commands have.

mod report;

use cli::failure::{ERROR, Failure};
use cli::{Flag, errln, write_out};
use client::EtcdError;
use proto::error::QUOTA_EXCEEDED;
use undo::{Cluster, Mode, Plan};

use crate::context::Context;
use report::Report;

pub const YES: Flag<bool> = Flag::new("yes", "write the changes instead of only listing them");
pub const MAX_DELETES: Flag<u64> =
    Flag::new("max-deletes", "write nothing if more keys than this would be deleted");
pub const DELETE_FIRST: Flag<bool> =
    Flag::new("delete-first", "delete before any put, to make room in a full quota");

/// The mode that the flags select.
pub fn mode(context: &Context) -> Mode {
    match (context.arguments.get(YES), context.arguments.get(DELETE_FIRST)) {
        (false, _) => Mode::DryRun,
        (true, false) => Mode::Write,
        (true, true) => Mode::DeleteFirst,
    }
}

/// Lists the changes, and with `--yes` writes them. `command` is the name in messages.
/// `suspects_slip` means that the caller has warned of one, so a deletion needs `--max-deletes`.
///
/// # Errors
/// If the deletions exceed `--max-deletes`, a request fails, or a key is skipped that should not be.
pub async fn run(
    context: &Context,
    command: &'static str,
    cluster: &Cluster<'_>,
    mut plan: Plan,
    suspects_slip: bool,
) -> Result<(), Failure> {
    let mode = mode(context);
    let is_dry_run = mode == Mode::DryRun;
    let is_json = context.is_json()?;
    if !is_dry_run {
        check_deletions(context, command, plan.delete_count)?;
        // No one reads a warning in a script.
        if suspects_slip && plan.delete_count > 0 && !context.arguments.changed(MAX_DELETES) {
            let count = plan.delete_count;
            let problem = format!("to delete keys despite the warning, add --max-deletes={count}");
            return Err(Failure::new(ERROR, format!("{problem}; nothing was written")));
        }
        // After an interruption, a second run can no longer know this revision.
        if plan.is_of_range() && plan.put_count + plan.delete_count > 0 {
            let revision = plan.revisions.current;
            errln!("To undo this {command}, use revert with --to-revision={revision}.");
        }
    }

    let mut report = Report::start(command, plan.revisions, is_dry_run, is_json)?;
    let mut listener = |changes: &[undo::Change]| report.changes(changes);
    let outcome = Box::pin(undo::execute(cluster, &mut plan, &mut listener)).await;
    // The notes also apply to what an incomplete run has written.
    let outcome = outcome.and(print_summary(&plan.summary, is_json));

    let could_delete = mode == Mode::Write && plan.delete_count > 0;
    let failure = outcome.as_ref().err().filter(|_| !is_dry_run);
    let advice = failure.map(|failure| advice(failure, command, could_delete));
    report.finish(outcome, advice)?;
    check_deletions(context, command, plan.delete_count)
}

fn print_summary(summary: &str, is_json: bool) -> Result<(), Failure> {
    if !is_json {
        return write_out(summary.as_bytes());
    }
    if !summary.is_empty() {
        errln!("{}", summary.trim());
    }
    Ok(())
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
