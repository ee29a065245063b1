//! `revert`: gives keys the values that they had at an earlier revision.
//!
//! `source` reads the old and the current keys in pages, `diff` merges them into changes, and
//! `writer` writes those in batches. Memory holds one page of each side and one batch.
//!
//! The command keeps no state of its own. A key that already has its old value and lease is not a
//! change, so a second run continues where an interrupted one stopped.

mod diff;
mod report;
mod source;
mod writer;

use cli::failure::{ERROR, Failure};
use cli::{Flag, Spec, flags};
use proto::etcdserverpb::RangeRequest;

use super::range::{PREFIX, key_range};
use crate::context::Context;
use diff::Diff;
use report::Report;
use source::Source;
use writer::Writer;

const TO_REVISION: Flag<i64> = Flag::new("to-revision", "the revision whose values the keys get");
const YES: Flag<bool> = Flag::new("yes", "write the changes instead of only listing them");
const DELETED_ONLY: Flag<bool> =
    Flag::new("deleted-only", "only create missing keys; leave existing keys as they are");
const FROM_ENDPOINTS: Flag<Vec<String>> =
    Flag::new("from-endpoints", "read the old values from these members, such as a restored one");

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "revert",
        arguments: "[options] <key>",
        summary: "Gives keys the values that they had at an earlier revision",
        details: "\
Gives keys the values and leases that they had at --to-revision: creates the keys that were deleted
since, updates those that were changed, and deletes those that were created. Without --yes it only
lists the changes. `history --prefix` shows which revision to choose.

A key is skipped if another client writes it while the command runs, or if its old lease no longer
exists. The command is not atomic; after an interruption, run it again.

If the revision is compacted, restore a backup to a separate member and give --from-endpoints.
--to-revision then defaults to that member's newest revision.",
        flags: flags![PREFIX, TO_REVISION, YES, DELETED_ONLY, FROM_ENDPOINTS],
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments are invalid, the revision cannot be read, a request fails, or a key is skipped
/// for another reason than its lease.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let arguments = &context.arguments;
    let range = old_range(context)?;
    let (is_json, is_dry_run) = (context.is_json()?, !arguments.get(YES));
    let dialer = context.dialer(context.globals.endpoints.clone())?;
    let client = context.connect(dialer.clone()).await?;
    let from_endpoints = arguments.get(FROM_ENDPOINTS);
    let mut old = match from_endpoints.is_empty() {
        true => Source::new(context, client.clone(), range.clone()),
        false => Source::restored(context, dialer, from_endpoints, range.clone()).await?,
    };
    if old.peek().await?.is_none() && !arguments.changed(TO_REVISION) {
        // A member that was started on an empty directory would have every key deleted.
        let message = "--from-endpoints has none of the keys; check that it is the restored member";
        return Err(Failure::new(ERROR, message));
    }
    let deleted_only = arguments.get(DELETED_ONLY);
    let range = RangeRequest { revision: 0, keys_only: deleted_only, ..range };
    let mut current = Source::new(context, client.clone(), range);
    current.peek().await?;

    let mut report = Report::start(old.revision(), current.revision(), is_dry_run, is_json)?;
    let diff = Diff { old, current, deleted_only };
    let outcome = revert(diff, Writer::new(context, &client, is_dry_run), &mut report).await;
    report.finish(outcome)
}

/// Checks the arguments, and returns the request for the old keys.
fn old_range(context: &Context) -> Result<RangeRequest, Failure> {
    let arguments = &context.arguments;
    let (revision, from_endpoints) = (arguments.get(TO_REVISION), arguments.get(FROM_ENDPOINTS));
    let problem = if context.count() != 1 {
        "revert command needs one argument as key"
    } else if context.positional(0).is_empty() && !arguments.get(PREFIX) {
        "the key is empty; add --prefix to revert all keys"
    } else if arguments.changed(FROM_ENDPOINTS)
        && (from_endpoints.is_empty() || from_endpoints.contains(&String::new()))
    {
        "--from-endpoints has an empty endpoint"
    } else if arguments.changed(TO_REVISION) && revision < 1 {
        "--to-revision must be at least 1"
    } else if revision == 0 && from_endpoints.is_empty() {
        "revert command needs --to-revision; `etcdctl history` lists the revisions"
    } else {
        let (key, range_end) = key_range(arguments)?;
        return Ok(RangeRequest { key, range_end, revision, ..RangeRequest::default() });
    };
    Err(Failure::arguments(problem))
}

async fn revert(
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
