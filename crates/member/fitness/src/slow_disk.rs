//! Detects that a leader should hand over for its slow disk (`--slow-leader-handover`).
//!
//! Followers commit without the leader's disk, but its own clients and all lease renewals wait for
//! it. The leader therefore samples how long each voter takes to persist an entry. It hands over if
//! a quorum of the other voters is much faster in most samples of a window. Since the test is
//! relative, disks that are slow together cause no transfer.
//!
//! Invariant: a member hands over at most once per [`SLOW_COOLDOWN`], in case the slowness
//! follows the leadership.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use types::{Index, MemberId, Term};

/// The election timeouts for which a disk still counts as slow.
pub const SLOW_COOLDOWN: u32 = 300;
/// How many times faster the other voters must be. On equal disks, an append that waits for another
/// sync and starts a WAL segment takes four times as long as one that does neither.
const FASTER_FACTOR: u32 = 5;
/// The least length of a window, in election timeouts and in samples.
const WINDOW: u32 = 4;
const WINDOW_SAMPLES_MIN: u32 = 4;

/// The reason for a handover, from the last sample.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlowDisk {
    /// The voters that were much faster, the fastest first.
    pub faster: Vec<MemberId>,
    /// How long this member took to persist the entry.
    pub own: Duration,
    /// How long a quorum of the other voters took, including the network.
    pub others: Duration,
}

/// What the detector reads of raft's state.
pub trait Replication {
    /// The term; `None` during a transfer of the leadership.
    fn steady_term(&self) -> Option<Term>;

    /// The last index of the raft log.
    fn last_index(&self) -> Index;

    /// The last entry that a member has persisted; `None` unless this member leads.
    fn match_index(&self, id: MemberId) -> Option<Index>;

    /// All voters, including this member.
    fn voters(&self) -> Vec<MemberId>;
}

/// Compares the leader's disk with the other voters'.
#[derive(Debug)]
pub struct SlowDiskDetector {
    tick: Duration,
    election: Duration,
    /// The term of the sample and the window.
    term: Option<Term>,
    /// The log's last index at the previous update.
    last: Index,
    sample: Option<Sample>,
    next_sample: Monotonic,
    window: Option<Window>,
}

/// The timing of one entry, until the leader has persisted it.
#[derive(Debug)]
struct Sample {
    index: Index,
    began: Monotonic,
    /// The other voters, with their times once they have persisted the entry.
    others: BTreeMap<MemberId, Option<Duration>>,
}

#[derive(Debug)]
struct Window {
    began: Monotonic,
    samples: u32,
    slow: u32,
}

impl SlowDiskDetector {
    /// Creates the state for a member with this heartbeat interval and election timeout.
    #[must_use]
    pub fn new(tick: Duration, election: Duration) -> Self {
        Self {
            tick,
            election,
            term: None,
            last: Index(0),
            sample: None,
            next_sample: Monotonic(0),
            window: None,
        }
    }

    /// Follows raft's progress after a round's events. Returns a reason if the leader should hand
    /// over now.
    pub fn update(
        &mut self,
        now: Monotonic,
        me: MemberId,
        raw: &impl Replication,
    ) -> Option<SlowDisk> {
        let previous_last = std::mem::replace(&mut self.last, raw.last_index());
        let has_grown = self.last > previous_last;

        // Only a leader takes samples, and they count only within one undisturbed term.
        let persisted = raw.match_index(me)?;
        let previous_term = std::mem::replace(&mut self.term, raw.steady_term());
        if self.term != previous_term || self.term.is_none() {
            self.sample = None;
            self.window = None;
            return None;
        }

        // One entry is timed at a time, starting when it is appended.
        let Some(sample) = &mut self.sample else {
            if has_grown && now >= self.next_sample {
                let others = raw.voters().into_iter().filter(|id| *id != me);
                let others = others.map(|id| (id, None)).collect();
                self.sample = Some(Sample { index: self.last, began: now, others });
                self.next_sample = now + self.tick;
            }
            return None;
        };

        let elapsed = now.since(sample.began);
        for (id, took) in &mut sample.others {
            if took.is_none() && raw.match_index(*id) >= Some(sample.index) {
                *took = Some(elapsed);
            }
        }

        let sample = self.sample.take_if(|sample| persisted >= sample.index)?;
        // A faster disk is good enough, however fast the others are.
        let slow = if elapsed >= self.tick / 2 { sample.compare(elapsed) } else { None };
        self.record(now, slow)
    }

