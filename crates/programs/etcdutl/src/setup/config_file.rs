//! A member's `etcd.yaml` as text. A YAML library would lose the operator's comments and spellings.
//!
//! Invariant: an edit is returned only if the server's parser reads exactly the intended change.

use std::net::IpAddr;

use config::file_values;

use super::member::Member;

pub const NAME: &str = "etcd.yaml";

const DEFAULTS: &str = "\
client-transport-security:
  cert-file: tls/server.crt
  key-file: tls/server.key
  trusted-ca-file: tls/client-ca.crt
  crl-file: tls/revoked.crl
  client-cert-auth: true
peer-transport-security:
  cert-file: tls/peer.crt
  key-file: tls/peer.key
  trusted-ca-file: tls/peer-ca.crt
  crl-file: tls/revoked.crl
  client-cert-auth: true
auth-token: jwt,sign-method=ES256,priv-key=tls/jwt.key,trusted-keys=tls/jwt.pub

auto-compaction-mode: periodic
auto-compaction-retention: 1h
";

const SOURCE_ADDRESS: &str = "
# Dials peers from the advertised address, which the certificate lists.
feature-gates: SetMemberLocalAddr=true
";

pub const CRL_FILE: &str = "tls/revoked.crl";
pub const OLD_JWT_OPTION: &str = "priv-key=jwt.key";
pub const JWT_OPTIONS: &str = "priv-key=tls/jwt.key,trusted-keys=tls/jwt.pub";

/// The settings of a new cluster that all `members` share.
pub fn defaults(members: &[Member]) -> String {
    // With a DNS name or a loopback address, the feature gate only logs a warning.
    let has_address =
        |member: &Member| member.host.parse::<IpAddr>().is_ok() && !member.is_loopback();
    let mut text = DEFAULTS.to_owned();
    if members.iter().any(has_address) {
        text += SOURCE_ADDRESS;
    }
    text
}

/// A top-level key.
pub struct Setting {
    pub key: String,
    /// All that follows the colon, with the lines below it and the final newline.
    pub text: String,
}

impl Setting {
    /// The text without its comments, quotes and spacing, for comparisons.
    pub fn value(&self) -> String {
        let lines = self.text.lines().map(str::split_whitespace);
        let words = lines.flat_map(|words| words.take_while(|word| !word.starts_with('#')));
        Vec::from_iter(words).join(" ").replace(['"', '\''], "")
    }
}

fn indentation(line: &str) -> &str {
    &line[..line.len() - line.trim_start().len()]
}

/// Splits the first document into its settings. `None` unless it is a map in block style.
pub fn settings(file: &str) -> Option<Vec<Setting>> {
    let mut settings = Vec::<Setting>::new();
    let mut margin = None;
    for line in file.split(['\r', '\n']).map(str::trim_end) {
        let is_marker = line.starts_with("---") || line == "...";
        if is_marker && !settings.is_empty() {
            break;
        }
        if is_marker || line.is_empty() || line.trim_start().starts_with('#') {
            continue;
        }

        let line = line.strip_prefix(*margin.get_or_insert(indentation(line)))?;
        if line.starts_with([' ', '\t', '-', ']', '}']) {
            settings.last_mut()?.text += &format!("{line}\n");
            continue;
        }

        let (key, text) = line.split_once(':').filter(|_| !line.starts_with('{'))?;
        let key = key.trim_end().trim_matches(['"', '\'']).to_ascii_lowercase();
        // As in the server, the last of duplicate keys counts.
        settings.retain(|setting| setting.key != key);
        settings.push(Setting { key, text: format!("{text}\n") });
    }
    (!settings.is_empty()).then_some(settings)
}

/// Sets the value of `join`. `None` unless the present value is written on one line.
pub fn set_join(file: &str, list: &str) -> Option<String> {
    let mut expected = file_values(file)?;
    let old = expected.insert("join".to_owned(), list.to_owned())?;
    // The same text may be in a comment or another setting.
    file.match_indices(&old).find_map(|(start, _)| {
        let mut edited = file.to_owned();
        edited.replace_range(start..start + old.len(), list);
        (file_values(&edited)? == expected).then_some(edited)
    })
}

/// Adds the revocation list and the trusted JWT keys to the file of an earlier release. `None` if
/// its layout does not allow exactly that change.
pub fn upgrade(file: &str) -> Option<String> {
    let mut expected = file_values(file)?;
    for section in ["client-transport-security", "peer-transport-security"] {
        if expected.contains_key(&format!("{section}.trusted-ca-file")) {
            expected.entry(format!("{section}.crl-file")).or_insert_with(|| CRL_FILE.to_owned());
        }
    }
    if let Some(options) = expected.get_mut("auth-token") {
        let upgrade = |option: &str| {
            if option.trim() == OLD_JWT_OPTION {
                option.replace(OLD_JWT_OPTION, JWT_OPTIONS)
            } else {
                option.to_owned()
            }
        };
        *options = Vec::from_iter(options.split(',').map(upgrade)).join(",");
    }

    let has_list = file.lines().any(|line| line.trim_start().starts_with("crl-file:"));
    let mut upgraded = String::new();
    for line in file.split_inclusive('\n') {
        if !has_list && line.trim_start().starts_with("trusted-ca-file:") {
            upgraded += &format!("{}crl-file: {CRL_FILE}\n", indentation(line));
        }
        upgraded += &line.replace(OLD_JWT_OPTION, JWT_OPTIONS);
    }
    (file_values(&upgraded)? == expected).then_some(upgraded)
}
