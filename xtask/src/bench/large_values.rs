//! Lists and watched updates of large objects, which were written in random order.
//!
//! The rounds of a row and side share one store, which is larger than oxetcd's page cache.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::kubernetes::{Cache, Store};
use super::results::Side;
use super::scattered::{LIST, REST_MS};
use super::subject::{Load, Run};

pub const PART: &str = "values";

/// The size of all values in the store.
const STORE_BYTES: u64 = 200_000_000;
/// The lists of each kind in a round. A single one may or may not meet Go's garbage collection.
const LISTS: u64 = 2;
/// The page size of Kubernetes' clients.
const PAGE_OBJECTS: u64 = 500;
const UPDATE_MS: u64 = 3000;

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
        let program = run.subjects.program(run.side);
        let objects = self.objects(run);
        let (store, _) = Store::filled(run.subjects, program, 1, objects, &[self.value_bytes])?;
        std::thread::sleep(Duration::from_millis(run.scale.of(REST_MS)));
        Cache::Warm.prepare(&store.database())?;
        Ok(store)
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
