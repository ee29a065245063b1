//! The forms of `revert` that bring back deleted Kubernetes objects.

use bytes::Bytes;
use cli::Flag;
use cli::failure::Failure;
use env::{Clock as _, RealClock};
use kubernetes::Layout;
use kv_cli::range::PREFIX;
use undo::namespace::{self, Point};
use undo::source::backup::{FROM, TO_TIME, is_url};
use undo::times::Span;
use undo::{Cluster, Mode, Plan, Scope, period};

use super::{FROM_ENDPOINTS, TO_REVISION};
use crate::command::reconcile;
use crate::context::Context;
use crate::times;

pub const NAMESPACE: Flag<String> =
    Flag::new("namespace", "bring back this deleted Kubernetes namespace and its objects");
pub const ASSUME_READABLE: Flag<bool> = Flag::new(
    "assume-readable",
    "also write Kubernetes objects whose encryption key no live value uses",
);
pub const DELETED_SINCE: Flag<String> = Flag::new(
    "deleted-since",
    "bring back the Kubernetes objects that were deleted from this time on, in --to-time's forms",
);
pub const DELETED_UNTIL: Flag<String> =
    Flag::new("deleted-until", "with --deleted-since, the end of the period; now by default");

/// Whether the flags select one of these forms.
pub fn is_selected(context: &Context) -> bool {
    context.arguments.changed(NAMESPACE) || context.arguments.changed(DELETED_SINCE)
}

/// What is wrong with the flags of these forms.
pub fn argument_problem(context: &Context) -> Option<&'static str> {
    let arguments = &context.arguments;
    let name = arguments.get(NAMESPACE);
    let has_period = arguments.changed(DELETED_SINCE);
    if arguments.changed(DELETED_UNTIL) && !has_period {
        Some("--deleted-until needs --deleted-since")
    } else if !is_selected(context) {
        let problem = "--assume-readable needs --namespace or --deleted-since";
        arguments.changed(ASSUME_READABLE).then_some(problem)
    } else if arguments.changed(NAMESPACE) && (name.is_empty() || name.contains('/')) {
        Some("--namespace needs the name of a namespace, without a slash")
    } else if context.count() > 1 || arguments.positional.iter().any(Bytes::is_empty) {
        Some(
            "with --namespace or --deleted-since, the only argument is the API server's prefix, such as /registry/",
        )
    } else if has_period && (arguments.changed(TO_REVISION) || arguments.changed(TO_TIME)) {
        Some(
            "--deleted-since finds each object's revision, so leave out --to-revision and --to-time",
        )
    } else if has_period && arguments.get(PREFIX) {
        Some("--deleted-since takes no --prefix; to narrow it, use --namespace")
    } else if has_period && arguments.changed(FROM) && !is_url(arguments) {
        Some(
            "with --deleted-since, --from needs the URL of a continuous backup, since a snapshot has no times",
        )
    } else {
        let problem = "--namespace and --deleted-since need --from instead of --from-endpoints";
        arguments.changed(FROM_ENDPOINTS).then_some(problem)
    }
}

/// Runs the command. `revision` is the one that the user chose, or 0.
pub async fn run(context: &Context, cluster: Cluster<'_>, revision: i64) -> Result<(), Failure> {
    let arguments = &context.arguments;
    let layout = arguments.positional.first().map(|prefix| Layout::of_api_server(prefix));
    let scope = Scope {
        cluster,
        arguments,
        layout: layout.unwrap_or_default(),
        namespace: arguments.changed(NAMESPACE).then(|| arguments.get(NAMESPACE)),
        assumes_readable: arguments.get(ASSUME_READABLE),
        mode: reconcile::mode(context),
    };

    let plan = match arguments.changed(DELETED_SINCE) {
        true => Box::pin(plan_period(context, &scope)).await?,
        false => Box::pin(plan_namespace(context, &scope, revision)).await?,
    };
    reconcile::run(context, "revert", &scope.cluster, plan, false).await
}

async fn plan_period(context: &Context, scope: &Scope<'_>) -> Result<Plan, Failure> {
    let span = Span::parse(&context.arguments, DELETED_SINCE, DELETED_UNTIL)?;
    // A wrong time zone would otherwise find nothing, and succeed.
    if span.since_ms > Some(RealClock::new().wall().unix_millis()) {
        return Err(Failure::arguments("--deleted-since is in the future"));
    }

    let mut times = None;
    if !context.arguments.changed(FROM) {
        times = Some(Box::pin(times::fetch(context, &scope.cluster.client, &span.ends())).await);
    }
    let mut plan = Box::pin(period::plan(scope, span, times.as_ref())).await?;
    // A duration names a later period in the next run.
    let ends = Vec::from_iter(span.ends().into_iter().map(display::utc_time));
    plan.summary += &format!("The period is from {}.\n", ends.join(" to "));
    Ok(plan)
}

async fn plan_namespace(
    context: &Context,
    scope: &Scope<'_>,
    revision: i64,
) -> Result<Plan, Failure> {
    let arguments = &context.arguments;
    let times;
    let point = if revision != 0 || arguments.changed(TO_TIME) {
        Point::Chosen(revision)
    } else if arguments.changed(FROM) {
        Point::InBackup
    } else {
        times = Box::pin(times::fetch(context, &scope.cluster.client, &[])).await;
        Point::BeforeDeletion(&times)
    };

    let mut plan = Box::pin(namespace::plan(scope, point)).await?;
    if arguments.changed(TO_TIME) && scope.mode == Mode::DryRun {
        let revision = plan.revisions.desired;
        plan.summary += &format!("For exactly this point, use --to-revision={revision}.\n");
    }
    Ok(plan)
}
