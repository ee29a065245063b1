//! A takeover is refused exactly if the cluster could go on without it, by raft's rule.

use std::sync::Arc;

use membership::{Change, Member};
use node::{Error, Options};
use peer_api::Alone;
use proto::raftpb::HardState;
use simenv::{Fault, Operation, SimDisk};
use types::{ClusterId, MemberId};

use super::peers::{Peer, RunningPeers};
use super::{SEGMENT_BYTES, copy_of, create_wal, layouts};
use crate::support::follower;
use crate::support::stepped::SteppedMember;

const CLUSTER: ClusterId = ClusterId(7);
const LOCAL: u64 = 1;

/// The membership changes in the local member's log, and the voters that result.
struct Past {
    changes: Vec<Change>,
    /// How many of the last changes the member does not know to be committed.
    uncommitted: u64,
    voters: &'static [u64],
}

impl Past {
    fn new(initial: &[u64], later: &[Change], uncommitted: u64, voters: &'static [u64]) -> Self {
        let additions = initial.iter().map(|id| add(*id, false));
        Self { changes: additions.chain(later.iter().cloned()).collect(), uncommitted, voters }
    }

    /// The files of the local member, after a run that has applied the committed changes.
    async fn files(&self, options: &Options) -> SimDisk {
        let disk = SimDisk::new();
        let commit = self.changes.len() as u64 - self.uncommitted;
        let state = HardState { term: 2, vote: 0, commit };
        let ids = (CLUSTER, MemberId(LOCAL));
        create_wal(&disk, &options.paths, ids, state, &self.changes).close().unwrap();

        let plain = Options { force_new_cluster: false, ..options.clone() };
        let mut member = SteppedMember::open(disk, Arc::new(Alone), &plain).await.unwrap();
        member.settle().await;
        member.stop()
    }

    /// All other members that were ever added.
    fn peers(&self) -> Vec<u64> {
        let additions = self.changes.iter().filter(|change| matches!(change, Change::Add(_)));
        additions.map(|change| change.id().get()).filter(|id| *id != LOCAL).collect()
    }

    /// The model: whether the local member and at least one of `running` can elect a leader.
    fn can_elect(&self, running: &[u64]) -> bool {
        let votes = self.voters.iter().filter(|id| **id == LOCAL || running.contains(id)).count();
        votes > 1 && 2 * votes > self.voters.len()
    }
}

fn url(id: u64) -> String {
    format!("http://127.0.0.{id}:2380")
}

pub fn add(id: u64, is_learner: bool) -> Change {
    Change::Add(Member {
        id: MemberId(id),
        peer_urls: vec![url(id)],
        is_learner,
        ..Member::default()
    })
}

pub fn takeover() -> Options {
    Options {
        force_new_cluster: true,
        force_new_cluster_bump: Some(1000),
        segment_bytes: SEGMENT_BYTES,
        ..follower::options()
    }
}

fn without_amount() -> Options {
    Options { force_new_cluster_bump: None, ..takeover() }
}

fn without_leader() -> Peer {
    Peer { cluster: CLUSTER, ..Peer::default() }
}

fn with_leader() -> Peer {
    Peer { has_leader: true, ..without_leader() }
}

