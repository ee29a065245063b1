//! The request workloads, which run on fresh servers in every round, and their floors.

use anyhow::Result;

use super::subject::{Load, Run};

/// The number of keys that the puts cycle through.
const KEYS: u64 = 100_000;
/// The number of keys in a list.
const LISTED_KEYS: u64 = 10_000;
/// The number of leases that are kept alive.
const LEASES: u64 = 20_000;
const IDLE_WATCHERS: u64 = 10_000;
const VALUE_BYTES: u64 = 256;

/// The servers that a workload runs on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Setup {
    /// One member that holds [`KEYS`] keys. The workloads of a round share it.
    Filled,
    /// One empty member for this workload alone.
    Empty,
    /// One empty member that requires client certificates.
    MutualTls,
    /// Three empty members. The workloads of a round share them.
    ThreeMembers,
}

#[derive(Clone, Copy, Debug)]
enum Requests {
    Put,
    Get,
    /// Gets of a missing key, beside [`IDLE_WATCHERS`] watchers on the same connections.
    GetMissing,
    CompareAndSwap,
    List,
    /// Puts to one key with 1000 watchers on 4 streams. The figures are per event.
    Watch,
    LeaseGrant,
    KeepAlive,
}

/// A row of the main table.
#[derive(Debug)]
pub struct Workload {
    /// The names that select it with `--only`.
    pub part: &'static str,
    pub row: &'static str,
    pub label: &'static str,
    pub setup: Setup,
    requests: Requests,
    load: Load,
    /// The floor and the aim for the CPU time per operation, as fractions of the reference's.
    pub cpu: Option<(f64, f64)>,
}

/// The workloads. The request counts keep five rounds of all of them within ten minutes on 2 cores.
pub static LOADS: [Workload; 16] = [
    Workload {
        part: "puts",
        row: "put-1000",
        label: "put, 1,000 clients",
        setup: Setup::Filled,
        requests: Requests::Put,
        load: Load::new(1000, 100, 120_000),
        cpu: Some((0.25, 0.10)),
    },
    Workload {
        part: "puts",
        row: "put-100",
        label: "put, 100 clients",
        setup: Setup::Filled,
        requests: Requests::Put,
        load: Load::new(100, 100, 40_000),
        cpu: Some((0.30, 0.15)),
    },
    Workload {
        part: "puts",
        row: "put-1",
        label: "put, 1 client",
        setup: Setup::Filled,
        requests: Requests::Put,
        load: Load::new(1, 1, 1500),
        cpu: None,
    },
    Workload {
        part: "puts",
        row: "cas",
        label: "compare-and-swap, 100 clients",
        setup: Setup::Filled,
        requests: Requests::CompareAndSwap,
        load: Load::new(100, 100, 40_000),
        cpu: Some((0.30, 0.15)),
    },
    Workload {
        part: "reads",
        row: "get-1000",
        label: "linearizable get, 1,000 clients",
        setup: Setup::Filled,
        requests: Requests::Get,
        load: Load::new(1000, 100, 200_000),
        cpu: Some((0.20, 0.08)),
    },
    Workload {
        part: "reads",
        row: "get-1",
        label: "linearizable get, 1 client",
        setup: Setup::Filled,
        requests: Requests::Get,
        load: Load::new(1, 1, 5000),
        cpu: None,
    },
    Workload {
        part: "reads",
        row: "list",
        label: "list of 10,000 keys, 2 clients",
        setup: Setup::Filled,
        requests: Requests::List,
        load: Load::new(2, 2, 150),
        cpu: Some((0.25, 0.10)),
    },
    Workload {
        part: "reads",
        row: "get-missing",
        label: "get of a missing key beside 10,000 watchers",
        setup: Setup::Empty,
        requests: Requests::GetMissing,
        load: Load::new(1000, 100, 200_000),
        cpu: Some((0.20, 0.08)),
    },
    Workload {
        part: "puts",
        row: "put-tls",
        label: "put, 1,000 clients, mutual TLS",
        setup: Setup::MutualTls,
        requests: Requests::Put,
        load: Load::new(1000, 100, 100_000),
        cpu: Some((0.30, 0.12)),
    },
    Workload {
        part: "watches",
        row: "watch-1",
        label: "watch events, 1 writer",
        setup: Setup::Empty,
        requests: Requests::Watch,
        load: Load::new(1, 8, 1500),
        cpu: Some((0.50, 0.25)),
    },
    Workload {
        part: "watches",
        row: "watch-16",
        label: "watch events, 16 writers",
        setup: Setup::Empty,
        requests: Requests::Watch,
        load: Load::new(16, 8, 4000),
        cpu: Some((0.50, 0.25)),
    },
    Workload {
        part: "leases",
        row: "lease-grant",
        label: "lease grant, 100 clients",
        setup: Setup::Empty,
        requests: Requests::LeaseGrant,
        load: Load::new(100, 100, LEASES),
        cpu: None,
    },
    Workload {
        part: "leases",
        row: "keep-alive",
        label: "lease keep-alive",
        setup: Setup::Empty,
        requests: Requests::KeepAlive,
        load: Load::new(100, 4, 400_000),
        cpu: Some((0.40, 0.15)),
    },
    Workload {
        part: "members",
        row: "members-1000",
        label: "three members: put, 1,000 clients",
        setup: Setup::ThreeMembers,
        requests: Requests::Put,
        load: Load::new(1000, 100, 70_000),
        cpu: Some((0.25, 0.10)),
    },
    Workload {
        part: "members",
        row: "members-100",
        label: "three members: put, 100 clients",
        setup: Setup::ThreeMembers,
        requests: Requests::Put,
        load: Load::new(100, 100, 25_000),
        cpu: Some((0.30, 0.15)),
    },
    Workload {
        part: "members",
        row: "members-1",
        label: "three members: put, 1 client",
        setup: Setup::ThreeMembers,
        requests: Requests::Put,
        load: Load::new(1, 1, 600),
        cpu: None,
    },
];

