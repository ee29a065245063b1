//! Endpoint parsing: where to dial, and whether to use TLS. The rules are clientv3's.

use go_format::{Scheme, UrlParts};
use http::uri::Authority;
use tonic::transport::Uri;

/// Whether an endpoint's scheme requires or forbids TLS.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Security {
    /// `https` and `unixs`.
    Required,
    /// `http`.
    Off,
    /// `unix`, or no scheme: TLS if the client has TLS settings.
    Optional,
}

impl Security {
    /// The rule for one endpoint.
    #[must_use]
    pub fn of(endpoint: &str) -> Self {
        match UrlParts::of_endpoint(endpoint).known_scheme() {
            Some(Scheme::Https | Scheme::Unixs) => Self::Required,
            Some(Scheme::Http) => Self::Off,
            Some(Scheme::Unix) | None => Self::Optional,
        }
    }

    /// The rule for `endpoint` in a list that starts with `first`. clientv3 applies the first
    /// endpoint's scheme to all; here an endpoint's own scheme wins, so that an `https://` endpoint
    /// is never dialed in plain text.
    pub(crate) fn in_list(endpoint: &str, first: &str) -> Self {
        match Self::of(endpoint) {
            Self::Optional => Self::of(first),
            own => own,
        }
    }
}

/// Where to dial.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Target {
    Unix(String),
    Tcp {
        /// Has no zone, which is meaningful only on this host.
        uri: Uri,
        /// The interface of a link-local IPv6 address.
        zone: Option<String>,
    },
}

impl Target {
    /// Parses an endpoint. The error describes why it is not a valid address.
    pub(crate) fn parse(endpoint: &str) -> Result<Self, String> {
        let parts = UrlParts::of_endpoint(endpoint);
        if parts.is_unix() {
            return Ok(Self::Unix(parts.address.to_owned()));
        }

        let scheme = parts.scheme.unwrap_or("http");
        // An empty host means localhost. As in Go, a user and a path are ignored.
        let default_host = if parts.host.starts_with(':') { "localhost" } else { "" };
        let (host, zone) = split_zone(parts.host);
        match format!("{scheme}://{default_host}{host}").parse::<Uri>() {
            Ok(uri) if !scheme.is_empty() => Ok(Self::Tcp { uri, zone }),
            _ if endpoint.contains([',', '"']) => {
                Err("invalid URI: in a list, quote each endpoint on its own, or none".to_owned())
            }
            _ => Err("invalid URI".to_owned()),
        }
    }

    /// The authority of requests. For a socket it is the path, if that is a valid authority.
    pub(crate) fn authority(&self) -> &str {
        match self {
            Self::Tcp { uri, .. } => {
                uri.authority().map_or("localhost", |authority| authority.as_str())
            }
            Self::Unix(path) if path.parse::<Authority>().is_ok() => path,
            Self::Unix(_) => "localhost",
        }
    }

    /// The host that the server's certificate must be valid for. For a socket it is the file name
    /// without a `:port` suffix.
    pub(crate) fn host(&self) -> &str {
        match self {
            Self::Unix(path) => {
                let name = path.rsplit_once('/').map_or(path.as_str(), |(_, name)| name);
                name.rsplit_once(':').map_or(name, |(host, _)| host)
            }
            Self::Tcp { uri, .. } => uri.host().unwrap_or_default().trim_matches(['[', ']']),
        }
    }

    /// The [`host`](Self::host) as the resolver takes it.
    pub(crate) fn host_with_zone(&self) -> String {
        match self {
            Self::Tcp { zone: Some(zone), .. } => format!("{}%{zone}", self.host()),
            _ => self.host().to_owned(),
        }
    }
}

/// Takes the zone out of `[address%zone]:port`. A URL writes the percent sign as `%25`, and tools
/// such as `ping` as it is.
fn split_zone(host: &str) -> (String, Option<String>) {
    if host.starts_with('[')
        && let Some((address, rest)) = host.split_once('%')
        && let Some((zone, port)) = rest.split_once(']')
    {
        let zone = zone.strip_prefix("25").filter(|zone| !zone.is_empty()).unwrap_or(zone);
        return (format!("{address}]{port}"), Some(zone.to_owned()));
    }
    (host.to_owned(), None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scheme_decides_on_tls_and_host_is_the_server_name() {
        use Security::{Off, Optional, Required};
        for (endpoint, security, host) in [
            ("https://m1:2379", Required, "m1"),
            ("HTTPS://[::1]:2379", Required, "::1"),
            ("http://m1:2379", Off, "m1"),
            ("https:2379", Optional, "https"),
            (":2379", Optional, "localhost"),
            ("unixs:///run/etcd/m1", Required, "m1"),
            ("unixs://localhost:2379", Required, "localhost"),
            ("unixs:m1", Required, "m1"),
            ("unix://m1", Optional, "m1"),
        ] {
            assert_eq!(Security::of(endpoint), security, "{endpoint}");
            assert_eq!(Target::parse(endpoint).unwrap().host(), host, "{endpoint}");
        }
    }

    #[test]
    fn socket_path_is_the_authority_if_it_can_be() {
        for (endpoint, authority) in [("unix:m1:2379", "m1:2379"), ("unix:///run/m1", "localhost")]
        {
            assert_eq!(Target::parse(endpoint).unwrap().authority(), authority);
        }
    }

    #[test]
    fn zone_is_dialed_but_not_sent() {
        for endpoint in ["https://[fe80::1%25eth0]:2379", "[fe80::1%eth0]:2379"] {
            let target = Target::parse(endpoint).unwrap();
            assert_eq!(target.host_with_zone(), "fe80::1%eth0");
            assert_eq!((target.host(), target.authority()), ("fe80::1", "[fe80::1]:2379"));
        }
    }

    #[test]
    fn user_and_path_are_not_sent() {
        let target = Target::parse("http://root:secret@m1:2379/v3?a").unwrap();
        assert_eq!(target.authority(), "m1:2379");
    }

    #[test]
    fn malformed_endpoints_are_not_dialed() {
        for endpoint in ["", "://m1:2379", "http://", "/m1:2379", "dns:///m1:2379"] {
            assert_eq!(Target::parse(endpoint).unwrap_err(), "invalid URI", "{endpoint}");
        }
        assert!(Target::parse("http://a:1,http://b:1").unwrap_err().contains("quote each"));
    }

    #[test]
    fn endpoints_without_scheme_inherit_it_from_the_first() {
        assert_eq!(Security::in_list("b:1", "https://a:1"), Security::Required);
        assert_eq!(Security::in_list("b:1", "http://a:1"), Security::Off);
        assert_eq!(Security::in_list("https://b:1", "http://a:1"), Security::Required);
    }
}
