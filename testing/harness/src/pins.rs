//! Lists of the cases in which oxetcd differs from Go etcd 3.5, with oxetcd's response to each.
//!
//! An entry is a line `case<tab>reason`, followed by the pinned response:
//!
//! ```text
//! role get root<tab>the root role shows its permission
//!     access| Role root
//!     access| exit code 0
//!     access#2| Error: etcdserver: permission denied
//!     access#2| exit code 1
//! ```
//!
//! The label before `|` is the comparison that ran the case, and `#2` marks the second time that it
//! did. `¶` follows trailing whitespace. Lines that start with `#` are comments.
//!
//! To add an entry, write its first line and run the test with `OXETCD_UPDATE_PINS=1`, which
//! rewrites the responses of the cases that ran. It never adds or removes an entry.

use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::path::{Path, PathBuf};

const UPDATE: &str = "OXETCD_UPDATE_PINS";
const INDENT: &str = "    ";

/// The maximum number of problems in an error message.
const SHOWN_MAX: usize = 60;

/// The masked responses of both implementations to one case.
#[derive(Clone, Debug)]
pub struct Compared {
    /// The name of the case in the lists.
    pub case: String,
    /// Go etcd's response.
    pub expected: String,
    /// oxetcd's response.
    pub found: String,
}

/// One or more list files, which several tests and processes may use at once.
#[derive(Clone, Debug)]
pub struct Pins {
    files: Vec<PathBuf>,
    update: bool,
}

impl Pins {
    /// The lists in these files.
    pub fn new(files: impl IntoIterator<Item = PathBuf>) -> Self {
        let update = std::env::var_os(UPDATE).is_some_and(|value| value == "1");
        Self { files: files.into_iter().collect(), update }
    }

    /// The names of all listed cases.
    ///
    /// # Errors
    /// If a list is unreadable or malformed.
    pub fn cases(&self) -> Result<Vec<String>> {
        let mut cases = Vec::new();
        for path in &self.files {
            let (list, _lock) = List::open(path, false)?;
            cases.extend(list.entries.into_iter().map(|entry| entry.case));
        }
        Ok(cases)
    }

    /// Checks the results of the comparison called `label`. With `OXETCD_UPDATE_PINS=1`, rewrites
    /// its pins first.
    ///
    /// # Errors
    /// If an unlisted case differs from Go etcd, a listed case does not, or a response is not the
    /// pinned one.
    pub fn check(&self, label: &str, results: &[Compared]) -> Result<()> {
        let mut problems = self.unlisted_differences(results)?;
        for path in &self.files {
            let (mut list, mut file) = List::open(path, self.update)?;
            for entry in &mut list.entries {
                let problem = entry.check(label, results, self.update);
                let place = || format!("{}: {}", path.display(), entry.case);
                problems.extend(problem.map(|problem| format!("{}\n{problem}", place())));
            }
            if self.update {
                list.write(&mut file).with_context(|| format!("write {}", path.display()))?;
            }
        }
        report(label, results, &problems)
    }

    /// Checks only the cases that are not listed, for runs in which Go etcd replaces oxetcd.
    ///
    /// # Errors
    /// If an unlisted case differs.
    pub fn check_unlisted(&self, label: &str, results: &[Compared]) -> Result<()> {
        report(label, results, &self.unlisted_differences(results)?)
    }

    fn unlisted_differences(&self, results: &[Compared]) -> Result<Vec<String>> {
        let listed = self.cases()?;
        let unlisted = results.iter().filter(|result| !listed.contains(&result.case));
        let different = unlisted.filter(|result| result.expected != result.found);
        let problem = |Compared { case, expected, found }: &Compared| {
            let (expected, found) = (render("Go etcd", expected), render("tested", found));
            format!("{case}\n  differs from Go etcd and is not listed:\n{expected}{found}")
        };
        Ok(different.map(problem).collect())
    }
}

fn report(label: &str, results: &[Compared], problems: &[String]) -> Result<()> {
    let different = results.iter().filter(|result| result.expected != result.found).count();
    println!("{label}: {} cases compared, {different} differ from Go etcd", results.len());
    let shown = problems[..problems.len().min(SHOWN_MAX)].join("\n");
    ensure!(problems.is_empty(), "{label}: {} problems\n{shown}", problems.len());
    Ok(())
}

/// A response as it is written in a list.
fn render(label: &str, response: &str) -> String {
    let mut text = String::new();
    for line in response.split('\n') {
        text += &format!("{INDENT}{label}|{}", if line.is_empty() { "" } else { " " });
        for character in line.chars() {
            if character.is_control() && character != '\t' {
                text.extend(character.escape_default());
            } else {
                text.push(character);
            }
        }
        text += if line.ends_with([' ', '\t', '¶']) { "¶\n" } else { "\n" };
    }
    text
}

#[derive(Default)]
struct List {
    entries: Vec<Entry>,
    /// Comments and blank lines after the last entry.
    trailer: String,
}

struct Entry {
    case: String,
    /// The line with the reason, and the comments and blank lines before it.
    head: String,
    /// The rendered responses, by comparison.
    pins: BTreeMap<String, String>,
}

