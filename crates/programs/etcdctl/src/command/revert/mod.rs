//! `revert`: gives keys the values that they had at an earlier revision.

mod objects;

use cli::failure::{BAD_CONNECTION, ERROR, Failure};
use cli::{Flag, Spec, errln, flags};
use kv_cli::range::{PREFIX, key_range};
use proto::etcdserverpb::RangeRequest;
use undo::source::backup::{Backup, FROM, TO_TIME, check_source_flags, url_flags};
use undo::source::{Desired, Source, restored_failure};
use undo::{Actions, Cluster, Diff, Leased};

use super::reconcile::{self, DELETE_FIRST, MAX_DELETES, YES};
use crate::context::{Context, Dialer};
use objects::{ASSUME_READABLE, DELETED_SINCE, DELETED_UNTIL, NAMESPACE};

const TO_REVISION: Flag<i64> = Flag::new("to-revision", "the revision whose values the keys get");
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
exists. The exit code is then 1, unless the key is missing and ended with its lease. A key that has
a lease, such as a held lock, is never deleted or moved to another lease. The command is not atomic;
after an interruption, run it again. It deletes last, and deletes nothing if a put is refused. If
the keys to delete fill a quota, add --delete-first.

If the revision is compacted, give a backup with --from, or a restored member with --from-endpoints.
--to-revision then defaults to the newest revision there.

--namespace brings back a deleted Kubernetes namespace, as it was before it was marked for deletion
or at the given revision or time. It only creates missing objects, in an order that is safe while
controllers run. The key is optional: it is the API server's --etcd-prefix, /registry/ by default.

--deleted-since does the same for the Kubernetes objects that were deleted in a period, as by a prune
or with their definition. Each returns as it was before its own deletion. Routine deletions are left
out, and --namespace narrows the selection.",
        examples: &[
            "etcdctl revert /app/ --prefix --to-revision=3",
            "etcdctl revert /app/ --prefix --to-revision=3 --max-deletes=10 --yes",
            "etcdctl revert /app/ --prefix --deleted-only --from=backup.db --yes",
            "etcdctl revert --namespace=shop",
            "etcdctl revert --deleted-since=5m",
        ],
        flags: [
            flags![PREFIX, TO_REVISION, YES, MAX_DELETES, DELETE_FIRST, DELETED_ONLY],
            flags![NAMESPACE, DELETED_SINCE, DELETED_UNTIL, ASSUME_READABLE, FROM, FROM_ENDPOINTS],
            url_flags(),
        ]
        .concat(),
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments are invalid, the revision cannot be read, a request fails, or a key that
/// should be back is not.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let arguments = &context.arguments;
    let mut range = old_range(context)?;
    // An unsupported format must fail before any request.
    context.is_json()?;
    let dialer = context.dialer_for_batches()?;
    let cluster = context.cluster(context.connect(dialer.clone()).await?);

    let is_live_time = arguments.changed(TO_TIME) && !arguments.changed(FROM);
    if is_live_time {
        range.revision = crate::times::revision_at(context, &cluster.client, TO_TIME).await?;
    }
    if objects::is_selected(context) {
        return Box::pin(objects::run(context, cluster, range.revision)).await;
    }

    let from_endpoints = arguments.get(FROM_ENDPOINTS);
    let mut old = if arguments.changed(FROM) {
        Desired::Backup(Backup::open(arguments, range.revision).await?.into())
    } else if from_endpoints.is_empty() {
        Desired::Cluster(cluster.read(range.clone()).into())
    } else {
        let restored = restored_cluster(context, dialer, from_endpoints).await?;
        Desired::Cluster(Source::restored(restored, range.clone()).into())
    };
    let had_keys = old.peek().await?.is_some();

    let deleted_only = arguments.get(DELETED_ONLY);
    let range = RangeRequest { revision: 0, keys_only: deleted_only, ..range };
    let mut current = cluster.read(range);

    let is_unknown = current.peek().await?.is_none() && !had_keys && !arguments.get(PREFIX);
    if is_unknown && (old.has_longer_key().await || current.has_longer_key().await) {
        errln!("No key has exactly this name. Add --prefix for the keys that start with it.");
    }

    if !had_keys && !arguments.changed(TO_REVISION) && !is_live_time {
        // A wrong backup, or a member on an empty directory, would have every key deleted.
        let message = match arguments.changed(FROM) {
            true => format!("--from has none of the keys at revision {}", old.revision()),
            false => {
                "--from-endpoints has none of the keys; check that it is the restored member".into()
            }
        };
        return Err(Failure::new(ERROR, message));
    }

    if arguments.get(PREFIX) && !deleted_only && current.peek().await?.is_some() {
        if !had_keys {
            let revision = old.revision();
            errln!(
                "Warning: revision {revision} has none of the keys, so revert removes them all."
            );
        }
        if context.positional(0).is_empty() {
            errln!("Warning: the prefix is empty, so revert applies to all keys of the cluster.");
        }
    }
    if arguments.changed(TO_TIME) && !arguments.get(YES) {
        // A duration names a later point in the next run.
        errln!("For exactly this point, replace --to-time with --to-revision={}.", old.revision());
    }

    let actions = if deleted_only { Actions::Create } else { Actions::All };
    let diff = Diff { desired: old, current, actions, leased: Leased::NeverTaken };
    let plan = Box::pin(diff.plan(reconcile::mode(context))).await?;
    reconcile::run(context, "revert", &cluster, plan, false).await
}

