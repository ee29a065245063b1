//! The load generator: sends a workload to one server or to the members of a cluster, and measures
//! the servers' resource use.
//!
//! Reports requests per second, latency quantiles and this program's CPU time. For each server
//! whose process ID is given, it also reports CPU seconds per 100,000 requests and resident memory.

mod latency;
mod load;
mod process;
mod report;
mod unary;
mod watch;
mod workload;

use anyhow::Result;
use clap::{Parser, Subcommand, ValueEnum};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Benchmarks etcd servers.
#[derive(Parser, Debug)]
#[command(name = "benchmark", version)]
struct Arguments {
    /// Comma-separated client addresses of the servers; connections are assigned round-robin.
    #[arg(long, global = true, value_delimiter = ',', default_value = "127.0.0.1:2379")]
    endpoints: Vec<String>,
    /// Comma-separated process IDs of the servers, used to read their CPU time and memory.
    #[arg(long, global = true, value_delimiter = ',')]
    pids: Vec<u32>,
    /// Number of concurrent clients, each with one request in flight.
    #[arg(long, global = true, default_value_t = 1)]
    clients: usize,
    /// Number of connections that the clients share.
    #[arg(long, global = true, default_value_t = 1)]
    conns: usize,
    /// Total number of requests, excluding the warm-up.
    #[arg(long, global = true, default_value_t = 10_000)]
    total: u64,
    /// Number of unmeasured requests of the same kind to send first.
    #[arg(long, global = true, default_value_t = 0)]
    warm_up: u64,
    /// Output format.
    #[arg(long, global = true, default_value = "simple")]
    format: Format,
    #[command(subcommand)]
    workload: Workload,
}

impl Arguments {
    /// The endpoint of each connection, assigned round-robin.
    fn endpoints_of_connections(&self) -> impl Iterator<Item = &str> {
        self.endpoints.iter().map(String::as_str).cycle().take(self.conns.max(1))
    }
}

/// The output format.
#[derive(ValueEnum, Clone, Copy, Debug)]
enum Format {
    /// One human-readable line.
    Simple,
    /// A JSON object.
    Json,
}

/// The kind of requests to send.
#[derive(Subcommand, Clone, Debug)]
enum Workload {
    /// Sends put requests.
    Put {
        /// Key size in bytes, excluding the suffix.
        #[arg(long, default_value_t = 8)]
        key_size: usize,
        /// Value size in bytes.
        #[arg(long, default_value_t = 8)]
        val_size: usize,
        /// Number of distinct keys; request n writes key (n * stride) modulo this number.
        #[arg(long, default_value_t = 1)]
        key_space_size: u64,
        /// Distance between the key numbers of consecutive requests.
        #[arg(long, default_value_t = 1)]
        key_stride: u64,
        /// Suffix appended to each key.
        #[arg(long, default_value = "")]
        key_suffix: String,
    },
    /// Sends range requests.
    Range {
        /// The first key.
        key: String,
        /// The exclusive end of the range; omit it to read a single key.
        range_end: Option<String>,
        /// Maximum number of keys; 0 for no limit.
        #[arg(long, default_value_t = 0)]
        limit: i64,
        /// Revision to read at; 0 for the latest.
        #[arg(long, default_value_t = 0)]
        rev: i64,
        /// `l` linearizable or `s` serializable.
        #[arg(long, default_value = "l")]
        consistency: String,
    },
    /// Writes to one key with many watchers. Counts events; latency is from put to event.
    Watch {
        /// Number of watch streams, spread over the connections.
        #[arg(long, default_value_t = 4)]
        streams: usize,
        /// Number of watchers, spread over the streams.
        #[arg(long, default_value_t = 1000)]
        watchers: usize,
        /// Value size in bytes, at least 8.
        #[arg(long, default_value_t = 64)]
        val_size: usize,
    },
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let report = runtime.block_on(load::run(&arguments))?;
    match arguments.format {
        Format::Simple => println!("{report}"),
        Format::Json => println!("{}", serde_json::to_string(&report.figures())?),
    }
    Ok(())
}