/// Starts on a copy of `files`, while `peer` responds at the URL of each of `running`.
async fn is_refused(files: &SimDisk, options: &Options, running: &[u64], peer: &Peer) -> bool {
    let disk = copy_of(files);
    let network = RunningPeers::at(running.iter().map(|id| (url(*id), peer.clone())));
    match SteppedMember::open(disk.clone(), network, options).await {
        Ok(_) => false,
        Err(Error::QuorumIsRunning { .. }) => {
            assert!(disk.has_same_files(files), "a refused start has changed a file");
            true
        }
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test]
async fn takeover_is_refused_exactly_if_the_running_voters_can_elect_a_leader() {
    let pasts = [
        Past::new(&[1], &[], 0, &[1]),
        Past::new(&[1, 2, 3], &[], 0, &[1, 2, 3]),
        Past::new(&[1, 2, 3, 4, 5], &[], 0, &[1, 2, 3, 4, 5]),
        Past::new(&[1, 2], &[add(3, true)], 0, &[1, 2]),
        Past::new(&[1, 2, 3], &[Change::Remove(MemberId(2))], 0, &[1, 3]),
        // The other members may have committed these.
        Past::new(&[1, 2, 3], &[add(4, false)], 1, &[1, 2, 3, 4]),
        Past::new(&[1], &[add(2, true), Change::Promote(MemberId(2))], 1, &[1, 2]),
    ];
    for (past, paths) in pasts.iter().zip(layouts().into_iter().cycle()) {
        let options = Options { paths, ..takeover() };
        let files = past.files(&options).await;

        let peers = past.peers();
        for subset in 0..1 << peers.len() {
            let positions = (0..peers.len()).filter(|position| subset & (1 << position) != 0);
            let running: Vec<u64> = positions.map(|position| peers[position]).collect();

            let is_refused = is_refused(&files, &options, &running, &without_leader()).await;
            assert_eq!(is_refused, past.can_elect(&running), "{running:?} of {:?}", past.voters);
        }
    }
}

#[tokio::test]
async fn one_voter_with_a_leader_shows_a_quorum_even_after_failed_queries() {
    let files = Past::new(&[1, 2, 3, 4, 5], &[], 0, &[1, 2, 3, 4, 5]).files(&takeover()).await;
    for (peer, expected) in [
        (with_leader(), true),
        (Peer { failures: 10, ..with_leader() }, true),
        (Peer { delay: 100, ..with_leader() }, true),
        (Peer { cluster: ClusterId(8), ..with_leader() }, false),
    ] {
        assert_eq!(is_refused(&files, &takeover(), &[5], &peer).await, expected);
    }
}

#[tokio::test]
async fn only_a_voters_takeover_at_its_own_address_queries_the_quorum() {
    let voter = Past::new(&[1, 2, 3], &[], 0, &[1, 2, 3]).files(&takeover()).await;
    let learner = Past::new(&[2, 3], &[add(LOCAL, true)], 0, &[2, 3]).files(&takeover()).await;

    let urls = |url: &str| vec![url.parse().unwrap()];
    let without_bump = Options { force_new_cluster_bump: Some(0), ..takeover() };
    let elsewhere = urls("http://127.0.0.9:2380");
    let drill = Options { peer_urls: elsewhere.clone(), listen_peer_urls: elsewhere, ..takeover() };
    let unadvertised = Options { listen_peer_urls: urls("http://0.0.0.0:2380"), ..drill.clone() };

    for (case, files, options, expected) in [
        ("a voter", &voter, takeover(), true),
        ("a voter that only listens at its URL", &voter, unadvertised, true),
        ("no bump", &voter, without_bump, false),
        ("the default bump", &voter, without_amount(), false),
        ("a drill", &voter, drill, false),
        ("a learner", &learner, takeover(), false),
    ] {
        assert_eq!(is_refused(files, &options, &[2, 3], &with_leader()).await, expected, "{case}");
    }
}

/// Forces a cluster without an amount. Returns the revision, and whether a database was kept.
async fn force_by_default(disk: SimDisk) -> (i64, bool) {
    let member =
        SteppedMember::open(disk.clone(), Arc::new(Alone), &without_amount()).await.unwrap();
    let is_kept = disk.files().iter().any(|it| it.to_string_lossy().contains("db.replaced-"));
    (member.node().view().read.revision(), is_kept)
}

#[tokio::test]
async fn default_bump_follows_only_the_removal_of_a_voter() {
    let bumped = (1_000_000_001, true);
    for (past, expected) in [
        (Past::new(&[1], &[], 0, &[1]), (1, false)),
        (Past::new(&[1], &[add(2, true)], 0, &[1]), (1, false)),
        (Past::new(&[1, 2, 3], &[], 0, &[1, 2, 3]), bumped),
        (Past::new(&[1], &[add(2, false)], 1, &[1, 2]), bumped),
        (Past::new(&[2], &[add(LOCAL, true)], 0, &[2]), bumped),
    ] {
        let disk = copy_of(&past.files(&takeover()).await);
        assert_eq!(force_by_default(disk).await, expected, "{:?}", past.changes);
    }
}

#[tokio::test]
async fn default_bump_needs_no_copy_of_the_database() {
    let files = Past::new(&[1, 2, 3], &[], 0, &[1, 2, 3]).files(&takeover()).await;

    // The copy would fit, but a defragmentation would then not.
    let nearly_full = copy_of(&files);
    let database = files.content(&takeover().paths.database()).unwrap().len() as u64;
    nearly_full.set_capacity(files.used() + 2 * database);
    assert_eq!(force_by_default(nearly_full).await, (1_000_000_001, false));

    let failing = copy_of(&files);
    failing.set_fault(|operation, path| {
        let fails =
            operation == Operation::Write && path.to_string_lossy().contains("db.replaced-");
        fails.then_some(Fault::Error(std::io::ErrorKind::StorageFull))
    });
    assert_eq!(force_by_default(failing).await, (1_000_000_001, false));
}
