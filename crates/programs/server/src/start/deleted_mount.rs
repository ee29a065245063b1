//! Finds a bind mount whose source was deleted, as a container's volume after `rm -r` on the host.
//! Such a mount stays empty and takes no file, even if the host has a new directory at that path.

use std::path::{Path, PathBuf};

use data_dir::Paths;

/// What Linux appends to the source in `mountinfo`. No real path has two slashes in a row.
const DELETED_SUFFIX: &str = "//deleted";

/// The mount point of such a mount that holds the data or the WAL directory. `None` in any doubt.
pub fn find(paths: &Paths) -> Option<PathBuf> {
    let mounts = env::os::read_kernel_file("/proc/self/mountinfo")?;
    [&paths.snap, &paths.wal].into_iter().find_map(|dir| {
        let dir = std::path::absolute(dir).ok()?;
        let existing = dir.ancestors().find_map(|it| it.canonicalize().ok())?;
        deleted_mount_point(&mounts, &existing)
    })
}

fn deleted_mount_point(mounts: &str, path: &Path) -> Option<PathBuf> {
    let mounts = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        Some((fields.next()?, PathBuf::from(unescape(fields.next()?))))
    });
    // Of several mounts at one point, this takes the last, which hides the others.
    let (source, point) = mounts
        .filter(|(_, point)| path.starts_with(point))
        .max_by_key(|(_, point)| point.components().count())?;
    source.ends_with(DELETED_SUFFIX).then_some(point)
}

fn unescape(field: &str) -> String {
    field.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n").replace(r"\134", r"\")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_mount_that_holds_the_path_counts() {
        let mounts = r"1 0 8:1 / / rw - ext4 /dev/a rw
2 1 8:1 /var/lib/etcd//deleted /my\040data rw - ext4 /dev/a rw
3 1 8:1 /var/deleted /live rw - ext4 /dev/a rw
4 1 8:1 /old//deleted /again rw - ext4 /dev/a rw
5 4 8:1 /new /again rw - ext4 /dev/a rw";
        let found = |path| deleted_mount_point(mounts, Path::new(path));

        for path in ["/my data", "/my data/etcd"] {
            assert_eq!(found(path), Some("/my data".into()));
        }
        for path in ["/", "/my data2", "/live", "/again"] {
            assert_eq!(found(path), None, "{path}");
        }
    }
}
