//! Routine operations on oxetcd clusters and on mixed clusters with Go etcd.

use e2e::{Api, runtime};
use harness::poll::{self, DEADLINE};
use harness::{Cluster, Port, oxetcd, reference};
use std::collections::BTreeSet;
use std::path::PathBuf;

fn oxetcd_server() -> PathBuf {
    oxetcd().unwrap().join("etcd")
}

fn go_etcd() -> PathBuf {
    reference().unwrap().program("etcd")
}

/// Starts a cluster that takes snapshots early and keeps few catch-up entries.
fn started(programs: &[PathBuf]) -> Cluster {
    let arguments = ["--snapshot-count=50", "--experimental-snapshot-catchup-entries=10"];
    e2e::clusters::started(programs.to_vec(), &arguments)
}

/// Runs `etcdctl` once, and returns its standard output or its error.
fn try_etcdctl(endpoints: &str, arguments: &[&str]) -> Result<String, String> {
    harness::finish(harness::go_etcdctl_at(endpoints).args(arguments)).into_result()
}

/// Retries `etcdctl` until it succeeds, and returns its output.
fn etcdctl(endpoints: &str, arguments: &[&str]) -> String {
    poll::until(&arguments.join(" "), || try_etcdctl(endpoints, arguments))
}

/// A field of the members' status, in the order of the endpoints.
fn status(endpoints: &[String], field: &str) -> Vec<String> {
    let text = etcdctl(&endpoints.join(","), &["endpoint", "status", "-w=json"]);
    let json: serde_json::Value = serde_json::from_str(&text).unwrap();
    let statuses = json.as_array().unwrap();
    let of = |endpoint: &String| {
        let mine = statuses.iter().find(|status| status["Endpoint"] == **endpoint).unwrap();
        mine.pointer(field).map(ToString::to_string).unwrap_or_default()
    };
    endpoints.iter().map(of).collect()
}

/// Waits until these members agree on one of them as the leader, and returns its position.
fn leader(endpoints: &[String]) -> usize {
    let ids = status(endpoints, "/Status/header/member_id");
    poll::until("the members agree on a leader", || {
        let leaders = status(endpoints, "/Status/leader");
        ids.iter().position(|id| leaders.iter().all(|leader| leader == id))
    })
}

/// Asserts that all members have the same history and the same member list.
fn assert_members_agree(endpoints: &[String]) {
    let same = |field: &str| {
        let all = status(endpoints, field);
        all.iter().all(|one| *one == all[0])
    };
    poll::until("all have applied the same", || same("/Status/raftAppliedIndex"));
    let text = etcdctl(&endpoints.join(","), &["endpoint", "hashkv", "-w=json"]);
    let json: serde_json::Value = serde_json::from_str(&text).unwrap();
    let hashes: Vec<&serde_json::Value> =
        json.as_array().unwrap().iter().map(|one| &one["HashKV"]["hash"]).collect();
    assert_eq!(hashes.len(), endpoints.len());
    assert!(hashes.iter().all(|hash| **hash == *hashes[0]), "{text}");
    let members = || endpoints.iter().map(|endpoint| etcdctl(endpoint, &["member", "list"]));
    let lists: BTreeSet<String> = members().collect();
    assert!(lists.len() == 1, "the members differ: {lists:#?}");
    // A member without a name has not started, or its attributes were lost.
    assert!(
        !lists.iter().any(|list| list.contains("unstarted") || list.contains(", ,")),
        "{lists:?}"
    );
}

/// Puts `count` keys through one endpoint, retrying the first until it succeeds.
fn put_many(endpoint: &str, prefix: &str, count: usize) {
    etcdctl(endpoint, &["put", &format!("{prefix}0"), "value"]);
    runtime().block_on(async {
        let api = Api::connect(endpoint, None).await;
        for number in 1..count {
            let key = format!("{prefix}{number}");
            api.put(key.as_bytes(), b"value").await.unwrap();
        }
    });
}

