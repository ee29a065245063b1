//! Creates the objects.

use std::ops::Range;
use std::time::Duration;

use anyhow::Result;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};

use super::objects::Objects;
pub use super::objects::Options;
use crate::Arguments;
use crate::report::Report;
use crate::stopwatch::Stopwatch;
use crate::wire::{Method, Pool, Sender};
use crate::workloads::clients::{Clients, Operations};
use crate::workloads::fields;

const OBJECTS_PER_TRANSACTION: u64 = 16;

struct Fill {
    objects: Objects,
    /// The objects in each client's transaction.
    in_flight: Vec<Range<u64>>,
    /// The total size of the keys and values.
    bytes: usize,
}

impl Operations for Fill {
    fn start(&mut self, sender: &mut Sender, client: usize, number: u64) {
        let first = number * OBJECTS_PER_TRANSACTION;
        self.in_flight[client] = first..self.objects.count().min(first + OBJECTS_PER_TRANSACTION);
        let puts = self.in_flight[client].clone().map(|object| {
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
        for object in self.in_flight[client].clone() {
            self.objects.set_revision(object, revision)?;
        }
        Ok(revision)
    }
}

/// Reports objects as requests. A latency is that of a transaction.
pub fn measure(arguments: &Arguments, pool: &mut Pool, options: &Options) -> Result<Report> {
    let objects = Objects::open(options)?;
    let (requests, in_flight) = (objects.count(), vec![0..0; arguments.clients()]);
    let mut clients = Clients::new(Fill { objects, in_flight, bytes: 0 }, arguments.clients());
    let stopwatch = Stopwatch::start(&arguments.pids)?;
    clients.start(pool, 0..requests.div_ceil(OBJECTS_PER_TRANSACTION));
    pool.run(&mut clients)?;
    let cost = stopwatch.stop()?;
    let Clients { operations: fill, mut tally, .. } = clients;
    fill.objects.close()?;
    tally.details.insert("key_and_value_bytes", fill.bytes as f64);
    Ok(Report { requests, cost, drain: None, tally })
}
