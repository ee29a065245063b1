//! Counts the blocks that ext4 reserves for one user and group, by default 5 % for root.
//!
//! `statvfs` leaves them out for every caller. They count here only if the mount options name this
//! process's user or group: too high a count would end in a failed write.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{StatVfs, major, minor};
use rustix::process::{getegid, geteuid, getgroups};

/// The free blocks that this process may use on the file system of `path`.
pub(crate) fn usable_blocks(path: &Path, stat: &StatVfs) -> u64 {
    if stat.f_bfree > stat.f_bavail
        && let Some(withheld) = withheld_if_entitled(path)
    {
        return stat.f_bfree.saturating_sub(withheld).max(stat.f_bavail);
    }
    stat.f_bavail
}

/// The free blocks that ext4 keeps for itself; `None` unless this process may use all others.
fn withheld_if_entitled(path: &Path) -> Option<u64> {
    let id = fs::metadata(path).ok()?.dev();
    let device = fs::read_link(format!("/sys/dev/block/{}:{}", major(id), minor(id))).ok()?;
    let device = device.file_name()?.to_str()?;
    let options = fs::read_to_string(format!("/proc/fs/ext4/{device}/options")).ok()?;

    let groups = getgroups().ok()?.into_iter().chain([getegid()]);
    let groups: Vec<u32> = groups.map(|group| group.as_raw()).collect();
    if !is_entitled(&options, geteuid().as_raw(), &groups) || has_mapped_users() {
        return None;
    }

    fs::read_to_string(format!("/sys/fs/ext4/{device}/reserved_clusters")).ok()?.trim().parse().ok()
}

/// Whether the mount options reserve the blocks for this user or one of its groups. Group 0 stands
/// for no group.
fn is_entitled(options: &str, user: u32, groups: &[u32]) -> bool {
    let id = |name| options.lines().find_map(|line| line.strip_prefix(name)?.parse::<u32>().ok());
    id("resuid=") == Some(user) || id("resgid=").is_some_and(|id| id != 0 && groups.contains(&id))
}

/// In a user namespace, root is not the file system's root.
fn has_mapped_users() -> bool {
    fs::read_to_string("/proc/self/uid_map")
        .is_ok_and(|map| map.split_whitespace().ne(["0", "0", "4294967295"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_user_or_group_is_entitled() {
        let default = "rw\nresuid=0\nresgid=0\n";
        let named = "resuid=7\nresgid=8\n";
        assert!(is_entitled(default, 0, &[0]) && !is_entitled(default, 1000, &[0]));
        assert!(is_entitled(named, 7, &[]) && is_entitled(named, 1000, &[1, 8]));
        assert!(!is_entitled(named, 0, &[0]) && !is_entitled("", 0, &[0]));
    }
}
