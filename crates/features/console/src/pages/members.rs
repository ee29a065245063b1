//! The Overview's table of members, and the traffic figures that it shares with Activity.

use maud::{Markup, html};
use proto::etcdserverpb::Member;
use proto::oxetcd::v1::{ActivityCounts, ActivityResponse};

use crate::cluster::{Row, Survey};
use crate::widgets::table::{Cell, table};
use crate::widgets::{micros, name, or_unknown, rate};

/// Requests or writes per second.
pub(super) fn per_second(activity: &ActivityResponse, count: fn(ActivityCounts) -> u64) -> f64 {
    count(activity.total.unwrap_or_default()) as f64 * 1e9 / activity.window_nanos.max(1) as f64
}

/// The sum over all members. It is a lower bound if a member's activity is unknown.
pub(super) fn total<'a>(
    activities: impl Iterator<Item = Option<&'a ActivityResponse>> + Clone,
    count: fn(ActivityCounts) -> u64,
) -> String {
    let bound = if activities.clone().any(|it| it.is_none()) { "≥ " } else { "" };
    format!("{bound}{}/s", rate(activities.flatten().map(|it| per_second(it, count)).sum()))
}

/// A member's name, or a note that it has none yet.
pub(super) fn title(member: &Member) -> String {
    if member.name.is_empty() { "not started".to_owned() } else { name(&member.name) }
}

pub(super) fn card(survey: &Survey) -> Markup {
    let members = survey.rows.iter().zip(&survey.facts.members);
    html! {
        section.card #members {
            header { h2 { "Members" } }
            (table(members.map(|(each, facts)| row(survey, each, facts))))
        }
    }
}

fn row(survey: &Survey, row: &Row, facts: &doctor::Member) -> Vec<Cell> {
    let member = &row.info;
    let report = &survey.report;
    let status = row.status.as_ref().ok();
    let is_local = report.header.is_some_and(|header| header.member_id == member.id);

    let peer = report.peers.iter().find(|peer| peer.id == member.id);
    let is_silent = survey.check.silent_peers.contains(&member.id);
    let is_connected = !is_silent && peer.is_some_and(|peer| peer.connected);
    let has_leader = match status {
        Some(status) => status.leader != 0,
        None => is_connected && leader(survey) != 0,
    };

    let identity = html! {
        b { (title(member)) } " " code.muted { (format!("{:x}", member.id)) }
        @if let Some(url) = address(survey, member) { div.muted { (name(url)) } }
    };
    let role = html! {
        @if has_leader && member.id == leader(survey) { span.badge.accent { "Leader" } }
        @else if member.is_learner { span.badge { "Learner" } }
        @else if survey.facts.is_down(facts) { span.badge.critical { "Down" } }
        @else if has_leader { span.badge { "Follower" } }
        @else { span.badge { "Voter" } }
    };
    let connection = html! {
        @if is_local { span.state.good { "This member" } }
        @else if is_silent { span.state.critical { "Not responding" } }
        @else if is_connected { span.state.good { "Connected" } }
        @else { span.state.critical { "Unreachable" } }
    };
    let version = html! {
        @if let Some(release) = release(facts) { div { "oxetcd " (name(release)) } }
        div.muted { (or_unknown(status.map(|status| format!("etcd {}", name(&status.version))))) }
    };

    let round_trip = match is_local {
        true => Some("–".to_owned()),
        false => peer.and_then(|it| it.round_trip_us).map(micros),
    };
    let lag = applied_index(survey, row).map(|it| survey.facts.commit_index.saturating_sub(it));
    let size = status.map(|status| display::human_size(status.db_size));
    let traffic = |count| row.activity.as_ref().ok().map(|it| rate(per_second(it, count)));
    vec![
        Cell::wide("Name", identity),
        Cell::text("Role", role),
        Cell::text("Connection", connection),
        Cell::text("Version", version),
        Cell::number("Uptime", or_unknown(facts.uptime().map(display::duration))),
        Cell::number("Round trip", or_unknown(round_trip)),
        Cell::number("Entries behind", or_unknown(lag.map(display::count))),
        Cell::number("Database", or_unknown(size)),
        Cell::number("Requests/s", or_unknown(traffic(|counts| counts.requests))),
        Cell::number("Writes/s", or_unknown(traffic(|counts| counts.writes))),
    ]
}

/// The member's first client URL, or its peer URL if it advertises none of its own.
fn address<'a>(survey: &Survey, member: &'a Member) -> Option<&'a String> {
    let is_hidden = doctor::is_hidden(member, survey.rows.iter().map(|row| &row.info));
    member.client_urls.first().filter(|_| !is_hidden).or(member.peer_urls.first())
}

/// The member's oxetcd release, without the digest of its source. Go members report none.
fn release(facts: &doctor::Member) -> Option<&str> {
    facts.self_check()?.trial.as_ref()?.build.split('+').next().filter(|it| !it.is_empty())
}

/// The leader of the highest term in which a member has one; 0 if there is none.
fn leader(survey: &Survey) -> u64 {
    let statuses = survey.rows.iter().filter_map(|row| row.status.as_ref().ok());
    let newest = statuses.filter(|status| status.leader != 0).max_by_key(|it| it.raft_term);
    newest.map_or(0, |status| status.leader)
}

/// Of a member that did not respond, the last index that the leader knows it to have.
fn applied_index(survey: &Survey, row: &Row) -> Option<u64> {
    if let Ok(status) = &row.status {
        return Some(status.raft_applied_index);
    }
    let reports = survey.rows.iter().filter_map(|row| row.report.as_ref());
    let views = reports.flat_map(|report| &report.peers).filter(|peer| peer.id == row.info.id);
    // A new leader starts from 0.
    views.filter_map(|peer| peer.match_index).find(|index| *index > 0)
}
