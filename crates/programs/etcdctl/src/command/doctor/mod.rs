//! `doctor`: gathers facts from every member, and prints the findings of the `doctor` crate.

mod before_stop;
mod endpoints;
mod gather;
mod locked_out;

pub(super) use self::gather::{connection_flags, is_in_environment};

use cli::failure::Failure;
use cli::{Flag, Spec, flags, write_out};
use doctor::migration::advise;
use doctor::{Facts, Finding, Note, Remedy, Report, RotationStep, Severity, Unchecked};
use futures_util::future::join;

use self::before_stop::{ACCEPT_DOWNTIME, BEFORE_STOP, WAIT};
use super::endpoint::IMPLIED_CLUSTER;
use super::top::wrap;
use crate::context::Context;
use crate::members;
use crate::print::json::{Object, array, string};

/// The exit codes for findings. They differ from those of every failure.
const WARNINGS: u8 = 10;
const CRITICAL: u8 = 11;
const INCOMPLETE: u8 = 12;

const AFTER_ROTATION_STEP: Flag<String> = Flag::new(
    "after-rotation-step",
    "also check that this step of etcdutl cert rotate is complete",
)
.choices(RotationStep::NAMES);
const BEFORE_MIGRATION: Flag<bool> =
    Flag::new("before-migration", "also list what swapping the Go members for oxetcd involves");
const REVOCATION_LIST: Flag<u64> = Flag::new(
    "revocation-list",
    "also check that every member has the revocation list with this number, or a later one",
);
const REVOKED_USERS: Flag<Vec<String>> =
    Flag::new("revoked-users", "users whose clients a CA rotation does not wait for");

/// The width at which advice is wrapped, in characters.
const ADVICE_WIDTH: usize = 88;

