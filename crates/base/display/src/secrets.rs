//! Hides the secrets in settings, and in the messages and log lines that repeat them.
//!
//! A secret is recognized by the name of its setting, or else by its shape, because it may have been
//! put in the wrong setting. The shapes are the password in a URL, an age or PEM private key, and a
//! JWT.
//!
//! Invariant: [`redact_text`] leaves JSON valid.

use std::borrow::Cow;
use std::ops::Range;

/// Shown in place of a secret.
pub const REDACTED: &str = "[redacted]";

/// A variable holds a secret if its name contains one of these. Container images pass their own
/// settings with etcd's prefix, such as `ETCD_ROOT_PASSWORD`.
const SECRET_WORDS: [&str; 7] = ["PAS", "PWD", "SECRET", "TOKEN", "KEY", "CRED", "USER"];

const AGE_KEY_PREFIX: &str = "AGE-SECRET-KEY-";
/// `{"` in base64, with which the header and the claims of a JWT start.
const JWT_PREFIX: &str = "eyJ";
const JWT_CLAIMS_PREFIX: &str = ".eyJ";
const PEM_BEGIN: &str = "-----BEGIN ";
const PEM_KEY_LABEL_END: &str = "PRIVATE KEY-----";
/// What follows the `@` in the name of a container image.
const DIGEST_PREFIXES: [&str; 2] = ["sha256:", "sha512:"];

/// The value of a setting without the secrets in it. `name` is that of a flag, without dashes, or
/// that of a variable which sets no flag. If it is empty, only the value's shape counts.
#[must_use]
pub fn redact_setting(name: &str, value: &str) -> String {
    let is_secret = match name {
        // A private key that is given by mistake may be mistyped too.
        "auth-jwt-token" | "backup-recipient" => true,
        "backup-url" => value.contains(['@', '?']),
        _ => name.ends_with("password") || SECRET_WORDS.iter().any(|word| name.contains(word)),
    };
    if is_secret && !value.is_empty() {
        return REDACTED.to_owned();
    }
    let value = match value.split_once(':') {
        Some((user, _)) if name == "user" || name.ends_with("-user") => {
            format!("{user}:{REDACTED}")
        }
        // Unlike in a message, the end of the value is known, so a password may contain anything.
        _ => hide(value, url_passwords(value)).into_owned(),
    };
    redact_text(&value).into_owned()
}

/// A command line without the secrets in it, whether they follow `=` or are the next argument.
#[must_use]
pub fn redact_arguments(arguments: &[String]) -> Vec<String> {
    let mut previous_flag = "";
    let mut redacted = Vec::new();
    for argument in arguments {
        let as_own_flag = match argument.split_once('=') {
            Some((flag, value)) if flag_name(flag).is_some() => {
                format!("{flag}={}", redact_setting(flag.trim_start_matches('-'), value))
            }
            _ => redact_setting("", argument),
        };

        // Without the table of flags, it is unknown whether the previous flag takes a value.
        let as_value = redact_setting(previous_flag, argument);
        let is_secret_value = as_value != redact_setting("", argument);
        redacted.push(if is_secret_value { as_value } else { as_own_flag });
        previous_flag = flag_name(argument).unwrap_or_default();
    }
    redacted
}

/// The name in `--name` or `-name`.
fn flag_name(word: &str) -> Option<&str> {
    let name = word.strip_prefix('-')?.trim_start_matches('-');
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-').then_some(name)
}

/// A message or a log line without the secrets that their shape reveals.
#[must_use]
pub fn redact_text(text: &str) -> Cow<'_, str> {
    let mut secrets = pem_keys(text);
    secrets.extend(words_starting_with(text, AGE_KEY_PREFIX));
    let tokens = words_starting_with(text, JWT_PREFIX);
    secrets.extend(tokens.filter(|word| text[word.clone()].contains(JWT_CLAIMS_PREFIX)));
    if text.contains('@') {
        secrets.extend(url_passwords_in_words(text));
    }
    hide(text, secrets)
}

/// Whether `text` contains an age private key.
#[must_use]
pub fn has_age_key(text: &str) -> bool {
    text.contains(AGE_KEY_PREFIX)
}

