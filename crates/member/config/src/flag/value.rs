//! The types of flags, and the parsing of their values.

use crate::gates;
use go_format::GoDuration;
use go_format::parse_duration;
use go_format::quote;
use go_format::strconv::{self, NumberError};
use membership::Url;
use std::path::PathBuf;
use std::time::Duration;

/// The form of a flag's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// True or false; a value only after `=`.
    Bool,
    /// A signed 64-bit integer.
    Int,
    /// An unsigned 64-bit integer.
    Uint,
    /// An unsigned 32-bit integer. Errors have `strconv`'s texts, as with etcd's flag type.
    Uint32,
    /// A Go duration.
    Duration,
    /// A number of bytes, with or without a unit.
    Size,
    /// A duration that may also have days and weeks.
    Period,
    /// Any text.
    Text,
    /// Comma-separated URLs; an empty text leaves the default.
    Urls,
    /// Like [`Kind::Urls`], or `*`.
    Origins,
    /// Comma-separated strings, in the order given.
    List,
    /// Comma-separated strings, sorted and without duplicates.
    Set,
    /// One of these strings.
    Choice(&'static [&'static str]),
    /// Any number of these strings, comma-separated.
    Choices(&'static [&'static str]),
    /// `Name=bool` pairs of known feature gates.
    Gates,
    /// Accepts any value or none, and has no effect.
    Ignored,
}

impl Kind {
    /// Whether the flag can be given without a value.
    pub const fn is_switch(self) -> bool {
        matches!(self, Self::Bool | Self::Ignored)
    }

    /// Whether the value is comma-separated.
    pub const fn is_list(self) -> bool {
        matches!(
            self,
            Self::Urls | Self::Origins | Self::List | Self::Set | Self::Choices(_) | Self::Gates
        )
    }

    /// The form of a valid value, for error messages.
    pub fn expected(self) -> String {
        let form = match self {
            Self::Bool | Self::Ignored => "true or false",
            Self::Int => "a 64-bit integer without a unit",
            Self::Uint => "a non-negative 64-bit integer without a unit",
            Self::Uint32 => "an integer from 0 to 4294967295",
            Self::Duration => "a duration with a unit, such as 500ms, 10s or 1h30m",
            Self::Size => "a size, such as 536870912, 512MiB or 2GB",
            Self::Period => "a duration with a unit, such as 500ms, 10s, 1h30m or 7d",
            Self::Text => "a single value",
            Self::Urls => "comma-separated URLs, such as http://127.0.0.1:2379",
            Self::Origins => "* or comma-separated URLs, such as https://example.com:443",
            Self::List | Self::Set => "comma-separated values",
            Self::Choice(choices) | Self::Choices(choices) => {
                return format!("one of {}", choices.join(", "));
            }
            Self::Gates => {
                let gates = gates::FeatureGates::default();
                let names: Vec<&str> = gates.iter().map(|(gate, _)| gate.name()).collect();
                return format!("Name=true or Name=false, with a name of {}", names.join(", "));
            }
        };
        form.to_owned()
    }
}

/// The type of a flag's field. A declaration selects another `Syntax` with `as`.
pub trait FlagType<Syntax = ()>: Sized {
    const KIND: Kind;

    /// An error has Go's text, without the flag's name.
    fn parse(text: &str) -> Result<Self, String>;
}

pub enum Millis {}
pub enum Origins {}
pub enum Period {}
pub enum Set {}
pub enum Size {}
pub enum V2Stages {}

/// The v2 store stages that 3.7 accepts. The value is ignored.
const V2_STAGES: &[&str] = &["gone", "write-only", "write-only-drop-data", "write-only-skip-check"];

macro_rules! flag_types {
    (|$text:ident| $($type:ty $(as $syntax:ty)?: $kind:expr => $parse:expr,)*) => {$(
        impl FlagType<$($syntax)?> for $type {
            const KIND: Kind = $kind;

            fn parse($text: &str) -> Result<Self, String> {
                $parse
            }
        }
    )*};
}

