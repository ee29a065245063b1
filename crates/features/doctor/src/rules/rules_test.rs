//! The limits of the rules, and the cases that must not become findings.

use proto::etcdserverpb::{self as pb, HashKvResponse, ResponseHeader, StatusResponse};
use proto::oxetcd::v1::{
    Certificate, CpuWaits, Event, Latency, Listener, Peer, ReportResponse, SelfCheckResponse,
    Volume, event,
};
use proto::version::SERVER;

use crate::scripted::{self, Scripted};
use crate::{Cause, Facts, Hash, NoCheck, Observation, Severity, State, View, examine};

const HOUR_MS: i64 = 3_600_000;
const SECOND_NANOS: u64 = 1_000_000_000;

/// The report of m1, the leader of three healthy members.
fn healthy() -> ReportResponse {
    let header = Some(ResponseHeader { member_id: 1, revision: 10, ..ResponseHeader::default() });
    let member = |id| pb::Member { id, name: format!("m{id}"), ..pb::Member::default() };
    let peer = |id| Peer {
        id,
        connected: true,
        round_trip_us: Some(500),
        match_index: Some(5000),
        version: "3.7.1".to_owned(),
    };
    ReportResponse {
        header,
        status: Some(StatusResponse {
            header,
            version: "3.7.1".to_owned(),
            leader: 1,
            raft_index: 5000,
            raft_applied_index: 5000,
            db_size_quota: 1000,
            ..StatusResponse::default()
        }),
        members: (1..=3).map(member).collect(),
        peers: vec![peer(2), peer(3)],
        advertised_version: "3.7.1".to_owned(),
        uptime_ms: 100 * HOUR_MS as u64,
        now_unix_ms: 1000 * HOUR_MS,
        compact_revision: -1,
        ..ReportResponse::default()
    }
}

fn facts_of(report: &ReportResponse) -> Facts {
    Facts::of_member(report, Ok(SelfCheckResponse::default()))
}

/// Go etcd 3.5 with the status, the member list and the connections of `report`.
fn go_member(report: ReportResponse) -> Scripted {
    let ReportResponse { status, members, peers, .. } = report;
    let mut member = Scripted { status: status.unwrap(), members, peers, ..Scripted::default() };
    member.run_go("3.5.16");
    member
}

fn status(report: &mut ReportResponse) -> &mut StatusResponse {
    report.status.as_mut().unwrap()
}

/// The names of the findings; a critical one has a `!`.
fn names(facts: &Facts) -> String {
    let names = examine(facts).findings.into_iter().map(|finding| {
        let mark = if finding.severity == Severity::Critical { "!" } else { "" };
        format!("{}{mark}", finding.name)
    });
    names.collect::<Vec<_>>().join(" ")
}

fn after(change: impl FnOnce(&mut ReportResponse)) -> String {
    let mut report = healthy();
    change(&mut report);
    names(&facts_of(&report))
}

/// m1's round trips take `far` microseconds, and the one between the others takes `near`.
fn with_distances(leader: u64, far: u64, near: u64, priorities: &[u32]) -> Facts {
    let mut facts = facts_of(&healthy());
    for member in &mut facts.members {
        let mut report = healthy();
        let own = member.info.id;
        status(&mut report).leader = leader;
        for (peer, id) in report.peers.iter_mut().zip((1..=3).filter(|id| *id != own)) {
            peer.id = id;
            peer.round_trip_us = Some(if id.min(own) == 1 { far } else { near });
        }
        let mut check = SelfCheckResponse::default();
        if let Some(priority) = priorities.get(own as usize - 1) {
            let settings = &mut check.trial.get_or_insert_default().settings;
            settings.insert(crate::LEADER_PRIORITY.to_owned(), priority.to_string());
        }
        member.state = State::Observed(Box::new(Observation::of_report(&report, Ok(check))));
    }
    facts
}

