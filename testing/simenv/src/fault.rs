//! Disk operations, injectable faults, latencies and counters.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

/// A kind of disk operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Operation {
    /// Opening an existing file.
    Open,
    /// Creating a file or directory.
    Create,
    /// Reading from a file.
    Read,
    /// Writing to a file.
    Write,
    /// Setting a file's length or preallocating space.
    Resize,
    /// Syncing a file.
    Sync,
    /// Renaming a file or directory.
    Rename,
    /// Removing a file or directory.
    Remove,
    /// Syncing a directory.
    SyncDir,
}

impl Operation {
    /// All kinds.
    pub const ALL: [Self; 9] = [
        Self::Open,
        Self::Create,
        Self::Read,
        Self::Write,
        Self::Resize,
        Self::Sync,
        Self::Rename,
        Self::Remove,
        Self::SyncDir,
    ];

    /// Whether the operation leaves the disk unchanged.
    #[must_use]
    pub const fn is_read_only(self) -> bool {
        matches!(self, Self::Open | Self::Read)
    }
}

/// A fault injected into one operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The operation fails and has no effect. After a failed file sync, the earlier writes may or
    /// may not be durable, and a later successful sync does not change that, because the kernel
    /// considers them written. Reads keep returning them until the page cache is dropped.
    Error(ErrorKind),
    /// A write stores its first half and then fails. For other operations, the same as
    /// [`Error`](Self::Error).
    Half(ErrorKind),
    /// The operation takes this much longer.
    Slow(Duration),
    /// The operation reports success but has no effect: a sync that persists nothing, or a lost
    /// write.
    Lie,
}

/// Called before every operation to choose a fault.
pub(crate) type FaultHook = Box<dyn FnMut(Operation, &Path) -> Option<Fault> + Send>;

/// The simulated duration of disk operations.
#[derive(Clone, Copy, Debug)]
pub struct Latency {
    /// Base cost of every operation except syncs.
    pub operation: Duration,
    /// Cost of a file or directory sync.
    pub sync: Duration,
    /// Cost per byte read or written, in nanoseconds.
    pub byte_nanos: u64,
}

impl Default for Latency {
    fn default() -> Self {
        let (operation, sync) = (Duration::from_micros(5), Duration::from_millis(1));
        Self { operation, sync, byte_nanos: 1 }
    }
}

impl Latency {
    pub(crate) fn of(&self, operation: Operation, bytes: usize) -> Duration {
        match operation {
            Operation::Sync | Operation::SyncDir => self.sync,
            _ => self.operation + Duration::from_nanos(self.byte_nanos * bytes as u64),
        }
    }
}

/// Counters of operations and injected faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    /// Operations by kind, in the order of [`Operation::ALL`].
    operations: [u64; Operation::ALL.len()],
    /// Injected errors.
    pub errors: u64,
    /// Injected partial writes.
    pub halves: u64,
    /// Injected delays.
    pub slow: u64,
    /// Operations that reported success without effect.
    pub lies: u64,
    /// Writes and resizes rejected for lack of space.
    pub full: u64,
}

impl Counts {
    /// How many operations of this kind were attempted.
    #[must_use]
    pub fn of(&self, operation: Operation) -> u64 {
        self.operations[operation as usize]
    }

    pub(crate) fn add(&mut self, operation: Operation) {
        self.operations[operation as usize] += 1;
    }

    pub(crate) fn add_fault(&mut self, fault: Fault) {
        match fault {
            Fault::Error(_) => self.errors += 1,
            Fault::Half(_) => self.halves += 1,
            Fault::Slow(_) => self.slow += 1,
            Fault::Lie => self.lies += 1,
        }
    }
}
