//! Violations and counters produced by a check.

use std::collections::BTreeMap;
use std::fmt;

/// How many violations of each kind get a description. The rest are only counted.
const DESCRIBED_MAX: usize = 5;

/// A kind of violation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub enum Kind {
    /// Two observers saw different changes at one revision.
    SplitRevision,
    /// A revision exists, but no watch or acknowledged write shows its changes.
    UnseenRevision,
    /// A change that no client requested.
    UnassignedRevision,
    /// An acknowledged write is not at its revision.
    LostWrite,
    /// One write appears at two revisions.
    AppliedTwice,
    /// A rejected write appears in the history.
    RefusedButApplied,
    /// A response differs from the state at its revision.
    WrongReply,
    /// A call is ordered before one that completed before it started: a stale read, or a write
    /// applied after its acknowledgement.
    OutOfOrder,
    /// A revision was observed before the write that created it was sent.
    FromTheFuture,
    /// A member's revision or term decreased while it ran.
    WentBack,
    /// A call was rejected without justification.
    WrongRefusal,
    /// A read of a compacted revision succeeded.
    ReadOfCompacted,
    /// A member's final state differs from the history.
    FinalDiffers,
    /// Members return different hashes for the same revisions.
    HashesDiffer,
    /// A watch skipped an event.
    WatchGap,
    /// A watch sent an event twice.
    WatchDuplicate,
    /// A watch sent an older event after a newer one.
    WatchDisorder,
    /// A watch sent an event that never happened.
    WatchPhantom,
    /// An event with a wrong key, value, version, revision or lease.
    WatchWrongEvent,
    /// An event with a wrong `prev_kv`.
    WatchWrongPrevious,
    /// An event that the watch did not request: outside the range, filtered out, or before the
    /// start revision.
    WatchUnrequested,
    /// The events of one revision arrived in two responses.
    WatchSplit,
    /// A progress notification was ahead of the events or went backwards.
    WatchProgress,
    /// A watch was cancelled without justification.
    WatchWrongCancel,
    /// A watch that was still open at the end is missing an event.
    WatchIncomplete,
    /// A lease expired before its TTL.
    LeaseExpiredEarly,
    /// A lease's keys were not all deleted together, or not in order.
    LeasePartial,
    /// A live lease was reported as not found.
    LeaseLost,
    /// An expired or revoked lease was renewed or used.
    LeaseDeadUsed,
    /// A lease's TTL was less than granted, or was shortened.
    LeaseTtl,
    /// A lease that was not renewed never expired.
    LeaseNeverExpired,
}

impl Kind {
    /// The label of the violated guarantee, as listed in the crate documentation.
    #[must_use]
    pub const fn guarantee(self) -> &'static str {
        match self {
            Self::LostWrite | Self::FinalDiffers => "G1",
            Self::OutOfOrder | Self::FromTheFuture | Self::RefusedButApplied => "G2",
            Self::AppliedTwice | Self::UnassignedRevision | Self::WrongReply => "G3",
            Self::WrongRefusal | Self::ReadOfCompacted => "G4",
            Self::SplitRevision | Self::UnseenRevision | Self::WentBack | Self::HashesDiffer => {
                "G5"
            }
            Self::WatchDisorder => "W1",
            Self::WatchDuplicate => "W2",
            Self::WatchGap | Self::WatchIncomplete => "W3",
            Self::WatchSplit => "W4",
            Self::WatchWrongCancel => "W5",
            Self::WatchProgress => "W6",
            Self::WatchPhantom
            | Self::WatchWrongEvent
            | Self::WatchWrongPrevious
            | Self::WatchUnrequested => "W7",
            Self::LeaseExpiredEarly | Self::LeasePartial | Self::LeaseNeverExpired => "L1",
            Self::LeaseTtl => "L2",
            Self::LeaseLost | Self::LeaseDeadUsed => "L3",
        }
    }
}

/// One violation of a guarantee.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// Which check failed.
    pub kind: Kind,
    /// Where it happened, and what was expected.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}: {}", self.kind.guarantee(), self.kind, self.detail)
    }
}

/// How much was checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    /// All calls.
    pub operations: u64,
    /// Calls whose response was compared with the model.
    pub responses: u64,
    /// Rejected calls.
    pub refused: u64,
    /// Calls with an unknown outcome.
    pub unknown: u64,
    /// Calls with an unknown outcome that turned out to be applied.
    pub unknown_applied: u64,
    /// Revisions in the history.
    pub revisions: u64,
    /// Revisions created by lease expiry.
    pub expiries: u64,
    /// Watch events.
    pub events: u64,
    /// Progress notifications.
    pub bookmarks: u64,
    /// Watches, including resumed ones.
    pub watches: u64,
    /// Successful lease keep-alives.
    pub renewals: u64,
    /// `HashKV` responses.
    pub hashes: u64,
}

impl Counts {
    /// Calls whose outcome was known and checked.
    #[must_use]
    pub const fn checked(&self) -> u64 {
        self.operations - self.unknown
    }
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.operations += other.operations;
        self.responses += other.responses;
        self.refused += other.refused;
        self.unknown += other.unknown;
        self.unknown_applied += other.unknown_applied;
        self.revisions += other.revisions;
        self.expiries += other.expiries;
        self.events += other.events;
        self.bookmarks += other.bookmarks;
        self.watches += other.watches;
        self.renewals += other.renewals;
        self.hashes += other.hashes;
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} operations ({} replies compared, {} refused, {} unknown of which {} applied), {} \
             revisions ({} by lease expiry), {} watches with {} events and {} bookmarks, {} \
             renewals, {} hashes",
            self.operations,
            self.responses,
            self.refused,
            self.unknown,
            self.unknown_applied,
            self.revisions,
            self.expiries,
            self.watches,
            self.events,
            self.bookmarks,
            self.renewals,
            self.hashes
        )
    }
}

/// The result of checking a history.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// How much was checked.
    pub counts: Counts,
    /// The number of violations of each kind.
    pub found: BTreeMap<Kind, u64>,
    /// The first few violations of each kind.
    pub violations: Vec<Violation>,
}

impl Report {
    /// Whether no violation was found.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.found.is_empty()
    }

    pub(crate) fn add(&mut self, kind: Kind, detail: impl FnOnce() -> String) {
        let count = self.found.entry(kind).or_default();
        *count += 1;
        if *count <= DESCRIBED_MAX as u64 {
            self.violations.push(Violation { kind, detail: detail() });
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.counts)?;
        if self.is_clean() {
            return write!(f, "no violation");
        }
        for violation in &self.violations {
            writeln!(f, "{violation}")?;
        }
        write!(f, "violations: {:?}", self.found)
    }
}
