//! What the core decides.

use std::fmt;
use std::time::Duration;

use proto::outage::Outage;
use types::{Index, MemberId};

use crate::reason::Reason;
use crate::status::ResyncState;

/// A decision for the driver to perform.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// Set (`true`) or clear (`false`) a reason to be out of service.
    Outage(Outage, bool),
    /// Change the standing, unless a measurement has found room or paused the member meanwhile.
    Standing(Standing),
    /// Bound the bytes of this member's puts in flight.
    Window(u64),
    /// The response to a resignation with [`Cause::Stopping`]. The caller makes the transfer.
    Successor(Option<MemberId>),
    /// Start a job, and report its end to [`Core::finish`](crate::Core::finish).
    Start(Job),
}

/// An action that takes time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Job {
    /// Request a peer's status, and pass the result to [`Peer::on_poll`](crate::Peer::on_poll).
    Poll(MemberId),
    /// Transfer the leadership.
    HandOver(MemberId, Cause),
    /// Wait for a read index, which shows that the member has caught up.
    CatchUp,
    /// Release the pages that compactions have freed, which may avert the alarm.
    ReleasePages,
    /// Raise this member's NOSPACE alarm, and attribute it to the disk.
    RaiseAlarm,
    /// Disarm the alarm that this member has attributed to its disk.
    DisarmAlarm,
    /// Disarm another member's alarm, unless an entry after the index has raised one.
    DisarmAbandoned(MemberId, Index),
    /// Read or update the file that records the attribution.
    SyncAttribution,
    /// Restart and replace the database.
    Resync,
}

/// What a member does about its free disk space. The core chooses between `Minority` and `Majority`,
/// and measurements set the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Standing {
    /// The disks have room.
    #[default]
    Room,
    /// A disk is nearly full, and the other members have not reported yet. Puts wait.
    Deciding,
    /// A disk is nearly full, but a quorum has room. The member uses up its reserve.
    Minority,
    /// A disk is nearly full, and no quorum has room. Puts are rejected.
    Majority,
    /// The member cannot store the leader's next entries.
    Paused,
}

/// Why a leader hands over. Its text follows "because" in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// It is about to shut down.
    Stopping,
    /// It is about to restart for a resync.
    Resync,
    /// It is diverged, or unconfirmed beside a voter that serves other data.
    OtherData,
    /// A leader must store every entry.
    DiskNearlyFull,
    /// Its own time to store an entry, and that of a quorum of its followers.
    SlowDisk(Duration, Duration),
    /// The successor is preferred.
    Priority,
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopping => f.write_str("this member is stopping"),
            Self::Resync => f.write_str("this member is about to replace its data"),
            Self::OtherData => f.write_str("this member's data differs"),
            Self::DiskNearlyFull => f.write_str("this member's disk is nearly full"),
            Self::SlowDisk(own, others) => write!(
                f,
                "this member takes {} ms to store an entry, and its followers take {} ms",
                own.as_millis(),
                others.as_millis().max(1)
            ),
            Self::Priority => f.write_str("the successor has a higher --leader-priority"),
        }
    }
}

/// The results of the last step that other components read.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Conclusions {
    /// Why the member is out of service, or holds an action back.
    pub reasons: Vec<Reason>,
    /// For the member's status. It must be published before the step's polls are sent.
    pub resync: ResyncState,
    /// Under a NOSPACE alarm, once the peers are polled: whether their disks leave no quorum with room.
    pub are_others_full: Option<bool>,
}

impl Conclusions {
    /// Whether leases must not age, because no client can renew one.
    #[must_use]
    pub fn pauses_leases(&self) -> bool {
        self.reasons.contains(&Reason::NoVoterServes)
    }
}