/// The id of a member by its name.
fn id_of(endpoints: &str, name: &str) -> String {
    let list = etcdctl(endpoints, &["member", "list"]);
    let line = list.lines().find(|line| line.contains(&format!(", {name}, "))).unwrap();
    line.split(',').next().unwrap().to_owned()
}

/// Adds a learner that runs `program`, and returns its position and name.
fn add_learner(cluster: &mut Cluster, program: PathBuf) -> (usize, String) {
    let endpoints = cluster.endpoints();
    let joining = cluster.add(program).unwrap();
    let name = cluster.members()[joining].name().to_owned();
    let peer = format!("--peer-urls={}", cluster.members()[joining].peer_url());
    etcdctl(&endpoints[0], &["member", "add", &name, &peer, "--learner"]);
    cluster.start().unwrap();
    (joining, name)
}

/// Adds a learner that runs `program`, promotes it through a follower, and removes it.
fn add_and_remove_member(cluster: &mut Cluster, program: PathBuf) {
    let endpoints = cluster.endpoints();
    let (joining, name) = add_learner(cluster, program);
    let learner = cluster.endpoints()[joining].clone();
    let refused = try_etcdctl(&learner, &["put", "a", "b"]).unwrap_err();
    assert!(refused.contains("rpc not supported for learner"), "{refused}");
    let id = id_of(&endpoints[0], &name);
    let follower = (leader(&endpoints) + 1) % endpoints.len();
    etcdctl(&endpoints[follower], &["member", "promote", &id]);
    etcdctl(&learner, &["put", "promoted", &name]);
    assert_members_agree(&cluster.endpoints());
    etcdctl(&endpoints[0], &["member", "remove", &id]);
    // The member learns of its removal and exits.
    let exit = cluster.member(joining).wait_exit(DEADLINE).unwrap();
    assert_eq!(exit.code, 0);
    cluster.remove(joining).unwrap();
}

/// Stops a member, writes enough that it needs a snapshot, and restarts it. Returns whether it got
/// one: a leader keeps all entries for 30 s after sending a snapshot.
fn fall_behind(cluster: &mut Cluster, position: usize, round: usize) -> bool {
    cluster.member(position).terminate().unwrap();
    let mut others = cluster.members().iter().filter(|member| member.is_running());
    let other = others.next().unwrap().endpoint();
    put_many(&other, &format!("behind{round}-"), 130);
    let snapshots = |cluster: &Cluster| {
        let log = cluster.members()[position].log();
        log.iter().filter(|line| line.message == "applied snapshot").count()
    };
    let before = snapshots(cluster);
    cluster.member(position).start().unwrap();
    let last = format!("behind{round}-129");
    let endpoint = cluster.endpoints()[position].clone();
    assert_eq!(etcdctl(&endpoint, &["get", "--print-value-only", &last]), "value\n");
    assert_members_agree(&cluster.endpoints());
    snapshots(cluster) > before
}

fn grant(endpoint: &str, ttl: &str) -> String {
    let output = etcdctl(endpoint, &["lease", "grant", ttl]);
    output.split_whitespace().nth(1).unwrap().to_owned()
}

/// Checks that a lease granted on one member can be renewed through every member, revoked, and
/// expires.
fn lease_through_all(endpoints: &[String]) {
    let lease = grant(&endpoints[0], "60");
    etcdctl(&endpoints[1], &["put", "leased", "1", &format!("--lease={lease}")]);
    for endpoint in endpoints {
        let kept = etcdctl(endpoint, &["lease", "keep-alive", "--once", &lease]);
        assert!(kept.contains("keepalived with TTL(60)"), "{kept}");
        let output = etcdctl(endpoint, &["lease", "timetolive", "--keys", &lease]);
        assert!(output.contains("granted with TTL(60s)") && output.contains("leased"), "{output}");
    }
    etcdctl(&endpoints[2], &["lease", "revoke", &lease]);
    assert_eq!(etcdctl(&endpoints[0], &["get", "leased"]), "");
    poll::until("a key is attached before its lease expires", || {
        let short = grant(&endpoints[1], "2");
        try_etcdctl(&endpoints[2], &["put", "short", "1", &format!("--lease={short}")])
    });
    runtime().block_on(async {
        let client = e2e::connect(endpoints[..1].to_vec()).await;
        let is_gone = async || client.get("short").await.unwrap().kvs.is_empty();
        poll::until_async("the lease expires", is_gone).await;
    });
}

