//! What the parser, the variables, the configuration file and the help know about each flag.

mod arguments;
mod legacy;
mod value;

pub use arguments::FlagError;
pub use legacy::ENABLE_V2V3;
pub(crate) use value::choices;
pub use value::{FlagType, Kind, Millis, Origins, Period, Set, Size, V2Stages};

use crate::config::{FIELD_FLAGS, Flags};
use crate::gates::Gate;

/// The description of a flag. `Flag::data_dir` describes the field `data_dir` of [`Flags`].
pub struct Flag {
    pub group: Group,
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
    /// What would be exposed if the flag were ignored. That stops a start.
    pub protects: Option<Protected>,
    /// Parses a value into the flag's field.
    pub store: fn(&mut Flags, &str) -> Result<(), String>,
    /// Compares the flag's field. True for a flag that has none.
    pub is_equal: fn(&Flags, &Flags) -> bool,
}

/// What a flag keeps private.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protected {
    /// The client and metrics listeners.
    Clients,
    /// The peer listeners.
    Peers,
    /// The objects of the continuous backup.
    Backup,
}

/// Whether oxetcd supports a flag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Status {
    /// Behaves as in etcd.
    Supported,
    /// A deprecated alias of the named flag.
    Alias(&'static str),
    /// A deprecated form of a feature gate.
    Gate(Gate),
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

/// Each group with its title, in the order of the help text.
const GROUPS: [(Group, &str); 7] = [
    (Group::Member, "Member"),
    (Group::Clustering, "Clustering"),
    (Group::Backup, "Continuous backup (oxetcd only)"),
    (Group::Security, "Security and auth"),
    (Group::Observing, "Logging, profiling and monitoring"),
    (Group::Tuning, "Checks, limits and unsafe flags"),
    (Group::Legacy, "Deprecated aliases and flags of earlier versions"),
];

/// The title of each group, and its flags sorted by name.
pub fn groups() -> impl Iterator<Item = (&'static str, Vec<&'static Flag>)> {
    let flags_of = |group| all().filter(|flag| flag.group == group).collect();
    GROUPS.into_iter().map(move |(group, title)| (title, flags_of(group)))
}

/// All flags, sorted by name.
pub fn all() -> impl Iterator<Item = &'static Flag> {
    let mut flags: Vec<_> = FIELD_FLAGS.iter().chain(legacy::FLAGS).collect();
    flags.sort_by_key(|flag| flag.name);
    flags.into_iter()
}

pub fn named(name: &str) -> Option<&'static Flag> {
    FIELD_FLAGS.iter().chain(legacy::FLAGS).find(|flag| flag.name == name)
}

/// A mistyped name is at most this edit distance from the intended one.
pub const TYPO_DISTANCE_MAX: usize = 3;

/// The flag that `name` may be a typo of.
pub fn similar(name: &str) -> Option<&'static str> {
    let distances = FIELD_FLAGS.iter().map(|it| (strsim::osa_distance(name, it.name), it.name));
    let (distance, found) = distances.min()?;
    (distance <= TYPO_DISTANCE_MAX.min(name.len() / 3)).then_some(found)
}

impl Flag {
    /// Whether a variable can set the flag. One for `--check-config` could stay in a service's
    /// environment, where each start would exit as if it had succeeded.
    pub fn has_variable(&self) -> bool {
        self.name != Self::check_config.name
    }

    /// The name of the environment variable that sets the flag.
    pub fn variable(&self) -> String {
        format!("ETCD_{}", self.name.to_ascii_uppercase().replace('-', "_"))
    }
}

#[cfg(test)]
mod reference_test;
#[cfg(test)]
mod surface_test;
