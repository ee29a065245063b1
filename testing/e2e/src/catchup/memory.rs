//! Samples the anonymous memory (`RssAnon`) of a process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// The sampling interval.
const PERIOD: Duration = Duration::from_millis(10);

/// Samples a process until [`MemorySampler::finish`].
pub struct MemorySampler {
    stopped: Arc<AtomicBool>,
    thread: JoinHandle<Vec<u64>>,
}

/// A summary of the samples, in MiB.
#[derive(Clone, Copy, Debug)]
pub struct MemoryUsage {
    /// The typical usage, which a short peak does not affect.
    pub median: f64,
    /// The largest sample.
    pub peak: f64,
}

impl MemorySampler {
    /// Starts sampling the anonymous resident memory of a process.
    pub fn new(pid: u32) -> Self {
        let stopped = Arc::new(AtomicBool::new(false));
        let stop_flag = Arc::clone(&stopped);
        let thread = std::thread::spawn(move || {
            let mut samples = Vec::new();
            loop {
                samples.push(anonymous_kib(pid));
                if stop_flag.load(Ordering::Relaxed) {
                    return samples;
                }
                std::thread::sleep(PERIOD);
            }
        });
        Self { stopped, thread }
    }

    /// Stops sampling.
    pub fn finish(self) -> MemoryUsage {
        self.stopped.store(true, Ordering::Relaxed);
        let mut samples = self.thread.join().unwrap();
        samples.sort_unstable();
        let mib = |kib: u64| kib as f64 / 1024.0;
        MemoryUsage { median: mib(samples[samples.len() / 2]), peak: mib(*samples.last().unwrap()) }
    }
}

fn anonymous_kib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let text = line.expect("Linux reports RssAnon").trim().trim_end_matches(" kB");
    text.parse().unwrap()
}
