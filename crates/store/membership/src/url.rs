//! URLs as etcd parses and prints them: Go's `net/url` plus etcd's own rules
//! (`client/pkg/types/urls.go`).
//!
//! The printed form matters, because it is stored and hashed into the member id. Host names are not
//! resolved.
//!
//! Invariants: an `http` or `https` URL has a host and a port and no path; parsing a printed URL
//! and printing it again gives the same text, except for trailing blanks.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use go_format::{UrlParts, quote, split_host_port};

/// A URL with a scheme that etcd supports: `http`, `https`, `unix` or `unixs`. Ordered by its
/// printed form.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Url {
    text: String,
    scheme: String,
    host: String,
    path: String,
}

/// Why a URL is invalid, in the wording of Go's `net/url` or of etcd.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct UrlError(pub(crate) String);

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for Url {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Self, UrlError> {
        let text = text.trim();
        let parts = Parts::parse(text)?;

        match parts.scheme.as_str() {
            "http" | "https" => {
                if split_host_port(&parts.host).is_none() {
                    let what = "URL address does not have the form \"host:port\"";
                    return Err(UrlError(format!("{what}: {text}")));
                }
                if !parts.path.is_empty() {
                    return Err(UrlError(format!("URL must not contain a path: {text}")));
                }
            }
            "unix" | "unixs" => {}
            _ => {
                let what = "URL scheme must be http, https, unix, or unixs";
                return Err(UrlError(format!("{what}: {text}")));
            }
        }

        Ok(Self { text: parts.print(), scheme: parts.scheme, host: parts.host, path: parts.path })
    }
}

impl Url {
    /// Parses several URLs and sorts them, as etcd does.
    ///
    /// # Errors
    /// The first parse error, or an error if `texts` is empty.
    pub fn parse_all<T: AsRef<str>>(texts: &[T]) -> Result<Vec<Self>, UrlError> {
        if texts.is_empty() {
            return Err(UrlError("no valid URLs given".to_owned()));
        }
        let urls = texts.iter().map(|text| text.as_ref().parse());
        let mut urls = urls.collect::<Result<Vec<Self>, UrlError>>()?;
        urls.sort();
        Ok(urls)
    }

    /// Parses a comma-separated list of URLs and sorts them.
    ///
    /// # Errors
    /// The first parse error.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, UrlError> {
        Self::parse_all(&text.split(',').collect::<Vec<_>>())
    }

    /// Whether the URL names a unix socket.
    #[must_use]
    pub fn is_unix(&self) -> bool {
        matches!(self.scheme.as_str(), "unix" | "unixs")
    }

    /// Whether the scheme uses TLS.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        matches!(self.scheme.as_str(), "https" | "unixs")
    }

    /// The host without brackets and port; empty for a unix socket without one.
    #[must_use]
    pub fn hostname(&self) -> &str {
        split_host_port(&self.host).map_or("", |(host, _)| host)
    }

    /// The port as text. May be empty.
    #[must_use]
    pub fn port(&self) -> &str {
        split_host_port(&self.host).map_or("", |(_, port)| port)
    }

    /// The path of a unix socket, or `None` for TCP.
    #[must_use]
    pub fn socket_path(&self) -> Option<String> {
        self.is_unix().then(|| format!("{}{}", self.host, self.path))
    }

    /// The scheme, in lower case.
    #[must_use]
    pub fn scheme(&self) -> &str {
        &self.scheme
    }

    /// The host and port as given; empty for a URL with only a socket path.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The unescaped path. Only `unix` and `unixs` URLs have one.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Whether both URLs are equal except for the notation of an IP address. Host names are not
    /// resolved.
    #[must_use]
    pub fn is_equivalent(&self, other: &Self) -> bool {
        self.scheme == other.scheme
            && self.path == other.path
            && normal_host(&self.host) == normal_host(&other.host)
    }

    /// The same URL with another host and port.
    ///
    /// # Errors
    /// If the host is invalid.
    pub fn with_host(&self, host: &str) -> Result<Self, UrlError> {
        format!("{}://{host}{}", self.scheme, self.path).parse()
    }
}

/// The host and port, with an IP address in canonical form (etcd's
/// `pkg/netutil/host_normalize.go`).
fn normal_host(host: &str) -> String {
    let (name, port) = match split_host_port(host) {
        Some((name, port)) if !port.is_empty() => (name, format!(":{port}")),
        Some((name, _)) => (name, String::new()),
        None => (host, String::new()),
    };
    let address =
        name.trim_matches(['[', ']']).parse().map(|address: IpAddr| address.to_canonical());
    match address {
        Ok(IpAddr::V4(address)) => format!("{address}{port}"),
        Ok(IpAddr::V6(address)) => format!("[{address}]{port}"),
        Err(_) => host.to_owned(),
    }
}

