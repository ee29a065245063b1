//! The load generator: sends a workload to one server or to the members of a cluster, and measures
//! the servers' resource use.
//!
//! Reports requests per second, latency quantiles and this program's CPU time. For each server
//! whose process ID is given, it also reports CPU seconds per 100,000 requests and resident memory.

mod latency;
mod process;
mod report;
mod stopwatch;
mod wire;
mod workloads;

use std::ops::Range;
use std::path::PathBuf;

use anyhow::Result;
use clap::{Parser, ValueEnum};

use crate::wire::Pool;
use crate::workloads::Workload;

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
    /// Use TLS, and verify the servers with the CA certificates in this file.
    #[arg(long, global = true)]
    cacert: Option<PathBuf>,
    /// Use TLS, and present the client certificate in this file.
    #[arg(long, global = true, requires = "key_file")]
    cert: Option<PathBuf>,
    /// The private key of --cert.
    #[arg(long = "key", value_name = "KEY", global = true, requires = "cert")]
    key_file: Option<PathBuf>,
    /// Output format.
    #[arg(long, global = true, default_value = "simple")]
    format: Format,
    #[command(subcommand)]
    workload: Workload,
}

impl Arguments {
    /// The endpoint of each connection, assigned round-robin.
    fn endpoints_of_connections(&self) -> impl Iterator<Item = &str> {
        self.endpoints.iter().map(String::as_str).cycle().take(self.connections())
    }

    /// Opens a further connection to the first endpoint, in a pool of its own.
    fn connect_once(&self) -> Result<Pool> {
        Pool::connect(self.endpoints_of_connections().take(1), &self.tls())
    }

    fn connections(&self) -> usize {
        self.conns.max(1)
    }

    fn clients(&self) -> usize {
        self.clients.max(1)
    }

    /// The numbers of the requests that follow the warm-up.
    fn measured(&self) -> Range<u64> {
        self.warm_up..self.warm_up + self.total
    }

    fn tls(&self) -> tls::Options {
        tls::Options {
            trusted_ca_file: self.cacert.clone(),
            cert_file: self.cert.clone(),
            key_file: self.key_file.clone(),
            ..tls::Options::default()
        }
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

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let report = workloads::run(&arguments)?;
    match arguments.format {
        Format::Simple => println!("{report}"),
        Format::Json => println!("{}", serde_json::to_string(&report.figures())?),
    }
    Ok(())
}
