//! The versions that this server implements, and etcd's version format.
//!
//! Compatibility rules between versions are not in this module.

use std::fmt;
use std::str::FromStr;

/// The server version reported to clients.
pub const SERVER: Version = Version::new(3, 7, 5);

/// The minimum cluster version, as advertised to peers. As a cluster version, it means "undecided".
pub const MIN_CLUSTER: Version = Version::new(3, 0, 0);

/// The client API version: the server version without its patch number.
pub const API: &str = "3.7";

/// The first version in which members may differ in what they store.
pub const V3_5: Version = Version::new(3, 5, 0);

/// The first version that records a storage version.
pub const V3_6: Version = Version::new(3, 6, 0);

/// The minor version that this server implements.
pub const V3_7: Version = Version::new(3, 7, 0);

/// A version such as `3.5.16`. Formats like Go's.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash, Default)]
pub struct Version {
    /// Increases with incompatible changes to storage or protocols.
    pub major: u64,
    /// Increases with changes to storage or protocols.
    pub minor: u64,
    /// Increases with changes that affect neither.
    pub patch: u64,
}

impl Version {
    /// A version from its parts.
    #[must_use]
    pub const fn new(major: u64, minor: u64, patch: u64) -> Self {
        Self { major, minor, patch }
    }

    /// The version with patch 0, which cluster and storage versions always have.
    #[must_use]
    pub const fn without_patch(self) -> Self {
        Self { patch: 0, ..self }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

/// The text is not a valid version.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{text} is not in dotted-tri format")]
pub struct ParseError {
    text: String,
}

/// Accepts what go-semver accepts: three dot-separated numbers, optionally followed by a
/// pre-release and build metadata (`3.6.0-rc.4+git`). Those are dropped, because no rule in etcd
/// uses them.
impl FromStr for Version {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let numbers = text.split(['-', '+']).next().unwrap_or_default();
        let parts: Vec<Option<u64>> = numbers.split('.').map(number).collect();
        match parts[..] {
            [Some(major), Some(minor), Some(patch)] => Ok(Self { major, minor, patch }),
            _ => Err(ParseError { text: text.to_owned() }),
        }
    }
}

fn number(text: &str) -> Option<u64> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    text.parse::<i64>().ok().map(i64::unsigned_abs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_parse_and_format() {
        for text in ["3.5.0", "3.7.1", "0.0.0", "10.20.30"] {
            assert_eq!(text.parse::<Version>().unwrap().to_string(), text);
        }
        assert_eq!("3.6.0-rc.4+git.1".parse(), Ok(V3_6));
        assert_eq!("3.8.0-alpha.0".parse(), Ok(Version::new(3, 8, 0)));
        assert_eq!(SERVER.to_string(), "3.7.5");
        assert_eq!(SERVER.without_patch(), V3_7);
        assert!(SERVER.to_string().starts_with(API));
    }

    #[test]
    fn invalid_versions_are_rejected() {
        let texts = [
            "",
            "3",
            "3.5",
            "3.5.",
            "3.5.0.1",
            "v3.5.0",
            "3.x.0",
            "3.5.-1",
            "3.5.0x",
            " 3.5.0",
            "3.5.99999999999999999999",
        ];
        for text in texts {
            assert!(text.parse::<Version>().is_err(), "{text}");
        }
    }

    #[test]
    fn versions_are_ordered_by_number() {
        assert!(Version::new(3, 5, 16) < Version::new(3, 5, 100));
        assert!(Version::new(3, 9, 0) < Version::new(3, 10, 0));
    }
}