/// The members of `--from-endpoints`, with the user and the certificates of `dialer`.
async fn restored_cluster(
    context: &Context,
    mut dialer: Dialer,
    endpoints: Vec<String>,
) -> Result<Cluster<'_>, Failure> {
    dialer.config.endpoints.clone_from(&endpoints);
    match dialer.client().await {
        Ok(client) => Ok(context.cluster(client.into())),
        Err(error) => Err(restored_failure(context, BAD_CONNECTION, &endpoints, &error)),
    }
}

/// Checks the arguments, and returns the request for the old keys.
fn old_range(context: &Context) -> Result<RangeRequest, Failure> {
    let arguments = &context.arguments;
    let revision = arguments.get(TO_REVISION);
    let from_endpoints = arguments.get(FROM_ENDPOINTS);
    check_source_flags(arguments)?;
    let has_backup = arguments.changed(FROM);
    let is_of_objects = objects::is_selected(context);

    let problem = if let Some(problem) = objects::argument_problem(context) {
        problem
    } else if !is_of_objects && context.count() != 1 {
        "revert command needs one argument as key"
    } else if !is_of_objects && context.positional(0).is_empty() && !arguments.get(PREFIX) {
        "the key is empty; add --prefix to revert all keys"
    } else if arguments.changed(FROM_ENDPOINTS)
        && (from_endpoints.is_empty() || from_endpoints.contains(&String::new()))
    {
        "--from-endpoints has an empty endpoint"
    } else if has_backup && !from_endpoints.is_empty() {
        "set only one of --from and --from-endpoints"
    } else if arguments.changed(TO_TIME) && arguments.changed(TO_REVISION) {
        "set only one of --to-revision and --to-time"
    } else if arguments.changed(TO_REVISION) && revision < 1 {
        "--to-revision must be at least 1"
    } else if is_of_objects {
        return Ok(RangeRequest { revision, ..RangeRequest::default() });
    } else if arguments.changed(TO_TIME) && !from_endpoints.is_empty() {
        "--from-endpoints needs --to-revision instead of --to-time"
    } else if revision == 0
        && from_endpoints.is_empty()
        && !has_backup
        && !arguments.changed(TO_TIME)
    {
        "revert command needs --to-revision or --to-time; `etcdctl history` lists the changes"
    } else {
        let (key, range_end) = key_range(arguments)?;
        return Ok(RangeRequest { key, range_end, revision, ..RangeRequest::default() });
    };
    Err(Failure::arguments(problem))
}
