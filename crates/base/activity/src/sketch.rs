//! A heavy-hitter sketch: Space-Saving (Metwally et al., 2005), made set-associative so that an
//! update visits at most [`WAYS`] rows.
//!
//! A new name takes the place of the lightest row in its set and inherits that row's weight, but
//! not its counts. So a name with more than `1 / WAYS` of its set's weight always has a row, and
//! counts are lower bounds. Names that are chosen to collide cost accuracy, never time or memory.

use crate::counts::{self, Counts};

const SET_BITS: u32 = 5;
const WAYS: usize = 8;

/// A borrowed name with its hash.
#[derive(Clone, Copy)]
pub(crate) struct Name<'a> {
    pub(crate) bytes: &'a [u8],
    hash: u64,
}

impl<'a> Name<'a> {
    /// The name of the anonymous user, and of no partner.
    pub(crate) const EMPTY: Self = Self { bytes: &[], hash: 0 };

    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        let mix = |hash: u64, word: u64| {
            (hash.rotate_left(29) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        };
        let last = match bytes.last_chunk() {
            Some(last) => u64::from_le_bytes(*last),
            None => bytes.iter().fold(0, |word, byte| (word << 8) | u64::from(*byte)),
        };
        let words = bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word));
        Self { bytes, hash: mix(words.fold(bytes.len() as u64, mix), last) }
    }
}

/// An owned [`Name`], whose buffer is reused.
#[derive(Default)]
pub(crate) struct Label {
    bytes: Vec<u8>,
    hash: u64,
}

impl Label {
    pub(crate) fn new(bytes: Vec<u8>) -> Self {
        Self { hash: Name::new(&bytes).hash, bytes }
    }

    #[inline]
    pub(crate) fn name(&self) -> Name<'_> {
        Name { bytes: &self.bytes, hash: self.hash }
    }

    fn set(&mut self, name: Name<'_>) {
        self.bytes.clear();
        self.bytes.extend_from_slice(name.bytes);
        self.hash = name.hash;
    }
}

/// Traffic to add to a row.
#[derive(Clone, Copy)]
pub(crate) struct Usage<'a> {
    pub(crate) counts: &'a Counts,
    pub(crate) weight: u64,
    /// The prefix for the row of a client or a user, and the client for the row of a prefix.
    pub(crate) partner: Name<'a>,
    /// The weight that speaks for `partner`. With 0, it is named only if there is no other.
    pub(crate) votes: u64,
}

/// The traffic of one name, and its main partner by Boyer and Moore's majority vote.
#[derive(Default)]
pub(crate) struct Tally {
    counts: Counts,
    partner: Label,
    votes: u64,
    has_voters: bool,
}

impl Tally {
    #[inline]
    pub(crate) fn add(&mut self, usage: Usage<'_>) {
        counts::add(&mut self.counts, usage.counts);
        self.has_voters |= usage.votes > 0;
        if self.partner.hash == usage.partner.hash {
            self.votes = self.votes.wrapping_add(usage.votes);
        } else if !self.has_voters && self.partner.bytes.is_empty() {
            self.partner.set(usage.partner);
        } else if self.votes >= usage.votes {
            self.votes -= usage.votes;
        } else {
            self.votes = usage.votes - self.votes;
            self.partner.set(usage.partner);
        }
    }

    pub(crate) fn usage(&self) -> Usage<'_> {
        let counts = &self.counts;
        let partner = self.partner.name();
        // A partner that is level with the others still speaks against having none.
        let votes = self.votes.max(u64::from(self.has_voters && !partner.bytes.is_empty()));
        Usage { counts, weight: counts::weight(counts), partner, votes }
    }

    fn clear(&mut self) {
        self.counts = Counts::default();
        self.votes = 0;
        self.has_voters = false;
        self.partner.set(Name::EMPTY);
    }
}

#[derive(Default)]
struct Row {
    label: Label,
    /// The row's own weight plus what it inherited; zero if the row is free.
    weight: u64,
    tally: Tally,
}

/// The heaviest names of a stream, in at most `WAYS << SET_BITS` rows.
#[derive(Default)]
pub(crate) struct Sketch {
    sets: [Vec<Row>; 1 << SET_BITS],
}

impl Sketch {
    /// Adds traffic to the row of `name`. `evicted` gets the row that has to make room, if any.
    #[inline]
    pub(crate) fn add(
        &mut self,
        name: Name<'_>,
        usage: Usage<'_>,
        evicted: impl FnOnce(&[u8], Usage<'_>),
    ) {
        let set = &mut self.sets[(name.hash >> (u64::BITS - SET_BITS)) as usize];
        let is_match = |row: &Row| row.label.hash == name.hash && row.label.bytes == name.bytes;
        let row = match set.iter().position(is_match) {
            Some(found) => &mut set[found],
            None => {
                let row = lightest(set);
                if row.weight > 0 {
                    evicted(&row.label.bytes, row.tally.usage());
                    row.tally.clear();
                }
                row.label.set(name);
                row
            }
        };

        row.weight = row.weight.wrapping_add(usage.weight);
        row.tally.add(usage);
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = (Name<'_>, Usage<'_>)> {
        let used = self.sets.iter().flatten().filter(|row| row.weight > 0);
        used.map(|row| (row.label.name(), row.tally.usage()))
    }

    /// Frees all rows, and keeps their memory.
    pub(crate) fn clear(&mut self) {
        for row in self.sets.iter_mut().flatten() {
            row.weight = 0;
            row.tally.clear();
        }
    }
}

/// A new row while the set is not full, and then its lightest.
fn lightest(set: &mut Vec<Row>) -> &mut Row {
    if set.len() < WAYS {
        set.push(Row::default());
    }
    set.iter_mut().min_by_key(|row| row.weight).expect("the set has a row")
}