/// The `benchmark` arguments for puts of [`VALUE_BYTES`] to `keys` keys.
pub fn puts(keys: u64) -> String {
    format!("put --key-size=16 --val-size={VALUE_BYTES} --key-space-size={keys}")
}

/// Starts the servers of `setup`, and measures `loads` on them.
pub fn measure(run: &mut Run, setup: Setup, loads: &[&Workload]) -> Result<()> {
    let subject = match setup {
        Setup::Filled | Setup::Empty => run.subjects.start(run.side)?,
        Setup::MutualTls => run.subjects.start_with_tls(run.side)?,
        Setup::ThreeMembers => run.subjects.start_three(run.side)?,
    };
    let [keys, listed, leases] = [KEYS, LISTED_KEYS, LEASES].map(|count| run.scale.of(count));
    if setup == Setup::Filled {
        subject.load(Load::new(1000, 10, keys).cold(), &puts(keys))?;
    }
    for Workload { row, requests, load, .. } in loads {
        let (arguments, values) = match requests {
            Requests::Put => (puts(keys), 0),
            Requests::Get => (format!("range {:016}", 1), 1),
            Requests::GetMissing => (format!("range /registry/pods --watchers={IDLE_WATCHERS}"), 0),
            Requests::CompareAndSwap => (format!("compare-and-swap --val-size={VALUE_BYTES}"), 0),
            Requests::List => (format!("range {:016} {listed:016}", 0), listed),
            Requests::Watch => {
                (format!("watch --streams=4 --watchers=1000 --val-size={VALUE_BYTES}"), 1)
            }
            Requests::LeaseGrant => ("lease-grant".to_owned(), 0),
            Requests::KeepAlive => {
                (format!("lease-keepalive --leases={leases} --streams=4 --in-flight=64"), 0)
            }
        };
        let load = Load::new(load.clients, load.connections, run.scale.of(load.requests));
        let figures = subject.load(load, &arguments)?;
        figures.ensure_responses_of(values * VALUE_BYTES)?;
        eprintln!("    {row}: {figures}");
        for (measure, value) in [
            ("cpu", figures.cpu_s_per_100k),
            ("rate", figures.per_second),
            ("p50", figures.p50_ms),
            ("p99", figures.p99_ms),
            ("resident", figures.resident_mib),
            ("generator", figures.generator_cpu_s_per_100k),
        ] {
            run.samples.add(&format!("{row}.{measure}"), run.side, value);
        }
    }
    Ok(())
}
