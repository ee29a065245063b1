//! A member's `etcd.yaml` as text. A YAML library would lose the operator's comments and spellings.

pub const NAME: &str = "etcd.yaml";

/// The settings of a new cluster that all members share.
pub const DEFAULTS: &str = "\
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

pub const CRL_SETTING: &str = "crl-file: tls/revoked.crl";
pub const OLD_JWT_OPTION: &str = "priv-key=jwt.key";
pub const JWT_OPTIONS: &str = "priv-key=tls/jwt.key,trusted-keys=tls/jwt.pub";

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
    for line in file.trim_start_matches('\u{feff}').split(['\r', '\n']).map(str::trim_end) {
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

/// Adds the revocation list and the trusted JWT keys to the file of an earlier release.
pub fn upgrade(file: &str) -> String {
    let has_list = file.lines().any(|line| line.trim_start().starts_with("crl-file:"));
    let mut upgraded = String::new();
    for line in file.split_inclusive('\n') {
        if !has_list && line.trim_start().starts_with("trusted-ca-file:") {
            upgraded += &format!("{}{CRL_SETTING}\n", indentation(line));
        }
        upgraded += &line.replace(OLD_JWT_OPTION, JWT_OPTIONS);
    }
    upgraded
}
