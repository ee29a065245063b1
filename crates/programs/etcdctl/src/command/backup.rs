//! `backup status` and `backup now`.

use std::time::Instant;

use cli::failure::{ERROR, Failure};
use cli::{Spec, errln, flags};
use client::messages::inspect::Backup;
use futures_util::future::join_all;
use proto::backup_state::BackupState;

use super::endpoint::{CLUSTER, took};
use crate::context::{Context, Dialer};
use crate::members::{ClusterEndpoints, cluster_endpoints, is_in_service};
use crate::print::json::{self, Object};
use crate::print::{Hex, Output, Reply};
use crate::split;

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    Spec {
        name: "backup",
        summary: "Shows the continuous backup, or adds a full snapshot to it",
        inherited: flags![CLUSTER],
        is_strict: true,
        elsewhere: &[
            ("create", "etcdctl backup now"),
            ("keep", "etcdutl snapshot keep"),
            ("list", "etcdutl snapshot list"),
            ("restore", "etcdutl snapshot restore"),
            ("save", "etcdctl snapshot save"),
            ("verify", "etcdutl snapshot verify"),
        ],
        commands: vec![
            Spec {
                name: "now",
                summary: "Uploads a full snapshot from the first endpoint with --backup-url",
                examples: &["etcdctl backup now --cluster"],
                ..Spec::default()
            },
            Spec {
                name: "status",
                summary: "Shows how recent the backup is, as each endpoint sees it",
                details: "Shows how recent the backup is, as each endpoint sees it. Fails if an \
                          endpoint does not respond, if none has a backup, or unless all report \
                          a recent, restorable point of one timeline.",
                examples: &["etcdctl backup status --cluster"],
                ..Spec::default()
            },
        ],
        ..Spec::default()
    }
}

/// Runs the subcommand `which`.
///
/// # Errors
/// If there is no backup, or it does not work.
pub async fn run(context: &Context, which: &str) -> Result<(), Failure> {
    if context.count() != 0 {
        return Err(Failure::arguments(format_args!("backup {which} accepts no arguments")));
    }
    let is_json = context.is_json_report()?;

    let given = context.globals.endpoints.clone();
    let ClusterEndpoints { urls: endpoints, gap } = match context.arguments.get(CLUSTER) {
        true => {
            split::warn(context).await?;
            cluster_endpoints(context, &context.dialer(given)?).await?
        }
        false => ClusterEndpoints { urls: given, gap: None },
    };
    if let Some(gap) = &gap {
        errln!("Warning: {gap}");
    }

    let mut requests = Vec::new();
    for endpoint in &endpoints {
        requests.push(status_of(context, context.dialer(vec![endpoint.clone()])?, endpoint));
    }
    let results = join_all(requests).await;

    let mut statuses = Vec::new();
    let mut errors = Vec::new();
    for (endpoint, result) in endpoints.into_iter().zip(results) {
        match result {
            Ok(backup) => statuses.push(Status { endpoint, backup }),
            Err(error) => {
                errln!("Failed to get the backup status of endpoint {endpoint} ({error})");
                errors.push(format!("{endpoint}: {error}"));
            }
        }
    }

    // Not an error yet: `status` prints its table even if no endpoint has a backup.
    let first_with_backup = match statuses.iter().find(|status| status.backup.is_some()) {
        Some(status) => Ok(status.endpoint.clone()),
        None => Err(no_backup(context, &errors, gap.is_some())),
    };

    match which {
        "now" => {
            let endpoint = match first_in_service(context, &statuses).await {
                Some(endpoint) => endpoint,
                None => first_with_backup?,
            };
            now(context, endpoint, is_json).await
        }
        "status" => {
            let problem = problem_of(&statuses, &errors);
            context.print(&Statuses(statuses))?;
            first_with_backup?;
            match problem {
                Some(problem) => Err(Failure::new(ERROR, problem)),
                None => Ok(()),
            }
        }
        other => unreachable!("{other:?} is declared and not dispatched"),
    }
}