#[test]
fn other_member_list_is_critical_once_all_entries_are_applied() {
    let compared_at = |index, differing: &[u64]| {
        let mut check = SelfCheckResponse::default();
        let agreement = check.agreement.get_or_insert_default();
        agreement.index = index;
        agreement.other_membership = differing.to_vec();
        agreement.groups.push(Default::default());
        agreement.groups[0].members = vec![1, 2, 3];
        Facts::of_member(&healthy(), Ok(check))
    };
    assert_eq!(names(&compared_at(4000, &[3])), "membership-mismatch");
    assert_eq!(names(&compared_at(5000, &[3])), "membership-mismatch!");

    let command =
        |differing| examine(&compared_at(5000, differing)).findings.remove(0).command.text;
    assert_eq!(command(&[3]), "etcdctl member resync m3 --from=m1");
    assert!(command(&[2, 3]).contains("member list"), "a minority is no source");
}

#[test]
fn failed_purge_is_a_warning_and_ignored_join_is_critical() {
    let mut check = SelfCheckResponse::default();
    check.purge_errors.push("open /data/0.wal: permission denied".to_owned());
    let facts = Facts::of_member(&healthy(), Ok(check.clone()));
    assert_eq!(names(&facts), "purge-failing");
    assert!(examine(&facts).findings[0].evidence[0].contains("/data/0.wal"));

    check.ignored_join_flag.push_str("--join");
    assert_eq!(names(&Facts::of_member(&healthy(), Ok(check))), "join-ignored! purge-failing");
}

#[test]
fn go_members_list_counts_unless_lag_or_a_change_explains_it() {
    // Each member is given by the length of its list and its applied index.
    let is_reported = |oxetcd: (usize, u64), go: (usize, u64)| {
        let mut facts = facts_of(&healthy());
        let [own, other] = [oxetcd, go].map(|(length, applied)| {
            let mut report = healthy();
            report.members.truncate(length);
            status(&mut report).raft_applied_index = applied;
            report
        });
        let own = Observation::of_report(&own, Ok(Default::default()));
        facts.members[0].state = State::Observed(Box::new(own));
        facts.members[1].state = go_member(other).state_at(0);
        names(&facts).contains("membership-mismatch!")
    };
    assert!(is_reported((2, 5001), (3, 5002)));
    assert!(is_reported((3, 5000), (2, 5000)));
    assert!(!is_reported((3, 5000), (3, 5000)));
    assert!(!is_reported((2, 4999), (3, 5000)), "oxetcd lags");
    assert!(!is_reported((2, 5000), (3, 4999)), "Go lags");
    assert!(!is_reported((3, 5000), (2, 5001)), "a member was just removed");
    assert!(!is_reported((3, 5000), (0, 5000)), "the list is unknown");
}

#[test]
fn a_member_that_has_just_restarted_is_not_distant() {
    let with_uptime = |seconds| {
        let mut facts = with_distances(2, 60_000, 1000, &[1, 1, 1]);
        let State::Observed(restarted) = &mut facts.members[0].state else { unreachable!() };
        restarted.uptime = Some(std::time::Duration::from_secs(seconds));
        names(&facts)
    };
    assert_eq!(with_uptime(2), "");
    assert_eq!(with_uptime(60), "distant-leader");
}

#[test]
fn a_voter_that_is_far_from_a_close_quorum_needs_a_lower_priority() {
    let command = |leader, far, near, priorities: &[u32]| {
        let facts = with_distances(leader, far, near, priorities);
        let findings = examine(&facts).findings;
        assert!(findings.iter().all(|it| it.name != "settings-differ"));
        Some(findings.into_iter().find(|it| it.name == "distant-leader")?.command.text)
    };
    for (leader, priorities) in [(1, &[][..]), (1, &[2, 1, 1]), (2, &[1, 1, 1])] {
        let command = command(leader, 60_000, 1000, priorities);
        assert_eq!(command.unwrap(), "etcd --name=m1 --leader-priority=0 ...");
    }
    for (leader, priorities) in [(1, &[0][..]), (2, &[0, 1, 1]), (2, &[1, 2, 1])] {
        assert_eq!(command(leader, 60_000, 1000, priorities), None);
    }
    for (leader, far, near) in [(2, 60_000, 1000), (1, 60_000, 20_000), (1, 10_000, 100)] {
        assert_eq!(command(leader, far, near, &[]), None);
    }
}