/// Replaces the ranges, which may overlap.
fn hide(text: &str, mut secrets: Vec<Range<usize>>) -> Cow<'_, str> {
    if secrets.is_empty() {
        return Cow::Borrowed(text);
    }

    secrets.sort_by_key(|secret| secret.start);
    let mut shown = String::new();
    let mut position = 0;
    for secret in secrets {
        if secret.start >= position {
            shown.push_str(&text[position..secret.start]);
            shown.push_str(REDACTED);
        }
        position = position.max(secret.end);
    }
    shown.push_str(&text[position..]);
    Cow::Owned(shown)
}

/// Each `prefix`, with the characters of a key or token after it.
fn words_starting_with(text: &str, prefix: &str) -> impl Iterator<Item = Range<usize>> {
    let is_in_word = |it: char| it.is_ascii_alphanumeric() || matches!(it, '-' | '_' | '.');
    let mut position = 0;
    std::iter::from_fn(move || {
        let start = position + text[position..].find(prefix)?;
        let length = text[start..].find(|it| !is_in_word(it));
        position = length.map_or(text.len(), |length| start + length);

        // The first character may be the last digit of a JSON escape, such as `\u001e`.
        let is_in_escape = matches!(text.as_bytes()[..start], [.., b'\\', b'u', _, _, _]);
        Some(start + usize::from(is_in_escape)..position)
    })
}

/// A key that is cut short ends with its quoted string, or with the text.
fn pem_keys(text: &str) -> Vec<Range<usize>> {
    let mut keys = Vec::new();
    let mut position = 0;
    while let Some(offset) = text[position..].find(PEM_BEGIN) {
        let start = position + offset;
        position = start + PEM_BEGIN.len();
        let label = text[position..].split(['-', '"']).next().unwrap_or_default();
        if !label.ends_with("PRIVATE KEY") {
            continue;
        }

        position += label.len();
        let rest = text[position..].split('"').next().unwrap_or_default();
        position += match rest.find(PEM_KEY_LABEL_END) {
            Some(end) => end + PEM_KEY_LABEL_END.len(),
            // A backslash may escape the quote, and a log line must keep its line break.
            None => rest.trim_end_matches(['\\', '\n']).len(),
        };
        keys.push(start..position);
    }
    keys
}

/// The passwords in the words that are URLs, or that end like `@host:port`. Others, such as a key
/// with an e-mail address, stay.
fn url_passwords_in_words(text: &str) -> Vec<Range<usize>> {
    let mut passwords = Vec::new();
    let mut start = 0;
    // Each separator is one byte long.
    for word in text.split(|it: char| it.is_ascii_whitespace() || matches!(it, '"' | '\\')) {
        if word.contains("://") || word.rsplit_once('@').is_some_and(|(_, rest)| has_port(rest)) {
            let found = url_passwords(word).into_iter().filter(|it| !is_part_of_image(word, it));
            passwords.extend(found.map(|password| start + password.start..start + password.end));
        }
        start += word.len() + 1;
    }
    passwords
}

/// Whether a supposed password in `word` is the part of an image's name before its digest. Any other
/// port and path before an `@` may be a password with a slash, as in `https://user:12/ab@host`.
fn is_part_of_image(word: &str, password: &Range<usize>) -> bool {
    let after = &word[password.end + 1..];
    let is_digest = DIGEST_PREFIXES.iter().any(|prefix| after.starts_with(prefix));
    is_digest && !word[password.clone()].contains('@')
}

fn has_port(address: &str) -> bool {
    let port = address.split(':').nth(1);
    port.is_some_and(|port| port.starts_with(|it: char| it.is_ascii_digit()))
}

