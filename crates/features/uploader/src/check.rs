//! Checks that the store still restores the newest point.
//!
//! A listing shows missing objects, and full snapshots and logs of another length. The newest full
//! snapshot is also read once, and compared with its checksum. A corrupt object counts as lost, but
//! stays in the store.

use std::io::{self, ErrorKind};

use backup::layout::{Checksum, Head, Ledger, LogSum, Object, Point, Scan, StoredFull, Timeline};
use backup::store::BackupStore;
use backup::{Catalog, Target};

use super::log_check::LogCheck;

/// The work of one check.
#[derive(Default)]
pub struct Check {
    /// As in the head's ledger.
    pub stored: Vec<StoredFull>,
    pub logs: Option<LogSum>,
    /// Whether to read the head's full snapshot.
    pub reads_full: bool,
}

/// The result of a check during which the store did not fail.
pub struct Checked {
    /// How many objects the store has listed.
    pub objects: u32,
    /// The head's full snapshot.
    pub full: Option<Object>,
    /// Whether that snapshot or a log after it is lost, or may be.
    pub needs_full: bool,
    /// Set if the newest point is not restorable.
    pub loss: Option<Loss>,
    corrupt_fulls: Vec<Object>,
    refuted_sum: Option<LogSum>,
}

/// Why the newest point is not restorable.
pub struct Loss {
    pub reason: String,
    /// The last point that is.
    after: Option<Point>,
}

impl Check {
    /// Blocks on the store.
    pub fn run(
        &self,
        store: &dyn BackupStore,
        timeline: Timeline,
        head: &Head,
    ) -> io::Result<Checked> {
        let corrupt_fulls = self.find_corrupt(store, timeline, head)?;
        let logs = match self.logs {
            Some(sum) => LogCheck::run(store, timeline, sum)?,
            None => LogCheck::default(),
        };
        let corrupt = [&corrupt_fulls[..], &logs.corrupt[..]].concat();

        // A listing during uploads may hold a log without its predecessor, so a plan for the job's
        // own head suffices. Another member's retention may have removed that older point.
        let target = Target::Index(head.link.index);
        let mut catalog = Catalog::load_recent(store, timeline, target)?;
        catalog.discard(&corrupt);
        let mut is_broken = catalog.plan(target).is_none();
        if is_broken {
            catalog.add_logs_for(store, Target::Newest)?;
            catalog.discard(&corrupt);
            is_broken = catalog.plan(Target::Newest).is_none();
        }

        let loss = is_broken.then(|| {
            let full = head.full.filter(|full| corrupt.contains(full));
            let reason = match full.or(logs.corrupt.first().copied()) {
                Some(object) => format!("{} is corrupt", timeline.path(object)),
                None => {
                    let object = catalog.missing(target);
                    format!("{} is missing", object.as_deref().unwrap_or("an object"))
                }
            };
            Loss { reason, after: catalog.nearest(Target::Newest) }
        });
        let has_full = catalog.objects().any(|object| Some(*object) == head.full);
        Ok(Checked {
            objects: u32::try_from(catalog.listed_names + logs.listed_names).unwrap_or(u32::MAX),
            full: head.full,
            needs_full: is_broken || !has_full || logs.is_in_doubt,
            loss,
            corrupt_fulls,
            refuted_sum: logs.refuted,
        })
    }

    /// The listed full snapshots that are known to differ from their upload.
    fn find_corrupt(
        &self,
        store: &dyn BackupStore,
        timeline: Timeline,
        head: &Head,
    ) -> io::Result<Vec<Object>> {
        let Some(first) = self.stored.iter().map(|it| it.of.0).min() else { return Ok(Vec::new()) };
        let mut listed = Vec::new();
        Scan::fulls(timeline).within(first..=u64::MAX).with_sizes().run(
            store,
            &mut |full, bytes| {
                listed.extend(StoredFull::find(&self.stored, full).map(|it| (full, bytes, it)));
                Ok(())
            },
        )?;

        let mut corrupt = Vec::new();
        for (full, bytes, stored) in listed {
            if stored.corrupt {
                corrupt.push(full);
                continue;
            }

            let path = timeline.path(full);
            let must_read = self.reads_full && head.full == Some(full);
            if bytes != stored.checksum.bytes || (must_read && differs(store, &path, stored)?) {
                tracing::warn!(object = path, "a full backup differs from what was uploaded");
                corrupt.push(full);
            }
        }
        Ok(corrupt)
    }
}

/// Reads an object. One that is gone does not differ, and the next listing lacks it.
fn differs(store: &dyn BackupStore, path: &str, stored: StoredFull) -> io::Result<bool> {
    let mut found = Checksum::default();
    match store.open(path).and_then(|mut content| io::copy(&mut content, &mut found)) {
        Ok(_) => Ok(found != stored.checksum),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

impl Checked {
    /// Passes the findings on to the other members, in the ledger of `head`.
    pub fn record(&self, head: &Head, ledger: &mut Ledger) {
        for stored in &mut ledger.stored {
            stored.corrupt |= self.corrupt_fulls.iter().any(|full| full.id() == stored.of);
        }
        ledger.logs.take_if(|sum| self.refuted_sum.is_some_and(|it| it.after == sum.after));

        match &self.loss {
            _ if head.full != self.full => {}
            Some(loss) => ledger.gaps.open(loss.after, self.full),
            None => ledger.gaps.cancel(),
        }
    }
}
