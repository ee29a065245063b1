//! Splits URLs and endpoints where Go's `net/url` does. Nothing is validated or unescaped, because
//! each use has its own rules.

/// The schemes that etcd serves and dials.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scheme {
    /// TCP.
    Http,
    /// TCP with TLS.
    Https,
    /// A unix socket.
    Unix,
    /// A unix socket with TLS.
    Unixs,
}

impl Scheme {
    /// Whether connections use TLS.
    #[must_use]
    pub const fn is_tls(self) -> bool {
        matches!(self, Self::Https | Self::Unixs)
    }

    /// Whether the address is the path of a socket.
    #[must_use]
    pub const fn is_unix(self) -> bool {
        matches!(self, Self::Unix | Self::Unixs)
    }
}

/// The parts of `scheme://user@host/path?query#fragment`, as they are written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UrlParts<'a> {
    /// Empty if the text starts with a colon.
    pub scheme: Option<&'a str>,
    /// All that follows the scheme and its `//`. For a unix socket, this is its path.
    pub address: &'a str,
    /// False for `unix:/path` and `unix:name`, which have no user and no host.
    pub has_authority: bool,
    /// With its password.
    pub user: Option<&'a str>,
    /// With its port.
    pub host: &'a str,
    /// With its leading slash.
    pub path: &'a str,
    /// Without the `?`.
    pub query: Option<&'a str>,
    /// Without the `#`.
    pub fragment: Option<&'a str>,
}

impl<'a> UrlParts<'a> {
    /// Splits a URL. As in Go, the host of a bare `host:port` counts as a scheme.
    #[must_use]
    pub fn of_url(text: &'a str) -> Self {
        let (scheme, rest) = match text.split_once(':') {
            Some((scheme, rest)) if is_scheme(scheme) => (Some(scheme), rest),
            _ => (None, text),
        };
        match rest.strip_prefix("//") {
            Some(address) => Self::of_address(scheme, address),
            None => Self::of_path(scheme, rest),
        }
    }

    /// Splits an endpoint: a URL, `unix:PATH`, `unixs:PATH`, or a bare `host:port`.
    #[must_use]
    pub fn of_endpoint(text: &'a str) -> Self {
        let url = Self::of_url(text);
        match url.scheme {
            Some("unix" | "unixs") => url,
            Some(_) if url.has_authority => url,
            _ => Self::of_address(None, text),
        }
    }

    fn of_path(scheme: Option<&'a str>, address: &'a str) -> Self {
        let (front, fragment) = cut(address, '#');
        let (path, query) = cut(front, '?');
        Self { scheme, address, has_authority: false, user: None, host: "", path, query, fragment }
    }

    fn of_address(scheme: Option<&'a str>, address: &'a str) -> Self {
        let parts = Self::of_path(scheme, address);
        let (authority, path) =
            parts.path.split_at(parts.path.find('/').unwrap_or(parts.path.len()));
        let (user, host) = match authority.rsplit_once('@') {
            Some((user, host)) => (Some(user), host),
            None => (None, authority),
        };
        Self { has_authority: true, user, host, path, ..parts }
    }

    /// The scheme, in any letter case, if it is one of etcd's.
    #[must_use]
    pub fn known_scheme(&self) -> Option<Scheme> {
        match &*self.scheme?.to_ascii_lowercase() {
            "http" => Some(Scheme::Http),
            "https" => Some(Scheme::Https),
            "unix" => Some(Scheme::Unix),
            "unixs" => Some(Scheme::Unixs),
            _ => None,
        }
    }

    /// Whether the scheme is `unix` or `unixs`.
    #[must_use]
    pub fn is_unix(&self) -> bool {
        self.known_scheme().is_some_and(Scheme::is_unix)
    }

    /// What is dialed or bound: the path of a socket, or else the host with its port.
    #[must_use]
    pub fn target(&self) -> &'a str {
        if self.is_unix() { self.address } else { self.host }
    }

    /// The host without its port and brackets.
    #[must_use]
    pub fn hostname(&self) -> &'a str {
        split_host_port(self.host).map_or(self.host.trim_matches(['[', ']']), |(name, _)| name)
    }
}

/// Go's `net.SplitHostPort`: `host:port` or `[host]:port`.
#[must_use]
pub fn split_host_port(text: &str) -> Option<(&str, &str)> {
    let (host, port) = match text.strip_prefix('[') {
        Some(bracketed) => {
            let (host, rest) = bracketed.split_once(']')?;
            (host, rest.strip_prefix(':')?)
        }
        None => text.rsplit_once(':').filter(|(host, _)| !host.contains(':'))?,
    };
    let clean = |part: &str| !part.contains(['[', ']']);
    (clean(host) && clean(port) && !port.contains(':')).then_some((host, port))
}

fn is_scheme(text: &str) -> bool {
    text.bytes().next().is_none_or(|first| first.is_ascii_alphabetic())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
}

fn cut(text: &str, separator: char) -> (&str, Option<&str>) {
    text.split_once(separator).map_or((text, None), |(front, back)| (front, Some(back)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_at_sign_before_the_path_ends_the_user() {
        let expected = UrlParts {
            scheme: Some("HTTP"),
            address: "u:p@q@[::1]:2/a@b?c/d#e?f",
            has_authority: true,
            user: Some("u:p@q"),
            host: "[::1]:2",
            path: "/a@b",
            query: Some("c/d"),
            fragment: Some("e?f"),
        };
        assert_eq!(UrlParts::of_url("HTTP://u:p@q@[::1]:2/a@b?c/d#e?f"), expected);
    }

    #[test]
    fn endpoints_need_no_scheme() {
        use Scheme::{Https, Unix, Unixs};
        for (endpoint, scheme, target, hostname) in [
            ("m1:2379", None, "m1:2379", "m1"),
            ("https:2379", None, "https:2379", "https"),
            (":2379", None, ":2379", ""),
            ("[fe80::1%eth0]:2379/", None, "[fe80::1%eth0]:2379", "fe80::1%eth0"),
            ("tcp://m1:2379", None, "m1:2379", "m1"),
            ("HTTPS://u:p@[::1]/", Some(Https), "[::1]", "::1"),
            ("unix:a b#1", Some(Unix), "a b#1", ""),
            ("unix://m1:2379", Some(Unix), "m1:2379", "m1"),
            ("unixs:///run/a@b?", Some(Unixs), "/run/a@b?", ""),
        ] {
            let parts = UrlParts::of_endpoint(endpoint);
            let found = (parts.known_scheme(), parts.target(), parts.hostname());
            assert_eq!(found, (scheme, target, hostname), "{endpoint}");
        }
    }
}