/// The unescaped components of a URL, split as by Go's `net/url`.
#[derive(Default)]
struct Parts {
    scheme: String,
    /// The text after the scheme if it does not start with a slash. It then replaces user, host and
    /// path.
    opaque: String,
    /// The name, and the password if there is one.
    user: Option<(String, Option<String>)>,
    host: String,
    path: String,
    /// The path as given, if escaping `path` would not reproduce it.
    raw_path: Option<String>,
    /// Whether the path followed the scheme without `//`.
    without_host: bool,
    query: Option<String>,
    fragment: String,
    raw_fragment: Option<String>,
}

type ParseError = String;

impl Parts {
    fn parse(text: &str) -> Result<Self, UrlError> {
        let fault = |shown: &str, what| UrlError(format!("parse {}: {what}", quote(shown)));
        let split = UrlParts::of_url(text);
        let front = &text[..text.len() - split.fragment.map_or(0, |it| it.len() + 1)];
        let mut parts = Self::parse_front(front, &split).map_err(|what| fault(front, what))?;
        if let Some(fragment) = split.fragment {
            (parts.fragment, parts.raw_fragment) = unescape_keeping(fragment, Component::Fragment)
                .map_err(|what| fault(text, what))?;
        }
        Ok(parts)
    }

    /// Parses a URL without its fragment.
    fn parse_front(text: &str, split: &UrlParts<'_>) -> Result<Self, ParseError> {
        if text.bytes().any(|byte| byte < b' ' || byte == 0x7f) {
            return Err("net/url: invalid control character in URL".to_owned());
        }

        if split.scheme == Some("") {
            return Err("missing protocol scheme".to_owned());
        }

        let scheme = split.scheme.unwrap_or_default().to_ascii_lowercase();
        let mut parts = Self { scheme, query: split.query.map(str::to_owned), ..Self::default() };
        if split.has_authority {
            parts.parse_authority(split.user, split.host)?;
        } else if split.path.starts_with('/') {
            parts.without_host = split.scheme.is_some();
        } else if split.scheme.is_some() {
            // Without a slash, the text after a scheme is opaque, as in `unix:name`.
            parts.opaque = split.path.to_owned();
            return Ok(parts);
        } else if split.path.split('/').next().unwrap_or_default().contains(':') {
            return Err("first path segment in URL cannot contain colon".to_owned());
        }

        (parts.path, parts.raw_path) = unescape_keeping(split.path, Component::Path)?;
        Ok(parts)
    }

    fn parse_authority(&mut self, user: Option<&str>, host: &str) -> Result<(), ParseError> {
        self.host = parse_host(&self.scheme, host)?;

        let Some(user) = user else { return Ok(()) };
        let valid = |c: char| c.is_ascii_alphanumeric() || "-._:~!$&'()*+,;=%@".contains(c);
        if !user.chars().all(valid) {
            return Err("net/url: invalid userinfo".to_owned());
        }
        let (name, password) = match user.split_once(':') {
            Some((name, password)) => (name, Some(unescape(password, Component::User)?)),
            None => (user, None),
        };
        self.user = Some((unescape(name, Component::User)?, password));
        Ok(())
    }

    fn print(&self) -> String {
        let mut text = String::new();
        if !self.scheme.is_empty() {
            text = format!("{}:", self.scheme);
        }

        if self.opaque.is_empty() {
            self.print_authority(&mut text);
            if !self.path.is_empty() && !self.path.starts_with('/') && !self.host.is_empty() {
                text.push('/');
            }
            text.push_str(&escape_unless_kept(&self.path, self.raw_path.as_ref(), Component::Path));
        } else {
            text.push_str(&self.opaque);
        }

        if let Some(query) = &self.query {
            text.push('?');
            text.push_str(query);
        }
        if !self.fragment.is_empty() {
            text.push('#');
            let kept = self.raw_fragment.as_ref();
            text.push_str(&escape_unless_kept(&self.fragment, kept, Component::Fragment));
        }
        text
    }

    fn print_authority(&self, text: &mut String) {
        let nothing = self.host.is_empty() && self.user.is_none();
        if nothing && (self.without_host || self.path.is_empty() || self.scheme.is_empty()) {
            return;
        }

        text.push_str("//");
        if let Some((name, password)) = &self.user {
            text.push_str(&escape(name, Component::User));
            if let Some(password) = password {
                text.push(':');
                text.push_str(&escape(password, Component::User));
            }
            text.push('@');
        }
        text.push_str(&escape(&self.host, Component::Host));
    }
}

fn parse_host(scheme: &str, host: &str) -> Result<String, ParseError> {
    let port = match host.rfind('[') {
        Some(0) => return parse_literal(host),
        Some(_) => return Err("invalid IP-literal".to_owned()),
        // Only other schemes allow colons before the one that precedes the port.
        None if matches!(scheme, "http" | "https") => host.find(':'),
        None => host.rfind(':'),
    };
    check_port(port.map_or("", |position| &host[position..]))?;
    unescape(host, Component::Host)
}

