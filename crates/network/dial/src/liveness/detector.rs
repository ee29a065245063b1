//! Decides when to probe a member and when it is avoided or hung, without I/O or a clock.
//!
//! A member that stays silent after a call is probed at once, so that a long request is not taken
//! for silence. After a second, the others are probed too. If one responds, the member is *avoided*.
//!
//! A member without a call is probed after the schedule's silence. If that silence has passed and
//! probes get no response, the member is a suspect, and the others are probed too. A prompt response
//! from one of them, the *responder*, starts the suspect's grace period, after which it is hung.

use std::collections::BTreeMap;

pub(super) const TICKS_PER_SECOND: u64 = 4;
/// The silence after a call at which its member is probed. A call's first tick is only a partial one.
const CALL_PROBE_TICKS: u64 = 2;
/// The silence after a call from which its member can be avoided: at least a second.
const AVOID_TICKS: u64 = TICKS_PER_SECOND + 1;
/// How long probes get no response before their member is a suspect.
const SUSPECT_TICKS: u64 = 3 * TICKS_PER_SECOND;
/// The interval between searches for a responder.
const RESPONDER_TICKS: u64 = 5 * TICKS_PER_SECOND;
/// Members that stalled together do not resume at exactly the same time.
const GRACE_TICKS: u64 = 2 * TICKS_PER_SECOND;

/// When members are probed.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// The silence after which a member without a call is probed. Any member can be declared hung 5 s later.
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
    /// A responder was found. It is hung at this tick.
    InGrace { hung_at: u64 },
    /// Stays so until it is heard from.
    Hung,
}

struct Entry {
    state: State,
    has_probe: bool,
    /// The tick of the first call or probe since the member was last heard from.
    called_at: Option<u64>,
    is_avoided: bool,
}