#[test]
fn three_oxetcd_members_fail_over_catch_up_and_reconfigure() {
    let mut cluster = started(&vec![oxetcd_server(); 3]);
    let endpoints = cluster.endpoints();
    put_many(&endpoints[0], "a", 10);
    lease_through_all(&endpoints);
    let first = leader(&endpoints);
    cluster.member(first).kill().unwrap();
    let rest = [(first + 1) % 3, (first + 2) % 3].map(|at| endpoints[at].clone());
    runtime().block_on(e2e::clusters::wait_for_leader(&cluster));
    leader(&rest);
    put_many(&rest[0], "b", 10);
    cluster.start().unwrap();
    assert_members_agree(&endpoints);
    let lagging = (leader(&endpoints) + 1) % 3;
    assert!(fall_behind(&mut cluster, lagging, 0));
    add_and_remove_member(&mut cluster, oxetcd_server());
    assert_members_agree(&endpoints);
}

/// Runs a cluster with one or two oxetcd members and Go etcd for the rest.
fn mixed(programs: &[PathBuf]) {
    let mut cluster = started(programs);
    let endpoints = cluster.endpoints();
    for to in 0..3 {
        let id = status(&endpoints, "/Status/header/member_id")[to].parse::<u64>().unwrap();
        etcdctl(&endpoints.join(","), &["move-leader", &format!("{id:x}")]);
        assert_eq!(leader(&endpoints), to);
        put_many(&endpoints[to], &format!("on{to}-"), 3);
        put_many(&endpoints[(to + 1) % 3], &format!("through{to}-"), 3);
        lease_through_all(&endpoints);
        // A snapshot from oxetcd to Go etcd, or the reverse.
        let other = (0..3).find(|at| programs[*at] != programs[to]).unwrap();
        assert!(fall_behind(&mut cluster, other, to));
        let revision = status(&endpoints, "/Status/header/revision")[to].clone();
        etcdctl(&endpoints[to], &["compact", "--physical", &revision]);
        assert_members_agree(&endpoints);
    }
    add_and_remove_member(&mut cluster, oxetcd_server());
    add_and_remove_member(&mut cluster, go_etcd());
    // Swap each member's implementation on the same data directory, and back.
    for position in 0..3 {
        for program in [go_etcd(), oxetcd_server()] {
            cluster.member(position).terminate().unwrap();
            cluster.member(position).options.program = program;
            cluster.member(position).start().unwrap();
            put_many(&endpoints[(position + 1) % 3], &format!("swap{position}-"), 3);
            assert_members_agree(&endpoints);
        }
    }
}

/// The member rows in Go etcd's database do not reflect later changes, such as a promotion.
#[test]
fn a_snapshot_from_go_etcd_yields_the_current_membership() {
    let mut cluster = started(&[go_etcd(), go_etcd(), oxetcd_server()]);
    let endpoints = cluster.endpoints();
    let go = status(&endpoints, "/Status/header/member_id")[0].parse::<u64>().unwrap();
    etcdctl(&endpoints.join(","), &["move-leader", &format!("{go:x}")]);
    let (_, name) = add_learner(&mut cluster, go_etcd());
    let id = id_of(&endpoints[0], &name);
    etcdctl(&endpoints[0], &["member", "promote", &id]);
    assert!(fall_behind(&mut cluster, 2, 0));
}

