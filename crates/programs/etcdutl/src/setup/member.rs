//! A member's name and address, as `NAME=HOST[:PORT]`. What passes is safe in paths, YAML and shells.

use std::net::{IpAddr, Ipv6Addr};

use cli::failure::Failure;
use offline::error::Result;
use serde::{Deserialize, Serialize};

const CLIENT_PORT: u16 = 2379;
/// The longest common name that X.509 allows.
const NAME_CHARS_MAX: usize = 64;
/// The other entries of the directory that holds the members' folders.
const RESERVED: [&str; 3] = ["ca", "users", "root.env"];

#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Member {
    pub name: String,
    /// A DNS name in lower case, or an IP address without brackets.
    pub host: String,
    /// The client port. The peer port is the next.
    port: u16,
}

/// Checks a name of a member or user, which also names a folder.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-_.@:".contains(it);
    let starts_well = name.starts_with(|it: char| it.is_ascii_alphanumeric());
    if starts_well && name.len() <= NAME_CHARS_MAX && name.chars().all(is_allowed) {
        return Ok(());
    }
    Err(format!(
        "the name {name:?} must start with a letter or digit, and have at most {NAME_CHARS_MAX} \
         letters, digits and characters of -_.@:"
    ))
}

fn parse_host(host: &str) -> Result<String, String> {
    let is_label = |label: &str| {
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-_".contains(it);
        (1..64).contains(&label.len()) && !label.starts_with('-') && label.chars().all(is_allowed)
    };
    let is_numeric = host.chars().all(|it| it.is_ascii_digit() || it == '.');
    let bracketed = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    match bracketed.unwrap_or(host).parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => Err(format!("other machines cannot connect to {ip}")),
        Ok(ip) => Ok(ip.to_string()),
        Err(_) if !is_numeric && host.split('.').all(is_label) => Ok(host.to_ascii_lowercase()),
        Err(_) => Err(format!("{host:?} is neither a host name nor an IP address")),
    }
}

/// Checks the value of `--server-names`: host names, which may start with `*.`, and IP addresses.
pub fn parse_server_names(names: &[String]) -> Result<Vec<String>> {
    let parse = |name: &str| match name.strip_prefix("*.") {
        Some(domain) => parse_host(domain).map(|domain| format!("*.{domain}")),
        None => parse_host(name),
    };
    let names = names.iter().map(|name| name.trim()).filter(|name| !name.is_empty());
    let parsed: Result<_, String> = names.map(parse).collect();
    parsed.map_err(|why| Failure::arguments(format!("invalid --server-names: {why}")))
}

impl TryFrom<String> for Member {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let pair = text.trim().split_once('=').filter(|(_, address)| !address.contains('/'));
        let (name, address) = pair.ok_or("expected NAME=HOST or NAME=HOST:PORT")?;
        check_name(name)?;
        if RESERVED.contains(&name) {
            return Err(format!("the name {name} is reserved"));
        }

        let is_bare = address.ends_with(']') || address.parse::<Ipv6Addr>().is_ok();
        let (host, port) = match address.rsplit_once(':').filter(|_| !is_bare) {
            Some((host, port)) => (host, port.parse().ok()),
            None => (address, Some(CLIENT_PORT)),
        };
        let port = port.filter(|port| (1..u16::MAX).contains(port));
        let port = port.ok_or("the port must be from 1 to 65534")?;
        Ok(Self { name: name.to_owned(), host: parse_host(host)?, port })
    }
}

impl From<Member> for String {
    fn from(member: Member) -> Self {
        format!("{}={}", member.name, address(&member.host, member.port))
    }
}

fn address(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

impl Member {
    /// Parses a member that must fit in beside `others`.
    pub fn parse(text: &str, others: &[Self]) -> Result<Self> {
        let invalid = |why| Failure::arguments(format!("invalid member {text:?}: {why}"));
        let member = Self::try_from(text.to_owned()).map_err(invalid)?;
        let conflict = others.iter().find_map(|other| member.conflict(other));
        conflict.map_or(Ok(member), |why| Err(invalid(why)))
    }

    fn conflict(&self, other: &Self) -> Option<String> {
        let Self { name, host, port } = other;
        if self.name == *name {
            Some(format!("there is already a member {name}"))
        } else if self.host == *host && self.port.abs_diff(*port) < 2 {
            Some(format!("member {name} uses the ports {port} and {} of {host}", port + 1))
        } else if self.is_loopback() != other.is_loopback() {
            Some(format!("member {name} is at {host}; either all or no members can be on loopback"))
        } else {
            None
        }
    }

    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    /// The advertised client URL and peer URL.
    pub fn urls(&self) -> [String; 2] {
        self.urls_at(&self.host)
    }

    /// A listener needs an IP address, so a member with a DNS name listens on all addresses.
    fn listen_host(&self) -> &str {
        let can_bind = self.is_loopback() || self.host.parse::<IpAddr>().is_ok();
        if can_bind { &self.host } else { "0.0.0.0" }
    }

    pub fn listen_urls(&self) -> [String; 2] {
        self.urls_at(self.listen_host())
    }

    /// The part of a listener's URL between the scheme and the port, such as `//10.0.0.1:`.
    pub fn listen_infix(&self) -> String {
        let host = self.listen_host();
        if host.contains(':') { format!("//[{host}]:") } else { format!("//{host}:") }
    }

    fn urls_at(&self, host: &str) -> [String; 2] {
        [self.port, self.port + 1].map(|port| format!("https://{}", address(host, port)))
    }
}
