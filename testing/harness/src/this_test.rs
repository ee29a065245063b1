//! Separates the calling test from the other tests of its program.

use rustix::time::{ClockId, clock_gettime};
use std::process::{Command, Stdio};
use std::time::Duration;

/// Set in a process that runs a single test.
const ALONE: &str = "OXETCD_TEST_ALONE";

/// A command that runs only the calling test, even if it is ignored. Call it on the test's own
/// thread, which has the test's name.
#[must_use]
pub fn this_test() -> Command {
    let thread = std::thread::current();
    let mut command = Command::new(std::env::current_exe().expect("the test is a program"));
    command.args(["--exact", "--include-ignored", "--nocapture", "--color=never"]);
    command.arg(thread.name().expect("a test's thread has a name")).env(ALONE, "1");
    command
}

/// Runs the calling test in a child process and returns true; in that child, returns false. A test
/// that changes or measures process-wide state starts with `if ran_in_child() { return; }`.
///
/// # Panics
/// Unless the child ran exactly one test, which passed.
#[must_use]
pub fn ran_in_child() -> bool {
    if std::env::var_os(ALONE).is_some() {
        return false;
    }
    let output = this_test().stderr(Stdio::inherit()).output().expect("start the child process");
    let stdout = String::from_utf8_lossy(&output.stdout);
    // `cargo xtask test` would count the child's summary as another test.
    let (printed, summary) = stdout.rsplit_once("test result: ").unwrap_or((&stdout, ""));
    print!("{printed}");
    let has_passed = output.status.success() && summary.starts_with("ok. 1 passed;");
    assert!(has_passed, "the child process finished with {}: {summary}", output.status);
    true
}

/// The CPU time that the calling thread has used. Unlike elapsed time, it does not grow with the
/// machine's load.
#[must_use]
pub fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().expect("CPU time is not negative")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_of_the_test_runs_in_the_child() {
        if ran_in_child() {
            return;
        }
        assert!(std::env::args().any(|argument| argument.ends_with("runs_in_the_child")));
    }

    #[test]
    fn a_child_that_passes_no_test_is_a_failure() {
        let thread = std::thread::Builder::new().name("no_such_test".to_owned());
        assert!(thread.spawn(ran_in_child).unwrap().join().is_err());
    }
}
