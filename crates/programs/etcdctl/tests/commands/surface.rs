//! Every command and flag of Go's `etcdctl` in `testdata/commands.tsv` exists with its type and
//! default, except for the v2 mode and `migrate`.

use std::collections::BTreeMap;

use crate::fixture::{command, etcdctl, run};

const ROWS: &str = include_str!("../../testdata/commands.tsv");

/// The help of a command, which must exist.
fn help(name: &str) -> String {
    if name == "(global)" {
        return run(command(&etcdctl(), "options")).out();
    }
    let help = run(command(&etcdctl(), &format!("{name} --help"))).out();
    assert!(help.contains(&format!("Usage:\n  etcdctl {name} ")), "{name} is missing");
    help
}

/// The start and the default of a flag's line in the help.
fn expected(flag: &str, kind: &str, default: &str) -> (String, Option<String>) {
    let names = flag.split(',').rev().collect::<Vec<_>>().join(", ");
    let kind = match kind {
        "bool" => "",
        "stringslice" => "strings",
        other => other.trim_end_matches("64"),
    };
    let default = match (kind, default) {
        (_, "") | ("", "false") | ("int" | "uint", "0") => None,
        ("string", text) => Some(format!("\"{text}\"")),
        (_, value) => Some(value.to_owned()),
    };
    (format!("{names} {kind} "), default)
}

#[test]
fn every_command_and_flag_exists_with_its_default() {
    let mut helps = BTreeMap::new();
    let mut checked = 0;
    for row in ROWS.lines().filter(|row| !row.starts_with('#')) {
        let fields: Vec<&str> = row.split('\t').collect();
        let [name, flag, kind, default, _, mode] = fields[..] else { panic!("{row}") };
        if mode == "v2" || name == "migrate" {
            continue;
        }
        checked += 1;
        let help = helps.entry(name).or_insert_with(|| help(name));
        if flag.is_empty() {
            continue;
        }
        let (start, default) = expected(flag, kind, default);
        let line = help.lines().find(|line| line.trim_start().starts_with(&start));
        let line = line.unwrap_or_else(|| panic!("{name} lacks {start}"));
        let shown = line.rsplit_once(" (default ").and_then(|(_, rest)| rest.strip_suffix(')'));
        assert_eq!(shown, default.as_deref(), "{name} {flag}");
        assert!(!line.contains("yet"), "{line}");
    }
    assert!(checked > 150, "{checked}");
}

#[test]
fn help_lists_each_command_once_under_its_task() {
    let help = run(command(&etcdctl(), "--help")).out();
    let mut headings = BTreeMap::new();
    for list in help.split("\n\n").filter(|it| !it.starts_with("Usage:")) {
        let Some((heading, rows)) = list.split_once(":\n") else { continue };
        for name in rows.lines().filter_map(|row| row.split_whitespace().next()) {
            assert_eq!(headings.insert(name, heading), None, "{name}");
        }
    }

    assert_eq!([headings["put"], headings["snapshot"]], ["Keys", "Backup"]);
    headings.retain(|_, heading| *heading == "Other Commands");
    assert_eq!(Vec::from_iter(headings.into_keys()), ["completion", "help", "options", "version"]);
}
