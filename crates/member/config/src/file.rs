//! The configuration file: YAML whose keys are the names of flags, some of them in sections.
//!
//! A key takes whatever its flag takes, and a list in place of comma-separated text. As in Go, a
//! number is nanoseconds where a duration is expected, a key without a value leaves the default,
//! and an unknown key is ignored, here with a warning.

use serde_saphyr::Spanned;

use crate::Error;
use crate::config::Flags;
use crate::flag::{self, Flag, Kind, Status, TYPO_DISTANCE_MAX};
use crate::notice::Notice;
use crate::refusal::explain;
use crate::yaml::{self, Node, Value};
use display::redact_setting;
use go_format::quote;

/// Pairs of key path and flag, for the settings whose key differs from their flag's name.
#[rustfmt::skip]
const KEY_PATHS: &[(&str, &str)] = &[
    ("client-transport-security.allowed-cn", "client-cert-allowed-cn"),
    ("client-transport-security.allowed-hostname", "client-cert-allowed-hostname"),
    ("client-transport-security.auto-tls", "auto-tls"),
    ("client-transport-security.ca-file", "ca-file"),
    ("client-transport-security.cert-file", "cert-file"),
    ("client-transport-security.client-cert-auth", "client-cert-auth"),
    ("client-transport-security.client-cert-file", "client-cert-file"),
    ("client-transport-security.client-key-file", "client-key-file"),
    ("client-transport-security.crl-file", "client-crl-file"),
    ("client-transport-security.key-file", "key-file"),
    ("client-transport-security.trusted-ca-file", "trusted-ca-file"),
    ("discovery-config.client.auth.password", "discovery-password"),
    ("discovery-config.client.auth.username", "discovery-user"),
    ("discovery-config.client.dial-timeout", "discovery-dial-timeout"),
    ("discovery-config.client.endpoints", "discovery-endpoints"),
    ("discovery-config.client.keepalive-time", "discovery-keepalive-time"),
    ("discovery-config.client.keepalive-timeout", "discovery-keepalive-timeout"),
    ("discovery-config.client.request-timeout", "discovery-request-timeout"),
    ("discovery-config.client.secure.cacert", "discovery-cacert"),
    ("discovery-config.client.secure.cert", "discovery-cert"),
    ("discovery-config.client.secure.insecure-skip-tls-verify", "discovery-insecure-skip-tls-verify"),
    ("discovery-config.client.secure.insecure-transport", "discovery-insecure-transport"),
    ("discovery-config.client.secure.key", "discovery-key"),
    ("discovery-config.token", "discovery-token"),
    ("experimental-snapshot-catch-up-entries", "experimental-snapshot-catchup-entries"),
    ("peer-transport-security.allowed-cn", "peer-cert-allowed-cn"),
    ("peer-transport-security.allowed-hostname", "peer-cert-allowed-hostname"),
    ("peer-transport-security.auto-tls", "peer-auto-tls"),
    ("peer-transport-security.ca-file", "peer-ca-file"),
    ("peer-transport-security.cert-file", "peer-cert-file"),
    ("peer-transport-security.client-cert-auth", "peer-client-cert-auth"),
    ("peer-transport-security.client-cert-file", "peer-client-cert-file"),
    ("peer-transport-security.client-key-file", "peer-client-key-file"),
    ("peer-transport-security.crl-file", "peer-crl-file"),
    ("peer-transport-security.key-file", "peer-key-file"),
    ("peer-transport-security.skip-client-san-verification", "peer-skip-client-san-verification"),
    ("peer-transport-security.trusted-ca-file", "peer-trusted-ca-file"),
    ("socket-options.reuse-address", "socket-reuse-address"),
    ("socket-options.reuse-port", "socket-reuse-port"),
];

/// Flags that have no key at all.
const NO_KEYS: [&str; 7] = [
    "check-config",
    "config-file",
    "experimental-peer-skip-client-san-verification",
    "experimental-snapshot-catchup-entries",
    "raft-read-timeout",
    "raft-write-timeout",
    "version",
];