#[test]
fn members_with_different_builds_are_named() {
    let evidence = |builds: [&str; 3]| {
        let mut facts = facts_of(&healthy());
        for (member, build) in facts.members.iter_mut().zip(builds) {
            let mut check = SelfCheckResponse::default();
            if build != "failed" {
                check.header.get_or_insert_default();
                check.trial.get_or_insert_default().build = build.to_owned();
            }
            member.state = State::Observed(Box::new(Observation::of_report(&healthy(), Ok(check))));
        }
        let finding = examine(&facts).findings.into_iter().find(|it| it.name == "build-skew");
        finding.map(|it| it.evidence.join(", ")).unwrap_or_default()
    };
    assert_eq!(evidence(["1+a", "1", "1+a"]), "");
    assert_eq!(evidence(["1+a", "failed", "1+a"]), "");
    assert_eq!(evidence(["1+a", "1", "1+b"]), "m1: 1+a, m2: 1, m3: 1+b");
    assert_eq!(evidence(["1+a", "2", "failed"]), "m1: 1+a, m2: 2");
}

#[test]
fn one_healthy_report_has_no_finding_and_lists_its_gaps() {
    let report = examine(&facts_of(&healthy()));
    assert_eq!(report.worst(), None);
    let gaps: Vec<&str> = report.unchecked.iter().map(|it| it.what.as_str()).collect();
    assert_eq!(gaps, ["disk, space and TLS of m2, m3", "hashes"]);
    assert_eq!(names(&facts_of(&ReportResponse::default())), "");
}

#[test]
fn peers_are_judged_by_the_local_view() {
    assert_eq!(after(|it| it.peers[0].connected = false), "member-down no-failure-tolerated");
    assert_eq!(after(|it| it.peers.clear()), "member-down!");
    assert_eq!(after(|it| status(it).leader = 0), "no-leader!");
    assert_eq!(after(|it| status(it).errors.push("not ready".to_owned())), "member-error");
    assert_eq!(after(|it| it.peers[0].match_index = Some(4000)), "");
    assert_eq!(after(|it| it.peers[0].match_index = Some(3999)), "member-lagging");
    assert_eq!(after(|it| it.peers[0].match_index = Some(0)), "");
    assert_eq!(after(|it| it.peers[0].version = "3.5.16".to_owned()), "version-skew");
    assert_eq!(after(|it| it.peers[0].round_trip_us = Some(200_000)), "slow-peer");
    assert_eq!(after(|it| (it.peers[0].round_trip_us, it.heartbeat_ms) = (Some(200_000), 200)), "");
    assert_eq!(after(|it| it.members[2].is_learner = true), "no-failure-tolerated");
    assert_eq!(after(|it| it.members.truncate(1)), "");
}

#[test]
fn version_skew_during_a_downgrade_does_not_advise_an_upgrade() {
    let mut report = healthy();
    report.peers[0].version = "3.6.14".to_owned();
    let downgrade = pb::DowngradeInfo { enabled: true, target_version: "3.6.0".to_owned() };
    status(&mut report).downgrade_info = Some(downgrade);
    assert!(examine(&facts_of(&report)).findings[0].advice.starts_with("Finish the downgrade"));
}

#[test]
fn go_member_with_the_version_of_oxetcd_is_version_skew() {
    let skew = |members: &[Scripted]| {
        let findings = examine(&scripted::facts_of(members)).findings;
        findings.into_iter().find(|it| it.name == "version-skew").map(|it| it.advice)
    };
    let mut members = scripted::members(3);
    for member in &mut members {
        member.status.version = SERVER.to_string();
    }
    assert_eq!(skew(&members), None);

    members[2].run_go(&SERVER.to_string());
    assert!(skew(&members).unwrap().starts_with("Finish the migration"));
}

#[test]
fn member_that_only_its_peers_reach_is_not_down() {
    let mut facts = facts_of(&healthy());
    facts.members[1].state = State::Unreachable(Cause::Other, "refused".to_owned());
    assert_eq!(names(&facts), "member-unreachable");
}

#[test]
fn rare_events_are_not_findings() {
    assert_eq!(after(|it| it.leader_changes = 3), "");
    assert_eq!(after(|it| it.leader_changes = 4), "frequent-elections");
    let syncs = |count, p50_us, p99_us| {
        after(|it| it.wal_fsync = Some(Latency { count, mean_us: 0, p50_us, p99_us }))
    };
    assert_eq!([syncs(9, 900_000, 900_000), syncs(99, 1000, 900_000)], ["", ""]);
    assert_eq!([syncs(10, 60_000, 60_000), syncs(100, 1000, 900_000)], ["slow-fsync"; 2]);
}

