//! Overview: the doctor's verdict, the members, the findings, the space, the backup, and charts.

use doctor::{Finding, Note, Report, Severity};
use maud::{Markup, html};
use proto::backup_state::BackupState;
use proto::etcdserverpb::StatusResponse;
use proto::oxetcd::v1::{Backup, ReportResponse};
use service::{Caller, Sample};

use super::{Frame, Problem, hashes, members, quotas, trends};
use crate::cluster::{Cluster, Survey};
use crate::reply::Reply;
use crate::widgets::percent;
use crate::{Source, link};

pub(super) async fn serve(
    source: &impl Source,
    frame: &Frame<'_>,
    caller: &Caller,
) -> Result<Reply, Problem> {
    let cluster = Cluster::contact(source, caller).await?;
    let survey = cluster.survey(compares_hashes(frame)).await?;
    Ok(frame.page("Overview", &content(frame, &survey, &source.samples(caller).await?)))
}

/// Hashes read every database, so a page that refreshes itself requests none.
fn compares_hashes(frame: &Frame<'_>) -> bool {
    frame.query().bytes("hashes").is_some() && !frame.is_refreshing()
}

fn content(frame: &Frame<'_>, survey: &Survey, samples: &[Sample]) -> Markup {
    let Survey { report, check, facts, .. } = survey;
    let disk_free = doctor::disk_free(check);
    let backup_card = backup(survey);
    let diagnosis = doctor::examine(facts);
    let status = report.status.clone().unwrap_or_default();

    html! {
        (frame.login_notice(survey.rows.iter().filter_map(|row| row.activity.as_ref().err())))
        (verdict(survey, &diagnosis))
        @if compares_hashes(frame) { (hashes::card(facts)) }
        (members::card(survey))
        @for each in &diagnosis.findings { (finding(each)) }
        @for each in &diagnosis.notes { (note(each)) }
        div.split.level { (checks(survey, &diagnosis)) (space(report, &status, disk_free)) }
        @if let Some(it) = &check.quotas { (quotas::card(it, facts)) }
        @if let Some(card) = backup_card { (card) }
        (trends::charts(samples, report.now_unix_ms, &frame.refresh_switch()))
    }
}

fn verdict(survey: &Survey, diagnosis: &Report) -> Markup {
    let (tone, sign, title) = match diagnosis.worst() {
        None if diagnosis.is_incomplete => {
            ("accent", "?", "No findings, but some checks are missing")
        }
        None => ("good", "✓", "The cluster is healthy"),
        Some(Severity::Warning) => ("warning", "!", "The cluster needs attention"),
        Some(Severity::Critical) => ("critical", "!", "The cluster has a critical problem"),
    };

    let report = &survey.report;
    let header = survey.report.header.unwrap_or_default();
    let own_row = survey.rows.iter().find(|row| row.info.id == header.member_id);
    let own_status = own_row.and_then(|row| row.status.as_ref().ok());
    let raft_term = own_status.map_or(header.raft_term, |status| status.raft_term);
    let activities = survey.rows.iter().map(|row| row.activity.as_ref().ok());

    html! {
        section.card.verdict.(tone) {
            span.sign aria-hidden="true" { (sign) }
            div {
                h1 { (title) }
                p.muted {
                    @match diagnosis.findings.len() {
                        0 => "No findings",
                        1 => "1 finding",
                        count => { (count) " findings" }
                    }
                    " in cluster " (format!("{:x}", header.cluster_id))
                }
            }
            dl.facts {
                div {
                    dt { "Failures tolerated" }
                    dd #tolerated {
                        @if let Some(count) = survey.facts.failures_tolerated() { (count) }
                        @else { "no quorum" }
                    }
                }
                div { dt { "Backup" } dd #protection { (backup_state(survey)) } }
                div { dt { "Writes" } dd #writes { (members::total(activities, |it| it.writes)) } }
                div { dt { "Keys" } dd { (display::count(report.keys.unsigned_abs())) } }
                div { dt { "Revision" } dd { (display::count(header.revision.unsigned_abs())) } }
                div { dt { "Raft term" } dd { (raft_term) } }
            }
        }
    }
}

/// What the verdict covers, and what it does not.
fn checks(survey: &Survey, diagnosis: &Report) -> Markup {
    let reported = survey.rows.iter().filter(|row| row.report.is_some()).count();
    html! {
        section.card #checks {
            header {
                h2 { "Checks" }
                @if survey.rows.len() > 1 {
                    a.button.end href={ (link::OVERVIEW) "?hashes=on" } { "Compare hashes" }
                }
            }
            div.body {
                p {
                    "The rules of " code { "etcdctl doctor" } " ran on full reports of " (reported)
                    " of " (survey.rows.len()) " members."
                }
                ul.gaps {
                    @for row in &survey.rows {
                        @if let Err(reason) = &row.status {
                            li { b { "Could not query " (doctor::label(&row.info)) } ": " (reason) }
                        }
                    }
                    @for it in &diagnosis.unchecked { li { "Not checked: " (it.what) ": " (it.reason) } }
                }
            }
        }
    }
}

