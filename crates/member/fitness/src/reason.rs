//! The core's explanations, for the log and for `etcdctl doctor`.

use proto::self_check::Subject;
use types::MemberId;

/// Why a member is out of service, or holds an action back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// It is out of service as `diverged`.
    Diverged,
    /// It is out of service as `no_majority`.
    NoMajority,
    /// It differs, and leaves the first move to etcd's hash checks.
    AwaitsCorruptAlarm,
    /// It is out of service as `unconfirmed`.
    Unconfirmed,
    /// It is out of service as `disk_full`.
    DiskFull,
    /// It would be, if the others could serve without it.
    ServesWithFullDisk,
    /// The cause of a NOSPACE alarm.
    NoQuorumHasRoom,
    /// It leads, and has stopped the lease clock.
    NoVoterServes,
    /// It leads despite a lasting trouble.
    NoSuccessor,
    /// The first member has a higher priority, but no link to the second.
    SuccessorLacksLink(MemberId, MemberId),
    /// Its resync waits for that of this voter.
    ResyncWaits(MemberId),
}

impl Reason {
    /// The `subject` of `oxetcd.v1.Reason`, by which `doctor` assigns it to a finding.
    #[must_use]
    pub const fn subject(self) -> Subject {
        match self {
            Self::Diverged
            | Self::NoMajority
            | Self::Unconfirmed
            | Self::DiskFull
            | Self::NoVoterServes => Subject::Outage,
            Self::NoQuorumHasRoom => Subject::Alarm,
            Self::AwaitsCorruptAlarm
            | Self::ServesWithFullDisk
            | Self::NoSuccessor
            | Self::SuccessorLacksLink(..)
            | Self::ResyncWaits(_) => Subject::Waiting,
        }
    }

    /// False if the outage or the alarm has its own line in the log, or the member is only starting.
    #[must_use]
    pub const fn is_logged(self, is_starting: bool) -> bool {
        match self {
            // It needs an operator, and may date from an earlier run.
            Self::Diverged => true,
            Self::Unconfirmed | Self::DiskFull | Self::NoQuorumHasRoom => false,
            _ => !is_starting,
        }
    }

    /// A sentence without its subject, which is the member.
    pub fn text(self, name: &dyn Fn(MemberId) -> String) -> String {
        let text = match self {
            Self::Diverged => {
                "stays out of service until it is resynced, until a majority of the voters, and at \
                 least two, hold its data, or until it starts with --enforce-agreement=false"
            }
            Self::NoMajority => {
                "stays out of service until a majority of the voters holds its data, as after etcdctl \
                 member resync --from, or until it starts with --enforce-agreement=false"
            }
            Self::AwaitsCorruptAlarm => {
                "has no majority for its data, and goes out of service after 30 s without a CORRUPT alarm"
            }
            Self::Unconfirmed => "serves once a quorum is known to hold its data",
            Self::DiskFull => {
                "leaves its clients to the other voters until it has disk space and has caught up"
            }
            Self::ServesWithFullDisk => {
                "keeps serving with a full disk, because no quorum of other voters serves"
            }
            Self::NoQuorumHasRoom => "finds that no quorum of voters has disk space",
            Self::NoVoterServes => "keeps leases from expiring, because no voter is in service",
            Self::NoSuccessor => {
                "keeps the leadership, because no connected voter is fit to take it"
            }
            Self::SuccessorLacksLink(successor, other) => &format!(
                "keeps the leadership, because {}, which has a higher priority, does not reach {}",
                name(successor),
                name(other)
            ),
            Self::ResyncWaits(other) => {
                &format!("delays its resync until that of {} has finished", name(other))
            }
        };
        text.to_owned()
    }
}
