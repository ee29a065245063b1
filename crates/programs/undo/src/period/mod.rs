//! Plans the return of the Kubernetes objects that were deleted in a period, as by a prune.
//!
//! `search` finds them in the history, and `owners` decides which dependents return.
//!
//! Invariant: there is no plan unless every deletion is known to be in the period or outside it.

mod owners;
mod search;

use cli::failure::{ERROR, Failure};
use display::count;
use kv_cli::changes::CASCADE_MS;

use crate::source::replay::Replay;
use crate::times::{BACKUP_LIMITS, Span, Times};
use crate::{Plan, Revisions, Scope};
use owners::Owners;
use search::Search;

/// Plans the creation of the scope's objects that were deleted in `span`, and are still missing.
/// `times` are the members'; without them, the backup is read.
///
/// # Errors
/// If the history cannot be read, or does not show all deletions of the period with their times.
pub async fn plan(scope: &Scope<'_>, span: Span, times: Option<&Times>) -> Result<Plan, Failure> {
    let newest = scope.cluster.revision(scope.layout.prefix()).await?;
    let mut search = Box::pin(search(scope, span, times, newest)).await?;
    let namespaces = scope.range_in(&scope.layout.resource_prefix("", "namespaces"));
    let key = display::name(&namespaces.key);
    if search.found.objects.is_empty() && scope.cluster.read(namespaces).peek().await?.is_none() {
        let problem = format!("no deletion was found, and {key} does not exist");
        return Err(Failure::new(ERROR, format!("{problem}; check the prefix and --namespace")));
    }

    let owners = Box::pin(Owners::find(scope, &search)).await?;
    let routine = search.routine + owners.leave_out(&mut search.found);
    let mut objects = Box::pin(search.found.check(scope)).await?;
    // A skipped owner can be a namespace's, whose objects in turn own others.
    while owners.skip_orphans(&mut objects) {
        objects.check_parents()?;
    }

    let revisions = Revisions { current: newest, desired: 0 };
    let mut plan = objects.plan(revisions, "Missing objects that were deleted in the period")?;
    plan.summary += &search.notes;
    if routine > 0 {
        plan.summary += &format!("Routine deletions ({}) are left out.\n", count(routine));
    }
    Ok(plan)
}

async fn search<'a>(
    scope: &'a Scope<'a>,
    span: Span,
    times: Option<&Times>,
    newest: i64,
) -> Result<Search<'a>, Failure> {
    let unknown = |problem: &str| {
        let cause = times.map_or_else(|| BACKUP_LIMITS.to_owned(), Times::why_unknown);
        Failure::new(ERROR, format!("{problem}: {cause}"))
    };
    if times.is_some_and(Times::is_empty) {
        return Err(unknown("cannot select deletions by time"));
    }

    let end = |times: &Times| times.revision_after(span.until_ms? + CASCADE_MS);
    let mut replay = Replay {
        key: scope.layout.prefix(),
        is_prefix: true,
        span,
        finds_deletions: true,
        last: times.map_or(i64::MAX, |times| end(times).unwrap_or(newest).min(newest)),
        ..Replay::default()
    };
    let mut search = Search::new(scope, span);
    let mut result = Ok(());
    let mut each = |event: &_, at| {
        if result.is_ok() {
            result = search.add(event, at);
        }
    };
    replay.run(scope, times, &mut each).await?;
    result?;

    if replay.is_cut || search.lacks_value {
        let advice = match times {
            Some(_) => "to read a continuous backup, add --from=URL",
            None => "`etcdutl snapshot list` shows the backup's timelines and ranges",
        };
        let problem = "the period may begin before the history, which is compacted";
        return Err(Failure::new(ERROR, format!("{problem}; {advice}")));
    }
    if search.undecided > 0 {
        let deletions = count(search.undecided);
        return Err(unknown(&format!("deletions ({deletions}) may or may not be in the period")));
    }
    Ok(search)
}
