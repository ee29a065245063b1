//! The whole decision, as tables over the directory, the flags and the peers' responses.

use env::Monotonic;
use member_base::Candidate;
use peer_api::MemberList;
use types::ClusterId;

use super::*;
use crate::empty_start::decide::{Outcome, Refusal, Witnesses};

/// How a peer responds to the query for its members.
#[derive(Clone, Copy, Debug)]
enum Peer {
    Down,
    RefusesCertificate,
    /// Has no data, and waits to bootstrap.
    New,
    /// Has served in this cluster, without the local member.
    Serves,
    /// Has seen the local member run.
    KnowsMe,
    /// Has served in another cluster, which has the same peers.
    Foreign,
    /// The same in a cluster that shares no member with this one.
    Unrelated,
}

impl Peer {
    fn outcome(self) -> Outcome {
        let published = |number| {
            let mut member = member(number);
            member.attributes.client_urls.push(format!("http://h{number}:2379"));
            member
        };
        let (cluster, members) = match self {
            Self::Down => return Outcome::Silent("connection refused".to_owned()),
            Self::RefusesCertificate => return Outcome::Silent("bad certificate".to_owned()),
            Self::New => (1, vec![member(1), member(2), member(3)]),
            Self::Serves => (1, vec![member(1), published(2), published(3)]),
            Self::KnowsMe => (1, vec![published(1), published(2), published(3)]),
            Self::Foreign => (2, vec![published(2), published(3)]),
            Self::Unrelated => (2, vec![published(7), published(8)]),
        };
        Outcome::Listed(MemberList { cluster: ClusterId(cluster), members })
    }
}

/// A round of m1, which is about to bootstrap with two `peers`.
fn round_with(peers: [Peer; 2], holding: Option<Holding>) -> Round {
    let members = (1..=3).map(member).collect();
    let candidate = Candidate { cluster: ClusterId(1), member: MemberId(1), members };
    let mut witnesses = Witnesses::new(candidate, true);
    let outcomes = (2..).zip(peers).map(|(id, peer)| (MemberId(id), url(id), peer.outcome()));
    witnesses.record(Monotonic(0), outcomes.collect());
    Round { holding, witnesses: Some(witnesses), ..Round::default() }
}

/// The step in a word.
fn word(step: &Step) -> &'static str {
    match step {
        Step::Start => "start",
        Step::StartInDoubt(_) => "start in doubt",
        Step::Restart => "restart",
        Step::Refuse(Refusal::HasRun(_)) => "has run",
        Step::Refuse(Refusal::ForeignPeers(_)) => "foreign",
        Step::Refuse(Refusal::DirectoryChanged) => "changed",
        Step::Wait(_) => "wait",
        Step::WaitForPeers(_) => "wait for peers",
        Step::Examine => "examine",
        Step::Store(Record::Agreed { .. }) => "agree",
        Step::Store(Record::Joining) => "only join",
        Step::Build(_) => "restore",
        step => panic!("{step:?}"),
    }
}

/// The steps without and with `--allow-empty-start`.
fn words(flags: &Flags, directory: &Directory, round: &Round) -> [&'static str; 2] {
    [false, true].map(|allows_empty_start| {
        word(&decide(&Flags { allows_empty_start, ..flags.clone() }, directory, round))
    })
}

fn backup() -> Option<Holding> {
    Some(Holding::Restorable { point: "p".to_owned(), choices: String::new() })
}

#[test]
fn member_starts_only_by_evidence_or_with_consent() {
    use Peer::*;
    const EMPTY: Directory = Directory::Empty(None);
    const DOUBT: [&str; 2] = ["wait for peers", "start in doubt"];

    let plain = &Flags::default();
    let with_store = &Flags { has_store: true, ..Flags::default() };
    let with_join = &flags();
    let agreed = |has_run| {
        Directory::Empty(Some(Record::Agreed { directory: 1, roster: [1, 2, 3].into(), has_run }))
    };
    let joined = Record::Joined { cluster: 1, member: 1, members: String::new() };
    let unreadable = || Directory::Unreadable("permission denied".to_owned());
    let blocked = || Some(Holding::Blocked("timeout".to_owned()));

    let table = [
        // Only lists of this cluster count, and both are needed.
        (EMPTY, plain, [New, New], None, ["start"; 2]),
        (EMPTY, plain, [Serves, Serves], None, ["start"; 2]),
        (EMPTY, plain, [Down, Down], None, DOUBT),
        (EMPTY, plain, [New, Down], None, DOUBT),
        (EMPTY, plain, [Serves, Down], None, DOUBT),
        (EMPTY, plain, [New, RefusesCertificate], None, DOUBT),
        (EMPTY, plain, [New, Foreign], None, DOUBT),
        (EMPTY, plain, [Unrelated, Unrelated], None, DOUBT),
        // Consent does not overrule a proof.
        (EMPTY, plain, [KnowsMe, Down], None, ["has run"; 2]),
        (EMPTY, plain, [Serves, KnowsMe], None, ["has run"; 2]),
        (EMPTY, plain, [Foreign, Foreign], None, ["foreign"; 2]),
        // Nor does it end the wait beside a backup. Only a running cluster explains one.
        (EMPTY, with_store, [New, New], None, ["examine"; 2]),
        (EMPTY, with_store, [New, New], backup(), ["wait"; 2]),
        (EMPTY, with_store, [Down, Down], backup(), ["wait"; 2]),
        (EMPTY, with_store, [New, New], blocked(), ["wait"; 2]),
        (EMPTY, with_store, [Unrelated, Unrelated], backup(), ["wait"; 2]),
        (EMPTY, with_store, [New, New], Some(Holding::Nothing), ["start"; 2]),
        (EMPTY, with_store, [New, Down], Some(Holding::Nothing), DOUBT),
        (EMPTY, with_store, [Serves, Serves], backup(), ["start"; 2]),
        (EMPTY, with_store, [Serves, Down], backup(), DOUBT),
        (EMPTY, with_store, [KnowsMe, Down], backup(), ["has run"; 2]),
        // A directory that shows a new ID needs no response, but yields to a proof too.
        (Directory::BlankWal, plain, [Down, Down], None, ["start"; 2]),
        (Directory::BlankWal, plain, [Down, KnowsMe], None, ["has run"; 2]),
        (Directory::BlankWal, plain, [Foreign, Foreign], None, ["foreign"; 2]),
        (agreed(false), with_join, [Down, Down], None, ["start"; 2]),
        (agreed(false), with_join, [KnowsMe, Down], None, ["has run"; 2]),
        (agreed(true), with_join, [Down, Down], None, DOUBT),
        (Directory::Empty(Some(joined)), with_join, [Down, Down], None, ["start"; 2]),
        // The directory overrules all responses.
        (Directory::Replaced, plain, [New, New], None, ["changed"; 2]),
        (Directory::Replaced, with_store, [New, New], backup(), ["restart"; 2]),
        (Directory::Replaced, with_join, [New, New], None, ["restart"; 2]),
        (unreadable(), plain, [New, New], None, ["wait"; 2]),
        (unreadable(), with_join, [New, New], None, ["wait"; 2]),
    ];
    for (row, (directory, flags, peers, holding, expected)) in table.into_iter().enumerate() {
        let steps = words(flags, &directory, &round_with(peers, holding));
        assert_eq!(steps, expected, "row {row}: {directory:?} {peers:?}");
    }
}

