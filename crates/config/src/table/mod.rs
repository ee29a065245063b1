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
    /// Has no meaning in oxetcd, for the reason in its help text; accepted silently.
    GoOnly,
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
mod surface_test;