    /// Adds a sample to the window. Returns it if it completes a window of mostly slow samples.
    fn record(&mut self, now: Monotonic, slow: Option<SlowDisk>) -> Option<SlowDisk> {
        // Only a slow sample opens a window.
        if slow.is_none() && self.window.is_none() {
            return None;
        }
        let window = self.window.get_or_insert(Window { began: now, samples: 0, slow: 0 });
        window.samples += 1;
        window.slow += u32::from(slow.is_some());

        let is_mostly_slow = 3 * window.slow >= 2 * window.samples;
        let is_complete = now.since(window.began) >= self.election * WINDOW
            && window.samples >= WINDOW_SAMPLES_MIN;
        // A slow window stays open until a slow sample, which names the faster voters.
        if !is_complete || (is_mostly_slow && slow.is_none()) {
            return None;
        }

        self.window = None;
        if !is_mostly_slow {
            return None;
        }
        env::cover!("raft: a slow leader hands over");
        self.next_sample = now + self.election * SLOW_COOLDOWN;
        slow
    }
}

impl Sample {
    /// Returns the comparison if a quorum without the leader was much faster than its `own` time.
    fn compare(self, own: Duration) -> Option<SlowDisk> {
        let voters = self.others.len() + 1;
        let times = self.others.into_iter().filter_map(|(id, took)| Some((took?, id)));
        let mut times: Vec<_> = times.collect();
        times.sort_unstable();

        // The time until the `voters / 2 + 1` fastest followers had the entry, which are a quorum
        // without the leader.
        let (others, _) = *times.get(voters / 2)?;
        if others * FASTER_FACTOR > own {
            return None;
        }

        let faster = times.iter().filter(|(took, _)| *took * FASTER_FACTOR <= own);
        let faster = faster.map(|(_, id)| *id).collect();
        Some(SlowDisk { faster, own, others })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLI: Duration = Duration::from_millis(1);
    const SLOW: SlowDisk =
        SlowDisk { faster: Vec::new(), own: Duration::from_millis(300), others: MILLI };

    /// The transferee, if the leader takes 300 ms and members 2 and up take these times.
    fn transferee(millis: &[Option<u32>]) -> Option<u64> {
        let others = (2..).zip(millis).map(|(id, took)| (MemberId(id), took.map(|it| MILLI * it)));
        let sample = Sample { index: Index(1), began: Monotonic(0), others: others.collect() };
        sample.compare(SLOW.own).map(|slow| slow.faster[0].get())
    }

    #[test]
    fn leader_is_slow_only_beside_a_much_faster_quorum() {
        assert_eq!(transferee(&[]), None);
        assert_eq!(transferee(&[Some(1)]), None);
        assert_eq!(transferee(&[Some(1), None]), None);
        assert_eq!(transferee(&[Some(1), Some(61)]), None);
        assert_eq!(transferee(&[Some(60), Some(1)]), Some(3));
        assert_eq!(transferee(&[Some(1), Some(2), None, Some(300)]), None);
        assert_eq!(transferee(&[Some(1), Some(2), None, Some(3)]), Some(2));
    }

    /// The first of 100 samples, 500 ms apart, that causes a handover.
    fn hands_over_at(is_slow: impl Fn(u32) -> bool) -> Option<u32> {
        let mut handover = SlowDiskDetector::new(100 * MILLI, 1000 * MILLI);
        (0..100).find(|number| {
            let now = Monotonic(0) + 500 * MILLI * *number;
            handover.record(now, is_slow(*number).then_some(SLOW)).is_some()
        })
    }

    #[test]
    fn only_lasting_slowness_causes_a_handover() {
        assert_eq!(hands_over_at(|_| true), Some(8));
        assert_eq!(hands_over_at(|number| number % 4 != 0), Some(9));
        assert_eq!(hands_over_at(|number| number % 2 == 0), None);
        assert_eq!(hands_over_at(|number| number % 20 < 4), None);
    }
}
