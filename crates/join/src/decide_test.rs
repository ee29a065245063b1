//! Decisions in situations that the simulator does not produce.

use membership::{Attributes, Member};
use types::MemberId;

use crate::decide::{Identity, Initial, Probe, Round, Step, View};
use crate::record::{Record, Report};

fn url(number: u64) -> String {
    format!("http://h{number}:2380")
}

fn member(number: u64) -> Member {
    Member {
        id: MemberId(number),
        peer_urls: vec![url(number)],
        is_learner: false,
        attributes: Attributes { name: format!("m{number}"), client_urls: Vec::new() },
    }
}

/// The first of three initial members.
fn identity() -> Identity {
    let initial = Some(Initial { cluster: 1, others: vec![member(2), member(3)] });
    Identity { process: 1, name: "m1".to_owned(), peer_urls: vec![url(1)], initial }
}

/// The report of an empty initial member.
fn report(number: u64) -> Probe {
    let (name, record) = (format!("m{number}"), Record::Empty { directory: number });
    Probe::Report(Report { process: number, name, initial_cluster: Some(1), record })
}

#[test]
fn a_member_that_was_added_later_prevents_a_second_bootstrap() {
    let decide = |view| {
        let probes = [(url(2), report(2)), (url(3), report(3))].into();
        let round = Round { view, probes, running: [].into() };
        identity().decide(&Record::Empty { directory: 1 }, &round)
    };
    let agreed = Record::Agreed { directory: 1, roster: [1, 2, 3].into(), has_run: false };
    assert_eq!(decide(View::Silent(String::new())), Step::Store(agreed));
    assert_eq!(decide(View::NoQuorum(String::new())), Step::Store(Record::Joining));
}

#[test]
fn a_former_member_is_removed_only_if_it_is_known_not_to_run() {
    let decide = |own: Probe, running: &[MemberId]| {
        let probes = [(url(2), Probe::Other), (url(1), own)].into();
        let view = View::Members((1..=3).map(member).collect());
        let running = running.iter().copied().collect();
        identity().decide(&Record::Joining, &Round { view, probes, running })
    };
    assert_eq!(decide(report(1), &[]), Step::Remove(MemberId(1)));
    assert!(matches!(decide(report(1), &[MemberId(1)]), Step::Fail(_)));
    assert!(matches!(decide(Probe::Other, &[]), Step::Fail(_)));
    assert!(matches!(decide(Probe::Silent(String::new()), &[]), Step::Wait(_)));
}
