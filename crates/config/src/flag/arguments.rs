//! Parses arguments like Go's `flag.FlagSet` with `ContinueOnError`.

use super::value::Value;
use crate::refusal::explain;
use crate::table::{self, Flag};
use go_format::quote;
use std::collections::{BTreeMap, BTreeSet};

/// The values of all flags, and which were set.
///
/// Invariant: every flag of the table has a value of its kind.
#[derive(Clone, Debug)]
pub struct FlagSet {
    values: BTreeMap<&'static str, (&'static Flag, Value)>,
    set: BTreeSet<&'static str>,
}

/// Why a command line cannot be parsed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FlagError {
    /// `-h` or `--help`.
    Help,
    /// A usage error, with Go's text.
    Usage(String),
}

impl FlagSet {
    /// All flags at their defaults.
    pub fn new() -> Self {
        let entry =
            |flag: &'static Flag| (flag.name, (flag, flag.kind.default_value(flag.default)));
        let values = table::all().map(entry).collect();
        Self { values, set: BTreeSet::new() }
    }

    /// Parses arguments up to the first that is not a flag, and returns the rest.
    ///
    /// # Errors
    /// The first error, as in Go.
    pub fn parse<'a>(&mut self, mut arguments: &'a [String]) -> Result<&'a [String], FlagError> {
        while let Some((first, rest)) = arguments.split_first() {
            if first.len() < 2 || !first.starts_with('-') {
                break;
            }
            if first == "--" {
                return Ok(rest);
            }
            arguments = self.parse_one(first, rest)?;
        }
        Ok(arguments)
    }

    /// Parses one flag, and the next argument if that is its value. Returns the remaining
    /// arguments.
    fn parse_one<'a>(
        &mut self,
        argument: &str,
        rest: &'a [String],
    ) -> Result<&'a [String], FlagError> {
        let name = argument.strip_prefix("--").or_else(|| argument.strip_prefix('-'));
        let name = name.unwrap_or_default();
        if name.is_empty() || name.starts_with(['-', '=']) {
            return Err(FlagError::Usage(explain(
                format!("bad flag syntax: {argument}"),
                argument,
                "--name=value",
            )));
        }
        let (name, given) = match name.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (name, None),
        };
        let Some((flag, _)) = self.values.get(name) else {
            let help = matches!(name, "help" | "h");
            let fault = format!("flag provided but not defined: -{name}");
            let fault = FlagError::Usage(explain(fault, name, "a flag that `etcd --help` lists"));
            return Err(if help { FlagError::Help } else { fault });
        };
        let kind = flag.kind;
        let (text, rest, label) = match (given, rest.split_first()) {
            (Some(value), _) if kind.is_switch() => (value, rest, "boolean value"),
            (None, _) if kind.is_switch() => ("true", rest, "boolean value"),
            (Some(value), _) => (value, rest, "value"),
            (None, Some((value, rest))) => (value.as_str(), rest, "value"),
            (None, None) => {
                let message = format!("flag needs an argument: -{name}");
                return Err(FlagError::Usage(explain(message, "", &kind.expected())));
            }
        };
        let between = if kind.is_switch() { "for" } else { "for flag" };
        self.set(name, text).map_err(|error| {
            let message = format!("invalid {label} {} {between} -{name}: {error}", quote(text));
            FlagError::Usage(explain(message, text, &kind.expected()))
        })?;
        Ok(rest)
    }

    /// Sets a flag of the table.
    ///
    /// # Errors
    /// If the value is invalid. The text does not include the flag's name.
    ///
    /// # Panics
    /// If there is no such flag.
    pub fn set(&mut self, name: &str, text: &str) -> Result<(), String> {
        let (flag, value) = self.values.get_mut(name).expect("the flag is in the table");
        *value = flag.kind.parse(text, value)?;
        self.set.insert(flag.name);
        Ok(())
    }

    /// Marks a flag as set without changing its value.
    pub fn mark(&mut self, name: &str) {
        let (flag, _) = self.values.get(name).expect("the flag is in the table");
        self.set.insert(flag.name);
    }

    /// The flag with this name.
    pub fn flag(&self, name: &str) -> Option<&'static Flag> {
        self.values.get(name).map(|(flag, _)| *flag)
    }

    /// Copies the value of the deprecated alias `from` to the flag `to`.
    pub fn copy(&mut self, from: &str, to: &str) {
        let value = self.value(from).clone();
        let (flag, place) = self.values.get_mut(to).expect("the flag is in the table");
        *place = value;
        self.set.insert(flag.name);
    }

    /// Whether an argument or a variable set the flag.
    pub fn is_set(&self, name: &str) -> bool {
        self.set.contains(name)
    }

    /// The flags that were set, sorted by name.
    pub fn set_flags(&self) -> impl Iterator<Item = &'static Flag> {
        self.set.iter().map(|name| self.values[name].0)
    }

    /// All flags, sorted by name.
    pub fn flags(&self) -> impl Iterator<Item = &'static Flag> {
        self.values.values().map(|(flag, _)| *flag)
    }

    /// The value of a flag of the table.
    ///
    /// # Panics
    /// If there is no such flag.
    pub fn value(&self, name: &str) -> &Value {
        &self.values.get(name).expect("the flag is in the table").1
    }
}
