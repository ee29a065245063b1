//! Parses arguments like Go's `flag.FlagSet` with `ContinueOnError`.

use super::{Flag, FlagType, Kind, Status, legacy};
use crate::config::{FIELD_FLAGS, Flags};
use crate::refusal::explain;
use display::redact_setting;
use go_format::quote;

/// Why a command line cannot be parsed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FlagError {
    /// `-h` or `--help`.
    Help,
    /// A usage error, with Go's text.
    Usage(String),
    /// A flag with this name does not exist.
    Unknown(String),
}

impl Flags {
    /// All flags at their defaults.
    pub fn new() -> Self {
        let mut flags = Self::default();
        for flag in FIELD_FLAGS.iter().filter(|flag| !flag.default.is_empty()) {
            (flag.store)(&mut flags, flag.default).expect("a declared default is valid");
        }
        flags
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
        let Some(flag) = super::named(name) else {
            let help = matches!(name, "help" | "h");
            return Err(if help { FlagError::Help } else { FlagError::Unknown(name.to_owned()) });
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

        // As in Go, a further `--feature-gates` adds to the earlier ones.
        let mut earlier_gates = Vec::new();
        if kind == Kind::Gates {
            self.given.remove(flag.name);
            earlier_gates = std::mem::take(&mut self.feature_gates);
        }
        let between = if kind.is_switch() { "for" } else { "for flag" };
        self.set(flag, text).map_err(|error| {
            let shown = redact_setting(flag.name, text);
            let message = format!("invalid {label} {} {between} -{name}: {error}", quote(&shown));
            FlagError::Usage(explain(message, &shown, &kind.expected()))
        })?;
        self.feature_gates.splice(..0, earlier_gates);
        Ok(rest)
    }

    /// Sets a flag.
    ///
    /// # Errors
    /// If the value is invalid. The text includes neither the flag's name nor a secret.
    pub fn set(&mut self, flag: &Flag, text: &str) -> Result<(), String> {
        self.store(flag, text).map_err(|error| {
            // A parser's error may quote any part of the value, such as half of a password.
            let has_secret = redact_setting(flag.name, text) != text;
            if has_secret { "parse error".to_owned() } else { error }
        })
    }

    fn store(&mut self, flag: &Flag, text: &str) -> Result<(), String> {
        if let Status::Gate(gate) = flag.status {
            self.legacy_gates.insert(flag.name, (gate, bool::parse(text)?));
        } else if let Some(alias) = self.alias_in_use_with(flag) {
            // Both names are set. The current name wins, whichever comes first.
            let mut updated = self.clone();
            (flag.store)(&mut updated, text)?;
            let differs = !(flag.is_equal)(&updated, self);
            if flag.name != alias {
                *self = updated;
            }
            if differs {
                self.overridden.insert(alias);
            }
        } else if flag.kind != Kind::Urls || !text.is_empty() {
            // Notes a flag that is set again, to another value, for a warning.
            let may_replace = self.is_set(flag) && !self.replaced.contains(flag.name);
            let earlier = may_replace.then(|| self.clone());
            (flag.store)(self, text)?;
            if earlier.is_some_and(|earlier| !(flag.is_equal)(&earlier, self)) {
                self.replaced.insert(flag.name);
            }
        }

        self.given.insert(flag.name);
        Ok(())
    }

    /// The name of the alias, if `flag` is already set under its other name.
    fn alias_in_use_with(&self, flag: &Flag) -> Option<&'static str> {
        if let Status::Alias(of) = flag.status {
            return self.given.contains(of).then_some(flag.name);
        }
        let alias = legacy::FLAGS.iter().find(|it| it.status == Status::Alias(flag.name))?;
        self.is_set(alias).then_some(alias.name)
    }

    /// Whether an argument, a variable or a key set the flag under this name.
    pub fn is_set(&self, flag: &Flag) -> bool {
        self.given.contains(flag.name)
    }

    /// The flags that were set, sorted by name.
    pub fn set_flags(&self) -> impl Iterator<Item = &'static Flag> {
        self.given.iter().filter_map(|name| super::named(name))
    }
}
