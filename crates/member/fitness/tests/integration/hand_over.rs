//! When a leader with a nearly full disk hands over to the only other voter that may have room.

use std::time::Duration;

use env::Monotonic;
use fitness::{Action, Cause, Core, Fitness, Job, Own, Peer, Report, Standing, Status};
use types::{Index, MemberId, Term};

const ELECTION: Duration = Duration::from_secs(1);
const HAND_OVER: Job = Job::HandOver(MemberId(1), Cause::DiskNearlyFull);

fn status(fitness: Fitness, has_room: bool, links: &[u64]) -> Status {
    let mut status = Status::of_go_member();
    status.rank.fitness = fitness.into();
    status.space.has_room = has_room;
    status.links = links.to_vec();
    status
}

/// Steps member 0 of five voters, of which member 1 has just reported `successor`.
fn hands_over(core: &mut Core, now: Monotonic, successor: &Status) -> bool {
    let mut own = Own { is_voter: true, leads_in: Some(Term(1)), ..Own::default() };
    own.settings.election = ELECTION;
    own.disk.standing = Standing::Minority;

    let mut peers = Vec::from_iter((1..=4).map(|id| Peer::new(MemberId(id))));
    for peer in &mut peers {
        peer.is_voter = true;
    }
    let report = Report { at: now, applied: Index(0), status: successor.clone() };
    peers[0].set_connected(true);
    peers[0].on_poll(now, Some(report), Index(0));

    core.step(now, &own, &peers).contains(&Action::Start(HAND_OVER))
}

#[test]
fn successor_needs_fitness_room_and_links_to_a_quorum() {
    for (successor, expected) in [
        (status(Fitness::Fit, true, &[1, 0, 2]), true),
        (status(Fitness::Fit, true, &[1, 0]), false),
        (status(Fitness::DiskNearlyFull, false, &[1, 0, 2]), false),
        (status(Fitness::OutOfService, true, &[1, 0, 2]), false),
    ] {
        let found = hands_over(&mut Core::default(), Monotonic(0), &successor);
        assert_eq!(found, expected, "{successor:?}");
    }
}

#[test]
fn failed_transfer_is_repeated_only_after_an_election_timeout() {
    let successor = status(Fitness::Fit, true, &[1, 0, 2]);
    let start = Monotonic(0);
    let mut core = Core::default();
    assert!(hands_over(&mut core, start, &successor));

    core.finish(start, HAND_OVER, false);

    assert!(!hands_over(&mut core, start + ELECTION / 2, &successor));
    assert!(hands_over(&mut core, start + ELECTION, &successor));
}
