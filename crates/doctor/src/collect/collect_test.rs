//! The collector and the verdict, on scripted members.

use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt;
use proto::etcdserverpb::{self as pb, HashKvResponse, ResponseHeader};
use proto::oxetcd::v1::{Agreement, DataGroup, Dial, SelfCheckResponse, Trial};

use super::*;
use crate::{Metrics, examine};

#[derive(Default)]
struct Scripted {
    info: pb::Member,
    status: StatusResponse,
    trial: Trial,
    agreement: Option<Agreement>,
    now_unix_ms: i64,
    /// The error of every request.
    error: Option<Refusal>,
    /// The method that fails.
    refuses: Option<(&'static str, RefusalKind)>,
    /// The first hash precedes a compaction that the others have applied.
    lags: AtomicBool,
}

impl Scripted {
    fn respond<T>(&self, method: &str, response: T) -> Result<T, Refusal> {
        let refusal = self.refuses.filter(|(name, _)| *name == method);
        refusal.map_or(Ok(response), |(_, kind)| Err(Refusal { kind, reason: "no".to_owned() }))
    }

    fn cannot_dial(&mut self, member_id: u64) {
        self.trial.dials.push(Dial { member_id, url: "u".into(), error: "refused\x1b".into() });
    }
}

impl Probe for Scripted {
    const IS_CLIENT: bool = true;

    fn info(&self) -> &pb::Member {
        &self.info
    }

    fn found(&self) -> Result<(&str, &StatusResponse), Refusal> {
        self.error.clone().map_or(Ok(("", &self.status)), Err)
    }

    async fn status(&self) -> Result<StatusResponse, Refusal> {
        Ok(self.status.clone())
    }

    async fn report(&self) -> Result<ReportResponse, Refusal> {
        let status = Some(self.status.clone());
        let now_unix_ms = self.now_unix_ms;
        self.respond("report", ReportResponse { status, now_unix_ms, ..Default::default() })
    }

    async fn read(&self, _: Duration) -> Result<(), Refusal> {
        self.respond("read", ())
    }

    async fn self_check(&self, _: Duration) -> Result<SelfCheckResponse, Refusal> {
        let mut check = SelfCheckResponse::default();
        check.trial = Some(self.trial.clone());
        check.agreement.clone_from(&self.agreement);
        self.respond("check", check)
    }

    async fn hash(&self, _: i64) -> Result<HashKvResponse, Refusal> {
        let compact_revision = if self.lags.swap(false, Ordering::Relaxed) { 1 } else { 2 };
        let header = self.status.header;
        self.respond("hash", HashKvResponse { header, compact_revision, ..Default::default() })
    }

    async fn metrics(&self) -> Result<Metrics, String> {
        Ok(Metrics(String::new()))
    }