fn finding(finding: &Finding) -> Markup {
    html! {
        section.card.finding.(finding.severity.name()) {
            header {
                span.badge.(finding.severity.name()) { (finding.severity.name()) }
                h2 { (finding.summary) }
                code.end.muted { (finding.name) }
            }
            ul { @for line in &finding.evidence { li { (line) } } }
            p { (finding.advice) }
            pre { (finding.command.text) }
            @if let Some(it) = &finding.last_resort {
                details { summary { "Last resort" } p { (it.advice) } pre { (it.command.text) } }
            }
        }
    }
}

fn note(note: &Note) -> Markup {
    html! {
        section.card {
            header { span.badge { "Note" } code.end.muted { (note.name) } }
            div.body { p { (note.text) } }
            @if let Some(command) = &note.command { pre { (command.text) } }
        }
    }
}

fn space(report: &ReportResponse, status: &StatusResponse, disk_free: Option<u64>) -> Markup {
    let size = status.db_size;
    let in_use = status.db_size_in_use;
    let quota = status.db_size_quota;
    let width = |bytes: i64| percent(bytes as f64, quota.max(size) as f64);
    html! {
        section.card #space {
            header { h2 { "Space on this member" } }
            div.body {
                p {
                    span.large { (display::human_size(size)) }
                    span.muted {
                        @if quota > 0 { " of a quota of " (display::human_size(quota)) }
                        @else { " without a quota" }
                    }
                }
                svg.gauge aria-hidden="true" {
                    rect.second width=(width(size)) height="100%" {}
                    rect.first width=(width(in_use)) height="100%" {}
                }
                dl.rows {
                    dt.legend.first { "Keys and history" } dd { (display::human_size(in_use)) }
                    dt.legend.second { "Free pages" }
                    dd { (display::human_size((size - in_use).max(0))) }
                    @if let Some(bytes) = disk_free {
                        dt { "Free disk space" } dd { (display::size(bytes)) }
                    }
                    dt { "Last compaction" }
                    dd {
                        @if report.compact_revision > 0 { "revision " (report.compact_revision) }
                        @else { "never" }
                    }
                }
            }
        }
    }
}

/// The members that have a backup, each with its report.
fn backups(survey: &Survey) -> Vec<(&doctor::Member, &Backup)> {
    let members = survey.facts.members.iter();
    members.filter_map(|it| Some((it, it.self_check()?.backup.as_ref()?))).collect()
}

/// The verdict of `etcdctl backup status --cluster`; `None` if no member reports a backup.
fn backup_verdict(survey: &Survey) -> Option<BackupState> {
    let reports = Vec::from_iter(backups(survey).into_iter().map(|(_, backup)| backup));
    (!reports.is_empty()).then(|| BackupState::of_all(&reports))
}

/// The backup's state in a word. A member that made no self-check may have an unseen backup.
fn backup_state(survey: &Survey) -> &'static str {
    let has_checked = |it: &doctor::Member| it.self_check().is_some_and(|it| it.header.is_some());
    match backup_verdict(survey) {
        Some(state) => state.name(),
        None if survey.facts.members.iter().all(has_checked) => "none",
        None => "none seen",
    }
}

/// Shows a report that explains the verdict, if possible that of the local member.
fn backup(survey: &Survey) -> Option<Markup> {
    let state = backup_verdict(survey)?;
    let local = survey.report.header.unwrap_or_default().member_id;
    let (member, backup) = backups(survey)
        .into_iter()
        .min_by_key(|(member, it)| (BackupState::of(it) != state, member.info.id != local))?;

    let is_good = matches!(state, BackupState::Starting | BackupState::Ok);
    Some(html! {
        section.card #backup {
            header {
                h2 { "Backup" }
                span.badge.(if is_good { "good" } else { "warning" }) { (state.name()) }
                @if member.info.id != local {
                    span.end.muted { "reported by " (doctor::label(&member.info)) }
                }
            }
            dl.facts {
                @for (name, value) in doctor::backup_facts(backup) { div { dt { (name) } dd { (value) } } }
            }
        }
    })
}
