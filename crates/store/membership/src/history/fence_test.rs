//! Members of three voters that exchange their histories.

use std::time::Duration;

use env::Monotonic;
use proto::raftpb::Entry;
use types::{Index, MemberId, Term};

use super::{Fence, History, Local, Record, Removal, Response, Resync, Start, Terms};
use crate::{Change, Cluster, Member};

const ELECTION: Duration = Duration::from_secs(1);
const NOW: Monotonic = Monotonic(0);

struct Node {
    fence: Fence,
    cluster: Cluster,
    has_run: bool,
}

/// The voters 1 to 3, of which `started` have published their client URLs.
fn cluster(started: &[u64]) -> Cluster {
    let mut cluster = Cluster::default();
    for id in 1..=3 {
        let mut member = Member { id: MemberId(id), ..Member::default() };
        member.attributes.client_urls.extend(started.contains(&id).then(|| "url".to_owned()));
        cluster.apply(&Change::Add(member));
    }
    cluster
}

const fn local(cluster: &Cluster, has_run: bool, now: Monotonic) -> Local<'_> {
    Local {
        now,
        cluster,
        has_entries: has_run,
        is_replaying: false,
        has_leader: has_run,
        is_ready: has_run,
        is_confirmed: has_run,
    }
}

impl Node {
    fn new(id: u64, start: Start, record: Record, started: &[u64]) -> Self {
        let mut own = History::default();
        let cluster = cluster(started);
        own.member = id;
        let fence = Fence::new(own, start, Terms::default(), record, &cluster, ELECTION);
        let mut node = Self { fence, cluster, has_run: start == Start::Used };
        node.step(NOW);
        node
    }

    fn step(&mut self, now: Monotonic) {
        self.fence.step(local(&self.cluster, self.has_run, now));
        if let Some(record) = self.fence.unstored() {
            self.fence.on_stored(Record::parse(&record.text()).unwrap());
        }
    }

    fn takes(&mut self, id: u64) -> bool {
        self.fence.takes_from(MemberId(id), || false, || NOW)
    }

    fn queries(&mut self, now: Monotonic) -> Vec<MemberId> {
        self.fence.queries(local(&self.cluster, self.has_run, now), |_| true)
    }
}

fn restored(id: u64) -> Node {
    Node::new(id, Start::Restored(100 + id), Record::default(), &[])
}

fn used(id: u64, record: Record) -> Node {
    Node::new(id, Start::Used, record, &[1, 2, 3])
}

fn original() -> Record {
    Record { is_original: true, ..Record::default() }
}

fn of_restore(directories: [u64; 2]) -> Record {
    Record { restore: directories.to_vec(), ..Record::default() }
}

fn meet(nodes: &mut [Node]) {
    for from in (0..nodes.len()).cycle().take(3 * nodes.len()) {
        let history = nodes[from].fence.own().clone();
        for node in &mut *nodes {
            node.fence.on_request(history.clone(), NOW);
            node.step(NOW);
        }
    }
}

#[test]
fn old_directory_is_superseded_only_after_a_quorum_has_confirmed() {
    for old in [Record::default(), original(), of_restore([7, 8])] {
        let mut nodes = [restored(1), restored(2), used(3, old)];
        meet(&mut nodes);
        assert!(nodes[0].takes(2) && !nodes[0].takes(3) && !nodes[2].takes(1));
        for confirmed in 0..2 {
            assert!(!nodes[2].fence.own().is_superseded);
            nodes[confirmed].cluster = cluster(&[1, 2]);
            nodes[confirmed].has_run = true;
            meet(&mut nodes);
        }
        assert!(nodes[2].fence.own().is_superseded && !nodes[0].fence.sends_to(MemberId(3)));
    }
}

