//! Typed access to the values of flags.

use crate::flag::{FlagSet, Value};
use go_format::GoDuration;
use membership::Url;
use std::path::PathBuf;
use std::time::Duration;

/// Typed access to the values of flags. Requesting a type other than the table's is a bug and
/// panics.
#[derive(Clone, Copy)]
pub struct Settings<'a>(pub &'a FlagSet);

impl Settings<'_> {
    pub fn bool(self, name: &str) -> bool {
        match self.0.value(name) {
            Value::Bool(value) => *value,
            other => panic!("--{name} is {other:?}, not a bool"),
        }
    }

    pub fn int(self, name: &str) -> i64 {
        match self.0.value(name) {
            Value::Int(value) => *value,
            other => panic!("--{name} is {other:?}, not an int"),
        }
    }

    pub fn uint(self, name: &str) -> u64 {
        match self.0.value(name) {
            Value::Uint(value) => *value,
            other => panic!("--{name} is {other:?}, not a uint"),
        }
    }

    pub fn uint32(self, name: &str) -> u32 {
        u32::try_from(self.uint(name)).expect("the flag's type has 32 bits")
    }

    /// A number of milliseconds.
    pub fn millis(self, name: &str) -> Duration {
        Duration::from_millis(self.uint(name))
    }

    /// `None` for an empty flag.
    pub fn path(self, name: &str) -> Option<PathBuf> {
        Some(self.text(name)).filter(|text| !text.is_empty()).map(PathBuf::from)
    }

    /// A Go duration, which may be negative.
    pub fn go_duration(self, name: &str) -> GoDuration {
        match self.0.value(name) {
            Value::Duration(value) => *value,
            other => panic!("--{name} is {other:?}, not a duration"),
        }
    }

    /// A duration for which zero means `default`. Go's timers fire immediately for a negative
    /// duration, so that becomes 1 ns.
    pub fn duration_or(self, name: &str, default: Duration) -> Duration {
        match self.go_duration(name).0 {
            0 => default,
            nanos => Duration::from_nanos(nanos.max(1).unsigned_abs()),
        }
    }

    /// A duration; a negative one becomes zero.
    pub fn duration_or_zero(self, name: &str) -> Duration {
        Duration::from_nanos(u64::try_from(self.go_duration(name).0).unwrap_or(0))
    }

    /// An interval for which zero means never. A negative one becomes 1 ns.
    pub fn period(self, name: &str) -> Option<Duration> {
        let nanos = self.go_duration(name).0;
        (nanos != 0).then(|| Duration::from_nanos(nanos.max(1).unsigned_abs()))
    }

    /// A duration, raised to a minimum.
    pub fn at_least(self, name: &str, least: Duration) -> Duration {
        let nanos = u64::try_from(self.go_duration(name).0).unwrap_or(0);
        Duration::from_nanos(nanos).max(least)
    }

    pub fn text(self, name: &str) -> String {
        match self.0.value(name) {
            Value::Text(value) => value.clone(),
            other => panic!("--{name} is {other:?}, not a text"),
        }
    }

    pub fn texts(self, name: &str) -> Vec<String> {
        match self.0.value(name) {
            Value::Texts(value) => value.clone(),
            other => panic!("--{name} is {other:?}, not a list"),
        }
    }

    pub fn urls(self, name: &str) -> Vec<Url> {
        match self.0.value(name) {
            Value::Urls(value) => value.clone(),
            other => panic!("--{name} is {other:?}, not a list of URLs"),
        }
    }

    pub fn is_set(self, name: &str) -> bool {
        self.0.is_set(name)
    }
}
