//! The result of a test command, parsed from libtest's output.

use crate::process::lines_within;
use anyhow::Result;
use std::ops::AddAssign;
use std::process::Command;
use std::time::{Duration, Instant};

/// The prefix of summary lines that tests write past libtest's capture. They are always printed.
const REMARK: &str = "ran: ";

/// A command that hangs is killed after this time, so that its name is reported.
pub const TIME_MAX: Duration = Duration::from_mins(20);

/// Numbers of tests.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Counts {
    pub passed: u64,
    pub failed: u64,
    /// Tests that libtest reports as ignored.
    pub skipped: u64,
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
    }
}

/// The result of one command.
#[derive(Default, Debug)]
pub struct Outcome {
    pub counts: Counts,
    /// The summary lines that are printed even if the command succeeds.
    pub remarks: Vec<String>,
    /// The output of each test program that failed.
    pub failures: Vec<String>,
    pub took: Duration,
    /// The CPU time of the command and its descendants; zero outside Linux.
    pub cpu: Duration,
}

impl Outcome {
    /// Runs a command to completion, by default in the workspace's root. A command that reports no
    /// tests counts as one test.
    ///
    /// # Errors
    /// If the command cannot be started.
    pub fn of(command: Command) -> Result<Self> {
        Self::within(command, TIME_MAX, || false)
    }

    /// Like [`of`](Self::of), with another time limit, which starts once `is_waiting` is false.
    pub fn within(
        command: Command,
        limit: Duration,
        is_waiting: impl Fn() -> bool,
    ) -> Result<Self> {
        let start = Instant::now();
        let mut outcome = Self::default();
        let mut has_tests = false;
        // The output since the last test summary.
        let mut pending: Vec<String> = Vec::new();
        let (status, cpu) = lines_within(command, limit, is_waiting, |line| {
            if line.starts_with(REMARK) {
                outcome.remarks.push(line.to_owned());
            }
            pending.push(line.to_owned());
            if let Some(result) = test_result(line) {
                has_tests = true;
                outcome.counts += result;
                if result.failed > 0 || line.contains("FAILED") {
                    outcome.failures.push(failure(&pending));
                }
                pending.clear();
            }
        })?;
        let is_success = status.is_some_and(|status| status.success());
        outcome.counts.passed += u64::from(!has_tests && is_success);
        if !is_success && (outcome.counts.failed == 0 || status.is_none()) {
            // The build failed, or the program crashed or was killed.
            outcome.failures.push(failure(&pending));
            outcome.failures.push(match status {
                Some(status) => format!("exited with {status}"),
                None => format!("killed: not done after {limit:?}"),
            });
            outcome.counts.failed += 1;
        }
        (outcome.took, outcome.cpu) = (start.elapsed(), cpu);
        Ok(outcome)
    }

    /// The outcome of a command that could not be started.
    pub fn not_started(error: &anyhow::Error) -> Self {
        let counts = Counts { failed: 1, ..Counts::default() };
        Self { counts, failures: vec![format!("{error:#}")], ..Self::default() }
    }

    /// Prints the remarks and the output of failed programs.
    pub fn print(&self) {
        for remark in &self.remarks {
            println!("  {remark}");
        }
        for failure in &self.failures {
            println!("{failure}");
        }
    }
}

/// A failed program's output, without passed tests and build progress.
fn failure(output: &[String]) -> String {
    let shown = output.iter().filter(|line| {
        let passed = line.starts_with("test ") && line.ends_with("ok");
        let building = ["Compiling ", "Finished ", "Downloading ", "Downloaded "];
        !passed && !building.iter().any(|word| line.trim_start().starts_with(word))
    });
    shown.map(String::as_str).collect::<Vec<_>>().join("\n")
}

/// The counts in a line such as `test result: ok. 12 passed; 0 failed; 0 ignored; ...`.
fn test_result(line: &str) -> Option<Counts> {
    let (_, counts) = line.strip_prefix("test result: ")?.split_once(". ")?;
    let number = |word: &str| {
        let part = counts.split("; ").find_map(|part| part.strip_suffix(word))?;
        part.trim().parse().ok()
    };
    Some(Counts {
        passed: number(" passed")?,
        failed: number(" failed")?,
        skipped: number(" ignored")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_read_from_the_test_runner() {
        let line = "test result: FAILED. 12 passed; 3 failed; 1 ignored; 0 measured; 2 filtered \
                    out; finished in 0.11s";
        assert_eq!(test_result(line), Some(Counts { passed: 12, failed: 3, skipped: 1 }));
        assert_eq!(test_result("test a ... ok"), None);
    }

    fn shell(script: &str) -> Outcome {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Outcome::of(command).unwrap()
    }

    #[test]
    fn command_without_tests_counts_as_one_test() {
        let counts = |script: &str| {
            let Counts { passed, failed, .. } = shell(script).counts;
            (passed, failed)
        };
        assert_eq!(counts("true"), (1, 0));
        assert_eq!(counts("echo broken >&2; exit 3"), (0, 1));
        assert_eq!(counts("echo 'test result: ok. 4 passed; 0 failed; 0 ignored'"), (4, 0));
        assert_eq!(counts("echo 'test result: ok. 0 passed; 0 failed; 0 ignored'"), (0, 0));
        assert_eq!(
            counts("echo 'test result: FAILED. 4 passed; 2 failed; 0 ignored'; exit 1"),
            (4, 2)
        );
        // Some tests passed, then a program could not be built.
        assert_eq!(counts("echo 'test result: ok. 4 passed; 0 failed; 0 ignored'; exit 1"), (4, 1));
    }

    #[test]
    fn hanging_program_is_killed_and_its_output_reported() {
        // A slow shell is killed before it prints.
        let outcome = harness::poll::until("the shell prints in time", || {
            let mut command = Command::new("sh");
            command.args(["-c", "echo 'test a has been running'; sleep 600"]);
            let outcome = Outcome::within(command, Duration::from_secs(1), || false).unwrap();
            (!outcome.failures[0].is_empty()).then_some(outcome)
        });
        assert_eq!(outcome.counts, Counts { failed: 1, ..Counts::default() });
        assert_eq!(outcome.failures, ["test a has been running", "killed: not done after 1s"]);
    }

    #[test]
    fn remarks_and_failures_are_kept_but_not_passed_tests() {
        let script = "echo 'ran: 3 seeds'; echo 'test a ... ok'; echo 'a panicked' >&2; \
                      echo 'test result: FAILED. 1 passed; 1 failed; 0 ignored'; exit 1";
        let outcome = shell(script);
        assert_eq!(outcome.remarks, ["ran: 3 seeds"]);
        let [failure] = &outcome.failures[..] else { panic!("{outcome:?}") };
        assert!(failure.contains("a panicked") && !failure.contains("test a"), "{failure}");
        assert!(shell("echo lost; kill -9 $$").failures.concat().contains("lost"));
    }
}
