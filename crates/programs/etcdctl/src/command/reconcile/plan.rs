//! All changes of a run, collected before the first write. By default the deletions are last.
//!
//! The deletions can therefore be counted first, and left out after a refused put. A compaction
//! cannot stop a run that a rate limit slows down, because both sides have been read by then.

use bytes::Bytes;
use cli::failure::Failure;
use kv_cli::key_file::{Progress, Queue, QueueReader};
use prost::Message;

use super::diff::{Action, Change, Diff, Outcome};

/// The changes that have not been returned yet.
pub struct Plan {
    puts: QueueReader,
    deletions: QueueReader,
    deletes_first: bool,
    /// The numbers of keys to put and to delete, without those that are skipped for a lease.
    pub put_count: u64,
    pub delete_count: u64,
    progress: Progress,
}

impl Plan {
    /// Reads both sides to their ends.
    ///
    /// # Errors
    /// If a page cannot be read, or a temporary file fails.
    pub async fn collect(mut diff: Diff<'_>, deletes_first: bool) -> Result<Self, Failure> {
        let mut puts = Queue::default();
        let mut deletions = Queue::default();
        let mut put_count = 0;
        let mut delete_count = 0;
        let mut total = 0;
        while let Some(change) = diff.next_change().await? {
            let is_written = change.outcome.is_none();
            total += 1;
            if change.action == Action::Delete {
                delete_count += u64::from(is_written);
                deletions.push(&Record::from(change))?;
            } else {
                put_count += u64::from(is_written);
                puts.push(&Record::from(change))?;
            }
        }

        Ok(Self {
            puts: puts.into_reader()?,
            deletions: deletions.into_reader()?,
            deletes_first,
            put_count,
            delete_count,
            progress: Progress::new("Wrote", Some(total)),
        })
    }

    /// Returns the next put, or after the last put the next deletion; or the reverse, if the plan
    /// deletes first.
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn next_change(&mut self) -> Result<Option<Change>, Failure> {
        let change = if self.deletes_first
            && let Some(deletion) = self.deletions.pop::<Record>()?
        {
            deletion.into_change(Action::Delete)
        } else if let Some(put) = self.puts.pop::<Record>()? {
            let action = if put.is_update { Action::Update } else { Action::Create };
            put.into_change(action)
        } else if let Some(deletion) = self.deletions.pop::<Record>()? {
            deletion.into_change(Action::Delete)
        } else {
            return Ok(None);
        };
        self.progress.count_key();
        Ok(Some(change))
    }
}

/// A [`Change`] in a queue. Its only outcomes so far are those of a lease.
#[derive(Message)]
struct Record {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
    #[prost(int64, tag = "3")]
    lease: i64,
    #[prost(int64, tag = "4")]
    mod_revision: i64,
    #[prost(bool, tag = "5")]
    is_update: bool,
    /// The lease of [`Outcome::Leased`].
    #[prost(int64, optional, tag = "6")]
    held_by: Option<i64>,
    #[prost(bool, tag = "7")]
    is_leased_in_file: bool,
}

impl From<Change> for Record {
    fn from(change: Change) -> Self {
        let Change { action, key, value, lease, mod_revision, outcome } = change;
        let held_by = match outcome {
            Some(Outcome::Leased(lease)) => Some(lease),
            None | Some(Outcome::LeasedInFile) => None,
            Some(other) => unreachable!("a change is {other:?} before it is written"),
        };
        let is_update = action == Action::Update;
        let is_leased_in_file = outcome == Some(Outcome::LeasedInFile);
        Self { key, value, lease, mod_revision, is_update, held_by, is_leased_in_file }
    }
}

impl Record {
    fn into_change(self, action: Action) -> Change {
        let outcome = if self.is_leased_in_file {
            Some(Outcome::LeasedInFile)
        } else {
            self.held_by.map(Outcome::Leased)
        };
        let Self { key, value, lease, mod_revision, .. } = self;
        Change { action, key, value, lease, mod_revision, outcome }
    }
}
