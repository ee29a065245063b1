//! Per-member checks: revision and term never decrease while a member runs, final states match the
//! history, and hashes agree.

use crate::history::{Final, History, Member, Time};
use crate::place::{Places, same_state, show};
use crate::report::{Kind, Report};
use crate::store::Store;
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// The start of the call with this index in the history.
    Begin(usize),
    End(usize),
    Start,
}

/// The highest revision and term that a member has reported since it started.
#[derive(Clone, Copy, Default)]
struct Reported {
    start: Time,
    revision: i64,
    term: u64,
    call: usize,
}

/// Checks that no member's revision or term decreases.
pub fn check_headers(history: &History, report: &mut Report) {
    let mut moments: BTreeMap<Member, Vec<(Time, Event)>> = BTreeMap::new();
    for (number, operation) in history.operations.iter().enumerate() {
        if operation.header().is_some() {
            let of_member = moments.entry(operation.member).or_default();
            of_member.push((operation.begin, Event::Begin(number)));
            of_member.push((operation.end(), Event::End(number)));
        }
    }
    for (member, at) in &history.starts {
        moments.entry(*member).or_default().push((*at, Event::Start));
    }
    for mut of_member in moments.into_values() {
        of_member.sort_unstable();
        let mut reported = Reported::default();
        for (at, event) in of_member {
            reported = check_moment(history, report, reported, at, event);
        }
    }
}

fn check_moment(
    history: &History,
    report: &mut Report,
    reported: Reported,
    at: Time,
    event: Event,
) -> Reported {
    let (number, is_end) = match event {
        Event::Start => return Reported { start: at, ..Reported::default() },
        Event::Begin(number) => (number, false),
        Event::End(number) => (number, true),
    };
    let operation = &history.operations[number];
    let header = operation.header().unwrap_or_default();
    if is_end {
        // The response to a call sent before the restart may come from the previous process.
        if operation.begin < reported.start {
            return reported;
        }
        let newer = header.revision > reported.revision;
        return Reported {
            revision: reported.revision.max(header.revision),
            term: reported.term.max(header.raft_term),
            call: if newer { number } else { reported.call },
            ..reported
        };
    }
    if header.revision < reported.revision || header.raft_term < reported.term {
        report.add(Kind::WentBack, || {
            format!(
                "{} has revision {} and term {}, but {} had {} and {} before",
                show(number, operation),
                header.revision,
                header.raft_term,
                show(reported.call, &history.operations[reported.call]),
                reported.revision,
                reported.term
            )
        });
    }
    reported
}

/// Checks that each member's final state includes every acknowledged write and matches the history.
pub fn check_finals(history: &History, store: &Store, places: &Places, report: &mut Report) {
    let written = places.calls.iter().flatten().filter(|place| !place.is_after);
    let least = written.map(|place| place.revision).max().unwrap_or(store.base());
    for found in &history.finals {
        let (member, revision) = (found.member, found.revision);
        if !(least..=store.last()).contains(&revision) {
            report.add(Kind::FinalDiffers, || {
                format!("{member} ends at revision {revision}, the last write is at {least}")
            });
        } else if !same_state(store, revision, &found.kvs) {
            report.add(Kind::FinalDiffers, || {
                let expected: Vec<_> = store.range(&types::KeyRange::All, revision).collect();
                let odd = found.kvs.iter().zip(&expected).find(|(a, b)| a != *b);
                let count = found.kvs.len();
                format!(
                    "{member} holds {count} keys of {}; first difference: {odd:?}",
                    expected.len()
                )
            });
        }
    }
}

/// Checks that each restored state is the history's at its revision.
pub fn check_restored(restored: &[Final], store: &Store, report: &mut Report) {
    for Final { revision, kvs, .. } in restored {
        if !(store.base()..=store.last()).contains(revision) || !same_state(store, *revision, kvs) {
            report.add(Kind::FinalDiffers, || format!("a restore differs at revision {revision}"));
        }
    }
}

/// Compares the hashes of members.
pub fn check_hashes(history: &History, report: &mut Report) {
    let mut first: BTreeMap<(i64, i64), (Member, u32)> = BTreeMap::new();
    for hash in &history.hashes {
        report.counts.hashes += 1;
        let key = (hash.revision, hash.compact_revision);
        let (member, expected) = *first.entry(key).or_insert((hash.member, hash.hash));
        if expected != hash.hash {
            report.add(Kind::HashesDiffer, || {
                format!(
                    "revision {} compacted at {}: {member} has {expected:08x}, {} {:08x}",
                    hash.revision, hash.compact_revision, hash.member, hash.hash
                )
            });
        }
    }
}
