//! Runs command lines with Go etcd and with the server under test, and compares the outcomes.

pub mod lines;
mod program;
pub mod starts;
pub mod values;

use harness::{Compared, Folder, Pins, reference};
pub use program::go_message;
use program::{Outcome, Program};

use crate::{assert_matches_go, in_parallel, server_under_test, testdata};

/// The number of concurrent processes.
pub const WIDTH: usize = 4;

/// Arguments and environment variables.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Line {
    /// Passed after the default flags.
    pub arguments: Vec<String>,
    /// The whole environment, as names and values.
    pub variables: Vec<(String, String)>,
    /// If a single flag is under test, its name without dashes and its type.
    pub flag: Option<(String, String)>,
    /// Omits the default flags that all other lines get.
    pub bare: bool,
}

impl Line {
    /// The form used in messages and in the lists of differences: variables first.
    pub fn show(&self) -> String {
        let variables = self.variables.iter().map(|(name, value)| format!("{name}={value}"));
        let parts: Vec<String> = variables.chain(self.arguments.iter().cloned()).collect();
        parts.join(" ").escape_debug().to_string()
    }
}

/// The command lines whose outcomes are known to differ.
pub fn pins() -> Pins {
    Pins::new(["flags-changed-since-3.5.txt", "flag-differences.txt"].map(testdata))
}

/// Runs every line on both servers, and fails on differences that are not pinned under `label`.
pub fn compare(label: &str, lines: &[Line]) {
    let folder = Folder::new(&format!("bad-flags-{label}")).unwrap();
    let go = Program::new(reference().unwrap().program("etcd"), folder.path());
    let tested = Program::new(server_under_test(), folder.path());
    let results = in_parallel(lines, WIDTH, |line| Compared {
        case: line.show(),
        expected: expected(&go, line).response(),
        found: tested.run(line).response(),
    });
    assert_matches_go(&pins(), label, &results);
}

/// Go etcd's outcome. If Go etcd lacks the flag, the outcome for a substitute flag, with the name
/// replaced.
fn expected(go: &Program, line: &Line) -> Outcome {
    let outcome = go.run(line);
    let Some((flag, kind)) = line.flag.as_ref().filter(|_| outcome.is_unknown_flag()) else {
        return outcome;
    };
    let old = format!("experimental-{flag}");
    let substitutes = [old.as_str(), values::of_type(kind)];
    let outcomes = substitutes.into_iter().map(|other| {
        let outcome = go.run(&line.of_flag(flag, other));
        outcome.of_flag(other, flag)
    });
    outcomes.into_iter().find(|outcome| !outcome.is_unknown_flag()).unwrap_or(outcome)
}