/// The findings and the notes of a member with these waits for a CPU in the last 100 s.
fn with_cpu(cpu: CpuWaits, change: impl FnOnce(&mut ReportResponse)) -> String {
    let mut report = healthy();
    report.cpu = Some(CpuWaits { window_nanos: 100 * SECOND_NANOS, ..cpu });
    change(&mut report);
    let facts = facts_of(&report);
    let notes = String::from_iter(examine(&facts).notes.iter().map(|note| note.name));
    format!("{}|{notes}", names(&facts))
}

#[test]
fn lack_of_cpu_is_a_note_if_requests_were_slow() {
    let starved = |waited: u64, throttled: u64, has_slow_requests| {
        let waited_nanos = waited * SECOND_NANOS;
        let throttled_nanos = throttled * SECOND_NANOS;
        let cpu =
            CpuWaits { waited_nanos, throttled_nanos, has_slow_requests, ..Default::default() };
        with_cpu(cpu, |_| ())
    };
    assert_eq!([starved(5, 0, true), starved(0, 5, true)], ["|cpu-starved"; 2]);
    assert_eq!([starved(4, 4, true), starved(90, 90, false)], ["|"; 2]);
}

#[test]
fn disk_and_network_are_blamed_unless_the_cpu_explains_their_times() {
    // The syncs took 60 s in all.
    let syncs = Latency { count: 100, mean_us: 600_000, p50_us: 600_000, p99_us: 600_000 };
    let disk = |seconds: u64| {
        let cpu = CpuWaits { wal_waited_nanos: seconds * SECOND_NANOS, ..Default::default() };
        with_cpu(cpu, |it| it.wal_fsync = Some(syncs))
    };
    assert_eq!([29, 31].map(disk), ["slow-fsync|", "|cpu-starved"]);

    let network = |(waited_ms, round_trip_ms): (u64, u64)| {
        let cpu =
            CpuWaits { recent_peer_waited_nanos: waited_ms * 1_000_000, ..Default::default() };
        with_cpu(cpu, |it| it.peers[0].round_trip_us = Some(round_trip_ms * 1000))
    };
    let cases = [(400, 200), (600, 2000), (600, 200), (600, 1)];
    assert_eq!(cases.map(network), ["slow-peer|", "slow-peer|", "|cpu-starved", "|"]);
}

#[test]
fn link_to_a_starved_member_is_not_slow() {
    let mut report = healthy();
    report.peers[0].round_trip_us = Some(200_000);
    let mut facts = facts_of(&report);
    let cpu = CpuWaits { recent_peer_waited_nanos: SECOND_NANOS, ..Default::default() };
    let peer = ReportResponse { cpu: Some(cpu), ..healthy() };
    let observation = Observation::of_report(&peer, Ok(SelfCheckResponse::default()));
    facts.members[1].state = State::Observed(Box::new(observation));

    assert!(!names(&facts).contains("slow-peer"));
    assert!(examine(&facts).notes[0].text.contains("5 min, m2's "));
}

#[test]
fn quota_has_two_levels_and_may_be_unlimited() {
    let sized = |size| after(|it| status(it).db_size = size);
    assert_eq!([799, 800, 950].map(sized), ["", "quota-nearly-used", "quota-nearly-used!"]);
    assert_eq!(after(|it| (status(it).db_size, status(it).db_size_quota) = (i64::MAX, -1)), "");
}

#[test]
fn long_history_is_a_finding_only_if_nothing_compacts_it() {
    let long = |change: fn(&mut ReportResponse)| {
        after(|it| {
            status(it).header.as_mut().unwrap().revision = 50_000;
            change(it);
        })
    };
    assert_eq!([long(|_| ()), long(|it| it.compact_revision = 5)], ["no-compaction"; 2]);
    assert_eq!(long(|it| it.keys = 45_000), "");
    assert_eq!(long(|it| it.auto_compaction_period_ms = 1), "");
    let by_kubernetes = long(|it| {
        let time_unix_ms = it.now_unix_ms - 300_000;
        let kind = event::Kind::Compaction.into();
        it.events = vec![Event { time_unix_ms, kind, text: String::new() }];
        it.compact_revision = 5;
    });
    assert_eq!(by_kubernetes, "");
}

