//! Locates the process's cgroups, of version 1 or 2.

use std::path::{Path, PathBuf};

use procfs_core::process::MountInfo;
use procfs_core::{FromRead as _, ProcessCGroup, ProcessCGroups};

/// Returns the contents of a file, if it can be read.
pub type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

pub fn read_file(path: &Path) -> Option<String> {
    env::os::read_kernel_file(path)
}

/// For each mount that may have `controller`, the directories from the process's cgroup up to the
/// mount point.
pub fn directories(controller: &str, read: ReadFile<'_>) -> Vec<PathBuf> {
    let text = |path| read(Path::new(path)).unwrap_or_default();
    let groups = ProcessCGroups::from_read(text("/proc/self/cgroup").as_bytes());
    let groups = groups.map(|groups| groups.0).unwrap_or_default();
    let mounts = text("/proc/self/mountinfo");
    let mounts = mounts.lines().filter_map(|line| MountInfo::from_line(line).ok());
    mounts.filter_map(|mount| in_mount(&mount, controller, &groups)).flatten().collect()
}

fn in_mount(mount: &MountInfo, controller: &str, groups: &[ProcessCGroup]) -> Option<Vec<PathBuf>> {
    let mut groups = groups.iter();
    let group = match mount.fs_type.as_str() {
        "cgroup2" => groups.find(|it| it.controllers.is_empty())?,
        "cgroup" if mount.super_options.contains_key(controller) => {
            groups.find(|it| it.controllers.iter().any(|name| name == controller))?
        }
        _ => return None,
    };

    // A container often has only its own cgroup mounted.
    let below_root = Path::new(&group.pathname).strip_prefix(&mount.root).unwrap_or(Path::new(""));
    Some(below_root.ancestors().map(|group| mount.mount_point.join(group)).collect())
}
