//! The events of the backup, the disk guard, `--join`, removed members, settings and transactions
//! that many seeds must all reach.

/// How often a run had each of [`EVENTS`].
pub type EventCounts = [u64; EVENTS.len()];

/// The names that [`Kernel::event`](crate::kernel::Kernel::event) counts.
pub(crate) const EVENTS: &[&str] = &[
    "backup: objects expire",
    "backup: restored to a revision",
    "backup: restored to a time",
    "backup: the full store refuses a write",
    "disk guard: a member leaves and returns",
    "disk guard: shortage among other faults",
    "disk guard: the alarm is raised and disarmed",
    "join: a restored cluster is complete",
    "join: add",
    "join: crash of the joiner in add",
    "join: crash of the joiner in promote",
    "join: crash of the joiner in remove",
    "join: crash with record agreed",
    "join: crash with record empty",
    "join: crash with record joined",
    "join: crash with record joining",
    "join: crash with record restored",
    "join: late request",
    "join: lost response",
    "join: partition",
    "join: promote",
    "join: refused, the URL is taken",
    "join: refused, the name is taken",
    "join: remove",
    "join: two wiped, quorum Lost",
    "join: two wiped, quorum Unknown",
    "join: wipe among other faults",
    "past: a removed member exits",
    "past: an old majority's leader learns of its removal",
    "past: revision, index and term cross 2^32",
    "settings: changed at a restart",
    "transactions: every shape",
];
