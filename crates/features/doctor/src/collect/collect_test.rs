//! The collector and the verdict, on scripted members.

use proto::oxetcd::v1::{Agreement, DataGroup, Dial};

use super::*;
use crate::examine;
use crate::scripted::{self, Scripted};

/// The facts of members m1, m2, ..., of which m1 leads.
fn facts(size: u64, change: impl FnOnce(&mut [Scripted])) -> Facts {
    let mut members = scripted::members(size);
    change(&mut members);
    scripted::facts_of(&members)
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
fn hash_is_required_only_of_oxetcd_members() {
    for (unhashed, is_incomplete) in [(0, true), (1, true), (2, false)] {
        let report = examine(&facts(3, |members| {
            members[2].run_go("3.5.16");
            members[unhashed].refuses = Some(("hash", RefusalKind::TimedOut));
        }));
        assert_eq!(report.is_incomplete, is_incomplete, "{report:?}");
    }
}

#[test]
fn refused_or_missing_comparison_is_incomplete() {
    let is_incomplete = |facts: &Facts| examine(facts).is_incomplete;
    let refuse_hash = |it: &mut Scripted| it.refuses = Some(("hash", RefusalKind::NeedsRoot));
    assert!(is_incomplete(&facts(3, |members| members.iter_mut().for_each(refuse_hash))));

    // Without hashes, each member has a digest, is Go etcd, or is an oxetcd without a digest.
    for (kinds, expected) in [("ddd", false), ("ddo", true), ("ogg", false), ("oog", true)] {
        let mut facts = facts(3, |members| {
            for (member, kind) in members.iter_mut().zip(kinds.chars()) {
                match kind {
                    'd' => {
                        member.agreement.get_or_insert_default().unsupported_peers = vec![1, 2, 3]
                    }
                    'g' => member.run_go("3.5.16"),
                    _ => {}
                }
            }
        });
        facts.hashes = Err("not requested".to_owned());
        assert_eq!(is_incomplete(&facts), expected, "{kinds}");
    }
}

#[test]
fn equal_hashes_do_not_replace_a_missing_digest() {
    let compared = |ids: &[u64]| {
        let group = DataGroup { members: ids.to_vec(), ..Default::default() };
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