/// Parses a bracketed host: an IPv6 address with an optional zone, and the port after it.
fn parse_literal(host: &str) -> Result<String, ParseError> {
    let end = host.rfind(']').ok_or_else(|| "missing ']' in host".to_owned())?;
    let port = &host[end + 1..];
    check_port(port)?;

    let literal = &host[1..end];
    let (address, zone) = literal.split_at(literal.find("%25").unwrap_or(literal.len()));
    let address = unescape(address, Component::Host)?;
    let zone = unescape(zone, Component::Zone)?;

    match address.parse() {
        Ok(IpAddr::V6(_)) if zone != "%" => Ok(format!("[{address}{zone}]{port}")),
        Ok(IpAddr::V4(_)) if zone.is_empty() => Err("invalid IP-literal".to_owned()),
        _ => {
            let shown = quote(&(address + &zone));
            Err(format!("invalid host: ParseAddr({shown}): unable to parse IP"))
        }
    }
}

/// Checks the text after a host: either empty, or a colon and zero or more digits.
fn check_port(text: &str) -> Result<(), ParseError> {
    let digits = text.strip_prefix(':');
    let valid = text.is_empty()
        || digits.is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()));
    if valid { Ok(()) } else { Err(format!("invalid port {} after host", quote(text))) }
}

/// A component of a URL. It determines which bytes must be escaped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Component {
    User,
    Host,
    Zone,
    Path,
    Fragment,
}

impl Component {
    /// Whether a byte is escaped when printed in this component.
    fn escapes(self, byte: u8) -> bool {
        let plain = byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte);
        let allowed: &[u8] = match self {
            Self::User => b"$&+,;=",
            Self::Host | Self::Zone => b"!$&'()*+,;=:[]<>\"",
            Self::Path => b"$&+,/:;=@",
            Self::Fragment => b"$&+,/:;=?@!()*",
        };
        !plain && !allowed.contains(&byte)
    }
}

/// Decodes `%xx` escapes. Hosts allow very few of them.
fn unescape(text: &str, component: Component) -> Result<String, ParseError> {
    let in_host = matches!(component, Component::Host | Component::Zone);
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        if first != '%' {
            let refused = in_host && first.is_ascii() && component.escapes(first as u8);
            if refused {
                let shown = quote(first.to_string());
                return Err(format!("invalid character {shown} in host name"));
            }
            let (character, tail) = rest.split_at(first.len_utf8());
            bytes.extend_from_slice(character.as_bytes());
            rest = tail;
            continue;
        }

        let shown: String = rest.chars().take(3).collect();
        let fault = || format!("invalid URL escape {}", quote(&shown));
        let digits = rest.get(1..3).filter(|two| two.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let byte = digits.and_then(|two| u8::from_str_radix(two, 16).ok()).ok_or_else(fault)?;
        // As in Go, a host may escape only `%` and bytes outside ASCII. A zone may escape `%`, a
        // space, and what a host could contain unescaped.
        let refused = match component {
            Component::Host => byte < 0x80 && byte != b'%',
            Component::Zone => byte != b'%' && byte != b' ' && Component::Host.escapes(byte),
            Component::User | Component::Path | Component::Fragment => false,
        };
        if refused {
            return Err(fault());
        }
        bytes.push(byte);
        rest = &rest[3..];
    }

    // Go's strings can hold any bytes. oxetcd rejects escapes that are not valid UTF-8.
    String::from_utf8(bytes).map_err(|_| format!("invalid URL escape {}", quote(text)))
}

/// Unescapes `text`, and also returns the original if escaping the result would not reproduce it.
fn unescape_keeping(
    text: &str,
    component: Component,
) -> Result<(String, Option<String>), ParseError> {
    let read = unescape(text, component)?;
    let kept = (escape(&read, component) != text).then(|| text.to_owned());
    Ok((read, kept))
}

fn escape(text: &str, component: Component) -> String {
    let mut escaped = String::with_capacity(text.len());
    for byte in text.bytes() {
        if component.escapes(byte) {
            escaped.push_str(&format!("%{byte:02X}"));
        } else {
            escaped.push(byte as char);
        }
    }
    escaped
}

/// Returns the original text if it is a valid encoding, and otherwise the default escaping.
fn escape_unless_kept(text: &str, kept: Option<&String>, component: Component) -> String {
    let valid = |kept: &&String| {
        let allowed = |byte: u8| b"!$&'()*+,;=:@[]%".contains(&byte) || !component.escapes(byte);
        kept.bytes().all(allowed)
    };
    kept.filter(valid).cloned().unwrap_or_else(|| escape(text, component))
}

#[cfg(test)]
#[path = "url_test.rs"]
mod tests;