#[test]
fn pending_restore_gives_way_only_to_a_quorum_of_one_history() {
    for (third, gives_way) in [(original(), true), (of_restore([7, 8]), false)] {
        let mut nodes = [restored(1), used(2, original()), used(3, third)];
        meet(&mut nodes[..2]);
        assert!(!nodes[0].takes(2));
        meet(&mut nodes);
        assert_eq!(nodes[0].takes(2), gives_way);
    }
}

#[test]
fn late_and_empty_members_adopt_the_restore() {
    for late in [restored(3), Node::new(3, Start::Empty, original(), &[])] {
        let mut nodes = [Node::new(1, Start::Used, of_restore([7, 8]), &[1, 2]), late];
        meet(&mut nodes);
        assert!(nodes[0].takes(3) && nodes[1].takes(1));
        assert_eq!(nodes[1].fence.own().restore, [7, 8]);
    }
}

#[test]
fn missing_record_proves_nothing_and_settled_members_send_no_queries() {
    let mut nodes =
        [used(1, of_restore([7, 8])), used(2, of_restore([8, 9])), used(3, Record::default())];
    meet(&mut nodes);
    for node in &mut nodes {
        assert!(node.fence.is_settled() && !node.fence.own().restore.is_empty());
        assert_eq!(node.queries(NOW), []);
    }
}

/// Member 2 has lost power before it stored its record, and only one voter can tell it the restore.
#[test]
fn member_with_a_lagging_list_admits_a_peer_that_has_run_since_the_restore() {
    let mut empty = Node::new(3, Start::Empty, Record::default(), &[]);
    empty.cluster = Cluster::default();
    let lagging = Node::new(3, Start::Used, of_restore([7, 8]), &[1, 3]);

    for late in [empty, lagging] {
        let mut nodes = [used(1, of_restore([7, 8])), used(2, Record::default()), late];
        for voter in &mut nodes[..2] {
            let learner = Member { id: MemberId(3), is_learner: true, ..Member::default() };
            voter.cluster = Cluster::default();
            for member in cluster(&[1, 2]).members().take(2).cloned().chain([learner]) {
                voter.cluster.apply(&Change::Add(member));
            }
        }

        meet(&mut nodes);

        assert!(nodes[2].takes(2) && nodes[1].takes(3));
    }
}

#[test]
fn member_list_of_another_history_admits_no_old_directory() {
    let restored = Node::new(1, Start::Used, of_restore([7, 8]), &[1]);
    let mut nodes = [restored, used(2, of_restore([5, 6])), used(3, Record::default())];

    meet(&mut nodes);

    assert_eq!(nodes[0].fence.own().started, [1]);
    assert!(!nodes[0].takes(3));
}

#[test]
fn directory_is_original_only_once_all_members_have_reported() {
    let mut nodes = [1, 2, 3].map(|id| used(id, Record::default()));
    meet(&mut nodes[..2]);
    assert!(!nodes[0].fence.own().is_original);
    meet(&mut nodes);
    assert!(nodes[0].fence.own().is_original);
}

#[test]
fn old_directories_that_form_a_quorum_serve() {
    let superseded = Record { is_superseded: true, ..original() };
    let mut nodes = [used(1, of_restore([7, 8])), used(2, original()), used(3, superseded)];
    assert!(nodes[2].fence.own().is_superseded);
    meet(&mut nodes);
    assert_eq!(nodes.map(|node| node.fence.own().is_superseded), [true, false, false]);
}

#[test]
fn peers_that_cannot_report_are_admitted() {
    let mut node = restored(1);
    assert!(!node.takes(2) && !node.takes(3) && !node.takes(9));
    node.fence.on_response(MemberId(2), Response::Unsupported, NOW);
    for (now, is_admitted) in [(NOW, false), (NOW + 3 * ELECTION, true)] {
        assert!(node.queries(now).contains(&MemberId(3)));
        node.fence.on_response(MemberId(3), Response::Failed, now);
        node.step(now);
        assert_eq!([2, 3, 9].map(|id| node.takes(id)), [true, is_admitted, is_admitted]);
    }
}

