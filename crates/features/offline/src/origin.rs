//! The file `member/origin`: how the cluster's history relates to the timelines that its backup's
//! store already had (`docs/dev/formats/side-files.md`).

use backend::schema::member;
use backend::{Bucket, Committed};
use backup::Settings;
use backup::layout::Timeline;
use data_dir::state_file::{Error, StateFile, StateFiles};
use env::Disk;
use std::path::Path;

/// How a cluster began.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Origin {
    /// It was restored from this timeline.
    Restored(Timeline),
    /// It was restored from a database whose members had these IDs. A database has no cluster ID.
    Members(Vec<u64>),
    /// It started empty without `--restore-from-backup`, at this time in milliseconds since 1970.
    Empty(u64),
}

impl Origin {
    /// The origin of a restore from a snapshot or from a member's database.
    pub fn of_database(state: &Committed) -> Self {
        let rows = state.rows(Bucket::Members).unwrap_or_default();
        let ids = rows.iter().filter_map(|(key, _)| member::decode_key(Bucket::Members, key).ok());
        Self::Members(ids.map(types::MemberId::get).collect())
    }

    /// Sets which timeline the cluster's backup continues.
    pub fn configure(self, settings: &mut Settings) {
        match self {
            Self::Restored(timeline) => settings.continues = Some(timeline),
            Self::Members(ids) => settings.former_members = ids,
            Self::Empty(_) => {}
        }
    }

    /// Reads the file in the directory `member`, if there is one.
    pub fn load(disk: &dyn Disk, member: &Path) -> Result<Option<Self>, Error> {
        StateFiles::new(disk, member).parse(StateFile::Origin, Self::parse)
    }

    fn parse(text: &str) -> Option<Self> {
        match text.strip_suffix('\n')?.split_once(' ')? {
            ("restored", timeline) => Timeline::parse(timeline).map(Self::Restored),
            ("members", ids) => {
                let ids = ids.split_terminator(',').map(|id| u64::from_str_radix(id, 16).ok());
                ids.collect::<Option<_>>().map(Self::Members)
            }
            ("empty", time_ms) => time_ms.parse().ok().map(Self::Empty),
            _ => None,
        }
    }

    /// Writes the file durably.
    pub fn store(self, disk: &dyn Disk, member: &Path) -> Result<(), Error> {
        let line = match self {
            Self::Restored(timeline) => format!("restored {timeline}\n"),
            Self::Members(ids) => {
                let ids: Vec<_> = ids.iter().map(|id| format!("{id:x}")).collect();
                format!("members {}\n", ids.join(","))
            }
            Self::Empty(time_ms) => format!("empty {time_ms}\n"),
        };
        StateFiles::new(disk, member).write(StateFile::Origin, &line)
    }

    /// Removes the file.
    pub fn remove(disk: &dyn Disk, member: &Path) -> Result<(), Error> {
        StateFiles::new(disk, member).remove(StateFile::Origin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_origin_is_read_as_it_was_stored() {
        let member = tempfile::tempdir().unwrap();
        let load = || Origin::load(&env::RealDisk, member.path()).unwrap();
        assert_eq!(load(), None);

        for origin in [
            Origin::Restored(Timeline { generation: 2, id: 0xab }),
            Origin::Members(vec![1, u64::MAX]),
            Origin::Members(Vec::new()),
            Origin::Empty(1000),
        ] {
            origin.clone().store(&env::RealDisk, member.path()).unwrap();
            assert_eq!(load(), Some(origin));
        }
    }
}
