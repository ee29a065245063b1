//! Lists the objects in pages at one revision, for a limited time.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Args;
use proto::etcdserverpb::RangeRequest;

use super::objects::{PREFIX, PREFIX_END};
use crate::Arguments;
use crate::report::Report;
use crate::stopwatch::Stopwatch;
use crate::wire::{Method, Pool, Sender};
use crate::workloads::clients::{Clients, Operations};
use crate::workloads::{fields, range};

/// The parameters of the kubernetes-list workload.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Number of objects in a page.
    #[arg(long, default_value_t = 500)]
    limit: i64,
    /// Request no further page after this time.
    #[arg(long, default_value_t = 20.0)]
    seconds: f64,
}

struct List {
    /// The request for the next page.
    page: RangeRequest,
    has_more: bool,
    objects: u64,
    start: Instant,
    time_limit: Duration,
}

impl Operations for List {
    fn start(&mut self, sender: &mut Sender, client: usize, _: u64) {
        sender.call(Method::Range, client, &self.page);
    }

    fn read(&mut self, _: usize, response: &[u8]) -> Result<i64> {
        let revision = fields::revision(response);
        if self.page.revision == 0 {
            self.page.revision = revision;
        }
        self.objects += fields::repeated(response, range::KVS).count() as u64;
        let next_key = range::next_key(response);
        self.has_more = next_key.is_some();
        self.page.key = next_key.unwrap_or_default();
        Ok(revision)
    }

    fn resume(&mut self, sender: &mut Sender, client: usize) -> bool {
        let resumes = self.has_more && self.start.elapsed() < self.time_limit;
        if resumes {
            self.start(sender, client, 0);
        }
        resumes
    }
}

/// Reports objects as requests. The latency is that of the whole list.
pub fn measure(arguments: &Arguments, pool: &mut Pool, options: &Options) -> Result<Report> {
    let (key, range_end, limit) = (PREFIX.into(), PREFIX_END.into(), options.limit);
    let page = RangeRequest { key, range_end, limit, ..RangeRequest::default() };
    let time_limit = Duration::try_from_secs_f64(options.seconds).context("--seconds")?;
    let list = List { page, has_more: true, objects: 0, start: Instant::now(), time_limit };
    let mut clients = Clients::new(list, 1);
    let stopwatch = Stopwatch::start(&arguments.pids)?;
    clients.start(pool, 0..1);
    pool.run(&mut clients)?;
    let cost = stopwatch.stop()?;
    Ok(Report { requests: clients.operations.objects, cost, drain: None, tally: clients.tally })
}