impl List {
    /// Reads a list. The returned file holds a lock, which is exclusive if it is `writable`.
    fn open(path: &Path, writable: bool) -> Result<(Self, File)> {
        let open = || -> Result<_> {
            let mut file = File::options().read(true).write(writable).open(path)?;
            if writable { file.lock() } else { file.lock_shared() }?;
            Ok((Self::parse(&std::io::read_to_string(&mut file)?)?, file))
        };
        open().with_context(|| format!("read {}", path.display()))
    }

    fn parse(text: &str) -> Result<Self> {
        let mut list = Self::default();
        for (number, line) in (1..).zip(text.lines()) {
            if let Some(pin) = line.strip_prefix(INDENT) {
                let label = pin.split_once(['#', '|']).map(|(label, _)| label);
                let (entry, label) = (list.entries.last_mut().zip(label))
                    .with_context(|| format!("line {number} is not the pin of an entry"))?;
                *entry.pins.entry(label.to_owned()).or_default() += &format!("{line}\n");
                continue;
            }
            list.trailer += &format!("{line}\n");
            if !line.is_empty() && !line.starts_with('#') {
                let (case, _reason) = (line.split_once('\t'))
                    .with_context(|| format!("line {number} is not `case<tab>reason`"))?;
                let head = std::mem::take(&mut list.trailer);
                list.entries.push(Entry { case: case.to_owned(), head, pins: BTreeMap::new() });
            }
        }
        Ok(list)
    }

    fn write(&self, file: &mut File) -> std::io::Result<()> {
        let mut text = String::new();
        for entry in &self.entries {
            text += &entry.head;
            text.extend(entry.pins.values().map(String::as_str));
        }
        text += &self.trailer;
        file.rewind()?;
        file.write_all(text.as_bytes())?;
        file.set_len(text.len() as u64)
    }
}

impl Entry {
    /// Returns the problem with this entry, if there is one.
    fn check(&mut self, label: &str, results: &[Compared], update: bool) -> Option<String> {
        let runs: Vec<_> = results.iter().filter(|result| result.case == self.case).collect();
        if runs.is_empty() {
            // Another comparison runs this case, unless the entry is obsolete.
            return (self.pins.is_empty() && !update).then(|| {
                format!("  has no pin: record it with {UPDATE}=1, or remove it if no test runs it")
            });
        }
        let different = (1..).zip(runs).filter(|(_, run)| run.expected != run.found);
        let found: String = different
            .map(|(number, run)| match number {
                1 => render(label, &run.found),
                _ => render(&format!("{label}#{number}"), &run.found),
            })
            .collect();
        if found.is_empty() {
            return Some("  is listed, but equals Go etcd's response: remove it".to_owned());
        }
        let pinned = self.pins.entry(label.to_owned()).or_default();
        if update {
            pinned.clone_from(&found);
        }
        (*pinned != found).then(|| {
            format!(
                "  pinned:\n{pinned}  found:\n{found}  If this response is intended, record it by \
                 running the test with {UPDATE}=1."
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Folder;

    const LIST: &str = "# comment\na\treason\n    one| new\n\nb\treason\n    two| other\n# last\n";

    fn pins(folder: &Folder, text: &str, update: bool) -> Pins {
        let path = folder.path().join("list.txt");
        std::fs::write(&path, text).unwrap();
        Pins { files: vec![path], update }
    }

    /// Go etcd's response is always `old`.
    fn results(found: &[(&str, &str)]) -> Vec<Compared> {
        let result = |&(case, found): &(&str, &str)| Compared {
            case: case.to_owned(),
            expected: "old".to_owned(),
            found: found.to_owned(),
        };
        found.iter().map(result).collect()
    }

    #[test]
    fn only_the_pinned_response_passes() {
        let folder = Folder::new("pins").unwrap();
        let pins = pins(&folder, LIST, false);
        pins.check("one", &results(&[("a", "new"), ("a", "old"), ("c", "old")])).unwrap();
        for (label, found, problem) in [
            ("one", &[("a", "newer")][..], UPDATE),
            ("one", &[("a", "old"), ("a", "new")], UPDATE),
            ("two", &[("a", "new")], UPDATE),
            ("one", &[("a", "old")], "equals Go etcd"),
            ("one", &[("c", "new")], "not listed"),
        ] {
            let error = pins.check(label, &results(found)).unwrap_err().to_string();
            assert!(error.contains(problem), "{found:?}: {error}");
        }
        assert_eq!(std::fs::read_to_string(&pins.files[0]).unwrap(), LIST);
    }

    #[test]
    fn an_entry_without_a_pin_fails() {
        let folder = Folder::new("pins").unwrap();
        let pins = pins(&folder, "a\treason\n", false);
        assert!(pins.check("one", &results(&[("a", "new")])).is_err());
        assert!(pins.check("one", &[]).is_err());
    }

    #[test]
    fn an_update_rewrites_only_the_pins_of_cases_that_ran() {
        let folder = Folder::new("pins").unwrap();
        let pins = pins(&folder, LIST, true);
        let found = results(&[("a", "old"), ("a", "x \n\ny\r")]);
        pins.check("one", &found).unwrap();
        let pin = "    one#2| x ¶\n    one#2|\n    one#2| y\\r\n";
        let text = std::fs::read_to_string(&pins.files[0]).unwrap();
        assert_eq!(text, LIST.replace("    one| new\n", pin));
        assert!(pins.check("one", &results(&[("c", "new")])).is_err());
        Pins { update: false, ..pins }.check("one", &found).unwrap();
    }
}
