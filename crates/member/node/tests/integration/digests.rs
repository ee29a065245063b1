//! Compares the digests of two real members, to which the test has given equal or unequal entries.

use node::Options;
use proto::etcdserverpb::{
    AuthRoleAddRequest, DeleteRangeRequest, InternalRaftRequest, LeaseGrantRequest,
};
use proto::oxetcd::v1::Agreement;

use crate::support::follower::{Follower, options};
use crate::support::put_request;

fn url(number: usize) -> String {
    format!("http://127.0.0.{number}:2380")
}

/// Member `number` of the cluster, after it has applied these requests.
async fn member(number: usize, requests: &[InternalRaftRequest]) -> Follower {
    let peer_urls = vec![url(number).parse().unwrap()];
    let mut member =
        Follower::start(&Options { name: format!("m{number}"), peer_urls, ..options() }).await;
    for request in requests {
        member.replicate(request);
        member.member.settle().await;
    }
    member
}

/// The report of `own`, which finds `peer` at the URL of member `number`.
async fn report(mut own: Follower, peer: &mut Follower, number: usize) -> Agreement {
    let node = own.member.node();
    own.network.serve_with(&url(number), peer.member.node());
    for member in node.view().cluster.members() {
        own.network.set_connected(member.id, true);
    }

    let report = tokio::spawn(async move { node.agreement().report().await });
    let started = std::time::Instant::now();
    while !report.is_finished() {
        assert!(started.elapsed() < harness::poll::DEADLINE, "the report is finished");
        own.member.work(&[]).await;
        peer.member.work(&[]).await;
    }
    report.await.unwrap()
}

fn grant(id: i64) -> InternalRaftRequest {
    let lease_grant = Some(LeaseGrantRequest { id, ttl: 60 });
    InternalRaftRequest { lease_grant, ..Default::default() }
}

fn add_role(name: &str) -> InternalRaftRequest {
    let auth_role_add = Some(AuthRoleAddRequest { name: name.to_owned() });
    InternalRaftRequest { auth_role_add, ..Default::default() }
}

fn delete(key: &'static str) -> InternalRaftRequest {
    let delete_range = Some(DeleteRangeRequest { key: key.into(), ..Default::default() });
    InternalRaftRequest { delete_range, ..Default::default() }
}

#[tokio::test]
async fn members_agree_exactly_if_their_entries_lead_to_the_same_state() {
    let put = |key| put_request(key, "v");
    // Each case has the entries of both members, and the parts in which their states differ.
    for (own, its, differences) in [
        (vec![put("a"), grant(1)], vec![put("a"), grant(1)], &[][..]),
        (vec![grant(1), grant(2)], vec![grant(2), grant(1)], &[]),
        (vec![delete("absent")], vec![delete("missing")], &[]),
        // The peer is ahead, and still has the digest of the earlier index.
        (vec![put("a")], vec![put("a"), put("b")], &[]),
        (vec![put("a")], vec![put("b")], &["keys"]),
        (vec![put("a"), put("b")], vec![put("b"), put("a")], &["keys"]),
        (vec![delete("absent")], vec![delete("first")], &["revision", "keys"]),
        (vec![grant(1)], vec![grant(2)], &["leases"]),
        (vec![add_role("a")], vec![add_role("b")], &["auth"]),
    ] {
        let report = report(member(1, &own).await, &mut member(2, &its).await, 2).await;

        let sizes = Vec::from_iter(report.groups.iter().map(|group| group.members.len()));
        assert_eq!(sizes, if differences.is_empty() { vec![2] } else { vec![1, 1] }, "{its:?}");
        assert_eq!(report.groups.last().unwrap().differences, differences);
    }
}

#[tokio::test]
async fn lagging_peer_and_another_member_at_a_peers_url_neither_agree_nor_differ() {
    let entries = [put_request("a", "v")];
    for (its, found_at) in [(&entries[..0], 2), (&entries[..], 3)] {
        let report = report(member(1, &entries).await, &mut member(2, its).await, found_at).await;

        assert_eq!(report.groups.len(), 1);
        assert_eq!(report.groups[0].members.len(), 1);
    }
}