/// The findings for 50,000 uncompacted revisions of 1,000 bytes, under a quota in megabytes.
fn with_retention(period_hours: u64, revisions: i64, quota_megabytes: i64) -> String {
    after(|report| {
        report.uptime_ms = 1000;
        report.auto_compaction_period_ms = period_hours * HOUR_MS as u64;
        report.auto_compaction_revisions = revisions;
        status(report).header.as_mut().unwrap().revision = 50_001;
        status(report).db_size_in_use = 50_000_000;
        status(report).db_size_quota = quota_megabytes * 1_000_000;
    })
}

#[test]
fn auto_compaction_that_is_never_due_is_no_compaction() {
    assert_eq!(with_retention(720, 0, -1), "");
    assert_eq!(with_retention(1000, 0, -1), "no-compaction");
    assert_eq!(with_retention(0, 1_000_000, -1), "");
    assert_eq!(with_retention(0, 3_600_000_000_000, -1), "no-compaction");
    assert_eq!(with_retention(0, -1, -1), "no-compaction");
}

#[test]
fn auto_compaction_counts_only_if_its_history_fits_the_quota() {
    assert_eq!(with_retention(0, 99_000, 100), "");
    assert_eq!(with_retention(0, 101_000, 100), "no-compaction");
    assert_eq!(with_retention(72, 0, 101), "");
    assert_eq!(with_retention(72, 0, 100), "no-compaction");
    assert_eq!(with_retention(1, 0, 100), "");
}

#[test]
fn auto_compaction_on_a_follower_alone_is_no_compaction() {
    let mut report = healthy();
    status(&mut report).header.as_mut().unwrap().revision = 50_000;
    let mut facts = facts_of(&report);

    report.auto_compaction_revisions = 1000;
    let follower = Observation::of_report(&report, Ok(SelfCheckResponse::default()));
    facts.members[1].state = State::Observed(Box::new(follower));

    assert_eq!(names(&facts), "no-compaction");
}

#[test]
fn missing_time_of_the_last_compaction_is_not_a_recent_one() {
    let mut member = go_member(healthy());
    member.status.header.as_mut().unwrap().revision = 50_000;
    member.set_metric("etcd_debugging_mvcc_compact_revision", Some(5.0));
    member.set_metric("etcd_debugging_mvcc_db_compaction_last", None);
    let mut facts = facts_of(&healthy());
    facts.members[0].state = member.state_at(100_000);

    assert!(names(&facts).contains("no-compaction"), "{}", names(&facts));
}

#[test]
fn v3_auth_leaves_an_exposed_v2_api_unchecked() {
    let is_listed = |enable_v2: bool| {
        let listeners = vec![Listener { tls: true, ..Listener::default() }];
        let report = ReportResponse { listeners, auth_enabled: true, ..healthy() };
        let mut check = SelfCheckResponse::default();
        let settings = &mut check.trial.get_or_insert_default().settings;
        settings.insert("enable-v2".to_owned(), enable_v2.to_string());

        let unchecked = examine(&Facts::of_member(&report, Ok(check))).unchecked;
        unchecked.iter().any(|it| it.what == "authentication of the v2 API")
    };
    assert!(is_listed(true));
    assert!(!is_listed(false));
}

#[test]
fn only_listeners_beyond_loopback_need_tls_and_auth() {
    let listening = |loopback, tls, client_cert_auth, auth| {
        let listener = Listener { loopback, tls, client_cert_auth, ..Listener::default() };
        after(|it| (it.listeners, it.auth_enabled) = (vec![listener], auth))
    };
    assert_eq!(listening(true, false, false, false), "");
    assert_eq!(listening(false, false, false, false), "auth-off tls-off");
    assert_eq!(listening(false, false, false, true), "tls-off");
    assert_eq!(listening(false, true, false, false), "auth-off");
    assert_eq!(listening(false, true, true, false), "");
}