/// Text flags whose value is comma-separated.
const TEXT_LISTS: [&str; 2] = ["auth-token", "initial-cluster"];

/// Why a file is refused.
#[derive(PartialEq, Eq, Debug)]
pub enum FileError {
    /// An error that is logged.
    Refused(Error),
    /// etcd exits immediately and prints only this text to standard error.
    Abrupt(String),
}

/// A setting of the file, in the form that its flag takes.
struct Setting {
    flag: &'static Flag,
    path: String,
    line: u64,
    text: String,
    is_number: bool,
}

/// Sets flags, which must have their defaults, from the file's content. Returns the flags that its
/// unknown keys were probably meant to set.
///
/// # Errors
/// The first error in the file.
pub fn apply(
    flags: &mut Flags,
    content: &[u8],
    notices: &mut Vec<Notice>,
) -> Result<Flags, FileError> {
    let syntax = |error: &dyn std::fmt::Display| {
        invalid(format!("error converting YAML to JSON: yaml: {error}"))
    };
    let source = &display::decode_text(content).map_err(|error| syntax(&error))?;
    let mut documents = yaml::parse(source).map_err(|error| syntax(&error))?.into_iter();
    let first = documents.next().unwrap_or(Value::Null);
    if documents.any(|document| !matches!(document, Value::Null)) {
        let warning = "ignored the configuration file's YAML documents after the first";
        notices.push(Notice::Warning(warning.to_owned()));
    }

    let mut reader = Reader { source, notices, settings: Vec::new(), misplaced: Flags::new() };
    match first {
        Value::Null => {
            let warning = "the configuration file is empty, so every setting has its default";
            reader.notices.push(Notice::Warning(warning.to_owned()));
        }
        Value::Map(entries) => reader.section("", &entries)?,
        _ => {
            let error = explain("invalid configuration file", &start(source), MAP_FORM);
            return Err(invalid(yaml::with_paste_hint(error, source)));
        }
    }

    let mut settings = reader.settings;
    // Go reports a bad feature gate before any other bad value.
    settings.sort_by_key(|setting| setting.flag.kind != Kind::Gates);
    for setting in settings {
        set(flags, &setting)?;
        if setting.is_number {
            flags.unitless.insert(setting.flag.name);
        }
    }

    // With a file, the default advertised URLs stay valid whatever the client listeners are.
    flags.given.insert(Flag::advertise_client_urls.name);
    Ok(reader.misplaced)
}

const MAP_FORM: &str = "lines of the form `key: value`";

/// The start of a file that is not a map, for an error message. It may be a file of variables.
fn start(source: &str) -> String {
    let line = source.trim().lines().next().unwrap_or_default();
    let shown = match line.split_once('=') {
        Some((name, value)) if !name.contains(':') => {
            format!("{name}={}", redact_setting(name, value))
        }
        _ => redact_setting("", line),
    };
    // Cut last, because a part of a secret may not have its shape.
    shown.chars().take(80).collect()
}

fn invalid(text: String) -> FileError {
    FileError::Refused(Error::Invalid(text))
}

/// Collects the settings of a document.
struct Reader<'a> {
    source: &'a str,
    notices: &'a mut Vec<Notice>,
    settings: Vec<Setting>,
    /// The values of the unknown keys that resemble a setting.
    misplaced: Flags,
}

