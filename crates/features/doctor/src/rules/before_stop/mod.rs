//! Whether one member can be stopped and started again while the cluster serves.
//!
//! Most findings do not matter here: halfway through a rolling restart, versions and settings
//! differ.

mod next_start;
mod quorum;

pub use self::quorum::Downtime;

use super::availability::is_absent;
use super::{agreement, consistency, history, rollback};
use crate::collect::RefusalKind;
use crate::migration::Pages;
use crate::{Facts, Finding, Member, State, Unchecked};

/// With one of these findings, a count of the voters says nothing about the cluster's service.
const BLOCKING: &[fn(&Facts) -> Finding] = &[
    consistency::separate_clusters,
    history::history_mismatch,
    rollback::quorum_rolled_back,
    agreement::data_mismatch,
    consistency::alarm_corrupt,
];

/// Whether a member may be stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StopSafety {
    /// The other voters form a quorum, or the downtime is accepted. Nothing known prevents the
    /// member's next start, or makes it harmful.
    Safe,
    /// One of those conditions fails.
    Unsafe,
    /// There is a quorum, but a check of the member that should be possible has failed.
    Incomplete,
}

/// The result of [`before_stop`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StopVerdict {
    /// The decision.
    pub safety: StopSafety,
    /// One printable line, without a full stop.
    pub reason: String,
    /// What a safe verdict does not cover.
    pub unchecked: Vec<Unchecked>,
}

/// Judges a stop of `member`, which is one of the members in `facts`. Its `pages` are needed only if
/// it runs Go etcd.
#[must_use]
pub fn before_stop(
    facts: &Facts,
    member: &Member,
    pages: Option<&Pages>,
    downtime: Downtime,
) -> StopVerdict {
    let refuse = |safety, reason| StopVerdict { safety, reason, unchecked: Vec::new() };

    let mut findings = BLOCKING.iter().map(|rule| rule(facts));
    if let Some(finding) = findings.find(|it| !it.evidence.is_empty()) {
        return refuse(StopSafety::Unsafe, format!("etcdctl doctor reports {}", finding.name));
    }
    let remaining = match quorum::without(facts, member, downtime) {
        Ok(remaining) => remaining,
        Err(reason) => return refuse(StopSafety::Unsafe, reason),
    };
    if let Some(reason) = next_start::obstacle(member, &remaining.voters, pages) {
        return refuse(StopSafety::Unsafe, reason);
    }
    if let Some(why) = failed_check(facts, member) {
        return refuse(StopSafety::Incomplete, format!("its next start was not checked: {why}"));
    }

    let mut unchecked = Vec::from_iter(next_start::unchecked(member));
    unchecked.extend(next_start::ignored_force_flag(member));
    StopVerdict { safety: StopSafety::Safe, reason: remaining.summary, unchecked }
}

/// Why a running member could not be checked. A release that lacks the check is no failure.
fn failed_check<'a>(facts: &Facts, member: &'a Member) -> Option<&'a str> {
    match &member.state {
        State::Observed(observation) => match observation.refused {
            None | Some(RefusalKind::Unimplemented) => None,
            Some(_) => {
                Some(observation.unchecked.first().map_or("it was refused", |it| &it.reason))
            }
        },
        _ if is_absent(facts, member) => None,
        State::Unreachable(_, reason) => Some(reason),
        State::NotQueried => Some("it was not queried"),
    }
}

#[cfg(test)]
#[path = "mixed_test.rs"]
mod mixed;
#[cfg(test)]
#[path = "before_stop_test.rs"]
mod tests;
