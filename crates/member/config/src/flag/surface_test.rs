//! Every flag of Go's `etcd` in `testdata/etcd-flags.tsv` exists with its type, default, variable
//! and configuration file key, and is implemented.

use std::collections::BTreeMap;

use super::{Flag, Kind, Status, all};
use crate::config::Flags;
use crate::gates::FeatureGates;
use crate::help::help_text;

fn rows(text: &'static str) -> Vec<Vec<&'static str>> {
    text.lines().skip(1).map(|line| line.split('\t').collect()).collect()
}

/// The listing's rows (flag, type, default, variable), each with oxetcd's flag.
fn listed() -> Vec<(Vec<&'static str>, &'static Flag)> {
    let rows = rows(include_str!("../../testdata/etcd-flags.tsv"));
    assert_eq!(rows.len(), 168);
    let flags = flags();
    let flag = |name: &str| *flags.get(&name[2..]).unwrap_or_else(|| panic!("{name} is missing"));
    rows.into_iter().map(|row| (row.clone(), flag(row[0]))).collect()
}

fn flags() -> BTreeMap<&'static str, &'static Flag> {
    all().map(|flag| (flag.name, flag)).collect()
}

#[test]
fn every_etcd_flag_is_listed_with_its_type_and_variable() {
    for (row, flag) in listed() {
        let types: &[&str] = match flag.kind {
            Kind::Bool => &["bool"],
            Kind::Int => &["int", "int64"],
            Kind::Uint => &["uint", "uint64"],
            Kind::Uint32 => &["uint32"],
            Kind::Duration => &["duration"],
            // Go's flags take only what Go takes, so that a member can go back to Go etcd.
            Kind::Size | Kind::Period => &[],
            Kind::Text => &["string"],
            Kind::Urls | Kind::Origins => &["url-list"],
            Kind::List | Kind::Set => &["string-list"],
            Kind::Choice(_) | Kind::Choices(_) => &["enum"],
            Kind::Gates => &["map[string]bool"],
            Kind::Ignored => &["ignored"],
        };
        assert!(types.contains(&row[1].split('(').next().unwrap()), "{row:?}");
        assert!(row[3].is_empty() || row[3] == flag.variable(), "{row:?}");
    }
}

#[test]
fn defaults_match_etcd_and_are_shown_in_the_help() {
    let help = help_text();
    for (row, flag) in listed() {
        let default = match flag.name {
            // It applies only to v2 discovery, so the default is that of 3.5.
            "discovery-fallback" => "proxy",
            // Go lets every web page read and write the keys.
            "cors" => "",
            // Its value is ignored.
            "v2-deprecation" => "",
            // Older versions' defaults follow in parentheses.
            _ => row[2].split(" (").next().unwrap(),
        };
        assert_eq!(flag.default, default, "{row:?}");
        let shown = match (flag.kind, flag.name) {
            (Kind::Ignored, _) => String::new(),
            (_, "data-dir") => " '${name}.etcd'".to_owned(),
            _ => format!(" '{}'", flag.default),
        };
        assert!(help.contains(&format!("\n  {}{shown}\n", row[0])), "{row:?}");
    }
}

#[test]
fn every_configuration_key_sets_its_flag() {
    let flags = flags();
    let rows = rows(include_str!("../../testdata/etcd-keys.tsv"));
    assert_eq!(rows.len(), 147);
    for row in rows {
        let flag = flags[&row[0][2..]];
        let is_list = flag.default.is_empty() && matches!(flag.kind, Kind::List | Kind::Set);
        let value = match flag.kind {
            Kind::Gates => "AllAlpha=false",
            Kind::Origins => "*",
            _ if is_list => "a",
            _ => flag.default,
        };
        let nest = |inner, key| format!("{{{key}: {inner}}}");
        let document = row[1].rsplit('.').fold(format!("'{value}'"), nest);
        let mut set = Flags::new();
        let mut notices = Vec::new();
        crate::file::apply(&mut set, document.as_bytes(), &mut notices).unwrap();
        // An alias may share the key of its flag.
        let is_set =
            set.is_set(flag) || matches!(flag.status, Status::Alias(of) if set.given.contains(of));
        assert!(notices.is_empty() && is_set, "{document}: {notices:?}");
    }
}

#[test]
fn the_help_and_the_manual_name_what_has_no_meaning_outside_go() {
    let manual = include_str!("../../../../../docs/compatibility.md");
    let (_, section) = manual.split_once("## Settings without effect\n").unwrap();
    let section = section.split("\n## ").next().unwrap();
    let help = help_text();
    let gates = FeatureGates::default();
    let gates = gates.iter().map(|(gate, _)| gate).filter(|gate| gate.is_go_only());
    let flags = flags().into_values().filter(|flag| flag.status == Status::GoOnly);
    let flags = flags.map(|flag| format!("--{}", flag.name));
    for name in flags.chain(gates.map(|gate| gate.name().to_owned())) {
        let (_, entry) = help.split_once(&format!("\n  {name}")).unwrap();
        assert!(entry.lines().nth(1).unwrap().ends_with("Has no effect in oxetcd."), "{name}");
        assert!(section.contains(&format!("`{name}`")), "{name}");
    }
}

#[test]
fn names_are_unique_and_aliases_resolve() {
    let flags = flags();
    assert_eq!(flags.len(), all().count());
    for flag in flags.values() {
        match flag.status {
            Status::Alias(of) => {
                assert_eq!(flags[of].kind, flag.kind, "{}", flag.name);
                assert!(!matches!(flags[of].status, Status::Alias(_)));
            }
            Status::Gate(gate) => assert!(flag.help.ends_with(gate.name()), "{}", flag.name),
            _ => {}
        }
    }
}

#[test]
fn exactly_the_flags_that_go_lacks_are_marked() {
    let go: Vec<&str> = listed().iter().map(|(_, flag)| flag.name).collect();
    for flag in all() {
        let is_marked = flag.help.ends_with("oxetcd only)");
        assert_ne!(is_marked, go.contains(&flag.name), "--{}: {}", flag.name, flag.help);
    }
}
