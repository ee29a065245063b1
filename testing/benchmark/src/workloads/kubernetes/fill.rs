//! Creates the objects, or overwrites random ones.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use env::{Rng, SeededRng};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};

use super::objects::{self, Objects};
use crate::Arguments;
use crate::report::Report;
use crate::stopwatch::Stopwatch;
use crate::wire::{Method, Pool, Sender};
use crate::workloads::clients::{Clients, Operations};
use crate::workloads::fields;

const TRANSACTION_OBJECTS_MAX: u64 = 16;
/// Leaves room for the keys within the default `--max-request-bytes`.
const TRANSACTION_VALUE_BYTES_MAX: u64 = 1_500_000;

/// The parameters of the kubernetes-fill workload.
#[derive(Args, Clone, Debug)]
pub struct Options {
    #[command(flatten)]
    store: objects::Options,
    /// Send this many writes to random objects, instead of one to each object.
    #[arg(long)]
    overwrite: Option<u64>,
}

struct Fill {
    objects: Objects,
    writes: u64,
    per_transaction: u64,
    /// Chooses the objects of `--overwrite`.
    rng: Option<SeededRng>,
    /// The objects in each client's transaction.
    in_flight: Vec<BTreeSet<u64>>,
    /// The total size of the keys and values.
    bytes: usize,
}

impl Fill {
    /// The objects of the transaction `number`. It must not write a key twice.
    fn objects_of(&mut self, number: u64) -> BTreeSet<u64> {
        let first = number * self.per_transaction;
        let count = self.per_transaction.min(self.writes - first);
        let Some(rng) = &mut self.rng else { return (first..first + count).collect() };

        let mut objects = BTreeSet::new();
        while objects.len() < count as usize {
            objects.insert(rng.below(self.objects.count()));
        }
        objects
    }
}

impl Operations for Fill {
    fn start(&mut self, sender: &mut Sender, client: usize, number: u64) {
        self.in_flight[client] = self.objects_of(number);
        let puts = self.in_flight[client].iter().map(|&object| {
            let (key, value) = (Objects::key(object), self.objects.value(object, Duration::ZERO));
            self.bytes += key.len() + value.len();
            let put = PutRequest { key, value, ..PutRequest::default() };
            RequestOp { request: Some(Request::RequestPut(put)) }
        });
        let request = TxnRequest { success: puts.collect(), ..TxnRequest::default() };
        sender.call(Method::Txn, client, &request);
    }

    fn read(&mut self, client: usize, response: &[u8]) -> Result<i64> {
        let revision = fields::revision(response);
        for &object in &self.in_flight[client] {
            self.objects.set_revision(object, revision)?;
        }
        Ok(revision)
    }
}

/// Reports objects as requests. A latency is that of a transaction.
pub fn measure(arguments: &Arguments, pool: &mut Pool, options: &Options) -> Result<Report> {
    let objects = Objects::open(&options.store)?;
    let requests = options.overwrite.unwrap_or(objects.count());
    let fitting = TRANSACTION_VALUE_BYTES_MAX / objects.value_bytes_max();
    let per_transaction = fitting.clamp(1, TRANSACTION_OBJECTS_MAX);
    let needed = requests.min(per_transaction);
    ensure!(objects.count() >= needed, "--overwrite needs at least {needed} objects");

    let fill = Fill {
        objects,
        writes: requests,
        per_transaction,
        rng: options.overwrite.map(SeededRng::new),
        in_flight: vec![BTreeSet::new(); arguments.clients()],
        bytes: 0,
    };
    let mut clients = Clients::new(fill, arguments.clients());
    let stopwatch = Stopwatch::start(&arguments.pids)?;
    clients.start(pool, 0..requests.div_ceil(per_transaction));
    pool.run(&mut clients)?;
    let cost = stopwatch.stop()?;
    let Clients { operations: fill, mut tally, .. } = clients;
    fill.objects.close()?;
    tally.details.insert("key_and_value_bytes", fill.bytes as f64);
    Ok(Report { requests, cost, drain: None, tally })
}
