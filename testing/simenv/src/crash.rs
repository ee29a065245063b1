//! The disk images that a power cut can leave.
//!
//! Synced data always survives. Of each unsynced write, what survives is all of it, none of it, its
//! first or last sectors, an arbitrary subset of its sectors, or only the file length it set. Every
//! other file change survives or not, independently. A prefix of each directory's changes survives,
//! because file systems journal them. Files and directories are independent of each other.

use env::Rng;

use crate::content::{SECTOR, sectors};
use crate::disk::SimDisk;
use crate::history::{CrashState, Durability, Pending, PendingOp};
use crate::tree::{Change, Id, Tree};

/// The state of a disk at a power cut, from which crash images are built.
#[derive(Clone, Debug)]
pub struct Crash(pub(crate) CrashState);

/// The part of an unsynced write that survives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Survival {
    Nothing,
    All,
    /// The first n sectors.
    First(u64),
    /// All but the first n sectors.
    After(u64),
    /// Each sector with probability one half.
    RandomSectors,
    /// The file has the length that the write gave it, but the new bytes are zero.
    Length,
}

/// Decides which unsynced changes survive.
trait CrashPolicy {
    /// How many of a directory's pending changes survive.
    fn names(&mut self, count: u64) -> u64;
    /// Whether a length change or a preallocation survives.
    fn kept(&mut self) -> bool;
    /// Which part of a write survives.
    fn write(&mut self, sectors: u64, extends: bool) -> Survival;
    /// Whether the next sector of a [`Survival::RandomSectors`] write survives.
    fn sector(&mut self) -> bool;
    /// For consecutive overwrites of one sector, the 1-based number of the last that survives, or 0
    /// for none. It hides the earlier ones. `None` decides each write separately.
    fn version(&mut self, _count: u64) -> Option<u64> {
        None
    }
}

impl Crash {
    /// The last value passed to [`SimDisk::mark`] before the crash.
    #[must_use]
    pub const fn marker(&self) -> Option<u64> {
        self.0.marker
    }

    /// The image in which no unsynced change survives.
    #[must_use]
    pub fn nothing(&self) -> SimDisk {
        self.image(&mut Always(false))
    }

    /// The image in which every change survives.
    #[must_use]
    pub fn everything(&self) -> SimDisk {
        self.image(&mut Always(true))
    }

    /// A random image.
    #[must_use]
    pub fn sampled(&self, rng: &mut dyn Rng) -> SimDisk {
        // A fixed probability of one half would almost never keep nearly all or nearly none.
        let keep_percent = [10, 50, 90][rng.below(3) as usize];
        self.image(&mut Random { rng, keep_percent })
    }

    /// The number of images that [`nth`](Self::nth) enumerates.
    #[must_use]
    pub fn choices(&self) -> u128 {
        let mut counting = Count(1);
        self.image(&mut counting);
        counting.0
    }

    /// The image with the given number, below [`choices`](Self::choices). Of each write, all,
    /// nothing, the first sectors, the last sectors or only the length survives. Of a repeatedly
    /// overwritten sector, the newest version, the previous one or none survives.
    ///
    /// # Panics
    /// If `number` is out of range.
    #[must_use]
    pub fn nth(&self, number: u128) -> SimDisk {
        assert!(number < self.choices(), "there is no image {number}");
        self.image(&mut Digits(number))
    }

    fn image(&self, policy: &mut dyn CrashPolicy) -> SimDisk {
        let mut tree = self.0.durable.clone();
        for (id, pending) in &self.0.pending {
            if tree.is_dir(*id) {
                apply_dir_changes(&mut tree, *id, pending, policy);
            } else {
                apply_file_changes(&mut tree, *id, pending, policy);
            }
        }
        tree.forget_unnamed();
        SimDisk::of(tree)
    }
}

fn apply_dir_changes(tree: &mut Tree, dir: Id, pending: &[Pending], policy: &mut dyn CrashPolicy) {
    let durable = pending.iter().rposition(|pending| pending.state == Durability::Durable);
    let certain = durable.map_or(0, |last| last + 1);
    let kept = certain + policy.names((pending.len() - certain) as u64) as usize;
    for pending in &pending[..kept] {
        if let PendingOp::Name(dir_change) = &pending.op {
            tree.name(dir, dir_change);
        }
    }
}

fn apply_file_changes(
    tree: &mut Tree,
    file: Id,
    mut pending: &[Pending],
    policy: &mut dyn CrashPolicy,
) {
    while let [first, rest @ ..] = pending {
        let versions = versions(pending);
        if versions > 1
            && let Some(last) = policy.version(versions as u64)
        {
            let last = last.checked_sub(1).map(|last| &pending[last as usize].op);
            if let Some(PendingOp::Change(change)) = last {
                tree.change(file, change);
            }
            pending = &pending[versions..];
            continue;
        }
        pending = rest;
        let (PendingOp::Change(change), state) = (&first.op, first.state) else { continue };
        match change {
            _ if state == Durability::Durable => tree.change(file, change),
            Change::Write { offset, bytes, extends } => {
                let survival = policy.write(sectors(*offset, bytes.len()), *extends);
                apply_write(tree, file, (*offset, bytes), survival, policy);
            }
            Change::SetLen(_) | Change::Reserve(_) => {
                if policy.kept() {
                    tree.change(file, change);
                }
            }
        }
    }
}

