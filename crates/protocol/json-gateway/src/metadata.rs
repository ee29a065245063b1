//! The gRPC metadata that a request carries in HTTP headers.
//!
//! Invariant: a gateway caller is identified by a token only, never by a certificate.

use std::borrow::Cow;
use std::time::Duration;

use http::HeaderMap;
use proto::error::Code;
use service::{Caller, Error, Remote};

/// The headers that may hold the token, by precedence.
const TOKEN_HEADERS: [&str; 3] =
    ["grpc-metadata-token", "authorization", "grpc-metadata-authorization"];

/// What the headers say about a call.
pub(crate) struct Metadata {
    pub(crate) remote: Remote,
    pub(crate) caller: Caller,
    /// From `Grpc-Timeout`.
    pub(crate) timeout: Option<Duration>,
    /// From `Content-Length`.
    pub(crate) body_bytes: Option<usize>,
}

impl Metadata {
    pub(crate) fn parse(headers: &HeaderMap, remote: Remote) -> Result<Self, Error> {
        let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let caller = Caller {
            token: TOKEN_HEADERS.into_iter().find_map(text).map(Cow::into_owned),
            requires_leader: text("grpc-metadata-hasleader").as_deref() == Some("true"),
            connection: Some(remote.connection()),
            ..Caller::default()
        };

        let timeout = match text("grpc-timeout") {
            Some(text) if !text.is_empty() => parse_timeout(&text).ok_or_else(|| {
                Error::new(Code::InvalidArgument, format!("invalid grpc-timeout: {text}"))
            })?,
            _ => None,
        };
        let body_bytes = text("content-length").and_then(|text| text.parse().ok());
        Ok(Self { remote, caller, timeout, body_bytes })
    }
}

/// Parses `<integer><unit>`. As in grpc-gateway, zero means no timeout (the inner `None`) and a
/// negative timeout has already expired.
fn parse_timeout(text: &str) -> Option<Option<Duration>> {
    let (count, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_secs(3600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };

    let count: i64 = count.parse().ok()?;
    if count == 0 {
        return Some(None);
    }
    let nanos = unit.as_nanos() * u128::try_from(count).unwrap_or(0);
    Some(Some(Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_of_a_connection_share_its_id() {
        let id = |remote: &Remote| {
            let remote = remote.for_request(["via"].into_iter());
            Metadata::parse(&HeaderMap::new(), remote).unwrap().caller.connection.unwrap()
        };
        let one = Remote::new("@");
        let other = Remote::new("@");
        assert_eq!(id(&one), id(&one));
        assert_ne!(id(&one), id(&other));
    }

    #[test]
    fn timeouts_are_parsed_like_grpc_gateway() {
        assert_eq!(parse_timeout("5S"), Some(Some(Duration::from_secs(5))));
        assert_eq!(parse_timeout("0S"), Some(None));
        assert_eq!(parse_timeout("-1m"), Some(Some(Duration::ZERO)));
        assert!(parse_timeout("9223372036854775807H").is_some());
        for invalid in ["", "S", "5", "5s", "xS", "5é"] {
            assert_eq!(parse_timeout(invalid), None, "{invalid}");
        }
    }
}