impl Reader<'_> {
    /// Reads the document, or a section whose `prefix` ends in a dot.
    fn section(
        &mut self,
        prefix: &str,
        entries: &[(Spanned<String>, Node)],
    ) -> Result<(), FileError> {
        for (key, node) in entries {
            let path = format!("{prefix}{}", key.value.to_ascii_lowercase());
            let line = key.referenced.line();
            let inner = format!("{path}.");
            let wrong_shape = |expected: &str| {
                let message = format!("invalid value for {path} on line {line}");
                // `password:x` without a space is the value of its section.
                let flag = find(&path).or_else(|| find(&format!("{inner}password")));
                let name = flag.map_or("", |flag| flag.name);
                let error = explain(message, &redact_setting(name, &self.show(node)), expected);
                invalid(yaml::with_paste_hint(error, self.source))
            };

            if KEY_PATHS.iter().any(|(key_path, _)| key_path.starts_with(&inner)) {
                match &node.value {
                    Value::Map(entries) => self.section(&inner, entries)?,
                    Value::Null => {
                        let warning = format!("the section {path} on line {line} is empty");
                        self.notices.push(Notice::Warning(warning));
                    }
                    _ => return Err(wrong_shape(&format!("indented {MAP_FORM}"))),
                }
            } else if let Some(flag) = find(&path) {
                if !matches!(node.value, Value::Null) {
                    let text = self.text(flag, node);
                    let text = text.ok_or_else(|| wrong_shape(&flag.kind.expected()))?;
                    let is_number = matches!(node.value, Value::Number(_));
                    self.settings.push(Setting { flag, path, line, text, is_number });
                }
            } else {
                self.note_misplaced(&path, node);
                let hint = hint(&path);
                self.notices.push(Notice::UnknownKey {
                    key: format!("{prefix}{}", key.value),
                    line,
                    hint,
                });
            }
        }
        Ok(())
    }

    fn note_misplaced(&mut self, path: &str, node: &Node) {
        if let Some(Intended::Key(key)) = intended(path)
            && let Some(flag) = find(key)
            && !matches!(node.value, Value::Null)
        {
            // A list where the flag takes none, as under `backup-recipients`, still asks for it.
            let is_empty = matches!(&node.value, Value::List(items) if items.is_empty());
            let shown = || if is_empty { String::new() } else { self.show(node) };
            let text = self.text(flag, node).unwrap_or_else(shown);
            // An invalid value asks for nothing.
            let _ = self.misplaced.set(flag, &text);
        }
    }

    /// A value as the text that its flag takes; `None` if it has the wrong shape.
    fn text(&self, flag: &Flag, node: &Node) -> Option<String> {
        match (&node.value, flag.kind) {
            (Value::Bool(value), Kind::Bool) => Some(value.to_string()),
            (Value::Number(Some(number)), Kind::Duration | Kind::Period) => {
                Some(format!("{number}ns"))
            }
            (Value::Number(Some(number)), Kind::Int | Kind::Uint | Kind::Uint32 | Kind::Size) => {
                Some(number.to_string())
            }
            (Value::List(items), kind) if kind.is_list() || TEXT_LISTS.contains(&flag.name) => {
                let items = items.iter().map(|item| yaml::spelling(item, self.source));
                Some(items.collect::<Option<Vec<_>>>()?.join(","))
            }
            _ => yaml::spelling(node, self.source),
        }
    }

    /// A value in YAML's one-line form, for an error message. Maps may hold passwords.
    fn show(&self, node: &Node) -> String {
        match &node.value {
            Value::List(items) => {
                let items: Vec<String> = items.iter().map(|item| self.show(item)).collect();
                format!("[{}]", items.join(", "))
            }
            Value::Map(entries) => {
                let keys: Vec<String> =
                    entries.iter().map(|(key, _)| format!("{}: ...", key.value)).collect();
                format!("{{{}}}", keys.join(", "))
            }
            _ => yaml::spelling(node, self.source).unwrap_or_default(),
        }
    }
}

/// Suggests a correction for an unknown key.
fn hint(path: &str) -> Option<String> {
    Some(match intended(path)? {
        Intended::Key(key) => format!("did you mean {key}?"),
        Intended::FlagWithoutKey(name) => {
            format!("--{name} has no key and cannot be set in a configuration file")
        }
    })
}

