//! The typed form of the lines in `StatusResponse.errors`.
//!
//! Invariant: a text never changes, because members and tools of different releases exchange it.

use std::fmt;

use crate::error::Error;
use crate::etcdserverpb::{AlarmMember, AlarmType, StatusResponse};
use crate::outage::Outage;

/// A problem that a member lists in its status. `Display` gives the line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StatusError {
    /// The member knows no leader.
    NoLeader,
    /// It is out of service.
    Outage(Outage),
    /// It is using its reserve of disk space.
    DiskNearlyFull,
    /// It stores no more entries, but stays in service because no quorum of others has room.
    DiskFull,
    /// Its leader lacks an entry that it has committed.
    LogConflict,
    /// An alarm is active.
    Alarm(AlarmMember),
}

impl StatusError {
    /// The errors of `status` that this release knows.
    pub fn all(status: &StatusResponse) -> impl Iterator<Item = Self> {
        status.errors.iter().filter_map(|line| Self::parse(line))
    }

    /// Parses a line of oxetcd or Go etcd.
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        if line == Error::NoLeader.text() {
            return Some(Self::NoLeader);
        }

        // The words before the colon identify these.
        let has_subject = |it: &Self| it.to_string().split(':').next() == line.split(':').next();
        let mut own = [Self::DiskNearlyFull, Self::DiskFull, Self::LogConflict].into_iter();
        let known = Outage::from_text(line).map(Self::Outage).or_else(|| own.find(has_subject));
        known.or_else(|| {
            let field = |name| line.split_whitespace().find_map(|word| word.strip_prefix(name));
            let alarm = AlarmType::from_str_name(field("alarm:")?)?.into();
            let member_id = field("memberID:").and_then(|id| id.parse().ok()).unwrap_or(0);
            Some(Self::Alarm(AlarmMember { member_id, alarm }))
        })
    }

    /// Whether this is an alarm of the given kind.
    #[must_use]
    pub fn is_alarm(self, kind: AlarmType) -> bool {
        matches!(self, Self::Alarm(alarm) if alarm.alarm() == kind)
    }
}

impl fmt::Display for StatusError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoLeader => Error::NoLeader.text(),
            Self::Outage(outage) => outage.text(),
            Self::DiskNearlyFull => "disk nearly full: this member is using its reserve",
            Self::DiskFull => "disk full: this member stores no more entries",
            Self::LogConflict => "log conflict: the leader lacks a committed entry",
            Self::Alarm(alarm) => return write_alarm(f, alarm),
        })
    }
}

/// Protobuf text format as 3.5 and 3.6 print it, with a space after each field. (3.7 randomly puts
/// one or two spaces between fields.)
fn write_alarm(f: &mut fmt::Formatter<'_>, alarm: &AlarmMember) -> fmt::Result {
    if alarm.member_id != 0 {
        write!(f, "memberID:{} ", alarm.member_id)?;
    }
    match AlarmType::try_from(alarm.alarm) {
        Ok(AlarmType::None) => Ok(()),
        Ok(kind) => write!(f, "alarm:{} ", kind.as_str_name()),
        Err(_) => write!(f, "alarm:{} ", alarm.alarm),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_lines_round_trip() {
        let alarm = |member_id, kind: AlarmType| {
            StatusError::Alarm(AlarmMember { member_id, alarm: kind.into() })
        };
        let released = [
            (StatusError::NoLeader, "etcdserver: no leader"),
            (StatusError::DiskNearlyFull, "disk nearly full: this member is using its reserve"),
            (StatusError::DiskFull, "disk full: this member stores no more entries"),
            (StatusError::LogConflict, "log conflict: the leader lacks a committed entry"),
            (alarm(7, AlarmType::Nospace), "memberID:7 alarm:NOSPACE "),
            (alarm(0, AlarmType::Corrupt), "alarm:CORRUPT "),
        ];
        let outages = Outage::ALL.iter().map(|it| (StatusError::Outage(*it), it.text()));
        for (error, line) in outages.chain(released) {
            assert_eq!((&*error.to_string(), StatusError::parse(line)), (line, Some(error)));
        }
        assert_eq!(StatusError::parse("etcdserver: a later release's error"), None);
    }
}