#[test]
fn certificate_is_critical_in_its_last_week_and_its_names_are_escaped() {
    let mut report = healthy();
    let mut expiring = |days: i64| {
        let not_after_unix = report.now_unix_ms / 1000 + days * 86_400;
        let subject = "CN=\x1b[2J".to_owned();
        report.certificates = vec![Certificate { subject, not_after_unix, ..Default::default() }];
        let finding = examine(&facts_of(&report)).findings.pop()?;
        assert!(finding.evidence[0].starts_with(r"m1: CN=\x1b[2J "), "{finding:?}");
        Some(finding.severity)
    };
    let warning = Some(Severity::Warning);
    let critical = Some(Severity::Critical);
    assert_eq!([31, 30, 7, -1].map(&mut expiring), [None, warning, critical, critical]);
}

#[test]
fn hashes_are_compared_at_equal_compact_revisions_only() {
    let hashed = |hashes: [(u32, i64); 3]| {
        let hashes = (1..).zip(hashes).map(|(member_id, (hash, compact_revision))| {
            let header = Some(ResponseHeader { member_id, ..ResponseHeader::default() });
            let response = HashKvResponse { header, hash, compact_revision, hash_revision: 9 };
            Hash { member: format!("m{member_id}"), revision: 9, response: Ok(response) }
        });
        examine(&Facts { hashes: Ok(hashes.collect()), ..facts_of(&healthy()) })
    };
    let compacting = hashed([(7, 1), (7, 1), (8, 5)]);
    assert_eq!((compacting.worst(), &*compacting.unchecked[1].what), (None, "hash of m3"));
    assert_eq!(
        hashed([(7, 1), (8, 1), (7, 1)]).findings[0].command.text,
        "etcdctl member remove 2"
    );
    assert_eq!(
        hashed([(7, 1), (8, 1), (9, 1)]).findings[0].command.text,
        "etcdctl endpoint hashkv --cluster"
    );
}

