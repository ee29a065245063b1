//! The names of the directories and files inside a data directory.

use std::path::{Path, PathBuf};

use env::Disk;
use types::{Index, MemberId};

use crate::state_file::{StateFile, StateFiles};

/// The subdirectory of a member.
pub(crate) const MEMBER: &str = "member";
/// The subdirectory of a v2 proxy.
pub(crate) const PROXY: &str = "proxy";
/// The subdirectory with the certificates of auto-TLS.
pub(crate) const FIXTURES: &str = "fixtures";
/// The subdirectory in which `etcdutl` builds a member.
pub(crate) const RESTORING: &str = "member.restoring";
/// Appended to the name of a directory that `etcdutl` is still building.
pub const RESTORING_EXTENSION: &str = "restoring";
/// The name of the database in the directory of the snapshots.
pub const DATABASE_FILE: &str = "db";

const SNAP: &str = "snap";
const WAL: &str = "wal";
const CHECKSUMS: &str = "db.sums";
const INDEX: &str = "db.index";
/// The subdirectory of the snapshot and WAL directories in which a member builds its own restore.
const STAGED: &str = "staged";

/// The locations of a member's files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Paths {
    /// `--data-dir`.
    pub data: PathBuf,
    /// The WAL: `--wal-dir`, or else `member/wal`.
    pub wal: PathBuf,
    /// Snapshots and the database: `member/snap`.
    pub snap: PathBuf,
}

impl Paths {
    /// The layout under a data directory, with an optional separate WAL directory.
    #[must_use]
    pub fn new(data: &Path, wal: Option<&Path>) -> Self {
        let member = MemberDir::inside(data);
        Self {
            data: data.to_path_buf(),
            wal: wal.map_or_else(|| member.wal(), Path::to_path_buf),
            snap: member.snap(),
        }
    }

    /// The directory `member`.
    #[must_use]
    pub fn member(&self) -> &Path {
        self.snap.parent().unwrap_or(&self.data)
    }

    /// Whether the WAL is elsewhere than in `member/wal`.
    #[must_use]
    pub fn has_separate_wal(&self) -> bool {
        self.wal != MemberDir::inside(&self.data).wal()
    }

    /// The small files in `member`.
    #[must_use]
    pub fn state_files<'a>(&'a self, disk: &'a dyn Disk) -> StateFiles<'a> {
        StateFiles::new(disk, self.member())
    }

    /// The file with the number of the stored format.
    #[must_use]
    pub fn format_file(&self) -> PathBuf {
        self.member().join(StateFile::Format.name())
    }

    /// The database file.
    #[must_use]
    pub fn database(&self) -> PathBuf {
        self.snap.join(DATABASE_FILE)
    }

    /// The file with the database's page checksums.
    #[must_use]
    pub fn checksums(&self) -> PathBuf {
        self.member().join(CHECKSUMS)
    }

    /// The file from which a start loads the key index, the lease attachments and the free pages.
    #[must_use]
    pub fn index(&self) -> PathBuf {
        self.member().join(INDEX)
    }

    /// Where the old database is kept when the database at index `successor` replaces it.
    #[must_use]
    pub fn kept_database(&self, successor: Index) -> PathBuf {
        self.member().join(format!("db.replaced-{successor}"))
    }

    /// The directories that keep the files of a replaced history: one in `member`, and one in the
    /// WAL directory for a separate WAL.
    #[must_use]
    pub fn replaced_dirs(&self, number: u64) -> [PathBuf; 2] {
        let name = format!("replaced-{number}");
        [self.member().join(&name), self.wal.join(&name)]
    }

    /// The name of the subdirectory that keeps the files of a removed member.
    #[must_use]
    pub fn removed_name(member: MemberId) -> String {
        format!("removed-{member}")
    }

    /// Where the files of a removed member are kept, as a data directory of their own.
    #[must_use]
    pub fn removed(&self, member: MemberId) -> Self {
        Self::new(&self.data.join(Self::removed_name(member)), None)
    }

    /// Where a member builds its own restore, on the file systems of the destination.
    #[must_use]
    pub fn staged(&self) -> Self {
        let [data, wal] = self.staged_dirs();
        Self::new(&data, Some(&wal.join(WAL)))
    }

    /// The directories that hold all of [`staged`](Self::staged).
    #[must_use]
    pub fn staged_dirs(&self) -> [PathBuf; 2] {
        [self.snap.join(STAGED), self.wal.join(STAGED)]
    }
}

/// A `member` directory under any name, such as a copy or a restore that is being built.
#[derive(Debug)]
pub struct MemberDir(pub PathBuf);

impl MemberDir {
    /// The `member` directory of the data directory `data`.
    #[must_use]
    pub fn inside(data: &Path) -> Self {
        Self(data.join(MEMBER))
    }

    /// The `member` directory whose database is at `path`, if any. Resolves links in the real file
    /// system.
    #[must_use]
    pub fn of_database(path: &Path) -> Option<Self> {
        let relative = Self(MEMBER.into()).database();
        let mut spellings = [std::path::absolute(path), path.canonicalize()].into_iter().flatten();
        let path = spellings.find(|spelling| spelling.ends_with(&relative))?;
        path.ancestors().nth(2).map(|member| Self(member.to_owned()))
    }

    /// The directory of the database and the raft snapshots.
    #[must_use]
    pub fn snap(&self) -> PathBuf {
        self.0.join(SNAP)
    }

    /// The default WAL directory.
    #[must_use]
    pub fn wal(&self) -> PathBuf {
        self.0.join(WAL)
    }

    /// The database file.
    #[must_use]
    pub fn database(&self) -> PathBuf {
        self.snap().join(DATABASE_FILE)
    }

    /// The file with the database's page checksums.
    #[must_use]
    pub fn checksums(&self) -> PathBuf {
        self.0.join(CHECKSUMS)
    }

    /// The path of a state file.
    #[must_use]
    pub fn state_file(&self, file: StateFile) -> PathBuf {
        self.0.join(file.name())
    }
}

/// The new and the former WAL directory of an interrupted repair, as earlier releases left them.
#[must_use]
pub fn swapped_wal_dirs(wal: &Path) -> [PathBuf; 2] {
    [wal.with_added_extension("new"), wal.with_added_extension("damaged")]
}

/// The directory of a v2 proxy.
#[must_use]
pub fn proxy_dir(data: &Path) -> PathBuf {
    data.join(PROXY)
}

/// The file with the peer URLs that a v2 proxy last saw.
#[must_use]
pub fn proxy_cluster_file(data: &Path) -> PathBuf {
    proxy_dir(data).join("cluster")
}

/// The directory of the self-signed certificate for one `side`: `client`, `peer` or `proxy`.
#[must_use]
pub fn auto_tls_dir(data: &Path, side: &str) -> PathBuf {
    data.join(FIXTURES).join(side)
}