    async fn handshakes(&self) -> Vec<(Presented, Cause)> {
        Vec::new()
    }
}

/// The facts of members m1, m2, ..., of which m1 leads.
fn facts(size: u64, change: impl FnOnce(&mut [Scripted])) -> Facts {
    let mut members = Vec::from_iter((1..=size).map(|id| {
        let header = Some(ResponseHeader { member_id: id, ..Default::default() });
        Scripted {
            info: pb::Member { id, name: format!("m{id}"), ..Default::default() },
            status: StatusResponse { header, leader: 1, ..Default::default() },
            ..Default::default()
        }
    }));
    change(&mut members);
    let (mut facts, _) = collect(&members, 0).now_or_never().unwrap();
    compare_hashes(&members, &mut facts).now_or_never().unwrap();
    facts
}

fn names(facts: &Facts) -> String {
    Vec::from_iter(examine(facts).findings.iter().map(|finding| finding.name)).join(" ")
}

#[test]
fn a_possible_check_that_fails_is_never_healthy() {
    use RefusalKind::{Failed, NeedsRoot, TimedOut, Unimplemented};
    for (size, method, kind, is_incomplete) in [
        (3, "none", Failed, false),
        (3, "report", Unimplemented, false),
        (3, "check", Unimplemented, false),
        (3, "report", TimedOut, true),
        (3, "check", Failed, true),
        (3, "hash", TimedOut, true),
        (3, "read", RefusalKind::NotLoggedIn, true),
        (1, "check", Failed, false),
        (1, "report", NeedsRoot, true),
    ] {
        let report = examine(&facts(size, |it| it[0].refuses = Some((method, kind))));
        assert_eq!((report.worst(), report.is_incomplete), (None, is_incomplete), "{report:?}");
        assert_eq!(report.unchecked.is_empty(), method == "none");
    }
}

#[test]
fn equal_hashes_do_not_replace_a_missing_digest() {
    let compared = |ids: &[u64]| {
        let mut group = DataGroup::default();
        group.members = ids.to_vec();
        examine(&facts(3, |members| {
            members.iter_mut().for_each(|it| it.agreement = Some(Agreement::default()));
            members[0].agreement.get_or_insert_default().groups.push(group);
        }))
    };
    assert!(!compared(&[1, 2, 3]).is_incomplete);
    let report = compared(&[1, 2]);
    assert_eq!((report.is_incomplete, &*report.unchecked[0].what), (true, "data digest of m3"));
}

#[test]
fn resync_is_advised_only_if_the_peers_recognize_each_other() {
    for (refusing_peers, command) in [(vec![], "member resync 1"), (vec![2], "member remove 1")] {
        let mut facts = facts(3, |members| {
            members.iter_mut().for_each(|it| it.agreement = Some(Agreement::default()));
            members[0].agreement.get_or_insert_default().refusing_peers = refusing_peers;
        });
        facts.hashes.as_mut().unwrap()[0].response.as_mut().unwrap().hash = 1;
        assert!(examine(&facts).findings[0].command.text.contains(command));
    }
}

#[test]
fn hashes_are_repeated_after_a_compaction() {
    assert!(!examine(&facts(3, |it| it[1].lags = true.into())).is_incomplete);
}

#[test]
fn failures_tolerated_follow_from_the_links() {
    let tolerated = |size, broken: &[(usize, u64)]| {
        let facts = facts(size, |it| broken.iter().for_each(|(a, b)| it[a - 1].cannot_dial(*b)));
        facts.failures_tolerated().unwrap()
    };
    assert_eq!([tolerated(3, &[]), tolerated(3, &[(1, 3)])], [1, 0]);
    assert_eq!(tolerated(3, &[(1, 2), (2, 3), (3, 1)]), 0);
    // Any third member can lead the two that cannot connect.
    assert_eq!(tolerated(5, &[(1, 5)]), 2);
    assert_eq!(tolerated(5, &[(1, 5), (2, 5), (3, 5), (4, 5)]), 1);
}

#[test]
fn a_member_has_moved_only_if_its_peers_cannot_dial_it() {
    let moved = |it: &mut [Scripted]| it[2].trial.moved_to = vec!["http://[::1]:1".to_owned()];
    assert_eq!(names(&facts(3, moved)), "");
    let both = facts(3, |it| {
        moved(it);
        it[0].cannot_dial(3);
    });
    assert_eq!(names(&both), "member-moved peer-link-broken no-failure-tolerated");
    let findings = examine(&both).findings;
    assert_eq!(findings[0].command.text, "etcdctl member update m3 --peer-urls='http://[::1]:1'");
    assert_eq!(findings[1].evidence[0], r"m1: cannot connect to m3 at u: refused\x1b");
}

#[test]
fn a_setting_is_compared_among_the_members_that_report_it() {
    let set = |values: &[&str]| {
        examine(&facts(3, |members| {
            for (member, value) in members.iter_mut().zip(values) {
                member.trial.settings.insert("flag".to_owned(), (*value).to_owned());
            }
        }))
    };
    assert_eq!(set(&["a", "a"]).worst(), None);
    assert_eq!(set(&["a", "", "a"]).findings[0].evidence, ["--flag: unset on m2; a on m1, m3"]);
}

#[test]
fn a_voter_that_waits_to_join_counts_for_no_quorum() {
    let kind = RefusalKind::OutOfService(Outage::Joining);
    let facts = facts(3, |it| it[1].error = Some(Refusal { kind, reason: String::new() }));
    assert_eq!(names(&facts), "member-waiting no-failure-tolerated");
    assert!(facts.is_down(&facts.members[1]));
}

#[test]
fn a_member_that_is_out_of_service_is_reported_with_its_reason() {
    let text = proto::outage::Outage::Repairing.text();
    let listed = facts(3, |it| it[1].status.errors.push(text.to_owned()));
    let kind = RefusalKind::OutOfService(Outage::Repairing);
    for facts in
        [listed, facts(3, |it| it[1].error = Some(Refusal { kind, reason: String::new() }))]
    {
        assert_eq!(names(&facts), "member-out-of-service no-failure-tolerated");
        assert_eq!(examine(&facts).findings[0].evidence, [format!("m2: {text}")]);
    }
}

#[test]
fn clocks_may_differ_by_a_minute() {
    let ahead = |millis| names(&facts(3, |it| it[1].now_unix_ms = millis));
    assert_eq!([60_000, 61_000].map(ahead), ["", "clock-skew"]);
}

#[test]
fn a_failed_read_is_a_finding_only_at_a_voter() {
    let found = |is_learner, kind| {
        names(&facts(4, |it| {
            it[3].info.is_learner = is_learner;
            it[3].status.is_learner = is_learner;
            it[3].refuses = Some(("read", kind));
        }))
    };
    assert_eq!(found(false, RefusalKind::TimedOut), "read-failing no-failure-tolerated");
    assert_eq!([false, true].map(|it| found(it, RefusalKind::Failed)), ["read-failing", ""]);
}

#[test]
fn a_peers_dial_shows_another_cluster_that_the_caller_cannot_reach() {
    let facts = facts(3, |it| {
        it[2].error = Some("refused".to_owned().into());
        let error = proto::self_check::OtherCluster(7).to_string();
        it[0].trial.dials.push(Dial { member_id: 3, url: "u".into(), error });
    });
    assert_eq!(names(&facts), "separate-clusters no-failure-tolerated");
}
