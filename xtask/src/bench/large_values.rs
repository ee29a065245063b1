//! Lists and watched updates of large objects, which were written in random order, and large puts.
//!
//! Except for the puts, the rounds of a row and side share one store, which is larger than oxetcd's
//! page cache.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::kubernetes::Store;
use super::results::Side;
use super::scattered::{self, LIST};
use super::subject::{Load, Run};

pub const PART: &str = "values";

/// The size of all values in the store.
const STORE_BYTES: u64 = 200_000_000;
/// The lists of each kind in a round. A single one may or may not meet Go's garbage collection.
const LISTS: u64 = 2;
/// The page size of Kubernetes' clients.
const PAGE_OBJECTS: u64 = 500;
const UPDATE_MS: u64 = 3000;

pub const PUT_ROW: &str = "put-500k";
const PUT_BYTES: u64 = 500_000;
const PUTS: u64 = 600;
const PUT_CLIENTS: usize = 4;

/// A row.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub name: &'static str,
    value_bytes: u64,
    work: Work,
}

#[derive(Clone, Copy, Debug)]
enum Work {
    Lists,
    Updates { per_second: u32 },
}

pub const ROWS: [Row; 6] = [
    Row { name: "list-8k", value_bytes: 8000, work: Work::Lists },
    Row { name: "list-32k", value_bytes: 32_000, work: Work::Lists },
    Row { name: "list-256k", value_bytes: 256_000, work: Work::Lists },
    Row { name: "list-1m", value_bytes: 1_000_000, work: Work::Lists },
    Row { name: "update-256k", value_bytes: 256_000, work: Work::Updates { per_second: 100 } },
    Row { name: "update-1m", value_bytes: 1_000_000, work: Work::Updates { per_second: 25 } },
];

impl Row {
    fn objects(self, run: &Run) -> u64 {
        run.scale.of(STORE_BYTES) / self.value_bytes
    }

    /// Starts one member with the objects.
    pub fn start(self, run: &Run) -> Result<Store> {
        scattered::rested(run, self.objects(run), self.value_bytes)
    }

    pub fn measure(self, run: &mut Run, store: &Store) -> Result<()> {
        if let Work::Updates { per_second } = self.work {
            return self.update(run, store, per_second);
        }
        // The reference has no RangeStream.
        if run.side != Side::Reference {
            self.list(run, store, "stream", "--stream")?;
        }
        self.list(run, store, "pages", &format!("--limit={PAGE_OBJECTS} --paginate"))
    }

    fn list(self, run: &mut Run, store: &Store, figure: &str, flags: &str) -> Result<()> {
        let objects = self.objects(run);
        let lists = store.subject.load(Load::new(1, 1, LISTS), &format!("{LIST} {flags}"))?;
        lists.ensure_responses_of(objects * self.value_bytes)?;
        run.record(&format!("{}.{figure}", self.name), lists.cpu_micros() / objects as f64);
        Ok(())
    }

    fn update(self, run: &mut Run, store: &Store, per_second: u32) -> Result<()> {
        let period = Duration::from_millis(run.scale.of(UPDATE_MS));
        let updates = store.updates(per_second, Some(period.as_secs_f64()))?.finish()?;
        let failures = updates.get("failures");
        ensure!(failures == 0.0, "{failures} updates failed; {}", store.log());
        run.record(&format!("{}.cpu", self.name), updates.cpu_micros());
        Ok(())
    }
}

/// The CPU time of puts to new keys on an empty member.
pub fn puts(run: &mut Run) -> Result<()> {
    let subject = run.subjects.start(run.side)?;
    let load = Load::new(PUT_CLIENTS, PUT_CLIENTS, run.scale.of(PUTS)).cold();
    let before = subject.usage()?;
    subject.load(load, &format!("put --val-size={PUT_BYTES} --key-space-size={PUTS}"))?;

    // oxetcd writes the last puts to its database later than Go etcd, and that counts too.
    std::thread::sleep(Duration::from_millis(run.scale.of(scattered::REST_MS)));
    let cpu_micros = (subject.usage()?.cpu_s - before.cpu_s) * 1e6;
    run.record(&format!("{PUT_ROW}.cpu"), cpu_micros / load.requests as f64);
    Ok(())
}
