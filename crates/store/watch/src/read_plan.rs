//! Chooses the records that a scan reads. The key index locates the changes of quiet, narrow
//! ranges, so their watchers do not pay for writes to other keys.
//!
//! All records are read from the position of the first watcher whose range is busy or has many
//! keys. So are those through the compact revision, of which the index may lack some.
//!
//! Invariant: within `from..=through`, the plan has every change that a watcher of the scan needs.

use std::collections::HashSet;

use types::{KeyRange, Revision};

use crate::change::{Changes, History};
use crate::views::Views;

/// The index entries that a plan may visit, plus [`STEPS_PER_WATCHER`] for each watcher. This
/// bounds the plan's size, and the work that a scan wastes on a wide range.
const STEPS_MAX: usize = 8192;
const STEPS_PER_WATCHER: usize = 32;
/// The index entries that a watcher may visit for each record that a sequential read would pass.
const STEPS_PER_RECORD: usize = 32;
/// A range with fewer such records for each of its changes is busy: a sequential read is cheaper.
const RECORDS_PER_CHANGE_MIN: usize = 2;

/// The changes that a scan needs of the revisions `from..=through`, which may be an empty range.
pub(crate) struct ReadPlan {
    from: i64,
    through: i64,
    /// Ascending, without duplicates.
    revisions: Vec<Revision>,
}

impl ReadPlan {
    /// A plan that reads all records.
    pub(crate) const SEQUENTIAL: Self = Self { from: 1, through: 0, revisions: Vec::new() };

    /// Plans a scan through revision `last` for `watchers`: their ascending positions, each with its
    /// range. One revision is taken to have `widest_revision` records, and each other to have one.
    pub(crate) fn new<'a>(
        newest: &impl History,
        watchers: impl ExactSizeIterator<Item = (i64, &'a KeyRange)>,
        last: i64,
        widest_revision: usize,
    ) -> Self {
        let from = newest.compacted() + 1;
        let mut through = last;
        let mut revisions = Vec::new();
        let further_records = widest_revision.saturating_sub(1);
        let mut steps = STEPS_MAX + STEPS_PER_WATCHER * watchers.len() + further_records;

        let mut ranges = HashSet::new();
        for (position, range) in watchers {
            // The first watcher of a range needs every change that later ones do.
            if !ranges.insert(range) {
                continue;
            }

            let next = position.max(from);
            // Positions ascend, so no later watcher needs a revision of this scan either.
            let Ok(lag @ 1..) = usize::try_from(last + 1 - next) else { break };
            let records = lag + further_records;

            let allowed = steps.min(records.saturating_mul(STEPS_PER_RECORD));
            let mut left = allowed;
            match newest.locate(range, next, &mut left) {
                Some(found) if found.len() * RECORDS_PER_CHANGE_MIN <= records => {
                    revisions.extend(found)
                }
                _ => {
                    // The range is busy or too wide. The sequential read from here on also serves
                    // all later watchers.
                    through = next - 1;
                    break;
                }
            }
            steps -= allowed - left;
        }

        revisions.retain(|revision| revision.main <= through);
        revisions.sort_unstable();
        revisions.dedup();
        Self { from, through, revisions }
    }

    /// Like [`Views::changes`], but may leave out changes that no watcher of the scan needs.
    pub(crate) fn changes<'v, H: History>(
        &self,
        views: &'v Views<H>,
        (from, last): (i64, i64),
        bytes_max: usize,
    ) -> Result<(&'v H, Changes), H::Error> {
        // The plan covers none of the remaining revisions.
        if from.max(self.from) > self.through {
            return views.changes(from, last, bytes_max);
        }

        // Read sequentially up to the first revision that the key index covers.
        if from < self.from {
            return views.changes(from, self.from - 1, bytes_max);
        }

        let rest = &self.revisions[self.revisions.partition_point(|at| at.main < from)..];
        Ok((views.newest(), views.newest().changes_at(rest, self.through, bytes_max)?))
    }
}