/// The number of leading changes that are non-durable writes to the same bytes of one sector.
fn versions(pending: &[Pending]) -> usize {
    let extent = |pending: &Pending| match &pending.op {
        PendingOp::Change(Change::Write { offset, bytes, extends: false })
            if pending.state != Durability::Durable && sectors(*offset, bytes.len()) == 1 =>
        {
            Some((*offset, bytes.len()))
        }
        _ => None,
    };
    let Some(first) = pending.first().and_then(extent) else { return 0 };
    pending.iter().take_while(|pending| extent(pending) == Some(first)).count()
}

fn apply_write(
    tree: &mut Tree,
    file: Id,
    (offset, bytes): (u64, &[u8]),
    survival: Survival,
    policy: &mut dyn CrashPolicy,
) {
    let Some(content) = tree.file_mut(file) else { return };
    // Offset in `bytes` at which the write's nth sector starts.
    let start = |sector: u64| {
        let at = (offset / SECTOR + sector) * SECTOR;
        (at.saturating_sub(offset) as usize).min(bytes.len())
    };
    match survival {
        Survival::Nothing => {}
        Survival::All => content.write(offset, bytes),
        Survival::First(count) => content.write(offset, &bytes[..start(count)]),
        Survival::After(count) => {
            content.write(offset + start(count) as u64, &bytes[start(count)..])
        }
        Survival::Length => {
            let len = content.len().max(offset + bytes.len() as u64);
            content.set_len(len);
        }
        Survival::RandomSectors => {
            for sector in 0..sectors(offset, bytes.len()) {
                if policy.sector() {
                    let (from, to) = (start(sector), start(sector + 1));
                    content.write(offset + from as u64, &bytes[from..to]);
                }
            }
        }
    }
}

struct Always(bool);

impl CrashPolicy for Always {
    fn names(&mut self, count: u64) -> u64 {
        if self.0 { count } else { 0 }
    }

    fn kept(&mut self) -> bool {
        self.0
    }

    fn write(&mut self, _: u64, _: bool) -> Survival {
        if self.0 { Survival::All } else { Survival::Nothing }
    }

    fn sector(&mut self) -> bool {
        self.0
    }
}

struct Random<'a> {
    rng: &'a mut dyn Rng,
    keep_percent: u64,
}

impl CrashPolicy for Random<'_> {
    fn names(&mut self, count: u64) -> u64 {
        self.rng.below(count + 1)
    }

    fn kept(&mut self) -> bool {
        self.rng.below(100) < self.keep_percent
    }

    fn write(&mut self, sectors: u64, extends: bool) -> Survival {
        if extends && self.rng.below(10) == 0 {
            return Survival::Length;
        }
        if sectors > 1 && self.rng.below(2) == 0 {
            let count = 1 + self.rng.below(sectors - 1);
            return match self.rng.below(3) {
                0 => Survival::First(count),
                1 => Survival::After(count),
                _ => Survival::RandomSectors,
            };
        }
        if self.kept() { Survival::All } else { Survival::Nothing }
    }

    fn sector(&mut self) -> bool {
        self.rng.below(2) == 0
    }
}

/// The number of enumerated outcomes of a write that touches `sectors` sectors.
const fn outcomes(sectors: u64, extends: bool) -> u64 {
    if sectors == 0 {
        return 1;
    }
    2 + 2 * (sectors - 1) + extends as u64
}

/// Maximum number of enumerated versions of an overwritten sector, including "none".
const VERSIONS_MAX: u64 = 3;

struct Count(u128);

impl Count {
    const fn times(&mut self, outcomes: u64) {
        self.0 = self.0.saturating_mul(outcomes as u128);
    }
}

impl CrashPolicy for Count {
    fn names(&mut self, count: u64) -> u64 {
        self.times(count + 1);
        0
    }

    fn kept(&mut self) -> bool {
        self.times(2);
        false
    }

    fn write(&mut self, sectors: u64, extends: bool) -> Survival {
        self.times(outcomes(sectors, extends));
        Survival::Nothing
    }

    fn sector(&mut self) -> bool {
        false
    }

    fn version(&mut self, count: u64) -> Option<u64> {
        self.times(VERSIONS_MAX.min(count + 1));
        Some(0)
    }
}

/// An image number, decoded in the mixed radix whose product [`Count`] computes.
struct Digits(u128);

impl Digits {
    const fn next(&mut self, outcomes: u64) -> u64 {
        let digit = self.0 % outcomes as u128;
        self.0 /= outcomes as u128;
        digit as u64
    }
}

impl CrashPolicy for Digits {
    fn names(&mut self, count: u64) -> u64 {
        self.next(count + 1)
    }

    fn kept(&mut self) -> bool {
        self.next(2) == 1
    }

    fn write(&mut self, sectors: u64, extends: bool) -> Survival {
        let digit = self.next(outcomes(sectors, extends));
        match digit {
            0 => Survival::Nothing,
            1 => Survival::All,
            _ if digit <= sectors => Survival::First(digit - 1),
            _ if digit < 2 * sectors => Survival::After(digit - sectors),
            _ => Survival::Length,
        }
    }

    fn sector(&mut self) -> bool {
        false
    }

    fn version(&mut self, count: u64) -> Option<u64> {
        let digit = self.next(VERSIONS_MAX.min(count + 1));
        Some(if digit == 0 { 0 } else { count + 1 - digit })
    }
}