/// This happens with a host name that the others cannot resolve yet, a firewall or a mistyped port.
/// The streams that the new member dials deliver everything it needs.
#[test]
#[ignore = "long run"]
fn a_member_that_the_others_cannot_reach_joins() {
    for first in [oxetcd_server(), go_etcd()] {
        let mut cluster = started(&[first]);
        let joining = cluster.add(oxetcd_server()).unwrap();
        let unreachable = Port::take().unwrap();
        cluster.member(joining).address.advertised_peer.set_port(unreachable.number());
        cluster.member(joining).address.initial_cluster = cluster.initial_cluster();
        let endpoints = cluster.endpoints();
        let peer = format!("--peer-urls={}", unreachable.url());
        etcdctl(&endpoints[0], &["member", "add", "m2", &peer]);
        cluster.start().unwrap();
        etcdctl(&endpoints[joining], &["put", "through", "it"]);
        assert_members_agree(&endpoints);
    }
}

#[test]
#[ignore = "long run"]
fn one_oxetcd_member_interoperates_with_two_go_members() {
    mixed(&[oxetcd_server(), go_etcd(), go_etcd()]);
}

#[test]
#[ignore = "long run"]
fn two_oxetcd_members_interoperate_with_one_go_member() {
    mixed(&[oxetcd_server(), oxetcd_server(), go_etcd()]);
}

#[test]
fn followers_notice_a_killed_leader_by_its_closed_port() {
    for programs in [vec![oxetcd_server(); 3], vec![go_etcd(), oxetcd_server(), oxetcd_server()]] {
        let mut cluster = started(&programs);
        let endpoints = cluster.endpoints();
        let first = format!(
            "{:x}",
            status(&endpoints, "/Status/header/member_id")[0].parse::<u64>().unwrap()
        );
        // On a busy machine, the leadership may move again before the kill.
        poll::until("a follower starts an early pre-vote", || {
            let from = &endpoints[leader(&endpoints)];
            try_etcdctl(from, &["move-leader", &first]).ok()?;
            cluster.member(0).kill().unwrap();
            etcdctl(&endpoints[1], &["put", "after", "kill"]);
            cluster.member(0).start().unwrap();
            let mut lines = cluster.members()[1..].iter().flat_map(harness::Member::log);
            lines.any(|line| line.message.contains("starting an early pre-vote")).then_some(())
        });
        assert_members_agree(&endpoints);
    }
}

#[test]
fn followers_replace_a_removed_leader_before_their_election_timeout() {
    for size in [2, 3] {
        let flags = ["--strict-reconfig-check=false", "--election-timeout=3000"];
        let mut cluster = e2e::clusters::stopped(vec![oxetcd_server(); size], &flags);
        for position in 1..size {
            cluster.member(position).options.arguments.push("--election-timeout=50000".to_owned());
        }
        cluster.start().unwrap();
        let endpoints = cluster.endpoints();
        let id: u64 = status(&endpoints, "/Status/header/member_id")[0].parse().unwrap();
        let id = format!("{id:x}");
        etcdctl(&endpoints[leader(&endpoints)], &["move-leader", &id]);
        // An attempt that the change of leader interrupts may have taken effect.
        poll::until("the leader is removed", || {
            match try_etcdctl(&endpoints[1], &["member", "remove", &id]) {
                Err(error) if !error.contains("member not found") => Err(error),
                _ => Ok(()),
            }
        });
        // No follower's timer can expire within this time.
        poll::within(std::time::Duration::from_secs(30), "a follower leads", || {
            let leaders = status(&endpoints[1..], "/Status/leader");
            status(&endpoints[1..], "/Status/header/member_id").contains(&leaders[0])
        })
        .unwrap();
        etcdctl(&endpoints[1], &["put", "after", "removal"]);
    }
}
