//! Runs test jobs in parallel. There are more lanes than cores, because many tests wait for
//! elections, leases and deadlines.

use crate::outcome::Outcome;
use std::collections::VecDeque;
use std::process::Command;
use std::sync::{Mutex, PoisonError, mpsc};

/// The number of jobs that run at once.
const LANES: usize = 3;

/// A command that runs tests.
pub struct Job {
    /// Printed if the job fails or is slow.
    pub name: String,
    pub command: Command,
    /// The job runs after all others, with the machine to itself.
    pub is_exclusive: bool,
}

impl Job {
    /// Creates a job that may run beside others.
    pub fn new(name: &str, command: Command) -> Self {
        Self { name: name.to_owned(), command, is_exclusive: false }
    }
}

/// Starts the jobs in their order, the exclusive ones last, and reports each when it finishes.
pub fn run(jobs: Vec<Job>, mut report: impl FnMut(String, Outcome)) {
    let (exclusive, shared) = jobs.into_iter().partition(|job| job.is_exclusive);
    run_in_lanes(LANES, shared, &mut report);
    run_in_lanes(1, exclusive, &mut report);
}

fn run_in_lanes(lanes: usize, jobs: VecDeque<Job>, mut report: impl FnMut(String, Outcome)) {
    let (sender, receiver) = mpsc::sync_channel(lanes);
    let jobs = Mutex::new(jobs);
    std::thread::scope(|scope| {
        for _ in 0..lanes {
            let (jobs, sender) = (&jobs, sender.clone());
            scope.spawn(move || {
                let next = || jobs.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
                while let Some(job) = next() {
                    let outcome = Outcome::of(job.command);
                    let outcome = outcome.unwrap_or_else(|error| Outcome::not_started(&error));
                    // The receiver outlives all lanes.
                    let _ = sender.send((job.name, outcome));
                }
            });
        }
        drop(sender);
        for (name, outcome) in receiver {
            report(name, outcome);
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
            Job::new(name, command)
        };
        // Each of the two finishes only once the other has started.
        let jobs = vec![
            Job { is_exclusive: true, ..shell("last", "test -e one -a -e two") },
            shell("one", "touch one; until [ -e two ]; do sleep 0.01; done"),
            Job::new("missing", Command::new("/no/program")),
            shell("two", "touch two; until [ -e one ]; do sleep 0.01; done"),
        ];
        let mut seen = Vec::new();
        run(jobs, |name, outcome| seen.push(format!("{name} {}", outcome.counts.failed)));
        seen[..3].sort();
        assert_eq!(seen, ["missing 1", "one 0", "two 0", "last 0"]);
    }
}
