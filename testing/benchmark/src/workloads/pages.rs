//! Small pages that share a connection with large lists.
//!
//! The pages do not wait for each other, so all of them meet the lists, however long the first takes.

use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Args;
use proto::etcdserverpb::RangeRequest;

use super::fields;
use super::range::HEADER_BYTES_MAX;
use crate::Arguments;
use crate::report::{Report, Tally};
use crate::stopwatch::Stopwatch;
use crate::wire::{Call, Handler, Method, Pool, Response, Sender};

/// The caller of every list. The caller of a page is its number.
const LIST: usize = usize::MAX;
const PAGE_INTERVAL: Duration = Duration::from_millis(100);

/// The parameters of the pages-after-lists workload.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// The first key of the lists and the pages.
    key: String,
    /// The exclusive end of their range.
    range_end: String,
    /// Revision of the pages; 0 for the latest. The lists read the latest.
    #[arg(long, default_value_t = 0)]
    rev: i64,
    /// Time between the lists and the first page. The other pages follow every 100 ms.
    #[arg(long, default_value_t = 2000)]
    delay_ms: u32,
}

struct Pages {
    total: u64,
    started_at: Vec<Instant>,
    tally: Tally,
}

impl Handler for Pages {
    fn bytes_needed(&self) -> usize {
        HEADER_BYTES_MAX
    }

    fn on_response(&mut self, _: &mut Sender, call: Call, response: Response) -> Result<()> {
        if let Some(start) = self.started_at.get(call.caller) {
            self.tally.latencies.record(start.elapsed());
            self.tally.add_response(response.length, fields::revision(response.bytes));
        }
        Ok(())
    }

    fn is_finished(&self) -> bool {
        self.tally.latencies.count() == self.total
    }
}

/// Measures `--total` pages. Does not wait for the lists.
pub fn measure(arguments: &Arguments, pool: &mut Pool, options: &Options) -> Result<Report> {
    let (key, range_end) = (options.key.clone().into(), options.range_end.clone().into());
    let list = RangeRequest { key, range_end, ..RangeRequest::default() };
    let page = RangeRequest { limit: 1, revision: options.rev, ..list.clone() };
    for client in 0..arguments.clients() {
        pool.sender(client).call(Method::Range, LIST, &list);
    }
    let total = arguments.total;
    let mut pages = Pages { total, started_at: Vec::new(), tally: Tally::default() };
    let stopwatch = Stopwatch::start(&arguments.pids)?;
    let mut due = Instant::now() + Duration::from_millis(options.delay_ms.into());
    for _ in 0..total {
        pool.run_until(Some(due), &mut pages)?;
        pool.sender(0).call(Method::Range, pages.started_at.len(), &page);
        pages.started_at.push(Instant::now());
        due = Instant::now() + PAGE_INTERVAL;
    }
    pool.run(&mut pages)?;
    Ok(Report { requests: total, cost: stopwatch.stop()?, drain: None, tally: pages.tally })
}
