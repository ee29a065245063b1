//! Slips in a restore: no two members serve different data, and the printed commands repair it.

use e2e::clusters::{assert_no_mismatch, started, stopped, wait_for_leader};
use e2e::gateway_client::metric;
use e2e::{Member, runtime};
use harness::{Cluster, Folder, poll};
use serde_json::Value;
use std::path::{Path, PathBuf};

use super::{
    diagnose, etcdctl, etcdctl_may_time_out, follow, go, named, oxetcd, page_with, succeed, tool,
};

pub(super) const ROOT: &str = "--user=root:secret";

/// Runs commands on a new sole member, and saves a snapshot after each.
pub(super) fn snapshots<const N: usize>(cluster: &Cluster, commands: [&str; N]) -> [PathBuf; N] {
    let source = Member::started("source", oxetcd(), &["--max-cluster-version=3.5"]);
    commands.map(|command| {
        let file = cluster.folder().join(command.replace(' ', "-"));
        succeed(&source.endpoint(), command);
        succeed(&source.endpoint(), &format!("snapshot save {} {ROOT}", file.display()));
        file
    })
}

/// Restores with Go's `etcdutl`, which leaves no file of oxetcd's.
fn restore(cluster: &Cluster, position: usize, snapshot: &Path) {
    restore_with(&go(), cluster, position, snapshot);
}

/// Restores with the `etcdutl` beside `program`, and the cluster's original IDs.
pub(super) fn restore_with(program: &Path, cluster: &Cluster, position: usize, snapshot: &Path) {
    let member = &cluster.members()[position];
    let mut command = std::process::Command::new(program.with_file_name("etcdutl"));
    command.args(["snapshot", "restore", "--name", member.name()]).arg(snapshot);
    command.args(["--initial-cluster", &cluster.initial_cluster(), "--bump-revision=0"]);
    command.args(["--initial-advertise-peer-urls", &member.peer_url()]);
    harness::succeed(command.arg("--data-dir").arg(&member.options.data_dir));
}

pub(super) fn start_from(cluster: &mut Cluster, snapshots: [&PathBuf; 3]) {
    (0..3).for_each(|position| restore(cluster, position, snapshots[position]));
    (0..3).for_each(|position| cluster.member(position).spawn().unwrap());
}

/// Waits until a member is up and has caught up, and asserts that it has not served since `start`,
/// a position in its log.
#[track_caller]
fn assert_never_serves(cluster: &Cluster, position: usize, start: usize) {
    let member = &cluster.members()[position];
    let logs = |message| member.log()[start..].iter().any(|line| line.message == message);
    let has_served = || logs("ready to serve client requests");
    poll::until("it has compared", || has_served() || logs("found a data mismatch with a peer"));
    let get =
        etcdctl_may_time_out(&member.endpoint(), "get k --consistency=s --command-timeout=300ms");
    assert!(get.code != 0 && !has_served(), "{} serves {}", member.name(), get.out());
}

/// The finding, once it has all the `expected` texts.
#[track_caller]
fn mismatch(endpoint: &str, flags: &str, expected: &[&str]) -> Value {
    poll::until(&format!("the finding has {expected:?}"), || {
        let (code, report) = diagnose(endpoint, flags, &["data-mismatch"]);
        assert_eq!(code, 11);
        let finding = named(&report, "data-mismatch");
        let text = finding.to_string();
        expected.iter().all(|it| text.contains(it)).then(|| finding.clone()).ok_or(text)
    })
}

/// Waits until every member serves `value`, with the same keys and revisions.
#[track_caller]
pub(super) fn assert_all_serve(cluster: &Cluster, value: &str) {
    let contents = cluster.endpoints().into_iter().map(|endpoint| {
        let get = |line: &str| {
            poll::until(line, || {
                let get = etcdctl(&endpoint, &format!("{line} {ROOT}"));
                (get.code == 0).then(|| get.out()).ok_or(get.err())
            })
        };
        assert_eq!(get("get k --print-value-only").trim(), value);
        page_with(&endpoint, "/metrics", &["oxetcd_data_mismatch_peers 0"]);
        let all: Value = serde_json::from_str(&get("get a --from-key -w json")).unwrap();
        (all["kvs"].clone(), all["header"]["revision"].clone())
    });
    let contents: Vec<_> = contents.collect();
    assert!(contents.iter().all(|it| *it == contents[0]), "{contents:?}");
}