#[test]
fn member_that_is_added_after_a_restore_is_admitted_without_a_report() {
    let mut node = restored(1);
    node.cluster.apply(&Change::Add(Member { id: MemberId(4), ..Member::default() }));

    node.step(NOW);

    assert!(node.takes(4) && node.fence.sends_to(MemberId(4)));
    assert!(!node.takes(2));
}

#[test]
fn peers_that_cannot_report_count_towards_a_quorum() {
    let mut nodes = [used(1, Record { is_superseded: true, ..original() }), restored(3)];
    meet(&mut nodes);
    let node = &mut nodes[0];
    assert!(node.fence.own().is_superseded);
    assert!(!node.fence.sends_to(MemberId(2)));

    node.fence.on_response(MemberId(2), Response::Unsupported, NOW);
    node.step(NOW);

    assert!(!node.fence.own().is_superseded);
    assert!(node.fence.sends_to(MemberId(2)));
}

#[test]
fn peers_share_a_side_only_if_they_share_a_history() {
    for (third, side) in [(original(), 0), (of_restore([7, 8]), 1), (of_restore([5, 6]), 2)] {
        let mut nodes = [used(1, original()), used(2, of_restore([7, 8])), used(3, third)];
        meet(&mut nodes);
        let sides: Vec<_> = nodes[0].fence.sides(NOW).iter().map(|it| it.side).collect();
        assert_eq!(sides, [0, 1, side]);
    }
}

/// The peers may have been restored meanwhile.
#[test]
fn member_without_a_leader_queries_its_peers_once_per_election_timeout() {
    let mut nodes = [1, 2, 3].map(|id| used(id, original()));
    meet(&mut nodes);
    let Node { fence, cluster, .. } = &mut nodes[0];
    for (elapsed, count) in [(Duration::ZERO, 2), (ELECTION / 2, 0), (ELECTION, 2)] {
        let now = NOW + elapsed;
        let leaderless = Local { has_leader: false, ..local(cluster, true, now) };
        let queried = fence.queries(leaderless, |_| false);
        assert_eq!(queried.len(), count, "after {elapsed:?}");
        for id in queried {
            fence.on_response(id, Response::Failed, now);
        }
    }
}

#[test]
fn removal_by_the_old_cluster_does_not_stop_a_restored_member() {
    let mut nodes = [used(1, of_restore([7, 8])), used(2, original())];
    nodes[1].cluster.apply(&Change::Remove(MemberId(1)));
    nodes[0].fence.on_removal(MemberId(2));
    assert_eq!(nodes[0].fence.removal(), Some(Removal::InDoubt));
    meet(&mut nodes);
    nodes[0].fence.on_removal(MemberId(2));
    assert_eq!(nodes[0].fence.removal(), None);

    // The proof covers another sender only if that one cannot report.
    nodes[0].fence.on_removal(MemberId(3));
    nodes[0].step(NOW);
    assert_eq!(nodes[0].fence.removal(), Some(Removal::InDoubt));
    nodes[0].fence.on_response(MemberId(3), Response::Unsupported, NOW);
    nodes[0].step(NOW);
    assert_eq!(nodes[0].fence.removal(), None);
}

#[test]
fn removal_is_queried_at_once_and_accepted_without_proof() {
    let mut nodes = [1, 2, 3].map(|id| used(id, of_restore([7, 8])));
    nodes[1].cluster.apply(&Change::Remove(MemberId(1)));
    assert_eq!(nodes[0].queries(NOW).len(), 2);
    meet(&mut nodes);
    nodes[0].fence.on_removal(MemberId(2));
    assert_eq!(nodes[0].queries(NOW), [MemberId(2)]);
    for (elections, expected) in [(2, Removal::InDoubt), (3, Removal::Accepted)] {
        nodes[0].fence.on_removal(MemberId(2));
        nodes[0].step(NOW + elections * ELECTION);
        assert_eq!(nodes[0].fence.removal(), Some(expected));
    }
}

