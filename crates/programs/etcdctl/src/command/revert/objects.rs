//! The forms of `revert` that bring back deleted Kubernetes objects.

use bytes::Bytes;
use cli::Flag;
use cli::failure::Failure;
use kubernetes::Layout;
use undo::namespace::{self, Point};
use undo::source::backup::{FROM, TO_TIME};
use undo::{Cluster, Mode, Plan, Scope};

use super::FROM_ENDPOINTS;
use crate::command::reconcile;
use crate::context::Context;
use crate::times;

pub const NAMESPACE: Flag<String> =
    Flag::new("namespace", "bring back this deleted Kubernetes namespace and its objects");
pub const ASSUME_READABLE: Flag<bool> = Flag::new(
    "assume-readable",
    "also write Kubernetes objects whose encryption key no live value uses",
);

/// Whether the flags select one of these forms.
pub fn is_selected(context: &Context) -> bool {
    context.arguments.changed(NAMESPACE)
}

/// What is wrong with the flags of these forms.
pub fn argument_problem(context: &Context) -> Option<&'static str> {
    let arguments = &context.arguments;
    let name = arguments.get(NAMESPACE);
    if !is_selected(context) {
        arguments.changed(ASSUME_READABLE).then_some("--assume-readable needs --namespace")
    } else if arguments.changed(NAMESPACE) && (name.is_empty() || name.contains('/')) {
        Some("--namespace needs the name of a namespace, without a slash")
    } else if context.count() > 1 || arguments.positional.iter().any(Bytes::is_empty) {
        Some("with --namespace, the only argument is the API server's prefix, such as /registry/")
    } else {
        let problem = "--namespace needs --from instead of --from-endpoints";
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

    let plan = Box::pin(plan_namespace(context, &scope, revision)).await?;
    reconcile::run(context, "revert", &scope.cluster, plan, false).await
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
