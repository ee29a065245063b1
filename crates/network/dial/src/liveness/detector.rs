//! Decides when to probe a member and when it is hung, without I/O or a clock.
//!
//! A tick is one second. A silent member is probed. If that gets no response, the member is a
//! suspect, and the others are probed too. A prompt response from one of them, the *witness*,
//! starts the suspect's grace period, after which it is hung.

use std::collections::BTreeMap;

/// How long probes get no response before their member is a suspect.
const SUSPECT_TICKS: u64 = 3;
/// The interval between searches for a witness.
const WITNESS_TICKS: u64 = 5;
/// Members that stalled together do not resume at exactly the same time.
const GRACE_TICKS: u64 = 2;

/// When members are probed.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// The silence after which a member is probed. It can be declared hung 5 s later.
    pub silent_seconds: u64,
    /// Also probes a member that has no open connection.
    pub probes_unused: bool,
}

/// The result of a probe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    Prompt,
    Late,
    /// It failed promptly. Such a member delays no request, so it is not hung.
    Refused,
    TimedOut,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// Heard from at this tick.
    Alive { heard_at: u64 },
    /// Probed without a response. It is a suspect from this tick on.
    Awaited { suspect_at: u64 },
    /// A witness has responded. It is hung at this tick.
    InGrace { hung_at: u64 },
    /// Stays so until it is heard from.
    Hung,
}

struct Entry {
    state: State,
    has_probe: bool,
}

/// The members of one cluster, by ID. Methods panic on an ID that is not present.
pub(super) struct Detector {
    schedule: Schedule,
    now: u64,
    entries: BTreeMap<u64, Entry>,
    next_id: u64,
}

impl Detector {
    pub(super) const fn new(schedule: Schedule) -> Self {
        Self { schedule, now: 0, entries: BTreeMap::new(), next_id: 0 }
    }

    pub(super) fn add(&mut self) -> u64 {
        self.next_id += 1;
        let state = State::Alive { heard_at: self.now };
        self.entries.insert(self.next_id, Entry { state, has_probe: false });
        self.next_id
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.entries.remove(&id);
    }

    pub(super) fn record_input(&mut self, id: u64) {
        self.entry(id).state = State::Alive { heard_at: self.now };
    }

    pub(super) fn tick(&mut self) {
        self.now += 1;
        for entry in self.entries.values_mut() {
            if entry.state == (State::InGrace { hung_at: self.now }) {
                entry.state = State::Hung;
            }
        }
    }

    /// Marks a probe as running if one is due, and returns whether it did. The caller must then run
    /// the probe and call `finish_probe`.
    pub(super) fn start_probe(&mut self, id: u64, is_used: bool) -> bool {
        if self.entries.len() < 2 || self.entries[&id].has_probe {
            return false;
        }
        if matches!(self.entries[&id].state, State::Alive { .. }) {
            let is_due = self.is_silent(id) && (is_used || self.schedule.probes_unused);
            if !is_due && !self.needs_witness() {
                return false;
            }
            self.entry(id).state = State::Awaited { suspect_at: self.now + SUSPECT_TICKS };
        }
        self.entry(id).has_probe = true;
        true
    }

    pub(super) fn finish_probe(&mut self, id: u64, outcome: Outcome) {
        self.entry(id).has_probe = false;
        if outcome != Outcome::TimedOut {
            self.record_input(id);
        }
        if outcome != Outcome::Prompt {
            return;
        }
        for entry in self.entries.values_mut() {
            if matches!(entry.state, State::Awaited { suspect_at } if suspect_at <= self.now) {
                entry.state = State::InGrace { hung_at: self.now + GRACE_TICKS };
            }
        }
    }

    pub(super) fn is_silent(&self, id: u64) -> bool {
        let State::Alive { heard_at } = self.entries[&id].state else { return true };
        self.now - heard_at >= self.schedule.silent_seconds
    }

    pub(super) fn is_hung(&self, id: u64) -> bool {
        self.entries[&id].state == State::Hung
    }

    fn needs_witness(&self) -> bool {
        self.entries.values().any(|entry| {
            let State::Awaited { suspect_at } = entry.state else { return false };
            self.now.checked_sub(suspect_at).is_some_and(|age| age.is_multiple_of(WITNESS_TICKS))
        })
    }

    fn entry(&mut self, id: u64) -> &mut Entry {
        self.entries.get_mut(&id).expect("a member that was added")
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Late, Prompt, Refused, TimedOut};
    use super::*;

    fn detector(members: usize) -> Detector {
        let mut detector = Detector::new(Schedule { silent_seconds: 8, probes_unused: false });
        (0..members).for_each(|_| _ = detector.add());
        detector
    }

    /// Runs with only the first member in use. Returns the number of probes of each member.
    fn run<const N: usize>(
        detector: &mut Detector,
        ticks: u64,
        outcomes: [Outcome; N],
    ) -> [u32; N] {
        let mut probes = [0; N];
        for _ in 0..ticks {
            detector.tick();
            for ((id, outcome), count) in (1..).zip(outcomes).zip(&mut probes) {
                if detector.start_probe(id, id == 1) {
                    assert!(!detector.start_probe(id, true), "one probe at a time");
                    detector.finish_probe(id, outcome);
                    *count += 1;
                }
            }
        }
        probes
    }

    #[test]
    fn a_member_is_hung_five_ticks_after_its_probe_and_until_it_reacts() {
        for reaction in [Prompt, Late, Refused] {
            let detector = &mut detector(3);
            run(detector, 12, [TimedOut, Refused, Prompt]);
            assert!(!detector.is_hung(1));
            run(detector, 1, [TimedOut, Refused, Prompt]);
            assert_eq!([1, 2, 3].map(|id| detector.is_hung(id)), [true, false, false]);
            assert_eq!(run(detector, 100, [TimedOut, Refused, Prompt])[1..], [0, 0]);
            run(detector, 1, [reaction, Refused, Prompt]);
            assert!(!detector.is_hung(1));
        }
    }

    #[test]
    fn no_member_is_hung_until_another_is_prompt() {
        for other in [TimedOut, Late, Refused] {
            let detector = &mut detector(2);
            run(detector, 100, [TimedOut, other]);
            assert!(!detector.is_hung(1) && !detector.is_hung(2), "{other:?}");
            run(detector, WITNESS_TICKS + GRACE_TICKS, [TimedOut, Prompt]);
            assert!(detector.is_hung(1), "{other:?}");
        }
    }

    #[test]
    fn a_member_that_resumes_just_after_the_others_is_not_hung() {
        let detector = &mut detector(2);
        run(detector, 100, [TimedOut, TimedOut]);
        run(detector, GRACE_TICKS, [TimedOut, Prompt]);
        assert!(!detector.is_hung(1));
        detector.record_input(1);
        run(detector, GRACE_TICKS, [TimedOut, Prompt]);
        assert!(!detector.is_hung(1));
    }

    #[test]
    fn sole_unused_and_busy_members_are_not_probed() {
        assert_eq!(run(&mut detector(1), 80, [TimedOut]), [0]);
        let detector = &mut detector(2);
        assert_eq!(run(detector, 80, [Prompt, Prompt]), [10, 0]);
        for _ in 0..10 {
            detector.record_input(1);
            assert_eq!(run(detector, 7, [TimedOut, Prompt]), [0, 0]);
        }
    }
}
