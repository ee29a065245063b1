//! The errors that keep a member from starting or running.

mod corruption;
mod failure;

pub use self::corruption::{Certainty, CorruptFile};
pub use self::failure::Failure;

use std::io;
use std::path::{Path, PathBuf};

use backend::schema::migration::PlanError;
use proto::version::Version;
use types::{ClusterId, Index, MemberId};

/// The advice for a member that has lost its data.
const REJOIN: &str = "run `etcdctl member remove` and `etcdctl member add`, then start it with an \
                      empty data directory and --initial-cluster-state=existing; or only empty the \
                      data directory and start it with --join, which does not apply under kubeadm";

/// Precedes [`REJOIN`] for a member without files, which may only be looking in the wrong place.
const CHECK_PATH: &str = "check --data-dir, and that its volume is mounted. If the data is lost,";

/// A new cluster with the old flags has the old IDs, so the old members take it for theirs.
const START_ANEW: &str =
    "For a new cluster, stop the old members, and empty this member's data and WAL directories";

/// Why a member cannot start.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum Error {
    #[error(transparent)]
    DataDir(#[from] data_dir::Error),
    #[error(transparent)]
    Backend(#[from] backend::Error),
    #[error(transparent)]
    StateFile(#[from] data_dir::state_file::Error),
    #[error(transparent)]
    Wal(#[from] wal::Error),
    #[error(transparent)]
    Snap(#[from] snap::Error),
    #[error(transparent)]
    Log(#[from] WalWriterError),
    #[error(transparent)]
    Schema(#[from] PlanError),
    #[error(transparent)]
    Apply(#[from] apply::Error),
    #[error(transparent)]
    InitialCluster(#[from] membership::InitialError),
    #[error("{action} {}: {source}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    #[error("error setting up initial cluster: {0}")]
    InitialClusterText(membership::UrlError),
    #[error(
        "member {member} has already been bootstrapped, and its data is not here: {CHECK_PATH} {REJOIN}"
    )]
    AlreadyBootstrapped { member: MemberId },
    #[error(
        "member {member} was started before, and its data is not here: {CHECK_PATH} {REJOIN}. \
         {START_ANEW}"
    )]
    LostData { member: MemberId },
    #[error(
        "the data directory is an old copy: it lacks entries that this member has acknowledged. It \
         is repaired once a quorum of the other members runs, at least one of them oxetcd. \
         Otherwise {REJOIN}. If that quorum is lost for good, run `etcdutl recover plan`"
    )]
    RolledBack,
    #[error(
        "the WAL in {} is empty and belongs to member {member} of cluster {cluster}, which does \
         not match the flags: remove it if the flags are correct", dir.display()
    )]
    OtherBeginning { dir: PathBuf, member: MemberId, cluster: ClusterId },
    #[error("cannot fetch cluster info from peer urls: {0}")]
    Join(String),
    #[error("cannot join the cluster: {0}")]
    CannotJoin(String),
    #[error(
        "error validating peerURLs: {reason}; the cluster has {existing}, but --initial-cluster \
         lists {listed}. Add one member at a time with `etcdctl member add`, and start it with the \
         --initial-cluster that this command prints"
    )]
    OtherCluster { existing: String, listed: String, reason: membership::InitialError },
    #[error("{0}")]
    ForeignPeers(String),
    #[error(
        "the files in {} were replaced while this member waited for its peers, as by a mount or a \
         restore: start it again once they are complete", dir.display()
    )]
    DirectoryChanged { dir: PathBuf },
    #[error("member {member} was permanently removed from the cluster")]
    Removed { member: MemberId },
    #[error(
        "--force-new-cluster-bump-amount={amount} would raise the revision {revision} above {max}"
    )]
    BumpTooLarge { amount: u64, revision: i64, max: i64 },
    #[error(
        "--force-new-cluster-bump-amount needs a member's data, but there is no WAL in {dir}: \
         correct --data-dir, or mount its volume"
    )]
    NothingToBump { dir: PathBuf },
    #[error(
        "enough other voters are running for a quorum with this member, and a takeover could lose \
         their writes. To restart this member, remove --force-new-cluster and \
         --force-new-cluster-bump-amount. To take over, first stop the voters {voters}"
    )]
    QuorumIsRunning { voters: String },
    #[error(
        "unknown member {leader} leads the cluster that this member {member} bootstrapped: either \
         this member lost its data after others joined, and must start with an empty data \
         directory and --join (not under kubeadm), or be removed and added again; or it was restored \
         while the old members are still running. {START_ANEW}"
    )]
    StrangeLeader { member: MemberId, leader: MemberId },
    #[error("{member} found data inconsistency with peers")]
    Inconsistent { member: MemberId },
    #[error("read the database: {0}")]
    Unreadable(mvcc::Error),
    #[error("the process is exiting")]
    Stopped,
    #[error("incompatible with current running cluster")]
    Incompatible,
    #[error(
        "member {member} runs etcd {version}, which would crash on this member's log entries: \
         upgrade all members to etcd 3.5 first"
    )]
    OldMember { member: MemberId, version: Version },
    #[error("{}", membership::Error::TooManyLearners)]
    TooManyLearners,
    #[error(
        "the database has entries up to index {index}, but there is no log in {}: check --wal-dir. \
         If the WAL is lost, remove the member and add it anew; restore a sole member with `etcdutl \
         snapshot restore --skip-hash-check` from member/snap/db",
        dir.display()
    )]
    LogMissing { index: Index, dir: PathBuf },
    #[error(
        "the member was restored without --wal-dir, so its WAL is in {} and not in {}: move it \
         there with the logged command", restored.display(), dir.display()
    )]
    RestoredWalElsewhere { restored: PathBuf, dir: PathBuf },
    #[error(
        "{} is a restored database, but the WAL in {} is from before the restore and would change \
         its data: start on all the files that `etcdutl snapshot restore` has written",
        database.display(), dir.display()
    )]
    WalBeforeRestore { database: PathBuf, dir: PathBuf },
    #[error(
        "failed to find database snapshot file (snap: snapshot file doesn't exist): {} has entries up \
         to index {applied}, and beside it is no database of the snapshot at index {snapshot}",
        database.display()
    )]
    DatabaseMissing {
        database: PathBuf,
        applied: Index,
        snapshot: Index,
        /// Whether the WAL can complete the database.
        can_replay: bool,
    },
    #[error("{} does not match this member's WAL: it has no member {member}", database.display())]
    ForeignDatabase { database: PathBuf, member: MemberId },
    #[error("the snapshot in {} does not match this member's WAL: its members differ",
        folder.display())]
    ForeignSnapshot { folder: PathBuf },
    #[error("the WAL's metadata is corrupt: {0}")]
    Metadata(String),
    #[error(transparent)]
    Entry(#[from] apply::BadEntry),
    #[error("raft: {0}")]
    Raft(String),
    #[error("{0}")]
    AuthToken(String),
    #[error(
        "invalid downgrade; server version is lower than determined cluster version: \
         this member is held at {level}, the cluster is at {cluster}"
    )]
    BelowCluster { level: Version, cluster: Version },
}

