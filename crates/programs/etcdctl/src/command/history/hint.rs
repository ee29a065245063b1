//! The advice after a list of changes: the revision that undoes the last series of deletions. It
//! precedes the marks of Kubernetes objects, since an object with its mark is deleted again.

use client::Client;
use kubernetes::{Marks, Stored};
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use std::collections::VecDeque;

use crate::context::Context;

/// The number of deleted keys whose marks are also sought before the list's start.
const TRACED_KEYS_MAX: usize = 128;
const UNKNOWN_REVISION: i64 = 0;

/// Follows the last series of listed deletions without a listed put between them.
#[derive(Default)]
pub struct Hint {
    marks: Marks,
    is_deleting: bool,
    length: u64,
    /// The revision of the first deletion, and that of the first mark or else the same.
    first: i64,
    begin: i64,
    /// The last keys, each with the revision of its deletion.
    last: VecDeque<(Vec<u8>, i64)>,
    before: Before,
}

/// What the keys held before the series.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Before {
    #[default]
    Values,
    Objects,
    Encrypted,
    /// Objects with a mark that precedes the part of the backup that was read.
    MarkedEarlier,
    Compacted,
}

impl Hint {
    /// Takes the next change. One that is not listed can still hold a mark.
    pub fn add(&mut self, event: &Event, is_listed: bool) {
        let Some(kv) = &event.kv else { return };
        let revision = kv.mod_revision;
        // The object may have been marked before the first change that was read.
        if let Some(earlier) = &event.prev_kv {
            self.marks.put(&kv.key, &earlier.value, UNKNOWN_REVISION);
        }
        if event.r#type() == EventType::Put {
            self.marks.put(&kv.key, &kv.value, revision);
            self.is_deleting &= !is_listed;
            return;
        }

        let mark = self.marks.delete(&kv.key);
        if is_listed && !self.is_deleting {
            let marks = std::mem::take(&mut self.marks);
            *self = Self { marks, first: revision, begin: revision, ..Self::default() };
        }
        if is_listed {
            self.is_deleting = true;
            self.length += 1;
            self.begin =
                self.begin.min(mark.filter(|it| *it != UNKNOWN_REVISION).unwrap_or(revision));
            self.before = self.before.max(match mark {
                None => Before::Values,
                Some(UNKNOWN_REVISION) => Before::MarkedEarlier,
                Some(_) => Before::Objects,
            });
            self.last.truncate(TRACED_KEYS_MAX - 1);
            self.last.push_front((kv.key.to_vec(), revision));
        }
    }

    /// For a backup, which cannot be traced. Its point may be days old, so the advice must not
    /// roll back other keys.
    pub fn assume_objects(&mut self) {
        self.before = self.before.max(Before::Objects);
    }

    /// Reads the last deleted keys back to their marks, which can precede the list.
    pub async fn trace(&mut self, context: &Context, client: &Client) {
        self.before = self.before.min(Before::Objects);
        while self.before != Before::Compacted
            && let Some((key, mut begin)) = self.last.pop_front()
        {
            let before = loop {
                let get = client.get(&key).revision(begin - 1).into_future();
                let Ok(mut response) = context.timed(get).await else { break Before::Compacted };
                let kv = response.kvs.pop().unwrap_or_default();
                match Stored::parse(&kv.value) {
                    Stored::Plain(it) if it.deletion_time.is_some() => begin = kv.mod_revision,
                    Stored::Plain(_) => break Before::Objects,
                    Stored::Encrypted(_) => break Before::Encrypted,
                    Stored::Unreadable => break Before::Values,
                }
            };
            self.begin = self.begin.min(begin);
            self.before = self.before.max(before);
        }
    }

    /// The advice for a list from the revision `start` on; empty if there is none.
    pub fn text(&self, start: i64) -> String {
        let revert = |flag| format!("use revert with {flag}--to-revision={}", self.begin - 1);
        let advice = match self.before {
            // Before `start`, the series may have more deletions, or the revision may be compacted.
            _ if self.first <= start => return String::new(),
            Before::Values => revert(""),
            Before::Objects => revert("--deleted-only "),
            Before::Encrypted => revert("--deleted-only ") + ", or before any encrypted mark",
            Before::MarkedEarlier => "find their marks with an earlier --since".to_owned(),
            Before::Compacted => "find the revision before their marks with --from=URL".to_owned(),
        };
        format!("\nTo undo the last deletions ({}), {advice}.\n", display::count(self.length))
    }
}
