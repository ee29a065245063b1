//! The table of network faults: each [`Fault`], with and without TLS, with the [`Subject`]s that it
//! affects. Each case has its own network namespace and name server.
//!
//! oxetcd must pass every cell, so none can be worse than Go's. The other tests here are a sample.
//!
//! With oxetcd, lease renewals, watches, both proxies and the backup must work during the fault,
//! and `doctor` must name no wrong cause. The renewals go on for longer than a request between
//! members may take. This prints the whole table, as root:
//!
//! ```sh
//! cargo test --workspace --test=main network_faults::whole_table -- --ignored --nocapture
//! ```
//!
//! `OXETCD_FAULT_FILTER=PacketLoss,oxetcd/AddressChange/TLS` selects cases by parts of their names.
//! `OXETCD_FAULT_CASES` is the number of clusters at once, by default 6.

mod fault;
mod http_proxy;
mod peer_routes;
mod site;
mod subject;

use std::time::{Duration, Instant};

use fault::Fault;
use site::Site;
use subject::Subject::{
    self, Backup, Command, Doctor, GatewayRead, GatewayWatch, HalfClosedCheck, Leases, Liveness,
    ProxyRead, ProxyWatch, Puts, Watch,
};

const ALL: &[Subject] =
    &[Command, Leases, Watch, GatewayRead, GatewayWatch, ProxyRead, ProxyWatch, Backup, Doctor];
/// All but a new command, for the faults during which no program can dial.
const CONNECTED: &[Subject] = ALL.split_at(1).1;

const TABLE: [(Fault, &[Subject]); 12] = [
    (Fault::ForgottenConnections, ALL),
    (Fault::RestartWithFirstNameServerDown, ALL),
    (Fault::AddressChange, ALL),
    (Fault::PacketLoss, ALL),
    (Fault::DeadIpv6Address, ALL),
    (Fault::SilentNameServer, CONNECTED),
    (Fault::UnknownNames, CONNECTED),
    (Fault::BlockedDials, CONNECTED),
    (Fault::StalledLog, &[Leases, Liveness, Watch, Doctor]),
    (Fault::OnlyHttpProxy, &[Command, Watch, ProxyRead, ProxyWatch, Doctor]),
    (Fault::PeerPortAsEndpoint, &[Puts, Watch, ProxyRead, ProxyWatch, Doctor]),
    (Fault::HalfClose, &[HalfClosedCheck]),
];

#[derive(Clone, Copy)]
struct Case {
    fault: Fault,
    subjects: &'static [Subject],
    has_tls: bool,
    is_go: bool,
}

/// The time from the fault until a subject has worked.
type Cell = (Subject, anyhow::Result<Duration>);

impl Case {
    const fn new(fault: Fault, subjects: &'static [Subject]) -> Self {
        Self { fault, subjects, has_tls: true, is_go: false }
    }

    fn name(&self) -> String {
        let program = if self.is_go { "Go" } else { "oxetcd" };
        format!("{program}/{:?}/{}", self.fault, if self.has_tls { "TLS" } else { "plain" })
    }

    fn has(&self, subject: Subject) -> bool {
        self.subjects.contains(&subject) && !(self.is_go && matches!(subject, Backup | Doctor))
    }

    /// Starts the subjects, injects the fault, and checks them while it lasts.
    fn run(self) -> Vec<Cell> {
        let mut site = Site::start(self);
        let subjects = Vec::from_iter(self.subjects.iter().copied().filter(|it| self.has(*it)));
        let mut checks = e2e::in_parallel(&subjects, subjects.len(), |it| (*it, it.start(&site)));
        // During a recovery, more findings are true than afterwards.
        let last = checks.pop_if(|(subject, _)| *subject == Doctor);
        let began = Instant::now();
        self.fault.inject(&mut site);
        let written = site.put(subject::AFTER);
        assert!(self.is_go || written.is_ok(), "{:?}: {written:?}", self.fault);
        let run = |(subject, check): &(Subject, anyhow::Result<subject::Check>)| {
            let check = check.as_ref().map_err(|error| anyhow::anyhow!("at the start: {error}"));
            (*subject, check.and_then(|check| check(&site)).map(|()| began.elapsed()))
        };
        let mut cells = e2e::in_parallel(&checks, checks.len(), run);
        cells.extend(last.as_ref().map(run));
        cells
    }
}

/// Runs the cases side by side, since they mostly wait, and prints a line for each.
fn assert_oxetcd_passes(cases: &[Case]) {
    let failures = e2e::in_parallel(cases, e2e::count("OXETCD_FAULT_CASES", 6) as usize, |&case| {
        let name = case.name();
        // A thread never leaves its namespace.
        let Ok(cells) = std::thread::spawn(move || case.run()).join() else {
            return vec![format!("{name}: panicked")];
        };
        let show = |(subject, result): &Cell| match result {
            Ok(time) => format!("{subject:?} {} s", time.as_secs()),
            Err(error) => format!("{subject:?} FAILS ({error:#})"),
        };
        println!("{name}: {}", Vec::from_iter(cells.iter().map(show)).join(", "));
        let failed = cells.iter().filter(|(_, result)| !case.is_go && result.is_err());
        failed.map(|cell| format!("{name}: {}", show(cell))).collect()
    });
    assert!(failures.iter().all(Vec::is_empty), "{}", failures.concat().join("\n"));
}

#[test]
#[ignore = "needs root, and takes minutes"]
fn whole_table_beside_go() {
    let mut cases = Vec::new();
    for is_go in [false, true] {
        for (fault, subjects) in TABLE {
            cases.extend([false, true].map(|has_tls| Case { fault, subjects, has_tls, is_go }));
        }
    }
    let filter = std::env::var("OXETCD_FAULT_FILTER").unwrap_or_default();
    cases.retain(|case| filter.split(',').any(|part| case.name().contains(part)));
    assert!(!cases.is_empty(), "OXETCD_FAULT_FILTER matches no case");
    assert_oxetcd_passes(&cases);
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn clients_proxies_and_the_backup_reach_a_sole_member() {
    let dialers = &[Command, Watch, GatewayRead, ProxyRead, Backup];
    let proxies = &[GatewayRead, GatewayWatch, ProxyRead, ProxyWatch];
    let tunneled = Case::new(Fault::OnlyHttpProxy, &[Command, ProxyRead]);
    assert_oxetcd_passes(&[
        Case::new(Fault::RestartWithFirstNameServerDown, dialers),
        Case::new(Fault::DeadIpv6Address, dialers),
        Case { has_tls: false, ..Case::new(Fault::ForgottenConnections, proxies) },
        Case { has_tls: false, ..tunneled },
        tunneled,
    ]);
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn follower_that_cannot_dial_renews_leases() {
    let faults = [Fault::SilentNameServer, Fault::UnknownNames, Fault::BlockedDials];
    assert_oxetcd_passes(&faults.map(|it| Case { has_tls: false, ..Case::new(it, &[Leases]) }));
}
