//! Finds the last burst of deletions in a list of changes.
//!
//! Other clients go on writing during a prune, so a put alone does not end a burst. A pause with
//! puts does. So does a put to a key that the burst then deletes, since no earlier revision has
//! that key's last value.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use proto::mvccpb::KeyValue;
use undo::times::Window;

use super::hint::Before;

/// A longer pause between two deletions ends a burst. Without times, it is measured in puts.
const PAUSE_MS: u64 = 30_000;
const PAUSE_PUTS: u64 = 200;
/// The number of deleted keys whose markers are also sought before the list's start.
const LAST_KEYS_MAX: usize = 128;

/// The deletions of one revision.
pub struct Step {
    pub revision: i64,
    pub window: Window,
    pub keys: u64,
    /// The revision of the first marker, or else the same, and its time.
    pub begin: (i64, Option<u64>),
    pub before: Before,
}

#[derive(Default)]
pub struct Burst {
    pub steps: VecDeque<Step>,
    /// The last keys, newest first, each with the revision of its deletion.
    pub last: VecDeque<(Bytes, i64)>,
    /// The revision of the last put before the last deletion.
    pub interrupted_at: i64,
    /// The last put of each plain key since the burst began.
    written: HashMap<Bytes, i64>,
    last_put: i64,
    puts_since_deletion: u64,
}

impl Burst {
    pub fn put(&mut self, kv: &KeyValue, is_object: bool, window: Window) {
        self.last_put = kv.mod_revision;
        self.puts_since_deletion += 1;
        // Controllers update an object all the time, also while its dependents are deleted.
        if !is_object && !self.has_ended(window) {
            self.written.insert(Bytes::copy_from_slice(&kv.key), kv.mod_revision);
        }
    }

    pub fn delete(&mut self, key: &[u8], step: Step) {
        // An object that was marked during the burst can take minutes to be removed.
        let is_late = self.steps.back().is_some_and(|last| step.begin.0 <= last.revision);
        if self.has_ended(step.window) && !is_late {
            *self = Self::default();
        }
        if let Some(&put) = self.written.get(key) {
            self.begin_after(put);
        }

        self.interrupted_at = self.last_put;
        self.puts_since_deletion = 0;
        self.last.truncate(LAST_KEYS_MAX - 1);
        self.last.push_front((Bytes::copy_from_slice(key), step.revision));
        match self.steps.back_mut().filter(|last| last.revision == step.revision) {
            Some(last) => {
                last.keys += 1;
                last.begin = last.begin.min(step.begin);
                last.before = last.before.max(step.before);
            }
            None => self.steps.push_back(step),
        }
    }

    /// Drops the deletions before a revision.
    pub fn begin_after(&mut self, revision: i64) {
        self.steps.drain(..self.steps.partition_point(|step| step.revision < revision));
        self.last.retain(|(_, deleted)| *deleted >= revision);
    }

    fn has_ended(&self, now: Window) -> bool {
        let Some(last) = self.steps.back() else { return true };
        match last.window.time_ms().zip(now.time_ms()) {
            _ if self.puts_since_deletion == 0 => false,
            Some((last_ms, now_ms)) => now_ms > last_ms + PAUSE_MS,
            None => self.puts_since_deletion > PAUSE_PUTS,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first revision of the burst after a deletion at 0 s, puts, and a deletion whose marker
    /// has the revision `marker`. `second` is the time of all but the first; `None` if it is
    /// unknown.
    fn first_revision(puts: i64, second: Option<u64>, marker: i64) -> i64 {
        let at = |second: u64| Window { after_ms: second * 1000, by_ms: second * 1000 };
        let window = second.map_or(Window { after_ms: 0, by_ms: u64::MAX }, at);
        let step = |revision, window, marker| Step {
            revision,
            window,
            keys: 1,
            begin: (marker, None),
            before: Before::Objects,
        };

        let mut burst = Burst::default();
        burst.delete(b"a", step(10, at(0), 10));
        for mod_revision in 11..11 + puts {
            burst.put(&KeyValue { mod_revision, ..KeyValue::default() }, true, window);
        }
        burst.delete(b"b", step(999, window, marker));
        burst.steps[0].revision
    }

    #[test]
    fn only_a_pause_with_puts_ends_a_burst() {
        assert_eq!(first_revision(500, Some(30), 999), 10);
        assert_eq!(first_revision(1, Some(31), 999), 999);
        assert_eq!(first_revision(0, Some(3600), 999), 10);
        assert_eq!(first_revision(1, Some(3600), 9), 10);
        assert_eq!(first_revision(200, None, 999), 10);
        assert_eq!(first_revision(201, None, 999), 999);
    }
}
