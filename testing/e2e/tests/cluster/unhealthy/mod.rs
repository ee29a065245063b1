//! What a client can read from a member in each unhealthy state, on oxetcd and on Go etcd 3.7.
//!
//! Each difference must be in `testdata/unhealthy-differences.txt`, and in `docs/compatibility.md`.

mod metrics;
mod probes;

use std::net::SocketAddr;

use e2e::clusters::{CatchUp, Unhealthy};
use harness::{Compared, GoRelease, Pins, poll};
use proto::etcdserverpb::ResponseHeader;

/// Defines a test for each state: its name, its flags, and the steps that lead to it. The steps
/// return the header of the cluster's last write.
macro_rules! states {
    ($($name:ident, $flags:expr, $enter:expr;)*) => {$(
        #[test]
        #[ignore = "needs root"]
        fn $name() {
            compare(stringify!($name), &$flags, $enter);
        }
    )*};
}

states! {
    cut_off, [], |site| {
        site.cut_off();
        site.write()
    };
    catching_up_by_log, [], |site| {
        site.fall_behind(CatchUp::Log);
        site.write()
    };
    catching_up_by_snapshot, Unhealthy::SHORT_LOG, |site| {
        site.fall_behind(CatchUp::Snapshot);
        site.write()
    };
    restarted_without_a_quorum, [], |site| {
        let last_write = site.write();
        site.restart_alone();
        last_write
    };
    beside_an_absent_peer, [], |site| {
        site.kill_other_peer();
        wait_for_peer_metrics(site);
        write_everywhere(site)
    };
    learner, [], |site| {
        site.add_learner();
        write_everywhere(site)
    };
    under_no_space, [], |site| {
        let last_write = site.write();
        site.raise_no_space();
        last_write
    };
    restored, [], |site| {
        site.write();
        site.restore(&harness::oxetcd().unwrap());
        write_everywhere(site)
    };
}

#[test]
fn sends_fail_to_a_member_that_has_been_down_since_the_start() {
    let mut cluster = e2e::clusters::started(vec![e2e::server_under_test(); 3], &[]);
    for position in 0..3 {
        cluster.member(position).kill().unwrap();
    }
    for position in 0..2 {
        cluster.member(position).spawn().unwrap();
    }
    for position in 0..2 {
        cluster.member(position).wait_ready().unwrap();
    }

    e2e::runtime().block_on(async {
        let leader = e2e::clusters::wait_for_leader(&cluster).await;
        wait_for_rise(cluster.members()[leader].address.client, metrics::SEND_FAILURES, 3.0).await;
    });
}

fn write_everywhere(site: &Unhealthy) -> ResponseHeader {
    let last_write = site.write();
    site.wait_until_current();
    last_write
}

/// The stock alerts on slow and absent peers need these to keep rising. In other states, their values
/// depend on the order in which the members have started.
fn wait_for_peer_metrics(site: &Unhealthy) {
    let address = site.subject().address.client;
    e2e::runtime().block_on(async {
        tokio::join!(
            wait_for_rise(address, metrics::ROUND_TRIPS, 1.0),
            wait_for_rise(address, metrics::SEND_FAILURES, 10.0),
        );
    });
}

async fn wait_for_rise(address: SocketAddr, name: &str, rise: f64) {
    let value = async || metrics::sum(&probes::scrape(address).await, name, "");
    let wanted = value().await + rise;
    poll::until_async(name, async || value().await >= wanted).await;
}

fn compare(state: &str, flags: &[&str], enter: fn(&mut Unhealthy) -> ResponseHeader) {
    let programs = [GoRelease::V3_7.etcd().unwrap(), e2e::server_under_test()];
    let flags = [flags, &["--metrics=extensive"]].concat();
    let observed = e2e::in_parallel(&programs, programs.len(), |program| {
        let mut site = Unhealthy::start(program.clone(), &flags);
        probes::grant_lease(&site.peer());
        let last_write = enter(&mut site);
        probes::observe(site.subject().address.client, last_write)
    });

    let pins = Pins::new([e2e::testdata("unhealthy-differences.txt")]);
    let listed = pins.cases().unwrap();
    let mut results = Vec::new();
    for (probe, expected) in &observed[0] {
        let case = format!("{state}: {probe}");
        // A Go member that is cut off or catching up fails a read after a varying time, or never.
        // Such a case is only compared with its pin.
        let varies = ["linearizable get", "/health", "/readyz"].contains(probe);
        let expected =
            if varies && listed.contains(&case) { String::new() } else { expected.clone() };
        results.push(Compared { case, expected, found: observed[1][probe].clone() });
    }
    e2e::assert_matches_go(&pins, "oxetcd", &results);
}

/// No entry follows the snapshot, so only its installation can move the gauge.
#[test]
#[ignore = "needs root"]
fn applied_gauge_follows_an_installed_snapshot() {
    let mut site = Unhealthy::start(e2e::server_under_test(), &Unhealthy::SHORT_LOG);
    site.fall_behind(CatchUp::Snapshot);
    site.speed_up();
    site.wait_until_current();

    let committed = e2e::gateway_client::metric(&site.peer(), metrics::COMMITTED);
    e2e::gateway_client::wait_for_metric(&site.subject().endpoint(), metrics::APPLIED, committed);
}
