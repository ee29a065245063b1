//! A command that lists the members does not show one side of a split as the whole.

use harness::poll::until;
use harness::{Cluster, ClusterOptions, Finished, Network, Port};

use crate::fixture::{Member, TIMEOUTS, command, run};
use crate::running::program;

const WARNING: &str = "the endpoints belong to separate clusters";

fn etcdctl(endpoints: &[String], line: &str) -> Finished {
    let line = format!("--endpoints={} {} {line}", endpoints.join(","), TIMEOUTS.join(" "));
    run(command(&program("etcdctl"), &line))
}

#[test]
#[ignore = "needs Go etcd"]
fn commands_warn_of_a_second_cluster() {
    let members = [Member::oxetcd(), Member::go()];
    let endpoints = members.each_ref().map(Member::endpoint);
    for line in ["status", "status -w json"] {
        let status = etcdctl(&endpoints, line);
        assert_eq!(status.code, 0);
        assert!(status.out().contains(WARNING), "{}", status.out());
        assert!(endpoints.iter().all(|it| status.out().contains(it)), "{}", status.out());
    }
    for line in [
        "member list",
        "endpoint health --cluster",
        "endpoint status --cluster",
        "defrag --cluster",
        "top --cluster",
        "backup status --cluster",
        "space",
        "space reclaim --dry-run",
    ] {
        // On a busy machine, an endpoint may respond too late for the warning.
        until(line, || {
            let error = etcdctl(&endpoints, line).err();
            if error.contains(WARNING) { Ok(()) } else { Err(error) }
        });
    }
}

#[test]
#[ignore = "needs Go etcd"]
fn status_names_an_endpoint_whose_cluster_is_unknown() {
    let member = Member::go();
    let closed = Port::take().unwrap();
    let status = etcdctl(&[member.endpoint(), closed.url()], "status").out();
    assert!(status.contains(&format!("the cluster of {} is unknown", closed.url())), "{status}");
}

#[test]
fn forced_member_is_a_split_although_it_keeps_its_ids() {
    let options = ClusterOptions {
        programs: vec![program("etcd"); 3],
        arguments: Vec::new(),
        network: Network::Loopback,
    };
    let mut cluster = Cluster::started(&options).unwrap();
    let endpoints = cluster.endpoints();
    assert!(!etcdctl(&endpoints, "status").out().contains(WARNING));
    assert_eq!(etcdctl(&endpoints, "member list").err(), "");

    cluster.member(2).terminate().unwrap();
    // If the others reached the forced member, they would learn of their removal and exit.
    let other_port = Port::take().unwrap();
    let arguments = &mut cluster.member(2).options.arguments;
    arguments.push(format!("--listen-peer-urls={}", other_port.url()));
    arguments.push("--force-new-cluster".to_owned());
    cluster.member(2).start().unwrap();
    for (endpoints, warning) in
        [(&endpoints[..], WARNING), (&endpoints[..1], "several members lead")]
    {
        until(warning, || {
            let status = etcdctl(endpoints, "status").out();
            if status.contains(warning) { Ok(()) } else { Err(status) }
        });
    }
}
