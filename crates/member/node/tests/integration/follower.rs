//! What a follower sends to its peers, and when it stays out of raft. The test plays the peers.

use std::io::ErrorKind;

use node::Failure;
use node::stepped::Worker;
use peer_api::Incoming;
use proto::error::Error as EtcdError;
use proto::raftpb::{Message, MessageType};
use simenv::{Fault, Operation, SimDisk};
use types::MemberId;

use crate::support::follower::{Follower, options};
use crate::support::stepped::{COMMITTING, WITHOUT_WAL};
use crate::support::{get_here, put_request};

/// Enough rounds for the longest randomized election timeout.
const ELECTION_ROUNDS: usize = 110;

/// A vote request of the next term. A transfer's request is granted although there is a leader.
fn request_vote(follower: &mut Follower) {
    follower.term += 1;
    let context = "CampaignTransfer".into();
    follower.receive(Message { context, ..follower.message(MessageType::Vote) });
}

fn send_entry(follower: &mut Follower) {
    follower.replicate(&put_request("k", "v"));
}

fn position(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    bytes.windows(wanted.len()).position(|window| window == wanted)
}

#[tokio::test]
async fn votes_and_entries_are_acknowledged_only_after_a_successful_sync() {
    let cases = [
        (request_vote as fn(&mut Follower), MessageType::VoteResp),
        (send_entry, MessageType::AppResp),
    ];
    for (request, response) in cases {
        let mut follower = Follower::start(&options()).await;
        request(&mut follower);
        follower.member.run(4, &WITHOUT_WAL).await;
        assert_eq!(follower.network.take(response), []);

        follower.member.settle().await;
        assert!(!follower.network.take(response)[0].reject);

        follower.member.disk.set_fault(|operation, _| {
            (operation == Operation::Sync).then_some(Fault::Error(ErrorKind::Other))
        });
        request(&mut follower);
        follower.member.run(4, &[Worker::Raft, Worker::Log]).await;
        assert_eq!(follower.network.take(response), []);
        assert!(follower.member.node().failure().is_some());
    }
}

#[tokio::test]
async fn empty_append_does_not_acknowledge_entries_that_wait_for_their_sync() {
    let mut follower = Follower::start(&options()).await;
    send_entry(&mut follower);
    follower.member.run(2, &WITHOUT_WAL).await;

    follower.receive(follower.message(MessageType::App));
    follower.member.run(2, &WITHOUT_WAL).await;
    assert_eq!(follower.network.take(MessageType::AppResp), []);
}

#[tokio::test]
async fn unbound_proposal_is_not_proposed_again_after_a_leader_change() {
    // Raft first drops the proposal for lack of a leader, or accepts it at once.
    for has_leader in [false, true] {
        let mut follower = Follower::open(SimDisk::new(), &options()).await.unwrap();
        if has_leader {
            send_entry(&mut follower);
        }
        let proposal = follower.member.propose(put_request("only once", "v"));
        follower.member.settle().await;
        send_entry(&mut follower);
        follower.member.settle().await;

        // The next leader's log lacks the proposal, but the old leader could still forward it.
        follower.term += 1;
        send_entry(&mut follower);
        follower.member.run(40, &Worker::ALL).await;

        let forwarded = follower.network.take(MessageType::Prop);
        let entries = forwarded.iter().flat_map(|message| &message.entries);
        let copies = entries.filter(|entry| position(&entry.data, b"only once").is_some());
        assert_eq!(copies.count(), 1);
        assert!(proposal.is_finished(), "the caller need not wait for the request timeout");
        assert_eq!(proposal.await.unwrap().unwrap_err(), EtcdError::TimeoutDueToLeaderFail.into());
    }
}

#[tokio::test]
async fn read_waits_for_the_leaders_index_and_then_for_apply() {
    let mut follower = Follower::start(&options()).await;
    let node = follower.member.node();
    let read = tokio::spawn(async move { node.linearize().await });
    follower.member.settle().await;
    assert!(!read.is_finished());

    let index = follower.replicate(&put_request("k", "v"));
    let entries = follower.network.take(MessageType::ReadIndex).pop().unwrap().entries;
    follower.receive(Message { index, entries, ..follower.message(MessageType::ReadIndexResp) });
    follower.member.run(8, &COMMITTING).await;
    assert!(!read.is_finished());

    assert_eq!(follower.member.done(read).await, Ok(()));
    assert_eq!(get_here(&follower.member.node(), "k"), Some("v".to_owned()));
}

#[tokio::test]
async fn lagging_follower_never_dates_an_old_revision_as_current() {
    let mut follower = Follower::start(&options()).await;
    let node = follower.member.node();
    let confirmed = || {
        let times = node.inspection().revision_times();
        times.iter().find(|time| time.current_unix_ms > 0).map(|time| time.revision)
    };
    let old = node.view().read.revision();

    // The leader may have later entries, of which the follower knows nothing yet.
    follower.member.start_sampling();
    follower.member.run(30, &Worker::ALL).await;
    assert_eq!(confirmed(), None);

    // It has one, which the follower stores, but does not apply.
    let index = follower.replicate(&put_request("k", "v"));
    let entries = follower.network.take(MessageType::ReadIndex).pop().unwrap().entries;
    follower.receive(Message { index, entries, ..follower.message(MessageType::ReadIndexResp) });
    follower.member.run(8, &COMMITTING).await;
    assert_eq!(confirmed(), None);

    follower.member.settle().await;
    assert_eq!(confirmed(), Some(old + 1));
}

