//! Typed flags. A flag is a constant that a command both lists in its spec and reads.

use bytes::Bytes;
use std::marker::PhantomData;
use std::time::Duration;

use go_format::split_list;
use go_format::strconv::{parse_bool, parse_int, parse_uint};

/// The type of a flag's value, for parsing and help.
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
    /// A comma-separated list, whose items may be quoted. Repeating the flag appends to the list.
    Texts,
}

/// A [`Flag`] without its Rust type, for code that handles all flags of a command.
#[derive(Clone, Copy, Debug)]
pub struct FlagSpec {
    /// The long name, without the leading `--`.
    pub name: &'static str,
    /// The shorthand, without the leading `-`.
    pub short: Option<char>,
    /// The type of the value.
    pub kind: Kind,
    /// Whether the value is read as a string, so that other bytes must be refused.
    pub needs_utf8: bool,
    /// The default in command-line syntax; empty for the zero value (false, 0).
    pub default: &'static str,
    /// The description in the help.
    pub help: &'static str,
    /// The values that shell completion offers. Other values are still accepted.
    pub choices: &'static [&'static str],
}

/// A flag whose value is a `T`.
///
/// ```
/// use cli::{Flag, Spec, flags};
///
/// const TTL: Flag<i64> = Flag::new("ttl", "TTL in seconds").default("10");
///
/// let spec = Spec { name: "lock", flags: flags![TTL], ..Spec::default() };
/// let parsed = cli::parse(&spec, vec!["--ttl=5".into()]).unwrap();
/// assert_eq!(parsed.arguments.get(TTL), 5);
/// ```
#[derive(Debug)]
pub struct Flag<T> {
    spec: FlagSpec,
    value: PhantomData<fn() -> T>,
}

impl<T> Clone for Flag<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Flag<T> {}

impl<T: Value> Flag<T> {
    /// Declares `--name`, which defaults to false, zero or empty.
    pub const fn new(name: &'static str, help: &'static str) -> Self {
        let spec = FlagSpec {
            name,
            short: None,
            kind: T::KIND,
            needs_utf8: T::NEEDS_UTF8,
            default: "",
            help,
            choices: &[],
        };
        Self { spec, value: PhantomData }
    }

    /// Sets the default, in command-line syntax.
    pub const fn default(mut self, default: &'static str) -> Self {
        self.spec.default = default;
        self
    }

    /// Adds the shorthand `-letter`.
    pub const fn short(mut self, letter: char) -> Self {
        self.spec.short = Some(letter);
        self
    }

    /// Sets the values that shell completion offers. Other values are still accepted.
    pub const fn choices(mut self, choices: &'static [&'static str]) -> Self {
        self.spec.choices = choices;
        self
    }

    /// The long name, without the leading `--`.
    pub const fn name(self) -> &'static str {
        self.spec.name
    }

    /// The declaration without its Rust type.
    pub const fn spec(self) -> FlagSpec {
        self.spec
    }
}

impl<T> From<Flag<T>> for FlagSpec {
    fn from(flag: Flag<T>) -> Self {
        flag.spec
    }
}

/// Lists [`Flag`]s of any types for a [`Spec`](crate::Spec).
#[macro_export]
macro_rules! flags {
    ($($flag:expr),* $(,)?) => { vec![$($flag.spec()),*] };
}

/// The flag that every command has.
pub(crate) const HELP: FlagSpec = Flag::<bool>::new("help", "show this help").short('h').spec();

/// A type that a flag's value can have.
pub trait Value {
    /// The syntax that the parser accepts.
    const KIND: Kind;
    /// Whether [`read`](Self::read) would change bytes that are not UTF-8.
    const NEEDS_UTF8: bool = false;

    /// Converts a flag's validated occurrences. The last one wins, except in a list. An empty
    /// default is the zero value.
    fn read(values: &[Bytes]) -> Self;
}

impl Value for Bytes {
    const KIND: Kind = Kind::Text;

    fn read(values: &[Bytes]) -> Self {
        values.last().cloned().unwrap_or_default()
    }
}

impl Value for String {
    const KIND: Kind = Kind::Text;
    const NEEDS_UTF8: bool = true;

    fn read(values: &[Bytes]) -> Self {
        Self::from_utf8_lossy(&Bytes::read(values)).into_owned()
    }
}

impl Value for bool {
    const KIND: Kind = Kind::Bool;

    fn read(values: &[Bytes]) -> Self {
        parse_bool(&String::read(values)).unwrap_or(false)
    }
}

impl Value for i64 {
    const KIND: Kind = Kind::Int;

    fn read(values: &[Bytes]) -> Self {
        parse_int(&String::read(values), 0).unwrap_or(0)
    }
}

impl Value for u64 {
    const KIND: Kind = Kind::Uint;

    fn read(values: &[Bytes]) -> Self {
        parse_uint(&String::read(values), 0).unwrap_or(0)
    }
}

/// Negative durations become zero.
impl Value for Duration {
    const KIND: Kind = Kind::Duration;

    fn read(values: &[Bytes]) -> Self {
        let parsed = go_format::parse_duration(&String::read(values));
        Self::from_nanos(parsed.map_or(0, |duration| u64::try_from(duration.0).unwrap_or(0)))
    }
}

impl Value for Vec<String> {
    const KIND: Kind = Kind::Texts;
    const NEEDS_UTF8: bool = true;

    fn read(values: &[Bytes]) -> Self {
        values.iter().flat_map(|list| split_list(&String::from_utf8_lossy(list))).collect()
    }
}
