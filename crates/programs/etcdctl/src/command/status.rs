//! `status`: one line for each member, and the alarms. It needs no leader, and reads no keys.

use std::collections::BTreeSet;

use cli::failure::Failure;
use cli::{Spec, flags, write_out};
use doctor::View;
use futures_util::future::{join, join_all};
use proto::backup_state::BackupState;
use proto::etcdserverpb::StatusResponse;
use proto::oxetcd::v1::Backup;
use proto::status_error::StatusError;

use super::endpoint::IMPLIED_CLUSTER;
use super::top::{table, wrap};
use crate::context::Context;
use crate::members::{self, Link, Member};
use crate::metrics::connection_limit;
use crate::print::json::{Object, array};
use crate::split;

/// The width of the output, in columns.
const WIDTH: usize = 80;
const HEAD: [&str; 6] = ["NAME", "ROLE", "VERSION", "BACKUP", "LAG", "SPACE"];
/// The length at which a member's error is cut, in characters.
const ERROR_CHARS_MAX: usize = 300;

/// Declares the command.
pub fn spec() -> Spec {
    Spec {
        name: "status",
        summary: "Shows the members and the alarms at a glance",
        details: "\
Shows each member's role, product, version and backup, and the cluster's alarms.
LAG counts the committed raft entries that the member has not applied.
SPACE is the size of its database, and that size's share of the quota.

The exit code is 0 if any member responds. For a verdict, use etcdctl doctor.",
        examples: &["etcdctl status", "etcdctl status -w json"],
        flags: flags![IMPLIED_CLUSTER],
        ..Spec::default()
    }
}

/// What is known of a member. Unknown texts are empty.
#[derive(Default)]
struct Row {
    id: u64,
    name: String,
    role: &'static str,
    product: &'static str,
    version: String,
    backup: Option<Backup>,
    lag: u64,
    /// `None` if the member did not respond.
    status: Option<StatusResponse>,
    errors: Vec<String>,
    needs_root: bool,
}

/// Runs the command.
///
/// # Errors
/// If no endpoint returns the member list.
pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() != 0 {
        return Err(Failure::arguments("status command accepts no arguments"));
    }
    let is_json = context.is_json_report()?;

    let dialer = context.dialer(context.globals.endpoints.clone())?;
    let found = join(members::discover(context, &dialer), split::views(context, &dialer));
    let (members, views) = Box::pin(found).await;
    let members = members?;
    let mut warnings = warnings(&members, views);

    // Each member's lag is measured against the highest commit index that any member reports.
    let statuses = || members.iter().flat_map(|member| &member.link).map(|link| &link.status);
    let commit_index = statuses().map(|status| status.raft_index).max();
    let rows = members.iter().map(|member| Row::query(context, member, commit_index.unwrap_or(0)));
    let rows = join_all(rows).await;
    if doctor::backups_are_split(&Vec::from_iter(rows.iter().flat_map(|row| &row.backup))) {
        warnings.push("Warning: the backup store is not shared among the members.".to_owned());
    }

    let alarms = statuses().flat_map(StatusError::all).filter_map(|error| {
        let StatusError::Alarm(alarm) = error else { return None };
        let member = members.iter().find(|member| member.info.id == alarm.member_id);
        let member = member.map_or_else(|| format!("{:x}", alarm.member_id), Member::label);
        Some((alarm.alarm().as_str_name(), member))
    });

    let render = if is_json { json } else { text };
    write_out(render(&rows, &alarms.collect(), &warnings).as_bytes())
}

/// The reasons why `members` may not be all that clients of `--endpoints` reach.
fn warnings(members: &[Member], results: Vec<Result<View, (String, String)>>) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut views = Vec::new();
    for result in results {
        match result {
            Ok(view) => views.push(view),
            // The member's own row shows the error.
            Err((endpoint, _))
                if members.iter().any(|it| members::advertises(&it.info, &endpoint)) => {}
            Err((endpoint, error)) => {
                let endpoint = display::name(endpoint);
                warnings.push(format!("Warning: the cluster of {endpoint} is unknown: {error}"));
            }
        }
    }

    let evidence = doctor::split_evidence(&views);
    if !evidence.is_empty() {
        warnings.push(split::WARNING.to_owned());
        warnings.extend(evidence);
    } else if members.iter().filter(|member| member.is_leader()).count() > 1 {
        // A member that was forced into a cluster of its own keeps both of its IDs.
        warnings.push("Warning: several members lead, so the cluster may be split.".to_owned());
    }
    warnings
}