impl Entry {
    /// Whether the member has been silent for `ticks` since a call or a probe.
    fn is_overdue(&self, now: u64, ticks: u64) -> bool {
        self.called_at.is_some_and(|called_at| now - called_at >= ticks)
    }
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
        let entry = Entry { state, has_probe: false, called_at: None, is_avoided: false };
        self.entries.insert(self.next_id, entry);
        self.next_id
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.entries.remove(&id);
    }

    pub(super) fn record_call(&mut self, id: u64) {
        let now = self.now;
        self.entry(id).called_at.get_or_insert(now);
    }

    pub(super) fn record_input(&mut self, id: u64) {
        self.end_silence(id);
        for entry in self.entries.values_mut() {
            entry.is_avoided |= entry.is_overdue(self.now, AVOID_TICKS);
        }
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
        if let State::Alive { heard_at } = self.entries[&id].state {
            let is_due = self.entries[&id].is_overdue(self.now, CALL_PROBE_TICKS)
                || (self.is_silent(id) && (is_used || self.schedule.probes_unused));
            if !is_due && !self.needs_responder() {
                return false;
            }
            // An early probe must not abort the calls of a member that only pauses.
            let silent_at = self.now.max(heard_at + self.silent_ticks());
            self.entry(id).state = State::Awaited { suspect_at: silent_at + SUSPECT_TICKS };
        }

        self.record_call(id);
        self.entry(id).has_probe = true;
        true
    }

    pub(super) fn finish_probe(&mut self, id: u64, outcome: Outcome) {
        self.entry(id).has_probe = false;
        match outcome {
            Outcome::Prompt | Outcome::Late => self.record_input(id),
            // A member that is down is no reason to leave a slow one.
            Outcome::Refused => self.end_silence(id),
            Outcome::TimedOut => {}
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
        self.now - heard_at >= self.silent_ticks()
    }

    /// True for a hung member too.
    pub(super) fn is_avoided(&self, id: u64) -> bool {
        self.entries[&id].is_avoided
    }

    pub(super) fn is_hung(&self, id: u64) -> bool {
        self.entries[&id].state == State::Hung
    }

    fn needs_responder(&self) -> bool {
        self.entries.values().any(|entry| {
            let since = match (entry.state, entry.called_at) {
                (_, Some(called_at)) if !entry.is_avoided => called_at + AVOID_TICKS,
                (State::Awaited { suspect_at }, _) => suspect_at,
                _ => return false,
            };
            self.now.checked_sub(since).is_some_and(|age| age.is_multiple_of(RESPONDER_TICKS))
        })
    }

    fn end_silence(&mut self, id: u64) {
        let state = State::Alive { heard_at: self.now };
        let entry = self.entry(id);
        *entry = Entry { state, called_at: None, is_avoided: false, ..*entry };
    }

    const fn silent_ticks(&self) -> u64 {
        self.schedule.silent_seconds * TICKS_PER_SECOND
    }

    fn entry(&mut self, id: u64) -> &mut Entry {
        self.entries.get_mut(&id).expect("a member that was added")
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Late, Prompt, Refused, TimedOut};
    use super::*;

    const SECOND: u64 = TICKS_PER_SECOND;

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
    fn a_member_is_hung_five_seconds_after_its_probe_and_until_it_reacts() {
        for reaction in [Prompt, Late, Refused] {
            let detector = &mut detector(3);
            run(detector, 13 * SECOND - 1, [TimedOut, Refused, Prompt]);
            assert!(!detector.is_hung(1));
            run(detector, 1, [TimedOut, Refused, Prompt]);
            assert_eq!([1, 2, 3].map(|id| detector.is_hung(id)), [true, false, false]);
            assert_eq!(run(detector, 100 * SECOND, [TimedOut, Refused, Prompt])[1..], [0, 0]);
            run(detector, 1, [reaction, Refused, Prompt]);
            assert!(!detector.is_hung(1));
        }
    }

    #[test]
    fn no_member_is_hung_until_another_is_prompt() {
        for other in [TimedOut, Late, Refused] {
            let detector = &mut detector(2);
            run(detector, 100 * SECOND, [TimedOut, other]);
            assert!(!detector.is_hung(1) && !detector.is_hung(2), "{other:?}");
            run(detector, RESPONDER_TICKS + GRACE_TICKS, [TimedOut, Prompt]);
            assert!(detector.is_hung(1), "{other:?}");
        }
    }

    #[test]
    fn a_member_that_resumes_just_after_the_others_is_not_hung() {
        let detector = &mut detector(2);
        run(detector, 100 * SECOND, [TimedOut, TimedOut]);
        run(detector, GRACE_TICKS, [TimedOut, Prompt]);
        assert!(!detector.is_hung(1));
        detector.record_input(1);
        run(detector, GRACE_TICKS, [TimedOut, Prompt]);
        assert!(!detector.is_hung(1));
    }

    #[test]
    fn sole_unused_and_busy_members_are_not_probed() {
        assert_eq!(run(&mut detector(1), 80 * SECOND, [TimedOut]), [0]);
        let detector = &mut detector(2);
        assert_eq!(run(detector, 80 * SECOND, [Prompt, Prompt]), [10, 0]);
        for _ in 0..10 {
            detector.record_input(1);
            assert_eq!(run(detector, 7 * SECOND, [TimedOut, Prompt]), [0, 0]);
        }
    }

    #[test]
    fn a_member_is_avoided_a_second_after_a_call_and_until_it_reacts() {
        for reaction in [Prompt, Late, Refused] {
            let detector = &mut detector(3);
            // Further calls do not restart the second.
            for _ in 0..SECOND {
                detector.record_call(1);
                assert_eq!(run(detector, 1, [TimedOut, Refused, Late])[1..], [0, 0]);
                detector.record_input(3);
                assert!(!detector.is_avoided(1));
            }

            run(detector, 1, [TimedOut, Refused, Late]);
            assert_eq!([1, 2, 3].map(|id| detector.is_avoided(id)), [true, false, false]);
            run(detector, 1, [reaction, Refused, Late]);
            assert!(!detector.is_avoided(1));
        }
    }

    #[test]
    fn no_member_is_avoided_until_another_responds() {
        for other in [TimedOut, Refused] {
            let detector = &mut detector(2);
            detector.record_call(1);
            run(detector, 100 * SECOND, [TimedOut, other]);
            assert!(!detector.is_avoided(1) && !detector.is_avoided(2), "{other:?}");
            run(detector, RESPONDER_TICKS, [TimedOut, Prompt]);
            assert!(detector.is_avoided(1) && !detector.is_avoided(2), "{other:?}");
        }
    }

    #[test]
    fn a_long_call_costs_one_probe_and_is_no_silence() {
        let detector = &mut detector(2);
        detector.record_call(1);
        assert_eq!(run(detector, SECOND / 2, [Prompt, Prompt]), [1, 0]);
        for _ in 0..7 * SECOND {
            assert_eq!(run(detector, 1, [Prompt, Prompt]), [0, 0]);
            detector.record_input(2);
            assert!(!detector.is_avoided(1));
        }
    }

    #[test]
    fn a_call_does_not_make_its_member_hung_sooner() {
        let detector = &mut detector(2);
        detector.record_call(1);
        run(detector, 13 * SECOND - 1, [TimedOut, Prompt]);
        assert!(detector.is_avoided(1) && !detector.is_hung(1));
        run(detector, 1, [TimedOut, Prompt]);
        assert!(detector.is_avoided(1) && detector.is_hung(1));
    }
}
