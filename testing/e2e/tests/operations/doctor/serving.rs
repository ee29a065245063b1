//! `doctor` tries what clients need, and names only the causes that it has measured.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use e2e::clusters::{started, stopped, wait_for_leader};
use e2e::{Member, STABLE_LEADER, runtime};
use harness::{
    Cluster, ClusterOptions, LinkDelay, Namespaces, Network, Port, Proxy, Route, Tool, poll,
};

use super::{
    diagnose, diagnose_texts, etcdctl, etcdctl_may_time_out, go, oxetcd, page_with, succeed, tool,
};

const FLAGS: [&str; 2] = ["--unsafe-no-fsync", "--enable-ui"];

#[test]
#[ignore = "needs root"]
fn follower_that_gets_no_full_size_packets_fails_its_read() {
    let (nft, network) = (Tool::nft().unwrap(), Arc::new(Namespaces::new(3).unwrap()));
    let (programs, arguments) = (vec![oxetcd(); 3], vec![STABLE_LEADER.to_owned()]);
    network.enter().unwrap();
    let options = ClusterOptions { programs, arguments, network: Network::Namespaces(network) };
    let cluster = Cluster::started(&options).unwrap();
    let leader = runtime().block_on(wait_for_leader(&cluster));
    let (endpoint, follower) = (&cluster.endpoints()[leader], &cluster.members()[(leader + 1) % 3]);
    let namespace = follower.address.namespace.as_deref().unwrap();
    let filter =
        |rules| assert!(nft.command(Some(namespace)).arg(rules).status().unwrap().success());
    filter(
        "add table ip mtu; add chain ip mtu incoming { type filter hook input priority 0; }; \
         add rule ip mtu incoming meta length > 1400 drop",
    );
    succeed(endpoint, &format!("put k {}", "v".repeat(5000)));
    let evidence = format!("{}: the read timed out", follower.name());
    let (code, report) = diagnose_texts(endpoint, "", &[("read-failing", &evidence)]);
    assert!(code == 11 && !report.to_string().contains("disk-failing"), "{report}");
}

#[test]
fn denied_read_is_no_failure_and_doctor_writes_nothing() {
    for program in [oxetcd(), go()] {
        let member = Member::started("denied", program, &["--bcrypt-cost=4", "--unsafe-no-fsync"]);
        let endpoint = &member.endpoint();
        diagnose(endpoint, "", &[]);
        assert_eq!(super::json(endpoint, "get health")["header"]["revision"], 1);
        for line in ["user add root:r", "user grant-role root root", "user add u:u", "auth enable"]
        {
            succeed(endpoint, line);
        }
        diagnose(endpoint, "--user=u:u", &[]);
    }
}

#[test]
fn old_members_beside_a_recovered_one_are_a_separate_cluster() {
    let mut cluster = stopped(vec![oxetcd(), oxetcd(), go()], &["--unsafe-no-fsync"]);
    cluster.member(1).options.arguments.push("--enable-ui".to_owned());
    cluster.start().unwrap();
    let endpoint = &cluster.endpoints()[1];
    let survivor = cluster.member(0);
    survivor.terminate().unwrap();
    let plan = tool("etcdutl", &format!("recover plan {}", survivor.options.data_dir.display()));
    let plan = plan.out().replace(" \\\n ", "");
    let restore = plan.lines().find_map(|line| line.strip_prefix("etcdutl ")).unwrap();
    assert_eq!(tool("etcdutl", restore).code, 0, "{plan}");
    let dir = restore.split(' ').find_map(|word| word.strip_prefix("--data-dir="));
    survivor.options.data_dir = dir.unwrap().into();
    survivor.start().unwrap();

    let (code, report) = diagnose_texts(endpoint, "", &[("separate-clusters", "m1: cluster ")]);
    for text in [report.to_string(), page_with(endpoint, "/ui/", &["m1: cluster "])] {
        assert!(code == 11 && text.contains("stop them now"), "{text}");
        assert!(!text.contains("member add m1") && !text.contains("--name=m1"), "{text}");
    }
    cluster.member(1).kill().unwrap();
    diagnose_texts(&cluster.endpoints()[2], "", &[("separate-clusters", "m1: cluster ")]);
}

#[test]
fn peer_that_responds_within_the_election_timeout_has_no_broken_link() {
    let mut cluster = stopped(vec![oxetcd()], &["--election-timeout=10000"]);
    let (port, back) = (Port::take().unwrap(), Arc::new(LinkDelay::new(1)));
    let voter = &mut cluster.member(0).address;
    voter.initial_cluster = format!("m1={}", port.url());
    voter.advertised_peer = SocketAddr::from((Ipv4Addr::LOCALHOST, port.number()));
    let (source, forward) = (Ipv4Addr::LOCALHOST.into(), Arc::new(LinkDelay::new(1)));
    let route = Route { target: voter.peer, source, forward, back: Arc::clone(&back) };
    let _proxy = Proxy::start(voter.advertised_peer, move |_| Some(route.clone())).unwrap();
    cluster.start().unwrap();
    super::trial::add_learner(&mut cluster, &[]);
    back.set(Duration::from_millis(3500), Duration::ZERO);
    poll::until("every check passes", || {
        let text = etcdctl_may_time_out(&cluster.endpoints()[0], "doctor").out();
        let is_clean = ["peer-link-broken", "Not checked"].iter().all(|it| !text.contains(it));
        (is_clean && text.contains("indings")).then_some(()).ok_or(text)
    });
}

#[test]
fn unoptimized_build_is_noted_and_stays_healthy() {
    let cluster = started(vec![oxetcd()], &FLAGS);
    let endpoint = &cluster.endpoints()[0];
    let is_debug = cluster.members()[0].server().unwrap().log().contains("unoptimized build");
    // Cargo names the directory after the profile. Of a program elsewhere, only the log is known.
    let is_in = |profile| oxetcd().parent().unwrap().ends_with(profile);
    assert!(!is_in(if is_debug { "release" } else { "debug" }));
    let (code, report) = diagnose(endpoint, "", &[]);
    assert_eq!((code, report["notes"][0]["name"] == "unoptimized-build"), (0, is_debug));
    let page = page_with(endpoint, "/ui/", &["The cluster is healthy"]);
    for text in [page, etcdctl(endpoint, "doctor").out()] {
        assert_eq!(text.contains("An unoptimized build runs on m1"), is_debug, "{text}");
    }
}