/// Declares the command.
pub fn spec() -> Spec {
    Spec {
        name: "doctor",
        summary: "Examines the cluster and explains how to fix its problems",
        details: "\
Checks that the members hold the same data, that any one of them can be stopped and started again,
and that any voter can lead. For this, each member connects to its peers anew and rereads its files.
It tries a linearizable read at each voter.
Also checks lag, latency, space, alarms, open listeners, and that all --endpoints are one cluster.
Each finding has its evidence and a fix. Checks that were not possible are listed.
Each member reads its whole database to compute its hash.

Exit codes:
  0   no finding
  10  warnings only
  11  a critical finding
  12  no finding, but a check failed or needs the root role
  2   no member could be reached, or logging in failed

--before-stop only checks that the other voters form a quorum, and that the member can start again.
It hashes nothing, and exits with 0 if the stop is safe, or with 11 if it is not. It is no lock.",
        examples: &[
            "etcdctl doctor",
            "etcdctl doctor --before-migration",
            "etcdctl doctor --before-stop=a --wait=2m",
        ],
        flags: flags![
            ACCEPT_DOWNTIME,
            AFTER_ROTATION_STEP,
            BEFORE_MIGRATION,
            BEFORE_STOP,
            IMPLIED_CLUSTER,
            REVOCATION_LIST,
            REVOKED_USERS,
            WAIT
        ],
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If there are findings, or the cluster cannot be reached.
pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() != 0 {
        return Err(Failure::arguments("doctor command accepts no arguments"));
    }
    if context.arguments.changed(BEFORE_STOP)
        || context.arguments.changed(WAIT)
        || context.arguments.changed(ACCEPT_DOWNTIME)
    {
        return Box::pin(before_stop::run(context)).await;
    }

    let rotation_step = RotationStep::named(&context.arguments.get(AFTER_ROTATION_STEP));
    if rotation_step.is_none() && context.arguments.changed(AFTER_ROTATION_STEP) {
        let names = RotationStep::NAMES.join(", ");
        return Err(Failure::arguments(format!("--after-rotation-step must be one of {names}")));
    }
    let is_json = context.is_json_report()?;

    let dialer = &context.dialer(context.globals.endpoints.clone())?;
    let found = join(members::discover(context, dialer), crate::split::views(context, dialer));
    let (members, views) = Box::pin(found).await;

    let mut steps = Vec::new();
    let mut verdict = String::new();
    let confirms_step = rotation_step.is_some() && members.is_ok();
    let report = match members {
        Ok(members) => {
            let facts =
                gather::facts(context, dialer, &members, views, gather::Hashes::Compare).await;
            let revocation_list = Some(context.arguments.get(REVOCATION_LIST)).filter(|it| *it > 0);
            let revoked_users = context.arguments.get(REVOKED_USERS);
            let facts = Facts { rotation_step, revocation_list, revoked_users, ..facts };
            let mut report = doctor::examine(&facts);
            if context.arguments.get(BEFORE_MIGRATION) {
                steps = advise(&facts, &gather::pages(context, &members).await, &mut report);
            }
            verdict = without_findings(&facts, &report);
            report
        }
        Err(failure) => Box::pin(locked_out::report(context, dialer, failure)).await?,
    };

    let output = if is_json { json(&report, &steps) } else { text(&report, &steps, verdict) };
    write_out(output.as_bytes())?;
    if rotation_step.is_some() && !is_json {
        write_out(match confirms_step && doctor::is_safe_to_rotate(&report) {
            true => b"The step of the CA rotation is complete. It is safe to go on.\n",
            false => b"Do not go on with the CA rotation yet.\n",
        })?;
    }

    match report.worst() {
        None if report.is_incomplete => Err(Failure::silent(INCOMPLETE)),
        None => Ok(()),
        Some(Severity::Warning) => Err(Failure::silent(WARNINGS)),
        Some(Severity::Critical) => Err(Failure::silent(CRITICAL)),
    }
}

const fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

/// The last line of a report that has no findings.
fn without_findings(facts: &Facts, report: &Report) -> String {
    match facts.members.len() {
        _ if facts.lacks_root() => "No findings, but some checks need root.".to_owned(),
        _ if report.is_incomplete => "No findings, but some checks failed.".to_owned(),
        members => format!("No findings in a cluster of {members} member{}.", plural(members)),
    }
}

fn text(report: &Report, steps: &[Note], without_findings: String) -> String {
    let mut lines = Vec::new();
    for Finding { name, severity, summary, evidence, advice, command, last_resort } in
        &report.findings
    {
        lines.push(format!("{} {name}: {summary}", severity.name().to_uppercase()));
        lines.extend(evidence.iter().map(|line| format!("  - {line}")));
        let last_resort = last_resort.iter().map(|it| (&it.advice, &it.command));
        for (advice, command) in [(advice, command)].into_iter().chain(last_resort) {
            lines.extend(wrap(advice, ADVICE_WIDTH).iter().map(|line| format!("  {line}")));
            lines.extend(command.text.lines().map(|line| format!("  $ {line}")));
        }
        lines.push(String::new());
    }

    let notes = report.notes.iter().map(|it| ("NOTE", it));
    for (kind, Note { name, text, command }) in
        notes.chain(steps.iter().map(|it| ("MIGRATION", it)))
    {
        lines.push(format!("{kind} {name}:"));
        lines.extend(wrap(text, ADVICE_WIDTH).iter().map(|line| format!("  {line}")));
        lines.extend(command.iter().map(|command| format!("  $ {}", command.text)));
        lines.push(String::new());
    }

    if !report.unchecked.is_empty() {
        lines.push("Not checked:".to_owned());
        lines.extend(report.unchecked.iter().map(|it| format!("  - {}: {}", it.what, it.reason)));
        lines.push(String::new());
    }

    lines.extend(report.last_restore.iter().map(|it| format!("Last restored at {it}.")));
    let count = |severity| report.findings.iter().filter(|it| it.severity == severity).count();
    lines.push(match (count(Severity::Critical), count(Severity::Warning)) {
        (0, 0) => without_findings,
        (critical, warnings) => {
            format!("Findings: {critical} critical, {warnings} warning{}.", plural(warnings))
        }
    });
    lines.join("\n") + "\n"
}

fn unchecked_json(unchecked: &Unchecked) -> String {
    Object::new().text("what", &unchecked.what).text("reason", &unchecked.reason).finish()
}

fn json(report: &Report, steps: &[Note]) -> String {
    let remedy = |it: &Remedy| {
        Object::new().text("advice", it.advice).text("command", &it.command.text).finish()
    };
    let finding = |finding: &Finding| {
        let object = Object::new().text("name", finding.name);
        let object = object.text("severity", finding.severity.name());
        let object = object.text("summary", &finding.summary).texts("evidence", &finding.evidence);
        let object = object.text("advice", finding.advice).text("command", &finding.command.text);
        object.maybe("last_resort", finding.last_resort.as_ref().map(remedy)).finish()
    };
    let note = |it: &Note| {
        let object = Object::new().text("name", it.name).text("text", &it.text);
        object.maybe("command", it.command.as_ref().map(|command| string(&command.text))).finish()
    };

    let without_findings = if report.is_incomplete { "incomplete" } else { "healthy" };
    let object = Object::new()
        .always("status", string(report.worst().map_or(without_findings, Severity::name)))
        .always("findings", array(report.findings.iter().map(finding)))
        .always("unchecked", array(report.unchecked.iter().map(unchecked_json)))
        .maybe("notes", (!report.notes.is_empty()).then(|| array(report.notes.iter().map(note))))
        .maybe("last_restore", report.last_restore.as_deref().map(string))
        .maybe("migration", (!steps.is_empty()).then(|| array(steps.iter().map(note))));
    object.finish() + "\n"
}
