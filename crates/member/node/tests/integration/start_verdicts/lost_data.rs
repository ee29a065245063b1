//! A member without data is refused exactly if a peer that it can reach has seen it run, and
//! otherwise waits for both peers.

use std::time::Duration;

use data_dir::state_file::StateFile;
use membership::{InitialCluster, Member};
use node::{ClusterState, Error, Options};
use proto::raftpb::{HardState, Message, MessageType};
use simenv::SimDisk;
use types::ClusterId;

use super::peers::{Peer, RunningPeers};
use super::{SEGMENT_BYTES, copy_of, create_wal};
use crate::support::follower::{self, Follower};
use crate::support::stepped::SteppedMember;

/// The peer URLs of the other two members. The last two lead to the same one.
const URLS: [&str; 3] = ["http://127.0.0.2:2380", "http://127.0.0.3:2380", "http://127.0.0.3:2381"];

/// Simulated time: more than a Go 3.5 peer needs to count.
const WAIT: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, PartialEq, Debug)]
enum State {
    Down,
    /// Has seen all members run but the local one, and responds first.
    Unaware,
    /// Has seen the local member run.
    Aware,
}

fn options(cluster_state: ClusterState) -> Options {
    let [second, third, also_third] = URLS;
    Options {
        initial_cluster: format!("m1=http://127.0.0.1:2380,m2={second},m3={third},m3={also_third}"),
        cluster_state,
        segment_bytes: SEGMENT_BYTES,
        ..follower::options()
    }
}

/// Starts the member `m1`, which has no WAL or a blank one, beside peers like `template`. Its
/// cluster ID is the difference from the right one. `None` if it still waits after `limit`.
async fn start(
    options: &Options,
    has_blank_wal: bool,
    states: [State; 3],
    template: &Peer,
    limit: Duration,
) -> Option<Result<(), Error>> {
    let initial: InitialCluster = options.initial_cluster.parse().unwrap();
    let members = initial.members(&options.initial_cluster_token).unwrap();
    let cluster = membership::ids::cluster_id(&members);
    let is_local = |member: &Member| member.attributes.name == options.name;

    let mut peers = Vec::new();
    for (url, state) in URLS.into_iter().zip(states).filter(|(_, state)| *state != State::Down) {
        let mut members = members.clone();
        for member in members.iter_mut().filter(|it| state == State::Aware || !is_local(it)) {
            member.attributes.client_urls = options.client_urls.clone();
        }
        let delay = if state == State::Aware { 3 } else { 0 };
        peers.push((
            url.to_owned(),
            Peer {
                cluster: ClusterId(cluster.0 ^ template.cluster.0),
                members,
                delay,
                ..template.clone()
            },
        ));
    }

    let disk = SimDisk::new();
    if has_blank_wal {
        let ids = (cluster, members.iter().find(|member| is_local(member)).unwrap().id);
        create_wal(&disk, &options.paths, ids, HardState::default(), &[]).close().unwrap();
    }
    let outcome = SteppedMember::open_within(limit, disk, RunningPeers::at(peers), options).await;
    outcome.map(|opened| opened.map(drop))
}

#[tokio::test]
async fn member_is_refused_exactly_if_a_reachable_peer_has_seen_it_run() {
    let all = [State::Down, State::Unaware, State::Aware];
    for number in 0..27 {
        let states = [all[number % 3], all[number / 3 % 3], all[number / 9]];
        for cluster_state in [ClusterState::New, ClusterState::Existing] {
            for has_blank_wal in [false, true] {
                let options = options(cluster_state);
                let outcome = start(&options, has_blank_wal, states, &Peer::default(), WAIT).await;

                let is_aware = states.contains(&State::Aware);
                let both_respond = states[0] != State::Down && states[1..] != [State::Down; 2];
                let is_right = match outcome {
                    Some(Err(Error::AlreadyBootstrapped { .. } | Error::LostData { .. })) => {
                        is_aware
                    }
                    // Only a WAL can replace the peers as the source of a joining member's IDs.
                    Some(Err(Error::Join(_))) => states == [State::Down; 3] && !has_blank_wal,
                    Some(Err(_)) => false,
                    // The start that created a blank WAL has already waited.
                    Some(Ok(())) => !is_aware && (both_respond || has_blank_wal),
                    None => !is_aware && !both_respond && !has_blank_wal,
                };
                assert!(is_right, "{states:?} {cluster_state:?} {has_blank_wal}: {outcome:?}");
            }
        }
    }
}

#[tokio::test]
async fn only_the_list_of_go_3_5_must_repeat() {
    for (version, has_status, counts_at_once) in
        [("3.5.16", false, false), ("3.5.33", true, true), ("3.6.0", false, true)]
    {
        let options = options(ClusterState::New);
        let peer = Peer { version: Some(version), has_status, ..Peer::default() };
        let starts_within = async |limit| {
            start(&options, false, [State::Unaware; 3], &peer, limit).await.map(Result::unwrap)
        };
        assert_eq!(starts_within(Duration::from_secs(4)).await.is_some(), counts_at_once);
        assert!(starts_within(WAIT).await.is_some(), "{version}");
    }
}

#[tokio::test]
async fn list_of_another_cluster_is_no_response() {
    let peer = Peer { cluster: ClusterId(1), ..Peer::default() };
    let outcome = start(&options(ClusterState::New), false, [State::Unaware; 3], &peer, WAIT).await;
    assert!(matches!(outcome, Some(Err(Error::ForeignPeers { .. }))), "{outcome:?}");
}

#[tokio::test]
async fn loss_that_a_leader_has_shown_refuses_every_start_but_a_forced_one() {
    let options = options(ClusterState::New);
    let mut follower = Follower::open(SimDisk::new(), &options).await.unwrap();
    follower.receive(Message { commit: 100, ..follower.message(MessageType::Heartbeat) });
    follower.member.settle().await;
    assert!(options.paths.state_files(&follower.member.disk).has(StateFile::Lost).unwrap());

    for force_new_cluster in [false, true] {
        let options = Options { force_new_cluster, ..options.clone() };
        let outcome = Follower::open(copy_of(&follower.member.disk), &options).await.map(drop);
        match outcome {
            Ok(()) => assert!(force_new_cluster),
            Err(error) => assert!(matches!(error, Error::LostData { .. }) && !force_new_cluster),
        }
    }
}