/// The most serious reason for `backup status` to fail although a backup exists.
fn problem_of(statuses: &[Status], errors: &[String]) -> Option<&'static str> {
    let backups: Vec<_> = statuses.iter().filter_map(|status| status.backup.as_ref()).collect();
    Some(match BackupState::of_all(&backups) {
        BackupState::Replaced => "the cluster's history was replaced; run `etcdctl doctor`",
        BackupState::Failing | BackupState::Stale => "the backup is stale or failing",
        BackupState::Starting => {
            "no restorable point is known yet; `etcdctl backup now` waits for a full snapshot"
        }
        BackupState::NotShared => "the store is not shared: the endpoints find different timelines",
        BackupState::Ok if !errors.is_empty() => "not all endpoints responded",
        BackupState::Ok => return None,
    })
}

/// The first endpoint that has a backup and is in service.
async fn first_in_service(context: &Context, statuses: &[Status]) -> Option<String> {
    for Status { endpoint, .. } in statuses.iter().filter(|status| status.backup.is_some()) {
        let dialer = context.dialer(vec![endpoint.clone()]).ok()?;
        let status = context.timed(async { dialer.client().await?.status(endpoint).await }).await;
        if status.as_ref().is_ok_and(is_in_service) {
            return Some(endpoint.clone());
        }
    }
    None
}

/// Why no endpoint reported a backup. An endpoint with an error may have one.
fn no_backup(context: &Context, errors: &[String], has_gap: bool) -> Failure {
    let message = match errors.first() {
        Some(error) => &format!("cannot get the backup status of {error}"),
        None if has_gap => "none of the members that were reached runs with --backup-url",
        None if context.arguments.get(CLUSTER) => "no member runs with --backup-url",
        None => {
            "no endpoint runs with --backup-url; if another member does, such as the oxetcd \
             learner of a Go cluster, use that member's own endpoint, or --cluster if it advertises that"
        }
    };
    Failure::new(ERROR, message)
}

/// `None` for a member without `--backup-url`, which includes Go members.
async fn status_of(
    context: &Context,
    dialer: Dialer,
    endpoint: &str,
) -> Result<Option<Backup>, String> {
    let request = async { dialer.client().await?.backup_status(endpoint).await };
    match context.timed(request).await {
        Ok(response) => Ok(response.backup),
        Err(error) if error.is_unimplemented() => Ok(None),
        Err(error) => {
            context.note_failure(endpoint, &error);
            Err(error.to_string())
        }
    }
}

async fn now(context: &Context, endpoint: String, is_json: bool) -> Result<(), Failure> {
    let client = context.client_of(vec![endpoint.clone()]).await?;
    let start = Instant::now();
    let backup = context.timed_if_given(client.backup_now(&endpoint)).await?.backup;
    if !is_json {
        errln!("Uploaded a full snapshot. took {}", took(start.elapsed()));
    }
    context.print(&Statuses(vec![Status { endpoint, backup }]))
}

struct Status {
    endpoint: String,
    backup: Option<Backup>,
}

struct Statuses(Vec<Status>);

impl Reply for Statuses {
    fn simple(&self, out: &mut Output) {
        for Status { endpoint, backup } in &self.0 {
            let Some(backup) = backup else {
                out.line(format!("{endpoint}: no backup"));
                continue;
            };
            out.line(format!("{endpoint}: {}", BackupState::of(backup).name()));
            for (name, value) in doctor::backup_facts(backup) {
                out.line(format!("  {:<16}{value}", format!("{name}:")));
            }
        }
    }

    fn json(&self, _: Hex) -> String {
        let of_backup = |backup: &Backup| {
            Object::new()
                .text("state", BackupState::of(backup).name())
                .text("url", &backup.url)
                .always("encrypted", backup.encrypted)
                .text("timeline", &backup.timeline)
                .number("uploader", backup.uploader)
                .always("revision", backup.revision)
                .always("age_ms", backup.age_ms)
                .always("full_age_ms", backup.full_age_ms)
                .always("stale", backup.stale)
                .text("error", &backup.error)
                .text("restored", &backup.restored)
                .text("replaced", &backup.replaced)
                .text("forked", &backup.forked)
                .texts("gaps", &backup.gaps)
                .finish()
        };
        json::array(self.0.iter().map(|Status { endpoint, backup }| {
            let backup = backup.as_ref().map(of_backup);
            Object::new().text("endpoint", endpoint).maybe("backup", backup).finish()
        }))
    }
}