#[test]
fn wait_names_the_peer_and_its_certificate_error() {
    let round = round_with([Peer::New, Peer::RefusesCertificate], None);
    let step = decide(&Flags::default(), &Directory::Empty(None), &round);
    let cause = "waiting for m3 at http://h3:2380 (bad certificate)";
    assert!(matches!(&step, Step::WaitForPeers(reason) if reason.ends_with(cause)), "{step:?}");
}

/// Client URLs, from words such as `h1:1`.
fn client_urls(hosts: &str) -> Vec<Url> {
    hosts.split_whitespace().map(|host| format!("http://{host}").parse().unwrap()).collect()
}

fn refused(hosts: &str) -> Vec<(Url, String)> {
    client_urls(hosts).into_iter().map(|url| (url, "refused".to_owned())).collect()
}

#[test]
fn empty_initial_members_wait_for_two_silent_join_urls_of_other_members() {
    const ALL: &str = "h1:1 h2:1 h3:1 h4:1 h5:1";
    const WAIT: [&str; 2] = ["wait", "agree"];
    let empty = Directory::Empty(Some(Record::Empty { directory: 1 }));

    // The initial members are on h1, h2 and h3. `--join`, its silent URLs, the store, the steps.
    let table = [
        (ALL, "", None, ["agree"; 2]),
        (ALL, "h5:1", None, ["agree"; 2]),
        (ALL, "h4:1 h5:1", None, WAIT),
        ("h1:1 h4:1 h5:1", "h4:1 h5:1", None, WAIT),
        // Their own client URLs prove nothing, as with a wrong `--join-cacert`.
        ("h1:1 h2:1 h3:1 balancer:1", "h1:1 h2:1 h3:1 balancer:1", None, ["agree"; 2]),
        (ALL, ALL, None, WAIT),
        // Later members can share their hosts.
        ("h1:1 h2:1 h3:1 h1:2 h2:2", "h1:2 h2:2", None, WAIT),
        (ALL, "h4:1 h5:1", Some(Holding::Nothing), WAIT),
        (ALL, "h4:1 h5:1", backup(), ["restore"; 2]),
    ];
    for (join, silent, holding, expected) in table {
        let restore = holding.is_some().then_some(Policy::Auto);
        let has_store = holding.is_some();
        let flags = Flags { join_urls: client_urls(join), restore, has_store, ..flags() };
        let round = Round { silent_urls: refused(silent), holding, ..round(View::default()) };
        assert_eq!(words(&flags, &empty, &round), expected, "{join}; {silent}");
    }
}

#[test]
fn wait_for_silent_join_urls_names_their_errors() {
    let flags = Flags { join_urls: client_urls("h1:1 h4:1 h5:1"), ..flags() };
    let empty = Directory::Empty(Some(Record::Empty { directory: 1 }));
    let view = View::Silent("http://h1:1: not ready".to_owned());
    let mut round = Round { silent_urls: refused("h4:1 h5:1"), ..round(view) };
    round.silent_urls[0].1 = "unknown issuer".to_owned();
    assert_waits(
        &decide(&flags, &empty, &round),
        "URLs http://h4:1 (unknown issuer), http://h5:1 (refused) do not respond, and",
    );
}

#[test]
fn peer_with_a_shorter_join_list_does_not_end_the_doubt() {
    let flags = Flags { join_urls: client_urls("h1:1 h4:1 h5:1"), ..flags() };
    let empty = Directory::Empty(Some(Record::Empty { directory: 1 }));
    let mut round = Round { silent_urls: refused("h4:1 h5:1"), ..round(View::default()) };
    report_in(&mut round, 2).record =
        Record::Agreed { directory: 2, roster: [1, 2, 3].into(), has_run: false };
    let reason = "http://h4:1 (refused), http://h5:1 (refused) do not respond";
    assert_waits(&decide(&flags, &empty, &round), reason);

    // Any record but `Empty` would let the peer bootstrap.
    round.silent_urls.clear();
    round.view = View::NoQuorum("no leader".to_owned());
    assert_eq!(words(&flags, &empty, &round), ["wait"; 2]);
}
