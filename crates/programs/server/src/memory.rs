//! The memory that a member sizes its budgets by: `--max-memory-bytes`, or else the lowest of the
//! machine's memory and the limits of the process's cgroup and its ancestors.

use std::path::Path;

use node::Settings;

use crate::cgroup::{self, ReadFile, read_file};

/// Resolves `--max-memory-bytes`, and logs the result.
pub fn resolve(flag: u64) -> u64 {
    let (bytes, source) = limit(flag, &read_file);
    tracing::info!("max-memory-bytes" = bytes, source, "sized the memory budgets");
    let planned = flow::MemoryPlan::new(bytes).total_bytes();
    if planned > bytes {
        tracing::warn!(
            "max-memory-bytes" = bytes,
            "planned-bytes" = planned,
            "the smallest budgets add up to more than the memory, so an overload can exhaust it"
        );
    }
    bytes
}

/// The memory in bytes that a member plans with: `flag`, or the detected limit if that is 0.
#[must_use]
pub fn planned_bytes(flag: u64) -> u64 {
    limit(flag, &read_file).0
}

/// The memory of this process in bytes: its cgroup's limit, or else the machine's memory.
#[must_use]
pub fn detect_memory() -> u64 {
    planned_bytes(0)
}

/// The limit in bytes, and where it comes from.
fn limit(flag: u64, read: ReadFile<'_>) -> (u64, &'static str) {
    if flag > 0 {
        return (flag, "flag");
    }
    // Cgroup v1 reports no limit as a number near `i64::MAX`.
    let cgroup = cgroup_limit(read).filter(|bytes| *bytes < 1 << 62);
    match (cgroup, machine_memory(read)) {
        (Some(cgroup), machine) if machine.is_none_or(|all| cgroup < all) => (cgroup, "cgroup"),
        (_, Some(machine)) => (machine, "machine"),
        (_, None) => (Settings::default().memory_bytes, "default"),
    }
}

fn machine_memory(read: ReadFile<'_>) -> Option<u64> {
    let info = read(Path::new("/proc/meminfo"))?;
    let total = info.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

fn cgroup_limit(read: ReadFile<'_>) -> Option<u64> {
    // Above `memory.high` the kernel throttles the process, which then misses its heartbeats.
    let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
    let groups = cgroup::directories("memory", read).into_iter();
    let paths = groups.flat_map(|group| files.map(|file| group.join(file)));
    paths.filter_map(|path| read(&path)?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MACHINE: (&str, &str) = ("/proc/meminfo", "MemTotal:        1000 kB\nMemFree: 1 kB\n");

    fn limit_with(flag: u64, files: &[(&str, &str)]) -> (u64, &'static str) {
        let read = |path: &Path| files.iter().find(|(name, _)| Path::new(name) == path);
        limit(flag, &|path| read(path).map(|(_, text)| (*text).to_owned()))
    }

    #[test]
    fn lowest_limit_of_a_v2_cgroup_and_its_ancestors_applies() {
        let files = [
            MACHINE,
            ("/proc/self/cgroup", "0::/a/b/c\n"),
            ("/proc/self/mountinfo", "30 24 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw\n"),
            ("/cg/a/b/c/memory.max", "max\n"),
            ("/cg/a/b/memory.max", "7000\n"),
            ("/cg/a/memory.max", "5000\n"),
            ("/cg/a/b/memory.high", "4000\n"),
        ];
        assert_eq!(limit_with(0, &files), (4000, "cgroup"));
        assert_eq!(limit_with(0, &files[..6]), (5000, "cgroup"));
        assert_eq!(limit_with(0, &files[..4]), (1_024_000, "machine"));
        assert_eq!(limit_with(9_000_000, &files), (9_000_000, "flag"));
    }

    #[test]
    fn v1_limit_is_found_where_a_container_mounts_its_own_cgroup() {
        let mounts = "36 30 0:33 /docker/x /cg/cpu rw - cgroup cgroup rw,cpu\n\
                      37 30 0:34 /docker/x /cg/memory rw - cgroup cgroup rw,memory\n";
        let with = |bytes| {
            let groups = ("/proc/self/cgroup", "5:cpu:/other\n4:memory:/docker/x\n0::/\n");
            let limit = ("/cg/memory/memory.limit_in_bytes", bytes);
            limit_with(0, &[MACHINE, groups, ("/proc/self/mountinfo", mounts), limit])
        };
        assert_eq!(with("4096\n"), (4096, "cgroup"));
        assert_eq!(with("2000000\n"), (1_024_000, "machine"));
        assert_eq!(with("9223372036854771712\n"), (1_024_000, "machine"));
    }

    #[test]
    fn default_applies_without_proc() {
        assert_eq!(limit_with(0, &[]), (Settings::default().memory_bytes, "default"));
    }
}
