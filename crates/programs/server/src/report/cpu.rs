//! The job that reads the kernel's counters of CPU waits, throttling and paging, and logs pauses.
//!
//! Invariant: a counter that is missing or empty yields no figure.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::time::Duration;

use activity::{Counter, CpuSample};
use go_format::GoDuration;
use node::{Job, JobSpec, Node, OnPanic};
use procfs_core::FromRead as _;
use procfs_core::process::Stat;
use tokio::runtime::Handle;

use crate::cgroup::{self, ReadFile};

const INTERVAL: Duration = Duration::from_secs(1);
/// The samples would otherwise be a notable part of an idle member's work.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// Reads a file that stays open, since opening costs more than reading.
fn read(file: Option<&File>, parse: fn(&str) -> Option<u64>) -> Option<u64> {
    let mut buffer = [0; 1024];
    let len = file?.read_at(&mut buffer, 0).ok()?;
    parse(str::from_utf8(&buffer[..len]).ok()?)
}

/// The nanoseconds on a run queue, from `schedstat`. A kernel that does not count reports zeros.
fn waited(schedstat: &str) -> Option<u64> {
    schedstat.split(' ').nth(1).filter(|_| schedstat.trim() != "0 0 0")?.parse().ok()
}

fn field(cpu_stat: &str, name: &str) -> Option<u64> {
    cpu_stat.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

/// The throttled nanoseconds, from `cpu.stat` of cgroup 1 or 2.
fn throttled(stat: &str) -> Option<u64> {
    field(stat, "throttled_time").or_else(|| field(stat, "throttled_usec")?.checked_mul(1000))
}

/// The `cpu.stat` of the nearest cgroup that has a limit, or else of the process's own.
fn cpu_stat(read: ReadFile<'_>) -> Option<PathBuf> {
    let paths = cgroup::directories("cpu", read).into_iter().map(|group| group.join("cpu.stat"));
    let periods = paths.filter_map(|path| Some((field(&read(&path)?, "nr_periods")?, path)));
    periods.min_by_key(|(periods, _)| *periods == 0).map(|(_, path)| path)
}

/// Starts the job. `peers` is the runtime of the peer thread.
pub fn start_sampling(node: &Node, peers: Handle) {
    let start = move |node: &Node, job| sample(node.clone(), peers.clone(), job);
    node.spawn_job(JobSpec::periodic("cpu-samples"), OnPanic::Restart, start);
}

async fn sample(node: Node, peers: Handle, job: Job) {
    let member = node.clone();
    let _ = peers.spawn(async move { member.activity().stalls().register(Counter::Peer) }).await;
    let stalls = node.activity().stalls();
    stalls.register(Counter::Client);

    let group = cpu_stat(&cgroup::read_file).and_then(|path| File::open(path).ok());
    let process = File::open("/proc/self/stat").ok();
    let mut threads = stalls.thread_ids.each_ref().map(|_| None);
    loop {
        // The time is taken first, so that the counters include all of a stall that has ended by then.
        let now = node.now();
        let mut sample = CpuSample::default();
        for ((value, file), id) in sample.iter_mut().zip(&mut threads).zip(&stalls.thread_ids) {
            // A thread may register after this job has started.
            let open = || File::open(format!("/proc/self/task/{}/schedstat", id.get()?)).ok();
            *file = file.take().or_else(open);
            *value = read(file.as_ref(), waited);
        }
        let faults = |text: &str| Some(Stat::from_read(text.as_bytes()).ok()?.majflt);
        sample[Counter::Faults as usize] = read(process.as_ref(), faults);
        sample[Counter::Throttled as usize] = read(group.as_ref(), throttled);

        for (took, reason) in stalls.add_sample(now, sample) {
            let reason = (!reason.is_empty()).then_some(reason);
            tracing::warn!(took = %GoDuration::from(took), reason, "this member was paused");
        }
        job.succeeded();

        node.tick(INTERVAL).await;
        while !node.activity().was_busy_since(now) && node.now().since(now) < IDLE_INTERVAL {
            node.tick(INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Recorded from Linux, under a limit.
    const CPU_STAT_1: &str =
        "nr_periods 31\nnr_throttled 30\nthrottled_time 2681519604\nnr_bursts 0\nburst_time 0\n";
    /// The layout of cgroup 2 with the CPU controller.
    const CPU_STAT_2: &str = "usage_usec 312043\nuser_usec 300011\nsystem_usec 12032\nnr_periods 31\nnr_throttled 30\nthrottled_usec 2681519\nnr_bursts 0\nburst_usec 0\n";

    #[test]
    fn files_of_both_cgroup_versions_and_of_a_thread_parse() {
        assert_eq!(throttled(CPU_STAT_1), Some(2_681_519_604));
        assert_eq!(throttled(CPU_STAT_2), Some(2_681_519_000));
        assert_eq!(throttled("usage_usec 312043\n"), None);
        assert_eq!(["2265260 69670 2\n", "0 0 0\n", ""].map(waited), [Some(69670), None, None]);
    }

    #[test]
    fn open_file_is_read_again_and_an_empty_one_yields_nothing() {
        let folder = harness::Folder::new("cpu-counter").unwrap();
        let path = folder.path().join("schedstat");
        let file = File::create_new(&path).unwrap();
        let values = ["1 100 1", "", "1 130 1"].map(|text| {
            std::fs::write(&path, text).unwrap();
            read(Some(&file), waited)
        });
        assert_eq!(values, [Some(100), None, Some(130)]);
    }

    #[test]
    fn nearest_cgroup_with_a_limit_is_read_or_else_the_own() {
        let unlimited = "nr_periods 0\nnr_throttled 0\nthrottled_usec 0\n";
        let files = [
            ("/proc/self/cgroup", "0::/pods/pod/etcd\n"),
            ("/proc/self/mountinfo", "30 24 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw\n"),
            ("/cg/pods/pod/etcd/cpu.stat", unlimited),
            ("/cg/pods/cpu.stat", unlimited),
            ("/cg/cpu.stat", "usage_usec 1\n"),
            ("/cg/pods/pod/cpu.stat", CPU_STAT_2),
        ];
        let found = [6, 5, 0].map(|count| {
            let read = |path: &Path| files[..count].iter().find(|it| Path::new(it.0) == path);
            cpu_stat(&|path| read(path).map(|(_, text)| (*text).to_owned()))
        });
        assert_eq!(found, [Some(files[5].0.into()), Some(files[2].0.into()), None]);
    }
}
