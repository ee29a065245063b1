//! Reads of Kubernetes' data: objects of 2 kB that were written in random order, in a store that is
//! larger than oxetcd's page cache. Neighbouring keys are then in different pages.
//!
//! No row writes, so all rows and rounds of a side share one store.

use std::time::Duration;

use anyhow::Result;

use super::kubernetes::{Cache, Store};
use super::results::Side;
use super::subject::{Figures, Load, Run};

/// The file has about 500 MB, and the page cache at most 256 MiB.
pub const OBJECTS: u64 = 200_000;
pub const VALUE_BYTES: u64 = 2000;
/// The workload that reads all objects.
pub const LIST: &str = "range /registry/pods/ /registry/pods0";

/// Enough that the pages of their previous values do not fit the cache either.
const UPDATES: u64 = 48_000;
/// Lets the writes reach the database.
pub const REST_MS: u64 = 6000;
/// Go etcd counts all remaining keys for each page, which would dominate with small pages.
const PAGE_OBJECTS: u64 = 10_000;

/// A cold list in pages or in a stream stops early, because the OS soon has most of the file again.
const COLD_OBJECTS: u64 = 20_000;
const COLD_PAGE_OBJECTS: u32 = 500;
const COLD_PERIOD_MS: u64 = 1000;

/// A row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Read {
    Streamed,
    Paged,
    PrevKv,
    /// Must be the last row, because it leaves the OS cache cold.
    Cold,
}

impl Read {
    pub fn row(self) -> &'static str {
        match self {
            Self::Streamed => "range-stream",
            Self::Paged => "range-pages",
            Self::PrevKv => "prev-kv",
            Self::Cold => "cold-list",
        }
    }

    pub fn runs_on(self, side: Side) -> bool {
        match self {
            // The reference has no RangeStream.
            Self::Streamed => side != Side::Reference,
            Self::Paged | Self::PrevKv => true,
            // Go etcd reads its whole file when it starts, and mapped pages cannot be evicted.
            Self::Cold => !side.is_go(),
        }
    }
}

/// Starts one member with the objects. Also returns the revision after the fill.
pub fn filled(run: &Run) -> Result<(Store, i64)> {
    let program = run.subjects.program(run.side);
    let objects = run.scale.of(OBJECTS);
    let (store, fill) = Store::filled(run.subjects, program, 1, objects, &[VALUE_BYTES])?;
    Ok((store, fill.get("newest_revision") as i64))
}

/// Starts one member with that many `objects`, which are in its database and in the OS cache.
pub fn rested(run: &Run, objects: u64, value_bytes: u64) -> Result<Store> {
    let program = run.subjects.program(run.side);
    let (store, _) = Store::filled(run.subjects, program, 1, objects, &[value_bytes])?;
    rest(run, &store)?;
    Ok(store)
}

fn rest(run: &Run, store: &Store) -> Result<()> {
    std::thread::sleep(Duration::from_millis(run.scale.of(REST_MS)));
    Cache::Warm.prepare(&store.database())
}

/// One member with the objects, and a history of updates to random ones.
pub struct Objects {
    store: Store,
    /// The revision before the first update.
    filled_at: i64,
}

impl Objects {
    pub fn start(run: &Run) -> Result<Self> {
        let (store, filled_at) = filled(run)?;
        store.overwrite(run.scale.of(UPDATES))?;
        rest(run, &store)?;
        Ok(Self { store, filled_at })
    }

    pub fn measure(&mut self, run: &mut Run, read: Read) -> Result<()> {
        let objects = run.scale.of(OBJECTS);
        let flags = match read {
            Read::Streamed => "--stream".to_owned(),
            Read::Paged => format!("--limit={PAGE_OBJECTS} --paginate"),
            Read::PrevKv => return self.replay(run),
            Read::Cold => return self.cold_lists(run),
        };

        let list = self.list(&flags, objects)?;
        run.record(&format!("{}.cpu", read.row()), list.cpu_micros() / objects as f64);
        run.record(&format!("{}.seconds", read.row()), list.seconds);
        Ok(())
    }

    fn list(&self, flags: &str, objects: u64) -> Result<Figures> {
        let list = self.store.subject.load(Load::new(1, 1, 1), &format!("{LIST} {flags}"))?;
        list.ensure_responses_of(objects * VALUE_BYTES)?;
        Ok(list)
    }

    fn replay(&self, run: &mut Run) -> Result<()> {
        let load = Load::new(1, 1, run.scale.of(UPDATES)).cold();
        let workload = format!("kubernetes-replay --after={}", self.filled_at);
        let events = self.store.subject.load(load, &workload)?;
        events.ensure_responses_of(2 * VALUE_BYTES)?;
        run.record("prev-kv.cpu", events.cpu_micros());
        Ok(())
    }

    fn cold_lists(&mut self, run: &mut Run) -> Result<()> {
        self.empty_caches()?;
        let period = Duration::from_millis(run.scale.of(COLD_PERIOD_MS));
        let pages = self.store.list(COLD_PAGE_OBJECTS, period)?;
        run.record("cold-list.paged-rate", pages.per_second());

        self.empty_caches()?;
        let objects = run.scale.of(COLD_OBJECTS);
        let stream = self.list(&format!("--stream --limit={objects}"), objects)?;
        run.record("cold-list.streamed-rate", objects as f64 / stream.seconds);

        // Only a list in one response can read the file in order.
        self.empty_caches()?;
        let objects = run.scale.of(OBJECTS);
        let whole = self.list("--limit=0", objects)?;
        run.record("cold-list.whole-rate", objects as f64 / whole.seconds);
        run.record("cold-list.whole-cpu", whole.cpu_micros() / objects as f64);
        Ok(())
    }

    fn empty_caches(&mut self) -> Result<()> {
        self.store.subject.restart()?;
        Cache::Evicted.prepare(&self.store.database())
    }
}