/// The passwords in a URL or a list of URLs, with or without schemes. A password extends to the last
/// `@` before the next scheme, since users do not always escape it.
fn url_passwords(urls: &str) -> Vec<Range<usize>> {
    const AFTER_SCHEME: &str = "://";
    let mut passwords = Vec::new();
    let mut start = 0;
    for part in urls.split(AFTER_SCHEME) {
        if let Some((credentials, _)) = part.rsplit_once('@')
            && let Some((user, _)) = credentials.split_once(':')
            && !user.contains('/')
        {
            passwords.push(start + user.len() + 1..start + credentials.len());
        }
        start += part.len() + AFTER_SCHEME.len();
    }
    passwords
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEM_KEY: &str = "-----BEGIN EC PRIVATE KEY-----\nMHc+/=\n-----END EC PRIVATE KEY-----";

    #[test]
    fn settings_are_redacted_by_name_and_by_shape() {
        for (name, value, expected) in [
            ("password", "a", "#"),
            ("password", "", ""),
            ("join-password-file", "/run/password", "/run/password"),
            ("join-user", "root:a:b", "root:#"),
            ("user", "root", "root"),
            ("ETCD_ROOT_PASSWORD", "a", "#"),
            ("backup-url", "s3://bucket?signature=a", "#"),
            ("backup-url", "s3://bucket", "s3://bucket"),
            (
                "join",
                "http://u:a@h:1,http://h:2,http://u:b@h:3",
                "http://u:#@h:1,http://h:2,http://u:#@h:3",
            ),
            ("join", "http://u:a \"/,@b@h:1", "http://u:#@h:1"),
            ("discovery-proxy", "u:a@proxy", "u:#@proxy"),
            ("data-dir", "/mnt/a:b@c", "/mnt/a:b@c"),
            ("ETCD_IDENTITY", "# comment\nAGE-SECRET-KEY-1QQ\n", "# comment\n#\n"),
            ("ETCD_LOGIN", "eyJhbGc.eyJ1c2Vy.c2ln-_", "#"),
            ("auth-token", &format!("jwt,priv-key={PEM_KEY},ttl=5m"), "jwt,priv-key=#,ttl=5m"),
        ] {
            assert_eq!(redact_setting(name, value).replace(REDACTED, "#"), expected, "{name}");
        }
    }

    #[test]
    fn a_value_may_follow_its_flag_in_the_next_argument() {
        let given = "etcd --discovery-password=a -discovery-password -b=c --discovery-user u:d \
                     --discovery-user=u --debug --join=http://u:e=f@h:1 --join http://u:g=h@h:1 \
                     --name discovery-password x";
        let expected = "etcd --discovery-password=# -discovery-password # --discovery-user u:# \
                        --discovery-user=u --debug --join=http://u:#@h:1 --join http://u:#@h:1 \
                        --name discovery-password x";
        let words: Vec<String> = given.split(' ').map(str::to_owned).collect();
        assert_eq!(redact_arguments(&words).join(" "), expected.replace('#', REDACTED));
    }

    #[test]
    fn an_image_with_a_digest_has_no_password() {
        for key in [
            "https://reg:5000/app@sha256:ab",
            "https://[::1]:5000/app@sha256:12",
            "reg:5000/app@sha256:12",
            "docker://app:1.2@sha512:ab",
        ] {
            assert_eq!(redact_text(key), key);
        }
        for url in [
            "https://u:hunter2@reg:5000/app@sha256:ab",
            "http://u:12/hunter2@h:1",
            "http://u:12/hunter2@[::1]:1",
            "http://u:a/hunter2@h",
            "https://u:12/hunter2@example.com",
        ] {
            assert!(!redact_text(url).contains("hunter2"), "{url}");
        }
        assert_eq!(redact_setting("", "http://u:12/a@h"), "http://u:[redacted]@h");
    }

    #[test]
    fn parts_of_secrets_cannot_break_a_json_line() {
        let parts = ["\u{1e}", "yJ.eyJ", PEM_BEGIN, PEM_KEY_LABEL_END, "\\", "\"", "u:", "@h:1"];
        let texts = parts.map(|first| parts.map(|second| format!("{first}{second}"))).concat();
        for first in &texts {
            for second in &texts {
                let line = serde_json::json!({ "a": [first], "b": second }).to_string();
                let read: serde_json::Value =
                    serde_json::from_str(&redact_text(&line)).expect(&line);
                assert!(read["a"][0].is_string() && read["b"].is_string(), "{line}");
            }
        }
    }

    #[test]
    fn a_log_line_loses_only_its_secrets_and_stays_json() {
        let line = |message: &str| serde_json::json!({ "error": message, "z": 1 }).to_string();
        for (message, expected) in [
            ("dial \"http://u:a@h:1\": refused", "dial \"http://u:#@h:1\": refused"),
            ("é u:a@h:1 is down", "é u:#@h:1 is down"),
            (&format!("open {PEM_KEY}: no such file"), "open #: no such file"),
            (&format!("got \"{}\", expected", &PEM_KEY[..35]), "got \"#\", expected"),
            ("read /x/AGE-SECRET-KEY-1QQ: no such file", "read /x/#: no such file"),
            ("key user:a@example.com at http://h:1", "key user:a@example.com at http://h:1"),
            ("-----BEGIN CERTIFICATE----- eyJhbGc", "-----BEGIN CERTIFICATE----- eyJhbGc"),
        ] {
            assert_eq!(redact_text(&line(message)).replace(REDACTED, "#"), line(expected));
        }
    }
}
