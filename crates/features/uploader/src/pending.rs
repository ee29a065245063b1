//! The logs and the jobs' results that no head names yet, and how they enter one. No I/O.

use backup::StateHash;
use backup::layout::{Checksum, Head, Ledger, Link, LogSum, Object, StoredFull, Timeline};

use super::check::Checked;
use super::clock::BEHIND_MS_MAX;

/// Logs that are stored, but whose head the store may refuse. They are not uploaded again.
#[derive(Clone, Copy)]
pub struct Logs {
    pub timeline: Timeline,
    /// The link of the stored head, at which the logs start.
    pub after: Link,
    /// The head that follows the last of them.
    pub end: Head,
}

#[derive(Default)]
pub struct Pending {
    pub full: Option<(Timeline, Object, Checksum)>,
    pub hash: Option<(Timeline, StateHash)>,
    pub checked: Option<Checked>,
    pub logs: Option<Logs>,
    pub log_sum: Option<LogSum>,
    /// The ledger's sum when the last full snapshot started. That snapshot replaces those logs.
    pub log_sum_at_full: Option<LogSum>,
}

impl Pending {
    /// Drops the results that may hold data which is now in doubt.
    pub const fn discard_data(&mut self) {
        self.full = None;
        self.hash = None;
        self.logs = None;
    }

    /// Adds a log's length to the sum for the next head.
    pub fn count_log(&mut self, log: Option<LogSum>, ledger: &Ledger) {
        let Some(log) = log else { return };
        let earlier = self.log_sum_until(log.after, ledger);
        self.log_sum = Some(earlier.map_or(log, |sum| sum.followed_by(log)));
    }

    fn log_sum_until(&self, link: Link, ledger: &Ledger) -> Option<LogSum> {
        [ledger.logs, self.log_sum].into_iter().flatten().find(|sum| sum.until == link)
    }

    /// `head` with the pending logs. Forgets them if they do not continue it.
    pub fn with_logs(&mut self, timeline: Timeline, head: Head) -> Head {
        self.logs
            .take_if(|it| (it.timeline, it.after, it.end.root) != (timeline, head.link, head.root));
        let Some(Logs { end, .. }) = self.logs else { return head };

        let Head { link, applied, revision, log, .. } = end;
        Head { link, applied, revision, log, time_ms: end.time_ms.max(head.time_ms), ..head }
    }

    /// Results of a job that began before the head's root are of no use to it.
    pub fn add_results(&self, timeline: Timeline, head: &mut Head) {
        let covered = head.root..=head.applied;
        let full =
            self.full.filter(|(of, it, _)| *of == timeline && covered.contains(&it.link.index));
        // At the same index the new one wins, even if the clock was set back.
        let fulls = head.full.into_iter().chain(full.map(|(_, full, _)| full));
        head.full = fulls.max_by_key(|it| it.link.index);

        let hash = self.hash.filter(|(of, it)| *of == timeline && covered.contains(&it.index));
        let hashes = head.hash.into_iter().chain(hash.map(|(_, hash)| hash));
        // A hash before the full snapshot may be out of reach after retention.
        let is_reachable =
            |hash: &StateHash| head.full.is_some_and(|it| it.link.index <= hash.index);
        head.hash = hashes.filter(is_reachable).max_by_key(|hash| hash.index);
    }

    /// Adds the results to the ledger that is written with `head` at `now_ms`.
    pub fn add_to_ledger(&self, head: &Head, ledger: &mut Ledger, now_ms: u64) {
        ledger.logs = self.log_sum_until(head.link, ledger);
        if let Some(checked) = &self.checked {
            checked.record(head, ledger);
        }

        let own_full = self.full.filter(|(_, full, _)| head.full == Some(*full));
        let Some((_, full, checksum)) = own_full else { return };
        // This member's own snapshot meets a need up to its index, unless it is dated in the future.
        let is_dated = full.time_ms <= now_ms + BEHIND_MS_MAX;
        ledger.needed_full.take_if(|needed| is_dated && full.link.index >= needed.index);
        ledger.add_stored(StoredFull { of: full.id(), checksum, corrupt: false });
        if let Some(replaced) = self.log_sum_at_full {
            ledger.logs = ledger.logs.map(|sum| sum.without(replaced));
        }
    }

    /// Forgets the results, now that a head had its chance to name them. Returns the full snapshot.
    pub fn settle(&mut self) -> Option<Object> {
        self.hash = None;
        self.checked = None;
        self.full.take().map(|(_, full, _)| full)
    }
}
