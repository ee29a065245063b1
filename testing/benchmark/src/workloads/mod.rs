//! The workloads: each sends its warm-up, then its measured requests. A failed request aborts the
//! run. The workloads for incidents and of [`kubernetes`] have no warm-up. [`flood`], [`probe`] and
//! the Kubernetes updates count failures.

mod authenticated;
mod calls;
mod clients;
mod fields;
mod flood;
mod kubernetes;
mod kv;
mod lagging_watchers;
mod lease;
mod pages;
mod probe;
mod range;
mod slow_watchers;
mod unrelated;
mod watch;

use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;

use crate::Arguments;
use crate::report::{Report, Tally};
use crate::stopwatch::Stopwatch;
use crate::wire::Pool;

/// The kind of requests to send.
#[derive(Subcommand, Clone, Debug)]
pub enum Workload {
    /// Sends put requests.
    Put(kv::PutOptions),
    /// Sends range requests.
    Range(range::Options),
    /// Sends transactions that replace a value if its revision is unchanged; one key per client.
    CompareAndSwap(kv::SwapOptions),
    /// Writes to one key with many watchers. Counts events; latency is from put to event.
    Watch(watch::Options),
    /// Sends 1,000 small puts a second, beside watchers that read another key too slowly.
    SlowWatchers(slow_watchers::Options),
    /// Reads a backlog of --total events of 4 kB on one stream with many watchers.
    LaggingWatchers(lagging_watchers::Options),
    /// Enables authentication on an empty server, and sends gets with a user's token.
    AuthenticatedGet,
    /// Sends lease grant requests.
    LeaseGrant,
    /// Grants leases, and then renews them in turn on keep-alive streams.
    LeaseKeepalive(lease::Options),
    /// Sends nothing for --total milliseconds, which count as the requests.
    Idle,
    /// Sends puts at an interval from one client. Prints a line for each: its start in seconds
    /// since 1970, its latency in seconds, and "ok" or the error.
    Probe(probe::Options),
    /// Sends puts for a limited time, and replaces each failed one at once.
    Flood(flood::Options),
    /// Starts one list per client, and then reads pages of one key on the first connection.
    PagesAfterLists(pages::Options),
    /// Builds a large state on an empty server with --max-txn-ops=500, and then sends 21 batches of
    /// --total requests from one client. Reports the batch with the median server CPU time.
    Unrelated(unrelated::Options),
    /// Creates the objects of the Kubernetes load, in random key order and up to 16 to a transaction.
    KubernetesFill(kubernetes::fill::Options),
    /// Updates random objects at a fixed rate, with one watch per connection. No other client may
    /// write meanwhile.
    KubernetesUpdates(kubernetes::updates::Options),
    /// Lists the objects in pages, until the end or a time limit. Counts objects.
    KubernetesList(kubernetes::list::Options),
    /// Watches the objects with `prev_kv` from a past revision, which --total events must follow.
    KubernetesReplay(kubernetes::replay::Options),
}

/// Connects and runs the workload of `arguments`.
pub fn run(arguments: &Arguments) -> Result<Report> {
    let pool = &mut Pool::connect(arguments.endpoints_of_connections(), &arguments.tls())?;
    let callers = arguments.clients();
    match &arguments.workload {
        Workload::Put(options) => clients::measure(arguments, pool, kv::Puts::new(options)),
        Workload::Range(options) => {
            watch::create_idle(pool, arguments.connections(), &options.key, options.watchers)?;
            clients::measure(arguments, pool, range::Ranges::new(options, callers))
        }
        Workload::CompareAndSwap(options) => {
            clients::measure(arguments, pool, kv::Swaps::new(options, callers))
        }
        Workload::Watch(options) => watch::measure(arguments, pool, options),
        Workload::SlowWatchers(options) => slow_watchers::measure(arguments, pool, options),
        Workload::LaggingWatchers(options) => lagging_watchers::measure(arguments, pool, options),
        Workload::AuthenticatedGet => authenticated::measure(arguments, pool),
        Workload::LeaseGrant => clients::measure(arguments, pool, lease::Grants::default()),
        Workload::LeaseKeepalive(options) => lease::measure(arguments, pool, options),
        Workload::Idle => idle(arguments),
        Workload::Probe(options) => probe::measure(arguments, pool, options),
        Workload::Flood(options) => flood::measure(arguments, pool, options),
        Workload::PagesAfterLists(options) => pages::measure(arguments, pool, options),
        Workload::Unrelated(options) => unrelated::measure(arguments, pool, options),
        Workload::KubernetesFill(options) => kubernetes::fill::measure(arguments, pool, options),
        Workload::KubernetesUpdates(options) => {
            kubernetes::updates::measure(arguments, pool, options)
        }
        Workload::KubernetesReplay(options) => {
            kubernetes::replay::measure(arguments, pool, options)
        }
        Workload::KubernetesList(options) => kubernetes::list::measure(arguments, pool, options),
    }
}

fn idle(arguments: &Arguments) -> Result<Report> {
    let stopwatch = Stopwatch::start(&arguments.pids)?;
    std::thread::sleep(Duration::from_millis(arguments.total));
    let cost = stopwatch.stop()?;
    Ok(Report { requests: arguments.total, cost, drain: None, tally: Tally::default() })
}
