//! What a start refuses, and which markers of an earlier run it drops.

use data_dir::state_file::StateFile;
use membership::{Change, Member};
use node::{Candidate, ClusterState, Error, Options};
use proto::raftpb::{Entry, EntryType, Message, MessageType};
use simenv::SimDisk;
use types::{ClusterId, MemberId};

use crate::support::follower::{Follower, Recorder, options};
use crate::support::get_here;

#[tokio::test]
async fn initial_check_refuses_another_hash_only_at_the_same_compact_revision() {
    let mut options = options();
    options.checks.initial = true;
    let mut follower = Follower::start(&options).await;
    let cluster = follower.member.node().cluster_id();
    let own = follower.member.node().view().read.hash(0).unwrap();
    let other_hash =
        |compacted: i64| format!(r#"{{"hash":{},"compact_revision":{compacted}}}"#, !own.hash);

    follower.network.respond(cluster, "/members/hashkv", other_hash(own.revision));
    follower = follower.restart(&options).await.unwrap();

    follower.network.respond(cluster, "/members/hashkv", other_hash(own.compact_revision));
    assert!(matches!(follower.restart(&options).await, Err(Error::Inconsistent { .. })));
}

/// Joins as member 1. The peer reports the cluster's `version`, and these client URLs of member 1.
async fn refused_join(version: &str, client_urls: Vec<String>) -> Error {
    let cluster = ClusterId(7);
    let mut members = [1, 2].map(|id| Member {
        id: MemberId(id),
        peer_urls: vec![format!("http://127.0.0.{id}:2380")],
        ..Member::default()
    });
    let added = Some(Candidate { cluster, member: MemberId(1), members: members.to_vec() });
    let options = Options { cluster_state: ClusterState::Existing, added, ..options() };

    let network = Recorder::default();
    members[0].attributes.client_urls = client_urls;
    network.respond(cluster, "/members", Member::list_to_json(&members));
    network.respond(cluster, "/version", format!(r#"{{"etcdcluster":"{version}"}}"#));
    Follower::open_among(network, SimDisk::new(), &options).await.err().unwrap()
}

#[tokio::test]
async fn member_that_a_peer_has_seen_running_does_not_join_again() {
    let error = refused_join("3.7.0", options().client_urls).await;
    assert!(matches!(error, Error::LostData { .. }), "{error}");
}

#[tokio::test]
async fn member_does_not_join_a_newer_cluster() {
    let error = refused_join("3.99.0", Vec::new()).await;
    assert!(matches!(error, Error::Incompatible), "{error}");
}

#[tokio::test]
async fn removed_member_cannot_force_a_new_cluster() {
    let mut follower = Follower::start(&options()).await;
    let removal = Change::Remove(follower.member.node().member_id()).to_conf_change(1);
    let append = follower.message(MessageType::App);
    let entry = Entry {
        index: append.index + 1,
        term: append.term,
        entry_type: EntryType::ConfChange,
        data: removal.encode_to_vec().into(),
    };
    follower.receive(Message { commit: entry.index, entries: vec![entry], ..append });
    follower.member.settle().await;

    let forced = Options { force_new_cluster: true, ..options() };
    assert!(matches!(follower.restart(&forced).await, Err(Error::Removed { .. })));
}

#[tokio::test]
async fn rolled_back_member_can_force_a_new_cluster() {
    let follower = Follower::start(&options()).await;
    let forced = Options { force_new_cluster: true, ..options() };
    forced.paths.state_files(&follower.member.disk).write(StateFile::RolledBack, "").unwrap();

    let alone = follower.restart(&forced).await.unwrap();
    let restarted = alone.restart(&options()).await.unwrap();
    assert!(get_here(&restarted.member.node(), "first").is_some());
}