// An `Option` is `None` for zero or an empty text.
flag_types! { |text|
    bool: Kind::Bool => strconv::parse_bool(text).map_err(|_| parse_error()),
    i64: Kind::Int => strconv::signed(text, 0).map_err(number_error),
    u32: Kind::Uint32 => uint32(text),
    u64: Kind::Uint => uint(text),
    u64 as Size: Kind::Size => uint(text).or_else(|error| display::parse_size(text).ok_or(error)),
    Option<u64>: Kind::Uint => uint(text).map(|count| (count != 0).then_some(count)),
    GoDuration: Kind::Duration => duration(text),
    GoDuration as Period: Kind::Period => period(text),
    Duration: Kind::Duration => duration(text).map(GoDuration::or_zero),
    Duration as Period: Kind::Period => period(text).map(GoDuration::or_zero),
    Duration as Millis: Kind::Uint => uint(text).map(Duration::from_millis),
    // Go's timers fire immediately for a negative duration, so that becomes 1 ns.
    Option<Duration>: Kind::Duration =>
        duration(text).map(|time| (time.0 != 0).then(|| time.max(GoDuration(1)).or_zero())),
    String: Kind::Text => Ok(text.into()),
    PathBuf: Kind::Text => Ok(text.into()),
    Option<PathBuf>: Kind::Text => Ok((!text.is_empty()).then(|| text.into())),
    Vec<Url>: Kind::Urls => urls(text).map(unique),
    Vec<String>: Kind::List => Ok(items(text).map(str::to_owned).collect()),
    Vec<String> as Set: Kind::Set => Ok(unique(sorted(text))),
    Vec<String> as Origins: Kind::Origins => match text {
        "*" => Ok(vec![text.into()]),
        _ => Ok(urls(text)?.iter().map(Url::to_string).collect()),
    },
    Vec<(String, bool)>: Kind::Gates => gates::parse_pairs(text),
    () as V2Stages: Kind::Choices(V2_STAGES) => items(text)
        .find(|stage| !V2_STAGES.contains(stage))
        .map_or(Ok(()), |stage| Err(format!("invalid value {}", quote(stage)))),
}

/// Implements [`FlagType`] for an enum, from the spellings of its variants.
macro_rules! choices {
    ($type:ty: $($text:literal => $variant:ident),*) => {
        impl $crate::flag::FlagType for $type {
            const KIND: $crate::flag::Kind = $crate::flag::Kind::Choice(&[$($text),*]);

            fn parse(text: &str) -> Result<Self, String> {
                match text {
                    $($text => Ok(Self::$variant),)*
                    _ => Err("invalid value".to_owned()),
                }
            }
        }
    };
}

pub(crate) use choices;

fn parse_error() -> String {
    "parse error".to_owned()
}

fn number_error(fault: NumberError) -> String {
    match fault {
        NumberError::Syntax => parse_error(),
        NumberError::Range => "value out of range".to_owned(),
    }
}

fn uint(text: &str) -> Result<u64, String> {
    strconv::unsigned(text, 0).map_err(number_error)
}

fn uint32(text: &str) -> Result<u32, String> {
    let value = strconv::unsigned(text, 0)
        .and_then(|value| u32::try_from(value).map_err(|_| NumberError::Range));
    value.map_err(|fault| fault.message("ParseUint", text))
}

fn duration(text: &str) -> Result<GoDuration, String> {
    parse_duration(text).map_err(|_| parse_error())
}

fn period(text: &str) -> Result<GoDuration, String> {
    display::parse_duration(text).ok_or_else(parse_error)
}

fn urls(text: &str) -> Result<Vec<Url>, String> {
    Url::parse_list(text).map_err(|error| {
        // `ip` and `ping` print a link-local address with a plain percent sign.
        let has_plain_zone =
            |url: &str| url.contains("[fe80:") && url.contains('%') && !url.contains("%25");
        if text.to_ascii_lowercase().split(',').any(has_plain_zone) {
            format!("{error}; write the interface as in [fe80::1%25eth0]")
        } else {
            error.to_string()
        }
    })
}

fn unique<T: PartialEq>(mut sorted: Vec<T>) -> Vec<T> {
    sorted.dedup();
    sorted
}

/// The items of a comma-separated list, without surrounding spaces. A blank item stays as it is,
/// because an empty one can lift a restriction.
fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(|item| if item.trim().is_empty() { item } else { item.trim() })
}

fn sorted(text: &str) -> Vec<String> {
    let mut texts: Vec<String> = items(text).map(str::to_owned).collect();
    texts.sort();
    texts
}