/// The new member has the URL of the survivor that removed member 1.
#[test]
fn member_that_has_just_joined_proves_no_other_history() {
    let mut joined = Node::new(4, Start::Empty, Record::default(), &[1, 2, 3]);
    joined.cluster.apply(&Change::Remove(MemberId(1)));
    joined.has_run = true;
    let mut removed = used(1, of_restore([7, 8]));
    removed.fence.on_removal(MemberId(2));
    joined.fence.on_request(removed.fence.own().clone(), NOW);
    joined.step(NOW);
    let response = Response::History(Box::new(joined.fence.own().clone()));
    removed.fence.on_response(MemberId(2), response, NOW);
    removed.step(NOW);
    assert_eq!(removed.fence.removal(), Some(Removal::InDoubt));
}

#[test]
fn released_record_fits_a_restore_until_the_directory_is_used() {
    let text = r#"{"directory":7,"members":[],"restore":[7],"original":false,"superseded":false}"#;
    let record = Record::parse(text).unwrap();
    let cluster = cluster(&[]);
    assert!(record.fits_unused_restore());
    let mut fence = Fence::new(
        History::default(),
        Start::Restored(9),
        Terms::default(),
        record,
        &cluster,
        ELECTION,
    );
    fence.step(local(&cluster, false, NOW));
    assert_eq!(fence.unstored(), None);
    fence.step(local(&cluster, true, NOW));
    assert!(!Record::parse(&fence.unstored().unwrap().text()).unwrap().fits_unused_restore());
}

/// Entries of these terms, from index 1.
fn entries(terms: &[u64]) -> Vec<Entry> {
    (1..).zip(terms).map(|(index, &term)| Entry { index, term, ..Entry::default() }).collect()
}

const OLD_COPY: &[u64] = &[1, 2, 2];
const AHEAD: &[u64] = &[1, 2, 2, 2, 2];
const AFTER_OLD_COPY: &[u64] = &[1, 2, 2, 3];

fn with_log(id: u64, terms: &[u64]) -> Node {
    let mut node = used(id, original());
    node.fence.on_committed(&entries(terms));
    node.step(NOW);
    node
}

#[test]
fn member_that_is_ahead_of_a_quorum_is_apart_until_either_side_is_resynced() {
    let mut nodes = [with_log(1, AHEAD), with_log(2, AFTER_OLD_COPY), with_log(3, AFTER_OLD_COPY)];
    meet(&mut nodes[..2]);
    assert!(!nodes[0].takes(2) && !nodes[0].fence.own().conflicts_with_quorum);

    meet(&mut nodes);
    let is_out =
        |nodes: &[Node; 3]| nodes.each_ref().map(|it| it.fence.own().conflicts_with_quorum);
    assert_eq!(is_out(&nodes), [true, false, false]);
    assert!(nodes[1].takes(3) && !nodes[1].takes(1) && !nodes[0].fence.own().is_superseded);
    let sides = nodes[0].fence.sides(NOW);
    assert_eq!(Resync::plan(&sides, 1, 0).unwrap().unwrap().sources, [2, 3]);

    nodes[1] = with_log(2, AHEAD);
    meet(&mut nodes);
    assert_eq!(is_out(&nodes), [false, false, true]);
    assert!(nodes[0].takes(2));
}

#[test]
fn leader_shuts_a_peer_out_with_the_entry_that_begins_the_conflict() {
    let mut nodes = [with_log(1, AHEAD), with_log(2, OLD_COPY)];
    meet(&mut nodes);
    assert!(
        nodes[1].fence.sends_to(MemberId(1)) && nodes[0].fence.takes_snapshot_from(MemberId(2))
    );

    nodes[1].fence.on_committed(&entries(AFTER_OLD_COPY));

    assert!(!nodes[1].fence.sends_to(MemberId(1)));
    assert!(nodes[1].queries(NOW).contains(&MemberId(1)));
}

