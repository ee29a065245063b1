//! `revert --namespace`: brings back a deleted Kubernetes namespace while its controllers run.
//!
//! `deletion` finds the revision, `old` reads the objects there, `live` decides about each, `plan`
//! collects them, and `writer` creates them. No state is kept: an object that exists with its old
//! UID is done, so a second run continues an interrupted one.
//!
//! Invariants: no existing key is changed; nothing is written into a terminating namespace, nor
//! into a new one of the same name unless the user chose the revision.

mod changes;
mod deletion;
mod live;
mod old;
mod plan;
mod scope;
mod writer;

use cli::failure::Failure;
use cli::{errln, write_out};
use client::Client;
use kubernetes::{Marks, Metadata};
use proto::mvccpb::KeyValue;
use std::sync::Arc;

use super::reconcile::YES;
use super::reconcile::backup::{FROM, TO_TIME};
use super::reconcile::diff::Outcome;
use super::reconcile::report::{Report, Revisions};
use super::reconcile::writer::Writer;
use crate::context::Context;
use crate::times::Times;
use old::Old;
use plan::{Plan, reported};
use scope::Scope;
pub use scope::{NAMESPACE, argument_problem};
use writer::StageWriter;

/// Runs the command. `revision` is the one that the user chose, or 0.
pub async fn run(context: &Context, client: &Arc<Client>, revision: i64) -> Result<(), Failure> {
    let scope = &Scope::new(context, client);
    let arguments = &context.arguments;
    let is_chosen = revision != 0 || arguments.changed(TO_TIME);
    let mut response = context.timed(client.get(&scope.key).into_future()).await?;
    let newest = response.header.unwrap_or_default().revision;
    let namespace = response.kvs.pop();
    if namespace.as_ref().is_some_and(|kv| Marks::is_marked(&kv.value)) {
        let advice = "Run the command when it is gone; after a compaction, that needs --from";
        return Err(scope.failure(&format!("is terminating, so nothing was written. {advice}")));
    }

    // A snapshot or a directory is not searched: its newest revision is the default.
    let is_url = arguments.get(FROM).windows(3).any(|part| part == b"://");
    let mut times = None;
    if !is_chosen && !arguments.changed(FROM) {
        times = Some(Box::pin(Times::fetch(context, client, &[])).await);
    }
    let mut mark = None;
    if !is_chosen && (is_url || times.is_some()) {
        let last = if is_url { i64::MAX } else { newest };
        mark = deletion::find_mark(scope, times.as_ref(), last, namespace.is_none()).await?;
    }

    let old = Old::open(scope, mark.map_or(revision, |mark| mark.revision - 1)).await?;
    let revision = old.keys.revision();
    let plan = Box::pin(Plan::collect(scope, old)).await?;
    check(scope, &plan, namespace.as_ref(), revision, is_chosen)?;

    let mut summary = summary(&plan, revision);
    if let Some(mark) = mark {
        // A backup can hold a deletion that was undone days ago.
        let time = mark.window.time_ms().filter(|_| is_url).map(display::utc_time);
        let time = time.map(|time| format!(", at {time}")).unwrap_or_default();
        summary +=
            &format!("The namespace's deletion began at revision {}{time}.\n", mark.revision);
        match Box::pin(deletion::emptying(scope, times.as_ref(), mark)).await {
            Ok(lines) => summary += &lines,
            Err(failure) => errln!("Cannot count earlier deletions: {}", failure.message()),
        }
    } else if is_url && !is_chosen {
        summary += "The backup ends before the deletion, so later changes are missing.\n";
    } else if arguments.changed(TO_TIME) && !arguments.get(YES) {
        summary += &format!("For exactly this point, use --to-revision={revision}.\n");
    }
    let revisions = Revisions { current: newest, desired: revision };
    Box::pin(write(scope, plan, namespace, revisions, &summary)).await
}

/// Refuses a namespace that cannot return, and by default one that another has replaced.
fn check(
    scope: &Scope<'_>,
    plan: &Plan,
    live: Option<&KeyValue>,
    revision: i64,
    is_chosen: bool,
) -> Result<(), Failure> {
    let Some(old) = &plan.namespace else {
        return Err(scope.failure(&format!("does not exist at revision {revision}")));
    };
    let skip = plan.skips.iter().find(|it| it.key == scope.key).and_then(|it| it.outcome.as_ref());
    let choose = format!(
        "so nothing was written. To create its old objects in it, add --to-revision={revision}"
    );
    let problem = match (skip, live) {
        _ if Marks::is_marked(&old.value) => {
            format!("is marked for deletion at revision {revision}; choose an earlier one")
        }
        _ if !is_chosen && Metadata::parse(&old.value).is_none() => deletion::UNREADABLE.to_owned(),
        (Some(Outcome::Harmful(reason)), _) => format!("cannot return: {reason}"),
        (Some(_), _) if !is_chosen => format!("was created again, {choose}"),
        (_, Some(live)) if !is_chosen && live.create_revision == old.create_revision => {
            format!("was not deleted, {choose}")
        }
        (_, Some(live)) if live.value != old.value && Metadata::parse(&live.value).is_none() => {
            errln!("Warning: the namespace is unreadable, so it may be terminating.");
            return Ok(());
        }
        _ => return Ok(()),
    };
    Err(scope.failure(&problem))
}

fn summary(plan: &Plan, revision: i64) -> String {
    let mut text = format!(
        "\nMissing objects of revision {revision}, without events, owned pods and owned EndpointSlices:\n"
    );
    for (kind, objects) in &plan.kinds {
        text += &format!("{:>7} {}\n", display::count(*objects), display::name(kind));
    }
    text += &plan.notes;
    text += "\nAdmission is bypassed: no webhook, policy or quota checks these objects.\n";
    if !plan.skips.is_empty() {
        text += "Kubernetes deletes what a skipped object owns, so install a missing definition first.\n";
    }
    text
}

/// Lists the objects, and with `--yes` writes them.
async fn write(
    scope: &Scope<'_>,
    plan: Plan,
    namespace: Option<KeyValue>,
    revisions: Revisions,
    summary: &str,
) -> Result<(), Failure> {
    let is_dry_run = !scope.context.arguments.get(YES);
    let is_json = scope.context.is_json()?;
    let mut report = Report::start("revert", revisions, is_dry_run, is_json)?;
    let mut objects = plan.objects.into_reader()?;
    let outcome = async {
        if is_dry_run {
            while let Some(kv) = objects.pop()? {
                report.changes(&[reported(&kv, Outcome::Accepted)])?;
            }
        } else {
            let writer = Writer::new(scope.context, scope.client, is_dry_run);
            let mut writer = StageWriter { scope, writer, report: &mut report, namespace };
            for stage in plan.order.into_stages() {
                writer.write(&stage, &mut objects).await?;
            }
        }

        // The skipped objects and the summary come last, where a long list does not hide them.
        report.changes(&plan.skips)?;
        if is_json {
            errln!("{}", summary.trim());
            return Ok(());
        }
        write_out(summary.as_bytes())
    };
    let outcome = outcome.await;
    let advice = outcome.is_err().then(|| "Run the command again to continue it.".to_owned());
    report.finish(outcome, advice)
}
