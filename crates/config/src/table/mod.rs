//! Every flag of etcd 3.4 to 3.7 and oxetcd's own, with type, default, support status and help
//! text.
//!
//! A flag that is one field of `Config` is declared with it, in `config.rs`. The files here list
//! the others: flags that are combined or converted first, aliases, and flags without effect.

mod clustering;
mod legacy;
mod member;
mod observing;
mod security;
mod tuning;

use crate::config::FIELD_FLAGS;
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
    /// Has no meaning in oxetcd, for the reason in its help text; accepted silently.
    GoOnly,
    /// A no-op in etcd too.
    Ignored,
}

/// A heading of the help text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Group {
    Member,
    Clustering,
    Backup,
    Security,
    Observing,
    Tuning,
    Legacy,
}

/// Each group with its title and the rows of its file, in the order of the help text.
const GROUPS: [(Group, &str, &[Flag]); 7] = [
    (Group::Member, "Member", member::FLAGS),
    (Group::Clustering, "Clustering", clustering::FLAGS),
    (Group::Backup, "Continuous backup (oxetcd only)", &[]),
    (Group::Security, "Security and auth", security::FLAGS),
    (Group::Observing, "Logging, profiling and monitoring", observing::FLAGS),
    (Group::Tuning, "Checks, limits and unsafe flags", tuning::FLAGS),
    (Group::Legacy, "Deprecated aliases and flags of earlier versions", legacy::FLAGS),
];

/// The title of each group, and its flags sorted by name.
pub fn groups() -> impl Iterator<Item = (&'static str, Vec<&'static Flag>)> {
    GROUPS.into_iter().map(|(group, title, rows)| {
        let fields = FIELD_FLAGS.iter().filter(|(of, _)| *of == group).map(|(_, flag)| flag);
        let mut flags: Vec<_> = fields.chain(rows).collect();
        flags.sort_by_key(|flag| flag.name);
        (title, flags)
    })
}

/// All flags, in no particular order.
pub fn all() -> impl Iterator<Item = &'static Flag> {
    let rows = GROUPS.into_iter().flat_map(|(_, _, rows)| rows);
    rows.chain(FIELD_FLAGS.iter().map(|(_, flag)| flag))
}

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
mod reference_test;
#[cfg(test)]
mod surface_test;
