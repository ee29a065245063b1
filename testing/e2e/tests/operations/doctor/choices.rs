//! Whatever chooses a member passes over one that is out of service.

use e2e::clusters::{started, stopped};
use harness::{Cluster, Folder, poll};

use super::agreement::{snapshots, start_from};
use super::{etcdctl, etcdctl_may_time_out, oxetcd, page_with, succeed, tool};

/// Three members, of which m1 lacks the key `right`.
fn with_m1_diverged(flags: &[&str]) -> Cluster {
    let mut cluster = stopped(vec![oxetcd(); 3], flags);
    let [old, new] = snapshots(&cluster, ["put k 1", "put right 2"]);
    start_from(&mut cluster, [&old, &new, &new]);
    let marker = cluster.member(0).options.data_dir.join("member/diverged");
    poll::until("m1 is diverged", || marker.exists());
    (1..3).for_each(|position| cluster.member(position).wait_ready().unwrap());
    let all = cluster.endpoints().join(",");
    poll::until("m3 leads", || etcdctl(&all, "move-leader m3").code == 0);
    cluster
}

#[test]
fn recover_plan_ranks_a_diverged_member_last() {
    let mut cluster = with_m1_diverged(&[]);
    // The last write is acknowledged by m1 and m3 only.
    cluster.member(1).terminate().unwrap();
    poll::until("a put succeeds", || etcdctl(&cluster.endpoints()[2], "put k 3").code == 0);
    [0, 2].into_iter().for_each(|position| cluster.member(position).kill().unwrap());
    let [m1, m2, m3] =
        [0, 1, 2].map(|it| cluster.member(it).options.data_dir.display().to_string());
    let ranked = "\"m1\" is ranked last, because it is diverged";
    for (dirs, best, reason, may_lose) in [
        (format!("{m1} {m3}"), "m3", ranked, false),
        (format!("{m1} {m2}"), "m2", ranked, true),
        (m1, "m1", "may be lost, because it is diverged", true),
    ] {
        let plan = tool("etcdutl", &format!("recover plan {dirs}"));
        let text = plan.out() + &plan.err();
        assert!(
            text.contains(&format!("survivor is \"{best}\"")) && text.contains(reason),
            "{text}"
        );
        assert_eq!(text.contains("No acknowledged write is lost"), !may_lose, "{text}");
        assert_eq!(text.contains("--bump-revision=0"), !may_lose, "{text}");
    }
}

#[test]
fn etcdctl_uses_a_member_that_is_in_service() {
    let store = Folder::new("choices").unwrap();
    let cluster = with_m1_diverged(&[&format!("--backup-url=file://{}/b", store.path().display())]);
    let endpoints = cluster.endpoints();
    let save = format!("snapshot save {}/db --command-timeout=2s", store.path().display());
    assert_ne!(etcdctl_may_time_out(&endpoints[0], &save).code, 0);
    let outputs = ["space", "backup now"].map(|line| etcdctl(&endpoints.join(","), line));
    let [space, backup] = outputs.map(|it| it.out() + &it.err());
    assert!(space.contains("right") && backup.contains("Uploaded a full"), "{space}{backup}");
}

#[test]
fn member_joins_although_its_first_endpoint_is_diverged() {
    let mut cluster = with_m1_diverged(&["--strict-reconfig-check=false"]);
    let join = format!("--join=http://{}", cluster.endpoints().join(",http://"));
    let added = cluster.add(oxetcd()).unwrap();
    let member = cluster.member(added);
    member.options.arguments.push(join);
    member.start().unwrap();
    assert_eq!(succeed(&member.endpoint(), "get right --consistency=s"), "right\n2\n");
}

#[test]
fn resync_without_from_takes_no_copy_from_a_source_that_has_diverged_since() {
    let mut cluster = with_m1_diverged(&[]);
    cluster.member(1).terminate().unwrap();
    let (url, dir) = (cluster.member(0).peer_url(), cluster.member(1).options.data_dir.clone());
    std::fs::write(dir.join("member/resync"), format!("{url}\nmajority")).unwrap();
    cluster.member(1).start().unwrap();
    let endpoint = &cluster.endpoints()[1];
    let metrics = page_with(endpoint, "/metrics", &["oxetcd_repairs_total"]);
    assert!(metrics.contains("oxetcd_repairs_total{cause=\"resync\"} 0"));
    assert_eq!(succeed(endpoint, "get right"), "right\n2\n");
}

#[test]
fn repair_copies_from_a_member_that_is_in_service() {
    let mut cluster = started(vec![oxetcd(); 4], &[]);
    succeed(&cluster.endpoints()[0], "put k 1");
    let mut by_url = [0, 1, 2, 3];
    by_url.sort_by_key(|position| cluster.members()[*position].peer_url());
    let [not_ready, serving, corrupt, down] = by_url;
    for position in [corrupt, not_ready, down] {
        cluster.member(position).terminate().unwrap();
    }
    // Two of four are no quorum, so the restarted member does not become ready.
    cluster.member(not_ready).spawn().unwrap();
    page_with(&cluster.endpoints()[not_ready], "/metrics", &["not_ready\"} 1"]);
    let database = cluster.member(corrupt).options.data_dir.join("member/snap/db");
    std::fs::write(database, vec![7; 32 << 10]).unwrap();
    cluster.member(corrupt).start().unwrap();
    let is_source = [not_ready, serving].map(|position| {
        cluster.member(position).log().iter().any(|line| line.message.contains("fetches a copy"))
    });
    assert_eq!(is_source, [false, true]);
}