#[test]
fn member_restored_from_an_older_snapshot() {
    let mut cluster = stopped(vec![oxetcd(); 3], &["--enable-ui"]);
    let [old, new] = snapshots(&cluster, ["put k 1", "put k 2"]);
    start_from(&mut cluster, [&old, &new, &new]);
    assert_never_serves(&cluster, 0, 0);
    let endpoints = cluster.endpoints();
    page_with(&endpoints[0], "/metrics", &["oxetcd_data_mismatch_peers 2", "diverged\"} 1"]);
    page_with(&endpoints[1], "/ui/", &["hold different data"]);
    let sides = ["m2, m3 (the majority): revision 3, key count 1", "m1: revision 2", "differs: k"];
    for line in ["compaction 2", "member update m3 --peer-urls=http://127.0.0.1:1"] {
        let refused = etcdctl_may_time_out(&endpoints[0], &format!("{line} --command-timeout=1s"));
        assert_ne!(refused.code, 0, "{}", refused.out());
    }
    follow(&mismatch(&endpoints[1], "", &sides));
    assert_all_serve(&cluster, "2");
    page_with(&endpoints[0], "/metrics", &["oxetcd_repairs_total{cause=\"resync\"} 1"]);
    assert!(cluster.member(0).log().iter().all(|line| !line.message.contains("is corrupt")));

    let files = std::fs::read_dir(cluster.member(0).options.data_dir.join("member")).unwrap();
    let mut files = files.map(|file| file.unwrap().path().display().to_string());
    let kept = files.find(|file| file.contains("db.replaced-")).unwrap();
    let status = tool("etcdutl", &format!("snapshot status {kept} -w json")).out();
    assert!(status.contains(r#""revision":2"#), "{status}");
}

#[test]
fn minority_with_other_values_can_be_chosen() {
    let store = Folder::new("resync-backup").unwrap();
    let url = format!("file://{}/backup", store.path().display());
    let flags = [&format!("--backup-url={url}"), "--backup-log-interval=500ms"];
    let mut cluster = stopped(vec![oxetcd(); 3], &flags);
    let assert_backup_has = |value: &str| {
        poll::until(&format!("the backup has {value}"), || {
            let get = tool("etcdutl", &format!("get {url} k --print-value-only"));
            (get.out().trim() == value).then_some(()).ok_or(get.out() + &get.err())
        });
    };
    let ([right], [wrong]) = (snapshots(&cluster, ["put k 1"]), snapshots(&cluster, ["put k 2"]));
    start_from(&mut cluster, [&right, &wrong, &wrong]);
    assert_never_serves(&cluster, 0, 0);
    assert_backup_has("2");
    page_with(&cluster.endpoints()[0], "/metrics", &["diverged\"} 1"]);
    // kubeadm's setting must stop neither this restart nor the one within the resync.
    cluster.member(1).options.arguments.push("--feature-gates=InitialCorruptCheck=true".into());
    cluster.member(1).terminate().unwrap();
    cluster.member(1).start().unwrap();
    let expected = ["the majority", "different values", "differs: k"];
    let mut remedy = mismatch(&cluster.endpoints()[1], "", &expected)["last_resort"].take();
    // m2 goes first, while m3 still differs.
    let mut lines = Vec::from_iter(remedy["command"].as_str().unwrap().lines());
    lines.sort_unstable();
    remedy["command"] = lines.join("\n").into();
    follow(&remedy);
    assert_all_serve(&cluster, "1");
    assert_backup_has("1");
}

#[test]
fn members_restored_to_three_points_in_time() {
    let mut cluster = stopped(vec![oxetcd(); 3], &[]);
    let points = snapshots(&cluster, ["put i 1", "put j 2", "put k 3"]);
    start_from(&mut cluster, points.each_ref());
    (0..3).for_each(|position| assert_never_serves(&cluster, position, 0));
    cluster.member(0).terminate().unwrap();
    let start = cluster.member(0).log().len();
    cluster.member(0).spawn().unwrap();
    assert_never_serves(&cluster, 0, start);

    let endpoint = &cluster.endpoints()[0];
    let finding = mismatch(endpoint, "", &["key count 1", "key count 2", "key count 3"]);
    for (arguments, error) in [
        ("m1", "choose a member with --from"),
        ("m1 --from=m1", "must be another member"),
        ("m1 --from=m9", "no member has the name or ID \"m9\""),
    ] {
        let refused = etcdctl(endpoint, &format!("member resync {arguments}"));
        assert!(refused.code != 0 && refused.err().contains(error), "{}", refused.err());
    }
    follow(&finding);
    assert_all_serve(&cluster, "3");
}

#[test]
fn empty_members_beside_a_restored_one() {
    let mut cluster = stopped(vec![oxetcd(); 3], &[]);
    cluster.skip_wait_for_peers();
    let [snapshot] = snapshots(&cluster, ["put k 1"]);
    restore(&cluster, 0, &snapshot);
    // Until m3 starts, m2 has no quorum without m1.
    (0..2).for_each(|position| cluster.member(position).spawn().unwrap());
    (0..2).for_each(|position| assert_never_serves(&cluster, position, 0));
    cluster.member(2).spawn().unwrap();
    let endpoints = cluster.endpoints();
    let finding = mismatch(&endpoints[1], "", &["m2, m3 (the majority): revision 1, key count 0"]);
    (0..3).for_each(|position| assert_never_serves(&cluster, position, 0));
    follow(&finding);
    assert_all_serve(&cluster, "1");

    // The log of m2 began on an empty store, so it must not be what a new member gets.
    let all = endpoints.join(",");
    poll::until("m2 leads", || etcdctl(&all, "move-leader m2").code == 0);
    let added = cluster.add(oxetcd()).unwrap();
    let add = format!("member add m4 --learner --peer-urls={}", cluster.member(added).peer_url());
    poll::until(&add, || etcdctl(&all, &add).code == 0);
    cluster.member(added).start().unwrap();
    assert_eq!(succeed(&cluster.member(added).endpoint(), "get k --consistency=s"), "k\n1\n");
}

#[test]
fn follower_restored_into_its_running_cluster() {
    let mut cluster = started(vec![oxetcd(); 3], &[]);
    let leader = runtime().block_on(wait_for_leader(&cluster));
    let (endpoint, restored) = (cluster.member(leader).endpoint(), (leader + 1) % 3);
    (1..=3).for_each(|value| _ = succeed(&endpoint, &format!("put k {value}")));
    let snapshot = cluster.folder().join("live");
    succeed(&endpoint, &format!("snapshot save {}", snapshot.display()));
    cluster.member(restored).terminate().unwrap();
    cluster.member(restored).wipe().unwrap();
    restore(&cluster, restored, &snapshot);
    // The next leader does not know what the follower had acknowledged, and sends the log again.
    for position in [leader, (leader + 2) % 3] {
        cluster.member(position).terminate().unwrap();
        cluster.member(position).start().unwrap();
    }
    let start = cluster.member(restored).log().len();
    cluster.member(restored).spawn().unwrap();
    assert_never_serves(&cluster, restored, start);
    let finding = mismatch(&endpoint, "", &["(the majority): revision 4", "revision 7"]);
    poll::until("the others take writes", || etcdctl(&endpoint, "put k 4").code == 0);
    follow(&finding);
    assert_all_serve(&cluster, "4");
}

#[test]
fn unconfirmed_leader_hands_over_to_a_member_that_serves() {
    let mut cluster = stopped(vec![oxetcd(); 3], &[]);
    let [old, new] = snapshots(&cluster, ["put k 1", "put k 2"]);
    (0..3).for_each(|position| restore(&cluster, position, [&old, &new, &new][position]));
    (1..3).for_each(|position| cluster.member(position).spawn().unwrap());
    cluster.member(1).wait_ready().unwrap();
    // Without m3, no majority can show that m1 is diverged.
    cluster.member(2).terminate().unwrap();
    let short_log = ["--snapshot-count=2", "--snapshot-catchup-entries=1"];
    cluster.member(0).options.arguments.extend(short_log.map(str::to_owned));
    cluster.member(0).spawn().unwrap();
    assert_never_serves(&cluster, 0, 0);
    poll::until("m1 gives up the leadership", || {
        etcdctl_may_time_out(&cluster.endpoints()[1], "move-leader m1 --command-timeout=2s");
        let log = cluster.members()[0].log();
        log.iter().any(|line| line.message.contains("because this member's data differs"))
    });
    // As the leader, m1 would now have to send its database to m3.
    for _ in 0..8 {
        poll::until("m2 takes a write", || etcdctl(&cluster.endpoints()[1], "put j 1").code == 0);
    }
    cluster.member(2).start().unwrap();
    assert_eq!(succeed(&cluster.endpoints()[2], "get k --consistency=s"), "k\n2\n");
}

#[test]
fn resync_works_if_only_the_restored_member_has_auth() {
    let mut cluster = stopped(vec![oxetcd(); 2], &[]);
    let [.., snapshot] = snapshots(&cluster, ["put k 1", "user add root:secret", "auth enable"]);
    restore(&cluster, 0, &snapshot);
    (0..2).for_each(|position| cluster.member(position).spawn().unwrap());
    assert_never_serves(&cluster, 1, 0);
    for endpoint in cluster.endpoints() {
        mismatch(&endpoint, ROOT, &["keys, auth", "member resync m2 --from=m1"]);
    }
    succeed(&cluster.endpoints()[0], &format!("member resync m2 --from=m1 {ROOT}"));
    assert_all_serve(&cluster, "1");
}

#[test]
fn go_members_admit_a_member_and_a_mismatch_is_only_reported() {
    let mut cluster = stopped(vec![oxetcd(), oxetcd(), go()], &[]);
    let ([one], [other]) = (snapshots(&cluster, ["put k 1"]), snapshots(&cluster, ["put k 2"]));
    for (position, snapshot) in [(0, &one), (2, &other)] {
        restore(&cluster, position, snapshot);
        cluster.member(position).spawn().unwrap();
    }
    cluster.member(0).wait_ready().unwrap();
    let endpoint = &cluster.endpoints()[0];
    page_with(endpoint, "/metrics", &["oxetcd_data_mismatch_peers 1"]);
    assert_eq!(succeed(endpoint, "get k"), "k\n1\n");
}

#[test]
fn go_member_that_starts_late_is_compared() {
    let mut cluster = stopped(vec![oxetcd(), go(), go()], &[]);
    let [one] = snapshots(&cluster, ["put k 1"]);
    let [other] = snapshots(&cluster, ["put k 2"]);
    for (position, snapshot) in [&one, &one, &other].into_iter().enumerate() {
        restore(&cluster, position, snapshot);
    }

    cluster.member(0).spawn().unwrap();
    cluster.member(1).spawn().unwrap();
    cluster.member(0).wait_ready().unwrap();
    poll::until("m1 has requested the hash of m2", || {
        metric(&cluster.endpoints()[1], "etcd_mvcc_hash_rev_duration_seconds_count") > 0.0
    });

    cluster.member(2).spawn().unwrap();
    page_with(&cluster.endpoints()[0], "/metrics", &["oxetcd_data_mismatch_peers 1"]);
}

#[test]
fn mismatch_stays_reported_while_the_peer_is_down_and_until_its_removal() {
    let mut cluster = stopped(vec![oxetcd(); 3], &[]);
    let [old, new] = snapshots(&cluster, ["put k 1", "put k 2"]);
    start_from(&mut cluster, [&new, &new, &old]);
    cluster.member(0).wait_ready().unwrap();
    let endpoint = &cluster.endpoints()[0];
    page_with(endpoint, "/metrics", &["oxetcd_data_mismatch_peers 1"]);

    cluster.member(2).terminate().unwrap();
    // A round that began before the stop may finish after it, so wait for a second one.
    for _ in 0..2 {
        let start = std::time::Instant::now();
        poll::until("m1 completes a round", || {
            let elapsed = start.elapsed().as_secs_f64();
            metric(endpoint, "oxetcd_agreement_age_seconds") < elapsed
        });
    }
    assert_eq!(metric(endpoint, "oxetcd_data_mismatch_peers"), 1.0);

    poll::until("m3 is removed", || etcdctl(endpoint, "member remove m3").code == 0);
    page_with(endpoint, "/metrics", &["oxetcd_data_mismatch_peers 0"]);
}

#[test]
fn unequal_flags_are_no_mismatch() {
    let mut cluster = stopped(vec![oxetcd(); 3], &[]);
    let flags = ["--election-timeout=4000", "--quota-backend-bytes=90000000", "--snapshot-count=2"];
    cluster.member(0).options.arguments.extend(flags.map(str::to_owned));
    cluster.start().unwrap();
    let endpoint = &cluster.endpoints()[0];
    for line in ["lease grant 3", "put k 1", "put k 2", "compaction 3", "user add u:p", "defrag"] {
        succeed(endpoint, line);
    }
    runtime().block_on(async {
        let client = super::connect(endpoint).await;
        poll::until_async("all three are compared", async || {
            let groups = client.self_check(endpoint).await.unwrap().agreement.unwrap().groups;
            assert!(groups.len() <= 1, "{groups:?}");
            groups.first().is_some_and(|group| group.members.len() == 3)
        })
        .await;
    });
    cluster.members().iter().for_each(assert_no_mismatch);
}