/// The stage at which Go etcd's start-up reports an error. Each stage has its own wording.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    /// While establishing the member's identity and creating its files.
    Bootstrap,
    /// After bootstrap.
    Later,
    /// Go etcd exits in another way, or has no such error.
    None,
}

impl Error {
    /// The stage at which Go etcd would report this error.
    #[must_use]
    pub const fn stage(&self) -> Stage {
        match self {
            Self::DataDir(_)
            | Self::Io { .. }
            | Self::StateFile(_)
            | Self::Schema(_)
            | Self::InitialCluster(_)
            | Self::AlreadyBootstrapped { .. }
            | Self::LostData { .. }
            | Self::OtherBeginning { .. }
            | Self::Join(_)
            | Self::OtherCluster { .. }
            | Self::Incompatible
            | Self::OldMember { .. }
            | Self::TooManyLearners => Stage::Bootstrap,
            Self::InitialClusterText(_) | Self::Inconsistent { .. } | Self::AuthToken(_) => {
                Stage::Later
            }
            _ => Stage::None,
        }
    }

    /// A failed file operation. `action` precedes the path in the message.
    pub fn io(action: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Io { action, path: path.to_path_buf(), source }
    }
}

/// A fatal error of the WAL thread.
#[derive(Debug, thiserror::Error)]
pub enum WalWriterError {
    /// A WAL operation failed.
    #[error(transparent)]
    Wal(#[from] wal::Error),
    /// An operation on a snapshot file failed.
    #[error(transparent)]
    Snap(#[from] snap::Error),
}
