//! The file `member/join`: how far this data directory has come (`docs/dev/formats/side-files.md`).

use std::collections::BTreeSet;

use data_dir::state_file::{Error, StateFile, StateFiles};
use member_base::Candidate;
use membership::Member;
use serde::{Deserialize, Serialize};
use types::{ClusterId, MemberId};

use super::backup::Policy;

/// The state of a data directory. It never returns to `Empty` or `Agreed`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    /// Knows of no cluster. `directory` is random, so a wiped directory gets another one.
    Empty { directory: u64 },
    /// Has agreed that only the directories in `roster` may bootstrap the cluster.
    Agreed { directory: u64, roster: BTreeSet<u64>, has_run: bool },
    /// Never bootstraps.
    Joining,
    /// Never bootstraps, and was added as `member`. `members` is the JSON of the peer protocol.
    Joined { cluster: u64, member: u64, members: String },
    /// Holds a complete restore, whose files must be moved into place.
    Restoring,
    /// Never bootstraps, and was restored while it waited.
    Restored,
    /// Holds the files of the removed `member`, which must be moved aside.
    Removed { member: u64 },
}

impl Record {
    /// Reads the file, if there is one. A corrupt file counts as [`Self::Joining`], which permits
    /// the least.
    pub fn load(files: StateFiles<'_>) -> Result<Option<Self>, Error> {
        match files.parse(StateFile::Join, |text| serde_json::from_str(text).ok()) {
            Err(error) if error.is_malformed() => {
                tracing::warn!(%error,
                    "the join record is corrupt; this member will not bootstrap a cluster");
                Ok(Some(Self::Joining))
            }
            record => record,
        }
    }

    /// Replaces the file atomically and durably.
    pub fn store(&self, files: StateFiles<'_>) -> Result<(), Error> {
        files.write(StateFile::Join, &serde_json::to_string(self).expect("a record has no map"))
    }

    /// The state of a directory that turns out to have no WAL. One that had a WAL has lost it.
    pub fn without_wal(self) -> Self {
        match self {
            Self::Agreed { has_run: true, .. } | Self::Joined { .. } | Self::Restored => {
                Self::Joining
            }
            other => other,
        }
    }

    /// The state of a directory whose member is running.
    pub fn with_wal(self) -> Self {
        match self {
            Self::Agreed { directory, roster, .. } => {
                Self::Agreed { directory, roster, has_run: true }
            }
            Self::Empty { .. } => Self::Joining,
            other => other,
        }
    }

    /// What a start with a blank WAL needs to reach the cluster.
    pub fn added(&self) -> Option<Candidate> {
        let Self::Joined { cluster, member, members } = self else { return None };
        let members = Member::list_from_json(members.as_bytes()).ok()?;
        Some(Candidate { cluster: ClusterId(*cluster), member: MemberId(*member), members })
    }
}

/// What a member tells its peers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Report {
    /// Random for each start, so that a member can recognize itself.
    pub process: u64,
    pub name: String,
    /// The ID of the cluster that its flags would bootstrap.
    pub initial_cluster: Option<u64>,
    pub record: Record,
    /// The member has no WAL, and is still waiting to start.
    #[serde(default)]
    pub is_waiting: bool,
    /// As a learner, the member has itself promoted.
    #[serde(default)]
    pub promotes: bool,
    pub restore: Option<Policy>,
}

impl Report {
    /// Whether the member's flags let it restore a backup by itself.
    pub fn restores(&self) -> bool {
        self.restore == Some(Policy::Auto) && self.initial_cluster.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_corrupt_record_or_a_lost_wal_permits_no_bootstrap() {
        let disk = simenv::SimDisk::new();
        let files = StateFiles::new(&disk, std::path::Path::new("/"));
        files.write(StateFile::Join, r#"{"empty":"#).unwrap();
        assert_eq!(Record::load(files).unwrap(), Some(Record::Joining));
        assert_eq!(Record::Empty { directory: 1 }.with_wal().without_wal(), Record::Joining);
    }
}
