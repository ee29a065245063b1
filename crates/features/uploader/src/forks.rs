//! Compares the member's timeline with the others in the store, at each listing.
//!
//! The result is only reported. A member never stops serving or uploading because of another
//! history, which may be a copy that was restored for a drill.

use std::collections::BTreeMap;
use std::io;

use backup::Catalog;
use backup::layout::{Choice, Head, Timeline, format_time};
use backup::newest::{self, CLOCK_DIFFERENCE_MS, describe};
use backup::store::{BackupStore, Failure};

/// Another history of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fork {
    /// Whether one history is known to have taken the other's place. Otherwise it may be a copy.
    pub is_replacement: bool,
    /// `None` if that history has uploaded nothing.
    pub other: Option<Timeline>,
    pub evidence: String,
}

/// The result of a comparison.
#[derive(Debug, Default)]
pub struct Standing {
    pub fork: Option<Fork>,
    /// Why an automatic restore would not choose the member's timeline.
    pub obstacle: Option<String>,
    /// Set if `v1/choice` is corrupt, which fails every automatic restore.
    pub corrupt_choice: Option<String>,
}

/// The member's timeline.
pub struct Own {
    pub timeline: Timeline,
    pub head: Head,
    /// As in the head's ledger.
    pub rolled_back: Option<Timeline>,
}

/// Where each timeline ended when the member first saw it.
#[derive(Default)]
pub struct Forks {
    /// The [`Head::position`] of each timeline: an index and a time.
    first_seen: BTreeMap<Timeline, (u64, u64)>,
}

impl Forks {
    /// Reads the heads of `timelines`. None of the newer ones may belong to the member's history.
    pub fn compare(
        &mut self,
        store: &dyn BackupStore,
        timelines: &[Timeline],
        own: &Own,
    ) -> io::Result<Standing> {
        let (choice, corrupt) = match Choice::read(store) {
            Err(error) if Failure::is(&error) => return Err(error),
            Err(error) => (None, Some(error.to_string())),
            Ok(choice) => (choice, None),
        };

        // A sole timeline has no rival, so its head need not be read again.
        let mut all = Vec::new();
        if timelines.len() > 1 {
            for timeline in timelines {
                all.push(Catalog::load_for_choice(store, *timeline)?);
            }
        }

        let choice = choice.as_ref();
        let obstacle = match newest::choose(&all, choice) {
            // A new timeline counts only once it has a full snapshot.
            _ if own.head.full.is_none() => None,
            Ok(Some(other)) if other.timeline != own.timeline => {
                Some(format!("it would restore another history, {}", describe(other)))
            }
            chosen => chosen.err(),
        };

        let fork = choice.and_then(|choice| against_choice(choice, &all, own));
        let is_open = |it: &&Catalog| {
            it.timeline != own.timeline && !choice.is_some_and(|choice| choice.settles(it))
        };
        let mut open = all.iter().rev().filter(is_open);
        let rollback = open.clone().find(|it| Some(it.timeline) == own.rolled_back).map(|other| {
            Fork::replacement(other, "this cluster started from an old copy of its data, and lacks")
        });
        let rival = open.find(|other| self.observe_rival(other, own, choice));
        let rival = rival.map(|other| Fork::rival(other, "another history has reached"));
        let obstacle = corrupt.clone().or(obstacle);
        Ok(Standing { fork: fork.or(rollback).or(rival), obstacle, corrupt_choice: corrupt })
    }

    /// Records where `other` ends, if it is new. Returns whether it is more than a predecessor or a
    /// twin of the member's timeline.
    fn observe_rival(&mut self, other: &Catalog, own: &Own, choice: Option<&Choice>) -> bool {
        let Ok(head) = &other.head else { return false };
        let first_seen = *self.first_seen.entry(other.timeline).or_insert(head.position());

        let has_moved = first_seen != head.position();
        let overlaps = has_moved
            || other.timeline.generation == own.timeline.generation
            || head.time_ms > newest::start_ms(own.timeline) + CLOCK_DIFFERENCE_MS;
        // The members of one cluster move to its new timeline one by one.
        other.timeline.generation > own.timeline.generation
            || (overlaps && head.cluster != own.head.cluster)
            || choice.is_some_and(|it| it.timeline == own.timeline && it.is_defied_by(other))
    }
}

impl Fork {
    /// A fork in which one history has taken the other's place.
    fn replacement(other: &Catalog, text: &str) -> Self {
        Self { is_replacement: true, ..Self::rival(other, text) }
    }

    /// A fork whose other history may be only a copy. `text` precedes that history's newest point.
    fn rival(other: &Catalog, text: &str) -> Self {
        let evidence = format!("{text} {}", describe(other));
        Self { is_replacement: false, other: Some(other.timeline), evidence }
    }
}

/// The fork if `choice` has ended the member's timeline, or restored its cluster from one that went on.
fn against_choice(choice: &Choice, all: &[Catalog], own: &Own) -> Option<Fork> {
    let time = format_time(choice.time_ms);
    if choice.restored_as == Some(own.head.cluster) {
        let original = all.iter().rfind(|it| choice.is_defied_by(it))?;
        let text = format!(
            "this cluster was restored automatically at {time}, but the original went on to"
        );
        return Some(Fork::replacement(original, &text));
    }

    if !choice.ends(own.timeline) {
        return None;
    }
    let Some(cluster) = choice.restored_as else {
        let kept = all.iter().find(|it| it.timeline == choice.timeline)?;

        let text = format!("an operator kept another history at {time}, which has reached");
        return Some(Fork::replacement(kept, &text));
    };

    let text =
        format!("an automatic restore replaced this history at {time} with cluster {cluster:x}");
    let is_restored =
        |other: &&Catalog| other.head.as_ref().is_ok_and(|head| head.cluster == cluster);
    Some(match all.iter().rfind(is_restored) {
        Some(restored) => Fork::replacement(restored, &format!("{text}, which has reached")),
        None => {
            let evidence = format!("{text}, whose writes are not in the store");
            Fork { is_replacement: true, other: None, evidence }
        }
    })
}