#[test]
fn go_member_is_judged_by_its_status_metrics_and_urls() {
    let observed = |has_metrics: bool, url: &str, now| {
        let mut member = go_member(healthy());
        member.info.client_urls = vec![url.to_owned()];
        member.members.clear();
        member.status.db_size = 900;
        member.status.errors = vec!["memberID:2 alarm:NOSPACE ".to_owned()];
        member.set_metric("process_start_time_seconds", Some(1000.0));
        member.set_metric("etcd_server_leader_changes_seen_total", Some(9.0));
        member.set_metric("etcd_server_quota_backend_bytes", Some(1000.0));
        member.set_metric(r#"etcd_network_peer_round_trip_time_seconds_sum{To="2"}"#, Some(0.8));
        member.metrics.take_if(|_| !has_metrics);

        let mut facts = facts_of(&healthy());
        facts.members.iter_mut().for_each(|member| member.info.is_learner = member.info.id > 1);
        facts.members[0].state = member.state_at(now);
        facts.members[1].state = State::Observed(Box::default());
        facts.members.truncate(2);
        names(&facts).replace(" member-down", "")
    };
    let common = "alarm-nospace! quota-nearly-used slow-peer";
    assert_eq!(observed(true, "http://[::1]:1", 2000), format!("{common} frequent-elections"));
    assert_eq!(observed(true, "http://localhost:1", 100_000), common);
    let exposed = "alarm-nospace! no-failure-tolerated auth-off tls-off";
    assert_eq!(observed(false, "http://10.0.0.1:1", 2000), exposed);
}

fn checked(change: impl FnOnce(&mut ReportResponse, &mut SelfCheckResponse)) -> String {
    let mut report = healthy();
    let mut check = SelfCheckResponse { header: report.header, ..Default::default() };
    change(&mut report, &mut check);
    names(&Facts::of_member(&report, Ok(check)))
}

#[test]
fn disk_needs_room_for_wal_segments_and_a_copy_of_the_database() {
    let free = |megabytes: u64, database| {
        checked(|report, check| {
            status(report).db_size_in_use = database;
            let available_bytes = Some(megabytes * 1_000_000);
            check.database_volume = Some(Volume { available_bytes, ..Volume::default() });
        })
    };
    assert_eq!([free(512, 0), free(127, 0)], ["", "disk-nearly-full!"]);
    assert_eq!([free(511, 0), free(1100, 1_000_000_000)], ["disk-nearly-full"; 2]);
}

#[test]
fn self_check_has_limits() {
    assert_eq!([4999, 5000].map(|ms| checked(|_, it| it.wal_write_ms = ms)), ["", "disk-failing!"]);
    let lag = |revisions| checked(|_, it| it.watch_lag_revisions = revisions);
    assert_eq!([10_000, 10_001].map(lag), ["", "watch-lagging"]);
    let gone = Volume { error: "not found".to_owned(), ..Volume::default() };
    assert_eq!(checked(|_, it| it.wal_volume = Some(gone)), "disk-failing!");
    let open = |files| checked(|_, it| (it.open_files, it.open_files_max) = (files, 100));
    assert_eq!([79, 80].map(open), ["", "open-files-nearly-used"]);
    assert_eq!(checked(|_, it| it.force_new_cluster = true), "force-new-cluster-set!");
    assert_eq!(checked(|_, it| it.allow_empty_start = true), "empty-start-allowed");
    let without_fsync = |loopback| {
        let listener =
            Listener { loopback, tls: true, client_cert_auth: true, ..Default::default() };
        checked(|report, it| (report.listeners, it.unsafe_no_fsync) = (vec![listener], true))
    };
    assert_eq!([true, false].map(without_fsync), ["", "fsync-off"]);
    let silent = |micros| {
        checked(|report, it| (report.peers[0].round_trip_us, it.silent_peers) = (micros, vec![2]))
    };
    assert_eq!(
        [Some(500), Some(600_000)].map(silent),
        ["member-down no-failure-tolerated", "slow-peer"]
    );
}

#[test]
fn slow_member_that_responds_to_a_dial_is_not_down() {
    let dialed = |error: &str| {
        checked(|_, check| {
            check.silent_peers = vec![2];
            let dial =
                proto::oxetcd::v1::Dial { member_id: 2, url: "u".into(), error: error.into() };
            check.trial.get_or_insert_default().dials.push(dial);
        })
    };
    assert_eq!(["", "timed out"].map(dialed), ["", "member-down no-failure-tolerated"]);
}

#[test]
fn backup_is_a_finding_only_if_it_fails_or_is_stale() {
    let backup = |error: &str, stale| {
        checked(|_, check| {
            let backup = check.backup.insert(Default::default());
            backup.error = error.to_owned();
            backup.stale = stale;
        })
    };
    assert_eq!([backup("", false), backup("", true)], ["", "backup-stale"]);
    assert_eq!(backup("full", false), "backup-failing");
}

#[test]
fn older_member_has_a_gap_and_a_check_that_hangs_is_a_finding() {
    let report = examine(&Facts::of_member(&healthy(), Err(NoCheck::Failed("old".to_owned()))));
    assert_eq!((report.worst(), &*report.unchecked[0].reason), (None, "old"));
    assert_eq!(names(&Facts::of_member(&healthy(), Err(NoCheck::TimedOut))), "member-stalled!");
}

#[test]
fn elections_and_new_members_are_not_separate_clusters() {
    let view = |member_id, leader, members: usize| {
        let header = Some(ResponseHeader { member_id, ..ResponseHeader::default() });
        let status = StatusResponse { header, leader, ..StatusResponse::default() };
        View { status, members: healthy().members[..members].to_vec(), ..View::default() }
    };
    let seen = |views: [View; 2]| names(&Facts { views: views.into(), ..facts_of(&healthy()) });
    assert_eq!(seen([view(1, 1, 3), view(2, 2, 3)]), "");
    assert_eq!(seen([view(2, 1, 2), view(3, 1, 3)]), "");
    assert_eq!(seen([view(1, 1, 1), view(2, 2, 3)]), "separate-clusters!");
}

#[test]
fn history_is_discarded_only_if_nothing_else_makes_room() {
    let remedy = |file, in_use, alarms: &[&str]| {
        let mut report = healthy();
        let status = status(&mut report);
        status.db_size = file;
        status.db_size_in_use = in_use;
        status.errors = alarms.iter().map(|alarm| format!("alarm:{alarm}")).collect();
        let mut findings = examine(&facts_of(&report)).findings.into_iter();
        findings.find(|finding| finding.name == "alarm-nospace").unwrap().command.text
    };
    assert_eq!(remedy(100, 100, &["NOSPACE"]), "etcdctl alarm disarm");
    assert_eq!(remedy(100, 100, &["NOSPACE", "CORRUPT"]), "etcdctl space reclaim --keep=20");
    assert_eq!(remedy(990, 100, &["NOSPACE"]), "etcdctl space reclaim --keep=20");
    assert_eq!(remedy(990, 900, &["NOSPACE"]), "etcdctl space reclaim");
}

#[test]
fn history_is_not_discarded_for_one_members_lower_quota() {
    let mut report = healthy();
    status(&mut report).db_size = 990;
    status(&mut report).db_size_in_use = 990;
    status(&mut report).errors = vec!["alarm:NOSPACE".to_owned()];
    let mut facts = facts_of(&report);
    status(&mut report).db_size_quota = 10_000;
    facts.members[1].state = facts_of(&report).members.remove(0).state;

    let findings = examine(&facts).findings;
    for name in ["alarm-nospace", "quota-nearly-used"] {
        let finding = findings.iter().find(|finding| finding.name == name).unwrap();
        assert!(finding.advice.contains("quotas differ"), "{finding:?}");
    }
}

#[test]
fn names_stay_one_word_in_commands() {
    let mut report = healthy();
    report.peers[0].connected = false;
    report.members[1].name = r"a'; $(b)\".to_owned();
    report.members[1].peer_urls = vec!["http://[::1]:2".to_owned()];
    let command = r"etcd --name='a'\''; $(b)\' --initial-advertise-peer-urls='http://[::1]:2' ...";
    assert_eq!(examine(&facts_of(&report)).findings[0].command.text, command);

    report.members[1].name = "a'\nb".to_owned();
    let command = &examine(&facts_of(&report)).findings[0].command.text;
    assert!(command.starts_with(r#"etcd --name="$(printf 'a\047\012b')" "#), "{command}");
}

#[test]
fn quotas_are_findings_only_if_nearly_used_uncompacted_or_different() {
    let found = |bytes, auto_compaction_revisions, digests: [&str; 2]| {
        let report = ReportResponse { auto_compaction_revisions, ..healthy() };
        let mut facts = facts_of(&report);
        for (member, digest) in facts.members.iter_mut().zip(digests) {
            let mut check = SelfCheckResponse { header: report.header, ..Default::default() };
            let quotas = check.quotas.insert(Default::default());
            quotas.entries = 1;
            quotas.limits_bytes = true;
            quotas.digest = digest.to_owned();
            quotas.prefixes.push(Default::default());
            quotas.prefixes[0].bytes = bytes;
            quotas.prefixes[0].bytes_max = Some(100);
            check.quotas.take_if(|_| digest.is_empty());
            member.state = State::Observed(Box::new(Observation::of_report(&report, Ok(check))));
        }
        names(&facts)
    };
    assert_eq!([79, 80].map(|it| found(it, 1, ["a", "a"])), ["", "prefix-quota-nearly-used"]);
    assert_eq!(found(0, 0, ["a", "a"]), "quota-without-compaction");
    assert_eq!(["b", ""].map(|it| found(0, 1, ["a", it])), ["quotas-differ"; 2]);
}

#[test]
fn a_log_conflict_or_an_unready_member_ahead_of_its_leader_shows_a_rollback() {
    let is_reported = |commit_index, errors: &[&str]| {
        let mut facts = Facts { commit_index, ..facts_of(&healthy()) };
        let mut report = healthy();
        status(&mut report).raft_index = 6000;
        status(&mut report).errors = errors.iter().map(ToString::to_string).collect();
        let observation = Observation::of_report(&report, Ok(SelfCheckResponse::default()));
        facts.members[1].state = State::Observed(Box::new(observation));
        names(&facts).contains("quorum-rolled-back!")
    };
    let unready = [proto::outage::Outage::NotReady.text()];
    assert!(is_reported(6000, &unready) && is_reported(5000, &["log conflict: x"]));
    assert!(!is_reported(5000, &unready) && !is_reported(6000, &[]));
}
