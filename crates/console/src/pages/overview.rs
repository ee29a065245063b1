//! Overview: the doctor's verdict and findings, the members, the space, the backup, and charts.

use std::time::Duration;

use doctor::{Finding, NoCheck, Report, Severity};
use maud::{Markup, html};
use proto::etcdserverpb::{Member, StatusResponse};
use proto::oxetcd::v1::{Backup, ReportResponse, SelfCheckResponse};
use service::{Caller, Sample};

use super::{Frame, Problem, trends};
use crate::Source;
use crate::reply::Reply;
use crate::widgets::{micros, name, percent};

/// The page must appear even if the file system hangs.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn serve(
    source: &impl Source,
    frame: &Frame<'_>,
    caller: &Caller,
) -> Result<Reply, Problem> {
    let check = tokio::time::timeout(CHECK_TIMEOUT, source.self_check(caller));
    let (report, check) = tokio::join!(source.report(caller), check);
    let (report, samples) = (report?, source.samples(caller).await?);
    let check = match check {
        Ok(check) => Ok(check?),
        Err(_) => Err(NoCheck::TimedOut),
    };
    Ok(frame.page("Overview", &content(frame, &report, check, &samples)))
}

fn content(
    frame: &Frame<'_>,
    report: &ReportResponse,
    check: Result<SelfCheckResponse, NoCheck>,
    samples: &[Sample],
) -> Markup {
    let disk_free = check.as_ref().ok().and_then(doctor::disk_free);
    let silent = check.as_ref().map(|check| check.silent_peers.clone()).unwrap_or_default();
    let backup_card = check.as_ref().ok().and_then(|check| check.backup.as_ref()).map(backup);
    let diagnosis = doctor::examine(&doctor::Facts::of_member(report, check));
    let status = report.status.clone().unwrap_or_default();
    html! {
        (verdict(report, &diagnosis))
        @for each in &diagnosis.findings { (finding(each)) }
        div.split.level { (members(report, &status, &silent)) (space(report, &status, disk_free)) }
        @if let Some(card) = backup_card { (card) }
        (trends::charts(samples, report.now_unix_ms, &frame.refresh_switch()))
        @if !diagnosis.unchecked.is_empty() {
            details {
                summary { "What one member cannot check" }
                ul { @for it in &diagnosis.unchecked { li { (it.what) ": " (it.reason) } } }
                p { code { "etcdctl doctor" } " examines all members." }
            }
        }
    }
}

fn verdict(report: &ReportResponse, diagnosis: &Report) -> Markup {
    let (tone, sign, title) = match diagnosis.worst() {
        // The disks, certificates and data of the other members are unknown.
        None if report.members.len() > 1 => ("good", "✓", "This member finds no problem"),
        None => ("good", "✓", "The cluster is healthy"),
        Some(Severity::Warning) => ("warning", "!", "The cluster needs attention"),
        Some(Severity::Critical) => ("critical", "!", "The cluster has a critical problem"),
    };
    let header = report.header.unwrap_or_default();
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
                    " in cluster " (format!("{:x}", header.cluster_id)) ", as this member sees it"
                }
            }
            dl.facts {
                div { dt { "Keys" } dd { (display::count(report.keys.unsigned_abs())) } }
                div { dt { "Revision" } dd { (display::count(header.revision.unsigned_abs())) } }
                div { dt { "Raft term" } dd { (header.raft_term) } }
                div {
                    dt { "Uptime" }
                    dd { (display::duration(Duration::from_millis(report.uptime_ms))) }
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
            pre { (finding.command) }
            @if let Some(it) = &finding.last_resort { p { (it.advice) } pre { (it.command) } }
        }
    }
}

fn members(report: &ReportResponse, status: &StatusResponse, silent: &[u64]) -> Markup {
    let mut members: Vec<&Member> = report.members.iter().collect();
    members.sort_by_key(|member| &member.name);
    html! {
        section.card {
            header { h2 { "Members" } }
            table #members {
                thead {
                    tr {
                        th.wide { "Name" } th { "Role" } th { "Connection" } th { "Advertised version" }
                        th.number { "Round trip" }
                        @if knows_lag(report) { th.number { "Entries behind" } }
                    }
                }
                tbody { @for member in members { (member_row(member, report, status, silent)) } }
            }
        }
    }
}

/// Only the leader knows how far its peers lag.
fn knows_lag(report: &ReportResponse) -> bool {
    report.peers.iter().any(|peer| peer.match_index.is_some())
}

fn member_row(
    member: &Member,
    report: &ReportResponse,
    status: &StatusResponse,
    silent: &[u64],
) -> Markup {
    let is_local = report.header.is_some_and(|header| header.member_id == member.id);
    let peer = report.peers.iter().find(|peer| peer.id == member.id);
    // Peers know only the advertised version, which oxetcd lowers beside older members.
    let own = &report.advertised_version[..];
    let version = if is_local { own } else { peer.map_or("", |it| &it.version) };
    let lag = peer.and_then(|peer| Some(status.raft_index.saturating_sub(peer.match_index?)));
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "–".to_owned());
    html! {
        tr {
            td.wide {
                b { @if member.name.is_empty() { "not started" } @else { (name(&member.name)) } }
                " " code.muted { (format!("{:x}", member.id)) }
            }
            td {
                @if member.id == status.leader { span.badge.accent { "Leader" } }
                @else if member.is_learner { span.badge { "Learner" } }
                @else { span.badge { "Follower" } }
            }
            td {
                @if is_local { span.state.good { "This member" } }
                @else if silent.contains(&member.id) { span.state.critical { "Not responding" } }
                @else if peer.is_some_and(|peer| peer.connected) { span.state.good { "Connected" } }
                @else { span.state.critical { "Unreachable" } }
            }
            td { (or_dash((!version.is_empty()).then(|| name(version)))) }
            td.number { (or_dash(peer.and_then(|peer| peer.round_trip_us).map(micros))) }
            @if knows_lag(report) { td.number { (or_dash(lag.map(display::count))) } }
        }
    }
}

fn space(report: &ReportResponse, status: &StatusResponse, disk_free: Option<u64>) -> Markup {
    let (size, in_use, quota) = (status.db_size, status.db_size_in_use, status.db_size_quota);
    let width = |bytes: i64| percent(bytes as f64, quota.max(size) as f64);
    html! {
        section.card #space {
            header { h2 { "Space" } }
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

fn backup(backup: &Backup) -> Markup {
    let is_good = !backup.stale && backup.error.is_empty();
    html! {
        section.card #backup {
            header {
                h2 { "Backup" }
                span.badge.(if is_good { "good" } else { "warning" }) { (doctor::backup_state(backup)) }
            }
            dl.facts {
                @for (name, value) in doctor::backup_facts(backup) { div { dt { (name) } dd { (value) } } }
            }
        }
    }
}
