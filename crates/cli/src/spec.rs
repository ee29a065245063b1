//! Declarations of commands and flags, and the parsed arguments.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::time::Duration;

use super::parse::check;
use super::value::{parse_bool, parse_int, parse_uint};

/// The type of a flag's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A boolean. The bare flag means true; an explicit value needs `=`.
    Bool,
    /// A signed 64-bit integer.
    Int,
    /// An unsigned 64-bit integer.
    Uint,
    /// A Go duration, such as `1m30s`.
    Duration,
    /// Any bytes.
    Text,
    /// A comma-separated list. Repeating the flag appends to the list.
    Texts,
}

/// The declaration of a flag.
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// The long name, without the leading `--`.
    pub name: &'static str,
    /// The shorthand, without the leading `-`.
    pub short: Option<char>,
    /// The type of the value.
    pub kind: Kind,
    /// The default in command-line syntax; empty for the zero value (false, 0).
    pub default: &'static str,
    /// The description in the help.
    pub help: &'static str,
    /// The values that shell completion offers. Other values are still accepted.
    pub choices: &'static [&'static str],
}

/// The flag that every command has.
pub(crate) const HELP: Flag = Flag { short: Some('h'), ..bool_flag("help", "show this help") };

/// Declares a boolean flag that defaults to false.
pub const fn bool_flag(name: &'static str, help: &'static str) -> Flag {
    Flag { name, short: None, kind: Kind::Bool, default: "", help, choices: &[] }
}

/// Declares an integer flag that defaults to 0.
pub const fn int_flag(name: &'static str, help: &'static str) -> Flag {
    Flag { name, short: None, kind: Kind::Int, default: "", help, choices: &[] }
}

/// Declares a string flag.
pub const fn text_flag(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, short: None, kind: Kind::Text, default, help, choices: &[] }
}

/// A command or a group of commands.
#[derive(Clone, Debug, Default)]
pub struct Spec {
    /// The command's name, a single word.
    pub name: &'static str,
    /// Prefixes that select this command although they also match another one.
    pub abbreviations: &'static [&'static str],
    /// The text after the name in the usage line. A group has it only if it is a command too.
    pub arguments: &'static str,
    /// A one-line description for lists of commands.
    pub summary: &'static str,
    /// The long description for the command's own help; if empty, `summary` is used.
    pub details: &'static str,
    /// Flags of this command only.
    pub flags: Vec<Flag>,
    /// Flags that the subcommands inherit.
    pub inherited: Vec<Flag>,
    /// The subcommands of a group.
    pub commands: Vec<Spec>,
}

impl Spec {
    /// Whether the command runs without a subcommand.
    pub(crate) fn is_runnable(&self) -> bool {
        self.commands.is_empty() || !self.arguments.is_empty()
    }

    /// Looks up a subcommand by its exact name.
    pub fn command(&self, name: &str) -> Option<&Spec> {
        self.commands.iter().find(|command| command.name == name)
    }
}

/// The values of one flag: those given, or its default.
#[derive(Clone, Debug)]
pub(super) struct Given {
    pub flag: Flag,
    pub values: Vec<Bytes>,
    pub changed: bool,
}

/// A command's parsed arguments. Every flag value has been validated against the flag's kind.
#[derive(Clone, Debug, Default)]
pub struct Arguments {
    pub(super) flags: BTreeMap<&'static str, Given>,
    /// The arguments that are not flags, in order.
    pub positional: Vec<Bytes>,
}

impl Arguments {
    fn given(&self, name: &str) -> &Given {
        self.flags.get(name).unwrap_or_else(|| panic!("the flag --{name} is declared"))
    }

    /// Whether a flag was given, on the command line or by an environment variable.
    pub fn changed(&self, name: &str) -> bool {
        self.given(name).changed
    }

    /// Sets a flag as if it had been given. A value that is invalid for the flag is ignored.
    pub fn set_if_valid(&mut self, name: &str, value: Bytes) {
        let flag = self.given(name).flag;
        if check(&flag, &String::from_utf8_lossy(&value)).is_ok() {
            self.flags.insert(flag.name, Given { flag, values: vec![value], changed: true });
        }
    }

    /// The raw value of a flag of any kind. If the flag was repeated, the last value wins.
    pub fn bytes(&self, name: &str) -> Bytes {
        self.given(name).values.last().cloned().unwrap_or_default()
    }

    /// The value of a flag of any kind, as a string.
    pub fn text(&self, name: &str) -> String {
        String::from_utf8_lossy(&self.bytes(name)).into_owned()
    }

    /// The value of a [`Kind::Bool`] flag.
    pub fn is_set(&self, name: &str) -> bool {
        parse_bool(&self.text(name)).unwrap_or(false)
    }

    /// The value of a [`Kind::Int`] flag.
    pub fn int(&self, name: &str) -> i64 {
        parse_int(&self.text(name), 0).unwrap_or(0)
    }

    /// The value of a [`Kind::Uint`] flag.
    pub fn uint(&self, name: &str) -> u64 {
        parse_uint(&self.text(name), 0).unwrap_or(0)
    }

    /// The value of a [`Kind::Duration`] flag. Negative durations become zero.
    pub fn duration(&self, name: &str) -> Duration {
        let parsed = go_format::parse_duration(&self.text(name));
        Duration::from_nanos(parsed.map_or(0, |duration| u64::try_from(duration.0).unwrap_or(0)))
    }

    /// The items of a [`Kind::Texts`] flag.
    pub fn texts(&self, name: &str) -> Vec<String> {
        let lists = self.given(name).values.iter().map(|value| String::from_utf8_lossy(value));
        // As in Go, an empty string is an empty list.
        let lists: Vec<_> = lists.filter(|list| !list.is_empty()).collect();
        lists.iter().flat_map(|list| list.split(',')).map(str::to_owned).collect()
    }

    /// The positional argument at `position`, as a string.
    pub fn argument(&self, position: usize) -> String {
        String::from_utf8_lossy(&self.positional[position]).into_owned()
    }
}
