//! Every flag of etcd 3.4 to 3.7 and oxetcd's own, with type, default, support status and help
//! text.

mod clustering;
mod legacy;
mod member;
mod observing;
mod security;
mod tuning;

pub use crate::flag::Kind;

/// A row of the flag table.
#[derive(PartialEq, Eq, Debug)]
pub struct Flag {
    /// The name, without leading dashes.
    pub name: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// The default, as it would be written on the command line.
    pub default: &'static str,
    /// Whether oxetcd supports the flag.
    pub status: Status,
    /// The help text: one sentence without a full stop.
    pub help: &'static str,
}

/// Whether oxetcd supports a flag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Status {
    /// Behaves as in etcd.
    Supported,
    /// A deprecated alias of the named flag.
    Alias(&'static str),
    /// A deprecated form of the named feature gate.
    Gate(&'static str),
    /// Not implemented; accepted with a warning.
    NotYet,
    /// Not implemented; rejected unless it has its default value, because ignoring it would start
    /// something else.
    Refused,
    /// A no-op in etcd too.
    Ignored,
}

/// Flags under a heading of the help text.
pub struct Group {
    /// The heading.
    pub title: &'static str,
    /// Sorted by name.
    pub flags: &'static [Flag],
}

/// All flags.
pub const FLAGS: &[Group] = &[
    Group { title: "Member", flags: member::FLAGS },
    Group { title: "Clustering", flags: clustering::FLAGS },
    Group { title: "Security and auth", flags: security::FLAGS },
    Group { title: "Logging, profiling and monitoring", flags: observing::FLAGS },
    Group { title: "Checks, limits and unsafe flags", flags: tuning::FLAGS },
    Group { title: "Deprecated aliases and flags of earlier versions", flags: legacy::FLAGS },
];

impl Flag {
    /// The name of the environment variable that sets the flag.
    pub fn variable(&self) -> String {
        format!("ETCD_{}", self.name.to_ascii_uppercase().replace('-', "_"))
    }
}

const fn flag(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    status: Status,
    help: &'static str,
) -> Flag {
    Flag { name, kind, default, status, help }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// The rows of the test data that lists etcd's flags: flag, type, default, variable.
    fn rows() -> Vec<Vec<&'static str>> {
        let text = include_str!("../../testdata/etcd-flags.tsv");
        text.lines().skip(1).map(|line| line.split('\t').collect()).collect()
    }

    fn flags() -> BTreeMap<&'static str, &'static Flag> {
        FLAGS.iter().flat_map(|group| group.flags).map(|flag| (flag.name, flag)).collect()
    }

    #[test]
    fn every_etcd_flag_is_listed_with_its_variable() {
        let flags = flags();
        let rows = rows();
        assert_eq!(rows.len(), 168);
        for row in rows {
            let flag = flags[row[0].trim_start_matches("--")];
            assert!(row[3].is_empty() || row[3] == flag.variable(), "{}", row[0]);
        }
    }

    #[test]
    fn defaults_match_etcd() {
        // For these flags the listing describes the default instead of giving its value.
        let described = [
            ("discovery-fallback", "exit"),
            ("enable-v2", "false"),
            ("initial-cluster", "default=http://localhost:2380"),
            ("pre-vote", "true"),
            ("snapshot-count", "10000"),
            ("strict-reconfig-check", "true"),
            ("v2-deprecation", ""),
        ];
        let flags = flags();
        for row in rows() {
            let name = row[0].trim_start_matches("--");
            let expected = described.iter().find(|(other, _)| *other == name);
            let expected = expected.map_or(row[2], |(_, default)| default);
            assert_eq!(flags[name].default, expected, "{name}");
        }
    }

    #[test]
    fn names_are_unique_and_aliases_resolve() {
        let flags = flags();
        let count: usize = FLAGS.iter().map(|group| group.flags.len()).sum();
        assert_eq!(flags.len(), count);
        for group in FLAGS {
            assert!(group.flags.is_sorted_by_key(|flag| flag.name), "{}", group.title);
        }
        for flag in flags.values() {
            match flag.status {
                Status::Alias(of) => {
                    assert_eq!(flags[of].kind, flag.kind, "{}", flag.name);
                    assert!(!matches!(flags[of].status, Status::Alias(_)));
                }
                Status::Gate(gate) => assert!(crate::gates::Gate::named(gate).is_some(), "{gate}"),
                _ => {}
            }
        }
    }
}
