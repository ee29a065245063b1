//! Declarations of commands, and the parsed arguments.

use bytes::Bytes;
use std::collections::BTreeMap;

use super::flag::{Flag, FlagSpec, Kind, Value};
use super::parse::{check, utf8};
use crate::failure::Failure;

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
    /// Command lines for the command's own help. They need no quoting.
    pub examples: &'static [&'static str],
    /// Flags of this command only.
    pub flags: Vec<FlagSpec>,
    /// Flags that the subcommands inherit.
    pub inherited: Vec<FlagSpec>,
    /// The subcommands of a group.
    pub commands: Vec<Spec>,
    /// The headings in the help, each with the names of its subcommands.
    pub headings: &'static [(&'static str, &'static [&'static str])],
    /// Whether an unknown subcommand is a failure. Go's groups print their help and exit with 0.
    pub is_strict: bool,
    /// Words that a user may take for subcommands, each with the command line that does the job.
    pub elsewhere: &'static [(&'static str, &'static str)],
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
#[derive(Clone)]
pub(super) struct Given {
    pub values: Vec<Bytes>,
    pub changed: bool,
}

/// A command's parsed arguments. Every flag value has been validated against the flag's kind.
#[derive(Clone, Default)]
pub struct Arguments {
    pub(super) flags: BTreeMap<&'static str, Given>,
    /// The arguments that are not flags, in order.
    pub positional: Vec<Bytes>,
}

/// Omits the values, since any of them may be a password.
impl std::fmt::Debug for Arguments {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Arguments")
            .field("flags", &self.flags.keys())
            .finish_non_exhaustive()
    }
}

impl Arguments {
    /// The value of `flag`. A flag that the command does not list has its default.
    pub fn get<T: Value>(&self, flag: Flag<T>) -> T {
        self.read(flag.spec())
    }

    fn read<T: Value>(&self, flag: FlagSpec) -> T {
        match self.flags.get(flag.name) {
            Some(given) => T::read(&given.values),
            None => T::read(&[Bytes::from_static(flag.default.as_bytes())]),
        }
    }

    /// Whether a flag was given, on the command line or by an environment variable.
    pub fn changed(&self, flag: impl Into<FlagSpec>) -> bool {
        self.flags.get(flag.into().name).is_some_and(|given| given.changed)
    }

    /// Sets a flag as if it had been given. Returns false if the value is invalid for the flag.
    pub fn set_if_valid(&mut self, flag: FlagSpec, value: Bytes) -> bool {
        let is_valid = check(&flag, &String::from_utf8_lossy(&value)).is_ok();
        if is_valid {
            self.flags.insert(flag.name, Given { values: vec![value], changed: true });
        }
        is_valid
    }

    /// Logs the positional arguments after the first `used`, which Go's commands drop silently. The
    /// line has no values, since they may be secret.
    pub fn warn_of_surplus(&self, used: usize) {
        let given = self.positional.len();
        if given > used {
            let message = "ignored surplus arguments; see --help";
            crate::errln!(r#"{{"level":"warn","msg":"{message}","given":{given},"used":{used}}}"#);
        }
    }

    /// The last value of a flag as it was written, which need not be UTF-8.
    pub fn raw(&self, flag: impl Into<FlagSpec>) -> Bytes {
        self.read(flag.into())
    }

    /// The value of a flag as text for a message.
    pub fn display(&self, flag: impl Into<FlagSpec>) -> String {
        let flag = flag.into();
        match flag.kind {
            Kind::Texts => format!("[{}]", self.read::<Vec<String>>(flag).join(",")),
            Kind::Bool => self.read::<bool>(flag).to_string(),
            Kind::Int => self.read::<i64>(flag).to_string(),
            Kind::Uint => self.read::<u64>(flag).to_string(),
            Kind::Text | Kind::Duration => self.read(flag),
        }
    }

    /// The positional argument at `position`, as a name that is stored or looked up.
    ///
    /// # Errors
    /// If it is not UTF-8.
    pub fn name(&self, position: usize) -> Result<String, Failure> {
        utf8(&self.positional[position], &format!("argument {}", position + 1))
    }

    /// The positional argument at `position`, to parse or to show. Invalid bytes are replaced.
    pub fn argument(&self, position: usize) -> String {
        String::from_utf8_lossy(&self.positional[position]).into_owned()
    }
}
