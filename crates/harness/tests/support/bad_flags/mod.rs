//! Runs command lines with Go etcd and with the server under test, and compares the outcomes.

pub mod lines;
mod program;
pub mod starts;
pub mod values;

use std::collections::BTreeSet;

use harness::{Folder, reference};
pub use program::Outcome;
use program::Program;

use crate::support::{in_parallel, reference_is_under_test, server_under_test};

/// The number of concurrent processes.
pub const WIDTH: usize = 4;

const CHANGED: &str = include_str!("../../../testdata/flags-changed-since-3.5.txt");
const OWN: &str = include_str!("../../../testdata/flag-differences.txt");

/// Arguments and environment variables.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Line {
    pub arguments: Vec<String>,
    pub variables: Vec<(String, String)>,
    /// If a single flag is under test, its name without dashes and its type.
    pub flag: Option<(String, String)>,
    /// Omits the default flags that all other lines get.
    pub bare: bool,
}

impl Line {
    /// The form used in messages and allow lists: variables first.
    pub fn show(&self) -> String {
        let variables = self.variables.iter().map(|(name, value)| format!("{name}={value}"));
        let parts: Vec<String> = variables.chain(self.arguments.iter().cloned()).collect();
        parts.join(" ").escape_debug().to_string()
    }
}

/// The allow lists of command lines whose outcomes are known to differ.
#[derive(Debug)]
pub struct Lists {
    changed: BTreeSet<&'static str>,
    own: BTreeSet<&'static str>,
}

impl Lists {
    pub fn read() -> Self {
        let read = |text: &'static str| {
            let lines = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
            lines.map(|line| line.split_once('\t').expect("`line<tab>reason`").0).collect()
        };
        Self { changed: read(CHANGED), own: read(OWN) }
    }

    fn has(&self, line: &str) -> bool {
        self.changed.contains(line) || self.own.contains(line)
    }
}

/// Runs every line on both servers, and fails on differences that are not in an allow list.
pub fn compare(name: &str, lines: Vec<Line>, lists: Lists) {
    let folder = Folder::new(&format!("bad-flags-{name}")).unwrap();
    let go = Program::new(reference().unwrap().program("etcd"), folder.path());
    let tested = Program::new(server_under_test(), folder.path());
    let pairs = in_parallel(&lines, WIDTH, |line| (expected(&go, line), tested.run(line)));
    assert_expected(name, lines.iter().map(Line::show).zip(pairs).collect(), &lists);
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

/// Fails if an unlisted line differs or a listed line does not.
fn assert_expected(name: &str, results: Vec<(String, (Outcome, Outcome))>, lists: &Lists) {
    let count = results.len();
    let (mut different, mut stale, mut listed) = (Vec::new(), Vec::new(), 0);
    for (line, (expected, found)) in results {
        let differs = expected != found;
        match (lists.has(&line), differs) {
            (true, true) => listed += 1,
            (true, false) if !reference_is_under_test() => stale.push(line),
            (false, true) => {
                let text = format!("{line}\n    expected {expected:?}\n    found    {found:?}");
                different.push(text);
            }
            _ => {}
        }
    }
    println!("{name}: {count} command lines compared, {listed} differ as listed");
    assert!(different.is_empty(), "{} differ:\n{}", different.len(), different.join("\n"));
    assert!(stale.is_empty(), "listed, but equal:\n{}", stale.join("\n"));
}
