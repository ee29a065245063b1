//! In each incident, Go's client fares at least as well as it does with Go members.
//!
//! [`TABLE`] has what it suffers with Go members. `OXETCD_UNDER_TEST=reference` measures that again,
//! and fails where Go did worse. `OXETCD_INCIDENTS=Kill,Freeze` selects rows.
//! Add `--nocapture` to see the results.
//!
//! The test checks the order of events. `cargo xtask bench recovery` sets `OXETCD_TIME_BOUNDS`, which
//! also requires Go's times.

mod clients;
mod inject;
mod writer;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use harness::{Namespaces, poll};

use self::Recovery::{Election, Immediate, Queued, WhenResolved};
use self::clients::Kind::{self, Lease, Lock, PlainWatch, Watch};
use self::clients::Stream;
use self::inject::{Incident, Setup, TARGET};
use self::writer::Writer;

/// The clusters that run at once. They mostly wait.
const LANES: usize = 4;
/// An incident lasts for twice this number of puts, which is longer than the leases' TTL.
const HALF_PUTS: usize = 60;

/// The time from which no new put fails.
#[derive(Clone, Copy, Debug)]
enum Recovery {
    /// Once the client has noticed a closed connection.
    Immediate,
    /// Go's followers campaign after up to two election timeouts.
    Election,
    /// The client keeps using the member, so puts fail until it is back.
    WhenResolved,
    /// The same, but the puts that still wait at the member then succeed.
    Queued,
}

/// For each incident: the recovery if it hits the leader, the recovery if it hits a follower, and the
/// streams on that member that exit or fall silent. Streams on other members must survive, though
/// Go members sometimes lose their locks and leases when the leader hangs.
const TABLE: [(Incident, Recovery, Recovery, &[Kind]); 9] = [
    (Incident::WipedVolume, Election, Immediate, &[]),
    (Incident::Repair, Election, Immediate, &[]),
    (Incident::Partition, WhenResolved, WhenResolved, &[Watch, PlainWatch]),
    (Incident::Freeze, Queued, Queued, &[Watch, PlainWatch, Lock, Lease]),
    (Incident::Kill, Election, Immediate, &[]),
    (Incident::Sigterm, Immediate, Immediate, &[]),
    (Incident::SlowDisk, Immediate, Immediate, &[]),
    (Incident::FullDisk, Election, Immediate, &[]),
    (Incident::Defragmentation, Immediate, Immediate, &[]),
];

struct Case {
    incident: Incident,
    hits_leader: bool,
    recovery: Recovery,
    may_lose: &'static [Kind],
}

#[test]
#[ignore = "needs root"]
fn go_clients_fare_at_least_as_well_as_with_go_members() {
    let selected = std::env::var("OXETCD_INCIDENTS").ok();
    let mut cases = Vec::new();
    for (incident, leader, follower, may_lose) in TABLE {
        if selected.as_ref().is_none_or(|names| names.contains(&format!("{incident:?}"))) {
            cases.push(Case { incident, hits_leader: true, recovery: leader, may_lose });
            cases.push(Case { incident, hits_leader: false, recovery: follower, may_lose });
        }
    }
    assert!(!cases.is_empty(), "OXETCD_INCIDENTS names no incident");
    let failed = e2e::in_parallel(&cases, LANES, |case| {
        let role = if case.hits_leader { "leader" } else { "follower" };
        let name = format!("{:?} of the {role}", case.incident);
        // A thread of its own, since it stays in the network's namespace.
        let has_failed = std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().name(name.clone());
            thread.spawn_scoped(scope, || case.run(&name)).unwrap().join().is_err()
        });
        has_failed.then_some(name)
    });
    assert_eq!(failed.into_iter().flatten().collect::<Vec<_>>(), [""; 0]);
}

impl Case {
    fn run(&self, name: &str) {
        let network = Arc::new(Namespaces::new(3).unwrap());
        network.enter().unwrap();
        let runtime = e2e::runtime();
        let mut setup = Setup::start(network, &runtime, self.incident);
        setup.set_role(self.hits_leader);
        let (_proxy, mut streams) = clients::start(&setup.cluster, TARGET);
        let writer = Writer::start(&runtime);
        poll::until("puts succeed", || writer.values().len() >= 6);

        setup.begin();
        let begun = Instant::now();
        setup.proceed();
        writer.send(HALF_PUTS);
        let recovered = matches!(self.recovery, Immediate | Election)
            .then(|| writer.succeed(begun, HALF_PUTS / 3) - begun);
        let values = writer.values();
        writer.send(HALF_PUTS);
        let silent: Vec<bool> = streams.iter().map(|stream| stream.lacks(&values)).collect();
        setup.resolve();
        let resolved = begun.elapsed();
        writer.send(HALF_PUTS / 3);
        writer.finish();

        let values = writer.values();
        let mut lost: Vec<&Stream> = Vec::new();
        for (stream, was_silent) in streams.iter_mut().zip(silent) {
            poll::until("a watch has every event", || {
                stream.has_exited() || !stream.lacks(&values)
            });
            if stream.has_exited() || was_silent {
                lost.push(stream);
            }
        }
        let puts = writer.puts();
        let failed: Vec<_> =
            puts.iter().filter_map(|put| Some((put.sent, put.result.clone()?.err()?))).collect();
        let last = failed.last().map_or(Duration::ZERO, |(sent, _)| sent.duration_since(begun));
        println!(
            "{name}: {} of {} puts failed, the last at {last:.1?}; lost {:?}; errors {:?}",
            failed.len(),
            puts.len(),
            lost.iter().map(|stream| (stream.kind, stream.member)).collect::<Vec<_>>(),
            failed.iter().map(|(_, error)| error).collect::<BTreeSet<_>>(),
        );

        let folder = setup.cluster.folder().display();
        assert!(
            last <= recovered.unwrap_or(resolved),
            "a put failed after the recovery; see {folder}"
        );
        let bound = match self.recovery {
            Immediate => Duration::from_millis(500),
            Election => Duration::from_secs(2),
            WhenResolved => resolved,
            // The member has two election timeouts for them, after it has taken its first write.
            Queued => resolved + Duration::from_secs(2) - writer::TIMEOUT,
        };
        if std::env::var_os("OXETCD_TIME_BOUNDS").is_some() {
            assert!(last <= bound, "a put failed after Go's recovery; see {folder}");
        }
        for Stream { kind, member, .. } in lost {
            let is_lost_in_go = *member == TARGET && self.may_lose.contains(kind);
            assert!(is_lost_in_go, "Go keeps the stream of {folder}/{kind:?}-{member}");
        }
    }
}
