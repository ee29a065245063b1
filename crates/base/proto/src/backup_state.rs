//! The verdict on a continuous backup, which the metrics, `etcdctl` and the console share.

use crate::oxetcd::v1::Backup;

/// How a backup is doing. Of several states that apply, the first counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BackupState {
    /// Another history has replaced the cluster's.
    Replaced,
    /// The last attempt failed, or the store has a problem that endangers a restore.
    Failing,
    /// The newest point is too old.
    Stale,
    /// There is no restorable point yet.
    Starting,
    /// The members upload to different stores.
    NotShared,
    /// A recent point can be restored. Earlier ones may be in a gap.
    Ok,
}

impl BackupState {
    /// Judges the reports of a cluster's members. In every state but [`Ok`](Self::Ok),
    /// `etcdctl backup status` fails, and an alert fires if the state lasts.
    #[must_use]
    pub fn of_all(backups: &[&Backup]) -> Self {
        let any = |applies: &dyn Fn(&Backup) -> bool| backups.iter().any(|it| applies(it));
        if any(&|it| !it.replaced.is_empty()) {
            Self::Replaced
        } else if any(&|it| !it.error.is_empty()) {
            Self::Failing
        } else if any(&|it| it.stale) {
            Self::Stale
        } else if any(&|it| it.revision == 0) {
            Self::Starting
        } else if any(&|it| it.timeline != backups[0].timeline) {
            Self::NotShared
        } else {
            Self::Ok
        }
    }

    /// Judges one member's report.
    #[must_use]
    pub fn of(backup: &Backup) -> Self {
        Self::of_all(&[backup])
    }

    /// The word in `etcdctl`'s output and in the console.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Replaced => "replaced",
            Self::Failing => "failing",
            Self::Stale => "stale",
            Self::Starting => "starting",
            Self::NotShared => "not shared",
            Self::Ok => "ok",
        }
    }
}
