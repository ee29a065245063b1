//! Compares a leader's checks of membership changes with raft's rule: a cluster works while a
//! majority of its voters runs. After each accepted change, a put shows that it does.

use membership::{Change, Member};
use node::stepped::Worker;
use proto::error::{Error as EtcdError, Status};
use tokio::task::JoinHandle;
use types::MemberId;

use crate::support::leader::{Conduct, Leader};
use crate::support::put_request;
use crate::support::stepped::COMMITTING;

const NEW: MemberId = MemberId(9);

type Changing = JoinHandle<Result<Vec<Member>, Status>>;

fn addition(is_learner: bool) -> Change {
    let peer_urls = vec!["http://127.0.0.9:2380".to_owned()];
    Change::Add(Member { id: NEW, peer_urls, is_learner, ..Member::default() })
}

fn request(leader: &Leader, change: Change) -> Changing {
    let node = leader.member.node();
    tokio::spawn(async move {
        match change {
            Change::Promote(id) => node.cluster().promote_member(id, None).await,
            change => node.cluster().change_members(change).await,
        }
    })
}

/// A cluster of three voters, and a learner that has had time to catch up.
async fn with_learner(conduct: Conduct) -> Leader {
    let mut leader = Leader::start(3).await;
    leader.set_conduct(NEW, conduct);
    leader.done(request(&leader, addition(true))).await.unwrap();
    for _ in 0..8 {
        leader.round(&Worker::ALL).await;
    }
    leader
}

#[tokio::test]
async fn change_is_accepted_exactly_if_a_majority_of_the_new_voters_runs() {
    for (voters, dead) in [(2, 0), (3, 0), (3, 1), (4, 1), (5, 1), (5, 2)] {
        let running = voters - dead;
        // The peer to remove, or `None` to add a voter that never starts. The first peers are dead.
        for removed in [None, Some(0), Some(voters - 2)] {
            let mut leader = Leader::start(voters).await;
            let peers = leader.peers();
            for id in &peers[..dead] {
                leader.set_conduct(*id, Conduct::Dead);
            }

            let (change, voters_after, running_after) = match removed {
                None => (addition(false), voters + 1, running),
                Some(at) if at < dead => (Change::Remove(peers[at]), voters - 1, running),
                Some(at) => (Change::Remove(peers[at]), voters - 1, running - 1),
            };
            let case = format!("{change:?} with {dead} of {voters} voters dead");
            let result = leader.done(request(&leader, change)).await;

            if 2 * running_after > voters_after {
                assert_eq!(result.map(|members| members.len()), Ok(voters_after), "{case}");
            } else {
                assert_eq!(result, Err(EtcdError::Unhealthy.into()), "{case}");
            }
            leader.apply(put_request("k", "v")).await;
        }
    }
}

/// With one voter dead, the fourth voter is needed for every commit.
#[tokio::test]
async fn learner_is_promoted_only_if_it_runs_and_has_caught_up() {
    for (before, now) in [
        (Conduct::Healthy, Conduct::Healthy),
        (Conduct::Healthy, Conduct::Dead),
        (Conduct::Lagging, Conduct::Lagging),
    ] {
        let mut leader = with_learner(before).await;
        leader.set_conduct(NEW, now);
        let voter = leader.peers().into_iter().find(|id| *id != NEW).unwrap();
        leader.set_conduct(voter, Conduct::Dead);

        let result = leader.done(request(&leader, Change::Promote(NEW))).await;
        let expected = match now {
            Conduct::Healthy => Ok(()),
            _ => Err(EtcdError::LearnerNotReady.into()),
        };
        assert_eq!(result.map(drop), expected, "{now:?}");
        leader.apply(put_request("k", "v")).await;
    }
}

#[tokio::test]
async fn learner_is_promoted_although_one_dial_has_failed() {
    let mut leader = with_learner(Conduct::Healthy).await;
    leader.network.set_connected(NEW, false);
    let promotion = request(&leader, Change::Promote(NEW));
    for _ in 0..4 {
        leader.round(&Worker::ALL).await;
    }

    leader.network.set_connected(NEW, true);
    let members = leader.done(promotion).await.unwrap();
    assert!(members.iter().all(|member| !member.is_learner));
}

#[tokio::test]
async fn learner_whose_addition_is_committed_but_not_applied_is_not_reported_as_unknown() {
    let mut leader = Leader::start(3).await;
    request(&leader, addition(true));
    let before = leader.member.node().raft().committed;
    let mut rounds = 0..1000;
    while leader.member.node().raft().committed == before {
        rounds.next().expect("the addition is committed");
        leader.round(&COMMITTING).await;
    }

    let promotion = request(&leader, Change::Promote(NEW));
    for _ in 0..4 {
        leader.round(&COMMITTING).await;
    }
    assert_eq!(leader.done(promotion).await, Err(EtcdError::LearnerNotReady.into()));
}

#[tokio::test]
async fn removal_of_an_unknown_member_is_not_proposed() {
    let mut leader = Leader::start(3).await;
    let last = leader.member.node().raft().last;

    let result = leader.done(request(&leader, Change::Remove(NEW))).await;
    assert_eq!(result, Err(EtcdError::MemberNotFound.into()));
    assert_eq!(leader.member.node().raft().last, last);
}