#[tokio::test]
async fn restarted_member_exchanges_no_raft_message_before_it_has_checked_the_peers_history() {
    let disk = Follower::start(&options()).await.member.stop();
    let mut follower = Follower::open(disk, &options()).await.unwrap();

    follower.member.run(ELECTION_ROUNDS, &Worker::ALL).await;
    assert_eq!(follower.network.take_all(), []);

    send_entry(&mut follower);
    follower.member.settle().await;
    assert_eq!(get_here(&follower.member.node(), "k"), None);

    // A peer that cannot report its history is admitted.
    follower.network.respond_not_found();
    follower.member.run(ELECTION_ROUNDS, &Worker::ALL).await;
    send_entry(&mut follower);
    follower.member.settle().await;
    assert_eq!(follower.network.take(MessageType::AppResp).len(), 1);
}

#[tokio::test]
async fn member_that_lost_acknowledged_entries_leaves_raft_until_it_is_repaired() {
    let mut follower = Follower::start(&options()).await;
    let node = follower.member.node();

    // A heartbeat's commit index never exceeds what its receiver has acknowledged.
    let heartbeat = follower.message(MessageType::Heartbeat);
    follower.receive(Message { commit: heartbeat.index + 1, ..heartbeat });
    follower.member.settle().await;
    assert!(node.failure().is_some());
    assert!(matches!(node.failed().await, Failure::Repair(_)));

    let refusal = Follower::open(follower.member.after_power_cut(), &options()).await.err();
    assert!(matches!(refusal, Some(node::Error::RolledBack)), "{refusal:?}");
}

#[tokio::test]
async fn member_with_a_corrupt_file_leaves_raft_until_it_is_repaired() {
    let options = node::Options { scrub_interval: 4 * options().settings.tick, ..options() };
    let segment = options.paths.wal.join("0000000000000000-0000000000000000.wal");
    for file in [options.paths.database(), segment] {
        let mut follower = Follower::start(&options).await;
        let commit = follower.member.commit();
        follower.member.done(commit).await;

        let disk = &follower.member.disk;
        let offset = position(&disk.written(&file).unwrap(), b"the first value").unwrap();
        disk.damage(&file, offset as u64, b"T");

        let node = follower.member.node();
        let failure = follower.member.done(tokio::spawn(async move { node.failed().await })).await;
        assert!(matches!(failure, Failure::Repair(_)), "{failure:?}");

        // The image replays the recorded writes, which undoes the damage.
        let disk = follower.member.after_power_cut();
        disk.damage(&file, offset as u64, b"T");
        let refusal = Follower::open(disk, &options).await.err();
        let refusal =
            refusal.unwrap_or_else(|| panic!("{} was accepted", file.display())).to_string();
        assert!(refusal.contains(file.to_str().unwrap()), "{refusal}");
    }
}

#[tokio::test]
async fn removed_member_applies_entries_but_neither_acknowledges_nor_votes() {
    let mut follower = Follower::start(&options()).await;
    let node = follower.member.node();
    let leader = MemberId(follower.message(MessageType::App).from);
    node.receive(Incoming::RemovedBy(leader));

    send_entry(&mut follower);
    follower.member.settle().await;
    assert_eq!(get_here(&node, "k"), Some("v".to_owned()));

    request_vote(&mut follower);
    node.receive(Incoming::Exited(leader));
    follower.member.run(ELECTION_ROUNDS, &Worker::ALL).await;
    assert_eq!(node.raft().leader, leader);
    assert_eq!(follower.network.take_all(), []);
}

#[tokio::test]
async fn entry_is_taken_only_while_the_disk_has_room_for_it() {
    let mut follower = Follower::start(&options()).await;
    for (room, responses) in [(128 << 10, 0), (1 << 40, 1)] {
        let disk = &follower.member.disk;
        disk.set_capacity(disk.used() + room);
        // The disk is measured once a second.
        follower.member.run(110, &Worker::ALL).await;

        follower.replicate(&put_request("k", &"v".repeat(256 << 10)));
        follower.member.settle().await;
        assert_eq!(follower.network.take(MessageType::AppResp).len(), responses);
        assert_eq!(follower.member.node().failure(), None);
    }
}

#[tokio::test]
async fn follower_stops_applying_ahead_of_a_stalled_wal_and_reports_it() {
    let mut follower = Follower::start(&options()).await;
    let node = follower.member.node();
    let ahead = follower.replicate(&put_request("k", "ahead"));
    follower.member.run(2, &WITHOUT_WAL).await;
    assert!(!node.is_wal_stalled());

    // A stall begins after five seconds.
    follower.member.run(510, &WITHOUT_WAL).await;
    let held = follower.replicate(&put_request("k", "held"));
    follower.member.run(2, &WITHOUT_WAL).await;
    assert!(node.is_wal_stalled());
    assert_eq!(node.view().index.get(), ahead);

    follower.member.settle().await;
    assert!(!node.is_wal_stalled());
    assert_eq!(node.view().index.get(), held);
}
