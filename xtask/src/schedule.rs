//! Runs test jobs in parallel. Many tests wait for elections, leases and deadlines, so more of them
//! run than there are cores, and jobs that only compute get the CPU time that is left.

use crate::outcome::{Outcome, TIME_MAX};
use crate::process::when_idle;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Mutex, PoisonError};

/// The shared jobs that run at once for each core.
const SHARED_PER_CORE: usize = 3;

/// When a job runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Queue {
    /// Beside others.
    Shared,
    /// After the shared jobs, one at a time.
    Exclusive,
    /// Throughout, in idle time.
    Computing,
    /// Throughout, in idle time, and one at a time, because cargo locks its directory.
    Cargo,
}

/// A command that runs tests or a linter.
pub struct Job {
    /// Printed if the job fails or is slow, and selects the job on the command line.
    pub name: String,
    queue: Queue,
    command: Command,
}

impl Job {
    pub fn new(name: &str, queue: Queue, command: Command) -> Self {
        Self { name: name.to_owned(), queue, command }
    }

    /// `is_busy` is true until the shared and exclusive jobs have finished.
    fn run(self, is_busy: &AtomicBool) -> (String, Outcome) {
        let outcome = match self.queue {
            Queue::Shared | Queue::Exclusive => Outcome::of(self.command),
            // Those jobs may leave no idle time for an hour.
            Queue::Computing | Queue::Cargo => {
                let is_waiting = || is_busy.load(Ordering::Relaxed);
                Outcome::within(when_idle(&self.command), 2 * TIME_MAX, is_waiting)
            }
        };
        (self.name, outcome.unwrap_or_else(|error| Outcome::not_started(&error)))
    }
}

/// Starts the jobs of each queue in their order, and reports each when it finishes.
pub fn run(mut jobs: Vec<Job>, mut report: impl FnMut(String, Outcome)) {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let mut take = |queue| jobs.extract_if(.., |job| job.queue == queue).collect::<Vec<_>>();
    let shared = take(Queue::Shared);
    let exclusive = take(Queue::Exclusive);
    let idle_queues = [(take(Queue::Computing), cores), (take(Queue::Cargo), 1)];

    let is_busy = &AtomicBool::new(true);
    let (sender, receiver) = mpsc::sync_channel(cores);
    std::thread::scope(|scope| {
        for (jobs, lanes) in idle_queues {
            let sender = sender.clone();
            scope.spawn(move || run_in_lanes(jobs, lanes, is_busy, &sender));
        }
        scope.spawn(move || {
            run_in_lanes(shared, SHARED_PER_CORE * cores, is_busy, &sender);
            run_in_lanes(exclusive, 1, is_busy, &sender);
            is_busy.store(false, Ordering::Relaxed);
        });
        for (name, outcome) in receiver {
            report(name, outcome);
        }
    });
}

fn run_in_lanes(
    jobs: Vec<Job>,
    lanes: usize,
    is_busy: &AtomicBool,
    sender: &SyncSender<(String, Outcome)>,
) {
    let jobs = Mutex::new(jobs.into_iter());
    let next = || jobs.lock().unwrap_or_else(PoisonError::into_inner).next();
    std::thread::scope(|scope| {
        for _ in 0..lanes {
            scope.spawn(|| {
                while let Some(job) = next() {
                    // The receiver outlives all lanes.
                    let _ = sender.send(job.run(is_busy));
                }
            });
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_jobs_run_in_parallel_and_exclusive_jobs_last() {
        let folder = harness::Folder::new("lanes").unwrap();
        let shell = |name: &str, script: &str| {
            let mut command = Command::new("sh");
            command.args(["-c", script]).current_dir(folder.path());
            Job::new(name, Queue::Shared, command)
        };
        // Each of the two finishes only once the other has started.
        let jobs = vec![
            Job { queue: Queue::Exclusive, ..shell("last", "test -e one -a -e two") },
            shell("one", "touch one; until [ -e two ]; do sleep 0.01; done"),
            Job::new("missing", Queue::Shared, Command::new("/no/program")),
            shell("two", "touch two; until [ -e one ]; do sleep 0.01; done"),
        ];
        let mut seen = Vec::new();
        run(jobs, |name, outcome| seen.push(format!("{name} {}", outcome.counts.failed)));
        seen[..3].sort();
        assert_eq!(seen, ["missing 1", "one 0", "two 0", "last 0"]);
    }
}