impl Row {
    async fn query(context: &Context, member: &Member, commit_index: u64) -> Self {
        let mut row = Self { id: member.info.id, name: member.label(), ..Self::default() };
        let Link { client, endpoint, status } = match &member.link {
            Ok(link) => link,
            Err(why) => return Self { role: "unreachable", errors: vec![why.to_string()], ..row },
        };

        row.role = match (status.is_learner, status.leader) {
            (true, _) => "learner",
            (_, 0) => "voter",
            (_, leader) if leader == row.id => "leader",
            _ => "follower",
        };
        let is_alarm = |line: &str| matches!(StatusError::parse(line), Some(StatusError::Alarm(_)));
        let errors = status.errors.iter().filter(|line| !is_alarm(line));
        row.errors = errors.map(|line| display::line(line, ERROR_CHARS_MAX)).collect();
        row.lag = commit_index.saturating_sub(status.raft_applied_index);
        row.version = display::name(&status.version);
        row.status = Some(status.clone());

        // `Status` reports an etcd version. Only oxetcd's self-check shows the product and the
        // backup.
        match Box::pin(members::self_check(context, client, endpoint)).await {
            Ok(check) => {
                let build = check.trial.unwrap_or_default().build;
                row.version = display::name(build.split('+').next().unwrap_or_default());
                row.product = "oxetcd";
                row.backup = check.backup;
            }
            Err(error) if error.is_unimplemented() => row.product = "Go etcd",
            Err(error) if members::needs_root(&error) => row.needs_root = true,
            Err(error) => {
                row.errors.push(members::describe(&error));
                row.errors.extend(Box::pin(connection_limit(endpoint, &context.globals)).await);
            }
        }
        row
    }

    fn backup_state(&self) -> Option<BackupState> {
        self.backup.as_ref().map(BackupState::of)
    }

    fn backup(&self) -> &'static str {
        let absent = if self.product.is_empty() { "" } else { "none" };
        self.backup_state().map_or(absent, BackupState::name)
    }

    fn cells(&self) -> Vec<String> {
        let space = self.status.as_ref().map(|status| {
            let size = display::human_size(status.db_size);
            match u64::try_from(status.db_size_quota) {
                Ok(quota @ 1..) => format!("{size} ({}%)", doctor::percent(status.db_size, quota)),
                _ => size,
            }
        });
        let cells = [
            self.name.clone(),
            self.role.to_owned(),
            format!("{} {}", self.product, self.version).trim().to_owned(),
            self.backup().to_owned(),
            self.status.as_ref().map(|_| display::count(self.lag)).unwrap_or_default(),
            space.unwrap_or_default(),
        ];
        cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { cell }).into()
    }
}

/// Cuts the names so that every column fits. Their ends stay, where host and pod names differ.
fn shorten_names(rows: &mut [Vec<String>]) {
    let widest = |at: usize| rows.iter().map(|row| row[at].len()).fold(HEAD[at].len(), usize::max);
    let others: usize = (1..HEAD.len()).map(|at| widest(at) + 2).sum();
    let room = WIDTH.saturating_sub(others).max(HEAD[0].len());
    for row in rows {
        let mut name = Vec::from_iter(row[0].chars());
        if name.len() > room {
            name.splice(room / 2..=name.len() - room.div_ceil(2), ['…']);
            row[0] = String::from_iter(name);
        }
    }
}

/// `alarms` has the type of each alarm and the label of its member.
fn text(rows: &[Row], alarms: &BTreeSet<(&str, String)>, warnings: &[String]) -> String {
    let mut cells = Vec::from_iter(rows.iter().map(Row::cells));
    shorten_names(&mut cells);

    let listed = Vec::from_iter(alarms.iter().map(|(kind, member)| format!("{kind} on {member}")));
    let mut notes = vec![match listed.is_empty() {
        true if rows.iter().all(|row| row.status.is_none()) => "Alarms: unknown".to_owned(),
        true => "Alarms: none".to_owned(),
        false => format!("Alarms: {}", listed.join(", ")),
    }];
    for row in rows {
        notes.extend(row.errors.iter().map(|error| format!("{}: {error}", row.name)));
    }
    if rows.iter().any(|row| row.needs_root) {
        notes.push("The product and the backup are shown only to the root role.".to_owned());
    }

    let is_well = |row: &Row| {
        row.errors.is_empty()
            && matches!(row.backup_state(), None | Some(BackupState::Ok | BackupState::Starting))
    };
    notes.extend_from_slice(warnings);
    if !alarms.is_empty() || !warnings.is_empty() || !rows.iter().all(is_well) {
        notes.push("Run `etcdctl doctor` for the causes and their fixes.".to_owned());
    }

    let table = table(&HEAD, 4, cells, WIDTH).join("\n");
    let notes = Vec::from_iter(notes.iter().flat_map(|note| wrap(note, WIDTH))).join("\n");
    format!("{}\n\n{notes}\n", table.trim_start())
}

fn json(rows: &[Row], alarms: &BTreeSet<(&str, String)>, warnings: &[String]) -> String {
    let members = rows.iter().map(|row| {
        let object = Object::new().text("name", &row.name).text("id", &format!("{:x}", row.id));
        let object = object.text("role", row.role).text("product", row.product);
        let mut object = object.text("version", &row.version).text("backup", row.backup());
        if let Some(status) = &row.status {
            object = object.always("lag", row.lag).always("db_size", status.db_size);
            object = object.number("quota", status.db_size_quota.max(0));
        }
        object.texts("errors", &row.errors).finish()
    });

    let alarms = alarms.iter();
    let alarms = alarms
        .map(|(kind, member)| Object::new().text("alarm", kind).text("member", member).finish());
    let object = Object::new().always("members", array(members)).always("alarms", array(alarms));
    object.texts("warnings", warnings).finish() + "\n"
}
