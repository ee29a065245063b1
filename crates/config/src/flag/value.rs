//! The types of flags, and the parsing of their values.

use crate::gates;
use go_format::GoDuration;
use go_format::parse_duration;
use go_format::quote;
use go_format::strconv::{self, NumberError};
use membership::Url;

/// The type of a flag.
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

/// The value of a flag.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Value {
    /// The value of a [`Kind::Bool`].
    Bool(bool),
    /// The value of a [`Kind::Int`].
    Int(i64),
    /// The value of a [`Kind::Uint`] or [`Kind::Uint32`].
    Uint(u64),
    /// The value of a [`Kind::Duration`].
    Duration(GoDuration),
    /// The value of a [`Kind::Text`] or [`Kind::Choice`].
    Text(String),
    /// The value of a [`Kind::Urls`].
    Urls(Vec<Url>),
    /// The value of any kind that is a list of strings.
    Texts(Vec<String>),
    /// The value of a [`Kind::Gates`], in the order given.
    Gates(Vec<(String, bool)>),
    /// The value of a [`Kind::Ignored`].
    Nothing,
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

    /// Parses a value; `before` is the flag's current value.
    ///
    /// # Errors
    /// Go's text for an invalid value.
    pub fn parse(self, text: &str, before: &Value) -> Result<Value, String> {
        match self {
            Self::Bool => strconv::parse_bool(text).map(Value::Bool).map_err(|_| parse_error()),
            Self::Int => strconv::signed(text, 0).map(Value::Int).map_err(number_error),
            Self::Uint => strconv::unsigned(text, 0).map(Value::Uint).map_err(number_error),
            Self::Uint32 => parse_uint32(text),
            Self::Duration => parse_duration(text).map(Value::Duration).map_err(|_| parse_error()),
            Self::Text => Ok(Value::Text(text.to_owned())),
            Self::Urls if text.is_empty() => Ok(before.clone()),
            Self::Urls => parse_urls(text).map(unique_urls),
            Self::Origins => parse_origins(text),
            Self::List => Ok(Value::Texts(items(text).map(str::to_owned).collect())),
            Self::Set => Ok(Value::Texts(sorted(text))),
            Self::Choice(choices) => parse_choice(text, choices),
            Self::Choices(choices) => parse_choices(text, choices, before),
            Self::Gates => gates::parse_pairs(text).map(Value::Gates),
            Self::Ignored => Ok(Value::Nothing),
        }
    }

    /// The value of a flag whose default is this text.
    ///
    /// # Panics
    /// If the table's default is not of the flag's type.
    pub fn default_value(self, text: &str) -> Value {
        match (self, text) {
            (Self::Urls, "") => Value::Urls(Vec::new()),
            (Self::List | Self::Set | Self::Choices(_), "") => Value::Texts(Vec::new()),
            (Self::Choice(_), "") => Value::Text(String::new()),
            _ => self.parse(text, &Value::Nothing).expect("a default in the table is valid"),
        }
    }
}

fn parse_error() -> String {
    "parse error".to_owned()
}

fn number_error(fault: NumberError) -> String {
    match fault {
        NumberError::Syntax => parse_error(),
        NumberError::Range => "value out of range".to_owned(),
    }
}

fn parse_uint32(text: &str) -> Result<Value, String> {
    let value = strconv::unsigned(text, 0)
        .and_then(|value| u32::try_from(value).map(u64::from).map_err(|_| NumberError::Range));
    value.map(Value::Uint).map_err(|fault| fault.message("ParseUint", text))
}

fn parse_urls(text: &str) -> Result<Vec<Url>, String> {
    Url::parse_list(text).map_err(|error| error.to_string())
}

fn unique_urls(mut urls: Vec<Url>) -> Value {
    urls.dedup();
    Value::Urls(urls)
}

fn parse_origins(text: &str) -> Result<Value, String> {
    if text == "*" {
        return Ok(Value::Texts(vec!["*".to_owned()]));
    }
    let urls = parse_urls(text)?;
    Ok(Value::Texts(urls.iter().map(Url::to_string).collect()))
}

/// The items of a comma-separated list, without surrounding spaces. A blank item stays as it is,
/// because an empty one can lift a restriction.
fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(|item| if item.trim().is_empty() { item } else { item.trim() })
}

fn sorted(text: &str) -> Vec<String> {
    let mut texts: Vec<String> = items(text).map(str::to_owned).collect();
    texts.sort();
    texts.dedup();
    texts
}

fn parse_choice(text: &str, choices: &[&str]) -> Result<Value, String> {
    if choices.contains(&text) {
        return Ok(Value::Text(text.to_owned()));
    }
    Err("invalid value".to_owned())
}

fn parse_choices(text: &str, choices: &[&str], before: &Value) -> Result<Value, String> {
    let mut chosen = match before {
        Value::Texts(texts) => texts.clone(),
        _ => Vec::new(),
    };
    for choice in items(text) {
        if !choices.contains(&choice) {
            return Err(format!("invalid value {}", quote(choice)));
        }
        chosen.push(choice.to_owned());
    }
    chosen.sort();
    Ok(Value::Texts(chosen))
}