#[test]
fn report_from_before_a_conflict_counts_for_neither_side_and_is_requested_again() {
    let mut nodes = [with_log(1, AHEAD), with_log(2, OLD_COPY), with_log(3, OLD_COPY)];
    meet(&mut nodes);
    let quorums =
        |node: &Node| Vec::from_iter(node.fence.sides(NOW).iter().map(|it| it.has_quorum));

    nodes[1].fence.on_committed(&entries(AFTER_OLD_COPY));
    assert_eq!(quorums(&nodes[1])[..2], [false, false]);
    assert_eq!(nodes[1].queries(NOW), [MemberId(1), MemberId(3)]);

    nodes[2] = with_log(3, AFTER_OLD_COPY);
    meet(&mut nodes);
    assert_eq!(quorums(&nodes[1]), [true, false, true]);
}

#[test]
fn conflict_with_a_voter_refuses_the_snapshot_of_a_leader_that_cannot_report() {
    let mut nodes = [with_log(1, AHEAD), with_log(2, AFTER_OLD_COPY)];
    nodes[0].fence.on_response(MemberId(3), Response::Unsupported, NOW);
    assert!(nodes[0].fence.takes_snapshot_from(MemberId(3)));
    meet(&mut nodes);
    assert!(nodes[0].takes(3));

    assert!(!nodes[0].fence.takes_snapshot_from(MemberId(3)));
    nodes[0].fence.on_response(MemberId(3), Response::Unsupported, NOW);
    nodes[0].step(NOW);
    assert!(!nodes[0].takes(3) && nodes[0].fence.own().conflicts_with_quorum);

    nodes[1] = with_log(2, AHEAD);
    meet(&mut nodes);
    assert!(nodes[0].takes(3) && nodes[0].fence.takes_snapshot_from(MemberId(3)));
}

#[test]
fn snapshot_of_a_leader_that_cannot_report_waits_only_for_the_first_query_of_a_voter() {
    let mut node = with_log(1, AHEAD);
    assert_eq!(node.queries(NOW), [MemberId(2), MemberId(3)]);
    node.fence.on_response(MemberId(3), Response::Unsupported, NOW);
    assert!(!node.fence.takes_snapshot_from(MemberId(3)) && node.takes(3));

    node.fence.on_response(MemberId(2), Response::Failed, NOW);
    assert!(node.queries(NOW + ELECTION).contains(&MemberId(2)));
    assert!(node.fence.takes_snapshot_from(MemberId(3)));
}

#[test]
fn member_of_the_quorum_takes_its_leaders_snapshot_beside_a_conflict() {
    let mut nodes = [with_log(1, AHEAD), with_log(2, AFTER_OLD_COPY), with_log(3, AFTER_OLD_COPY)];
    meet(&mut nodes);
    assert!(nodes[1].fence.takes_snapshot_from(MemberId(3)));
}

#[test]
fn snapshot_that_has_replaced_the_log_leaves_no_conflict() {
    let mut nodes = [with_log(1, AHEAD), with_log(2, AFTER_OLD_COPY)];
    nodes[0].fence.on_snapshot_received(MemberId(3), Index(9), Term(3));
    nodes[0].step(NOW);
    meet(&mut nodes);
    assert!(nodes[0].takes(2) && nodes[1].takes(1));
}

#[test]
fn forced_member_is_in_no_conflict_with_the_voters_that_it_has_removed() {
    let mut nodes = [with_log(1, AHEAD), with_log(2, AFTER_OLD_COPY), with_log(3, AFTER_OLD_COPY)];
    meet(&mut nodes);
    let Node { fence, cluster, .. } = &mut nodes[0];
    fence.step(Local { is_replaying: true, ..local(cluster, true, NOW) });
    assert!(!fence.own().conflicts_with_quorum);

    cluster.apply(&Change::Remove(MemberId(2)));
    cluster.apply(&Change::Remove(MemberId(3)));
    meet(&mut nodes);
    assert!(nodes.iter().all(|it| it.fence.own().conflicting.is_empty()));
}
