//! The system's processes and their parents: from `/proc` on Linux, and from `ps` elsewhere.

use procfs_core::FromRead as _;
use procfs_core::process::Stat;
use rustix::process::{Pid, getpid};
use std::collections::HashSet;
use std::process::Command;
use std::{fs, io};

/// The processes at one moment, including those that have exited and are not reaped.
pub struct ProcessTable(Vec<Process>);

struct Process {
    id: Pid,
    parent: Pid,
}

impl ProcessTable {
    /// Lists the processes.
    ///
    /// # Errors
    /// If the system's list is missing, or has the IDs of another PID namespace.
    pub fn read() -> io::Result<Self> {
        if cfg!(target_os = "linux") { Self::from_proc() } else { Self::from_ps() }
    }

    fn from_proc() -> io::Result<Self> {
        if fs::read_link("/proc/self")?.to_str().and_then(parse_id) != Some(getpid()) {
            return Err(io::Error::other("/proc belongs to another PID namespace"));
        }

        let mut processes = Vec::new();
        for entry in fs::read_dir("/proc")? {
            let entry = entry?;
            let Some(id) = entry.file_name().to_str().and_then(parse_id) else { continue };
            // The process may have exited.
            let Ok(stat) = Stat::from_file(entry.path().join("stat")) else { continue };
            if let Some(parent) = Pid::from_raw(stat.ppid) {
                processes.push(Process { id, parent });
            }
        }
        Ok(Self(processes))
    }

    fn from_ps() -> io::Result<Self> {
        let output = Command::new("/bin/ps").args(["-A", "-o", "pid=", "-o", "ppid="]).output()?;
        if !output.status.success() {
            return Err(io::Error::other(format!("ps failed with {}", output.status)));
        }
        let parse = |line: &str| {
            let (id, parent) = line.trim().split_once(' ')?;
            Some(Process { id: parse_id(id)?, parent: parse_id(parent.trim())? })
        };
        Ok(Self(String::from_utf8_lossy(&output.stdout).lines().filter_map(parse).collect()))
    }

    /// Whether the process exists.
    pub fn contains(&self, id: Pid) -> bool {
        self.0.iter().any(|process| process.id == id)
    }

    /// The direct children of a process.
    pub fn children(&self, parent: Pid) -> impl Iterator<Item = Pid> {
        self.0.iter().filter(move |process| process.parent == parent).map(|process| process.id)
    }

    /// `roots` and then their descendants by generation, each once.
    pub fn with_descendants(&self, roots: impl Iterator<Item = Pid>) -> Vec<Pid> {
        let mut seen = HashSet::new();
        let mut found = Vec::from_iter(roots.filter(|id| seen.insert(*id)));
        let mut next = 0;
        while let Some(&parent) = found.get(next) {
            found.extend(self.children(parent).filter(|id| seen.insert(*id)));
            next += 1;
        }
        found
    }
}

/// Makes this process the parent of each descendant whose own parent exits. Returns false if the
/// system cannot do that.
#[cfg(target_os = "linux")]
pub fn adopt_orphans() -> bool {
    rustix::process::set_child_subreaper(Some(getpid())).is_ok()
}

/// Only Linux can adopt orphans.
#[cfg(not(target_os = "linux"))]
pub fn adopt_orphans() -> bool {
    false
}

fn parse_id(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok().filter(|id| *id > 0)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descendants_follow_their_parents() {
        let pid = |id| Pid::from_raw(id).unwrap();
        let processes = [(3, 5), (4, 1), (5, 9), (9, 1)];
        let processes = processes.map(|(id, parent)| Process { id: pid(id), parent: pid(parent) });
        let found = ProcessTable(processes.into()).with_descendants([pid(9), pid(9)].into_iter());
        assert_eq!(found, [9, 5, 3].map(pid));
    }
}