/// The setting that an unknown key resembles.
#[derive(PartialEq, Eq)]
pub enum Intended {
    Key(&'static str),
    FlagWithoutKey(&'static str),
}

pub fn intended(path: &str) -> Option<Intended> {
    // YAML takes an indentation of no-break spaces for a part of the key.
    let path = path.trim().to_ascii_lowercase().replace('_', "-");
    let name = path.rsplit('.').next().unwrap_or_default().trim_start_matches('-');
    let name = name.strip_prefix("etcd-").unwrap_or(name);
    let is_peer = path.starts_with("peer-transport-security.");
    let peer_flag = if is_peer { flag::named(&format!("peer-{name}")) } else { None };
    // A key such as `crl-file` may have lost its indentation.
    let in_section = || find(&format!("client-transport-security.{path}"));
    let flag = peer_flag.or_else(|| flag::named(name)).or_else(in_section);
    if let Some(flag) = flag.filter(|flag| flag.status != Status::Ignored) {
        return Some(key_of(flag).map_or(Intended::FlagWithoutKey(flag.name), Intended::Key));
    }

    // No flag has this name, so look for a key that is a few typos away.
    let keys = flag::all().filter(|flag| flag.status != Status::Ignored).filter_map(key_of);
    let sections = KEY_PATHS.iter().filter_map(|(key_path, _)| Some(key_path.rsplit_once('.')?.0));
    let distances = keys.chain(sections).map(|key| (strsim::damerau_levenshtein(&path, key), key));
    let (distance, key) = distances.min()?;
    (distance <= TYPO_DISTANCE_MAX.min(name.len() / 3)).then_some(Intended::Key(key))
}

/// The key of a flag, with its sections.
pub fn key_of(flag: &Flag) -> Option<&'static str> {
    match KEY_PATHS.iter().find(|(_, name)| *name == flag.name) {
        Some((key_path, _)) => Some(key_path),
        None if NO_KEYS.contains(&flag.name) => None,
        None => Some(flag.name),
    }
}

/// The flag that a key path sets.
fn find(path: &str) -> Option<&'static Flag> {
    let elsewhere =
        |name| NO_KEYS.contains(&name) || KEY_PATHS.iter().any(|&(_, flag)| flag == name);
    match KEY_PATHS.iter().find(|(key_path, _)| *key_path == path) {
        Some((_, name)) => flag::named(name),
        None => {
            flag::named(path).filter(|flag| flag.status != Status::Ignored && !elsewhere(flag.name))
        }
    }
}

fn set(flags: &mut Flags, setting: &Setting) -> Result<(), FileError> {
    let name = setting.flag.name;
    let text = setting.text.as_str();
    match setting.flag.kind {
        // The v2 store's stage is fixed. Marking the flag only triggers the deprecation warning.
        Kind::Choices(_) => {
            flags.given.insert(name);
            return Ok(());
        }
        // For these kinds an empty value leaves the default. An empty name stays empty.
        Kind::Choice(_) | Kind::Origins | Kind::Set | Kind::List | Kind::Gates
            if text.is_empty() =>
        {
            return Ok(());
        }
        _ => {}
    }

    flags.set(setting.flag, text).map_err(|error| {
        let Setting { flag, path, line, .. } = setting;
        let expected = flag.kind.expected();
        let located = |message| explain(message, text, &format!("{expected} on line {line}"));
        match flag.kind {
            Kind::Urls => FileError::Abrupt(
                located(format!("unexpected error setting up {name}: {error}")) + "\n",
            ),
            Kind::Choice(_) if name == "initial-cluster-state" => {
                invalid(located(format!("unexpected clusterState {}", quote(text))))
            }
            Kind::Gates => invalid(located(error)),
            _ => invalid(explain(
                format!("invalid value for {path} on line {line}"),
                text,
                &expected,
            )),
        }
    })
}

#[cfg(test)]
#[path = "file_test.rs"]
mod tests;
