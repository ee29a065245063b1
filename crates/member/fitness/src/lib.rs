//! Decides whether a member serves and leads, without I/O.
//!
//! [`Core::step`] takes the member's [`Own`] state and the dated [`Status`] of each [`Peer`], and
//! returns [`Action`]s: outages, the disk alarm, hand-overs, the start of a resync, and the polls
//! that those decisions need. Its inputs come from [`Admission`], which follows the [`Votes`] of
//! digest rounds, from [`Volume`], which has the thresholds of a disk, and from [`SlowDiskDetector`].
//! `docs/dev/member.md` has the table of all actions, and `testdata` has scenarios.
//!
//! Invariants: a member takes only itself out of service; a status that is old or missing is unknown,
//! which alone starts and ends nothing; a peer that cannot report counts as fit.

mod action;
mod admission;
mod alarm;
mod core;
mod disk;
mod input;
mod reason;
mod resync;
mod slow_disk;
mod status;
mod step;
mod succession;
mod volume;
mod votes;

pub use self::action::{Action, Cause, Conclusions, Job, Standing};
pub use self::admission::Admission;
pub use self::core::Core;
pub use self::disk::FIRST_WINDOW_BYTES;
pub use self::input::{Alarms, Disk, Own, Peer, Report, Resignation, Settings};
pub use self::reason::Reason;
pub use self::slow_disk::{Replication, SLOW_COOLDOWN, SlowDisk, SlowDiskDetector};
pub use self::status::{Fitness, Rank, ResyncState, SpaceReport, Status, StatusRequest};
pub use self::volume::{Allowance, Volume, allowance_of, tombstone_bytes};
pub use self::votes::{Ballot, Group, Vote, Votes};
