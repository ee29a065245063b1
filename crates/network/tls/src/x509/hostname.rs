//! Matches a host against a certificate's alternative names.

use std::net::IpAddr;

use super::extensions::AltNames;

/// From this many names on, an error gives their number instead of listing them.
const LISTED_NAMES_MAX: usize = 100;

pub fn matches(names: &AltNames, host: &str) -> bool {
    match parse_ip(host) {
        Some(ip) => names.ips.iter().any(|known| known.to_canonical() == ip),
        None => names.dns.iter().any(|pattern| matches_pattern(pattern, host)),
    }
}

/// Go's error text for a host that does not match.
pub fn mismatch(names: &AltNames, common_name: &str, host: &str) -> String {
    if names.count() == 0 && matches_pattern(common_name, host) {
        return "x509: certificate relies on legacy Common Name field, use SANs instead".to_owned();
    }

    let is_ip = parse_ip(host).is_some();
    let valid: Vec<String> = match is_ip {
        true => names.ips.iter().map(|ip| ip.to_canonical().to_string()).collect(),
        false => names.dns.clone(),
    };
    match valid.len() {
        0 if is_ip => {
            format!(
                "x509: cannot validate certificate for {host} because it doesn't contain any IP SANs"
            )
        }
        0 => format!("x509: certificate is not valid for any names, but wanted to match {host}"),
        1..LISTED_NAMES_MAX => {
            format!("x509: certificate is valid for {}, not {host}", valid.join(", "))
        }
        count => format!("x509: certificate is valid for {count} names, but none matched {host}"),
    }
}

fn parse_ip(host: &str) -> Option<IpAddr> {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    bare.parse().ok().map(|ip: IpAddr| ip.to_canonical())
}

/// A wildcard stands for exactly the first label. Names that are not well formed match only
/// literally.
fn matches_pattern(pattern: &str, host: &str) -> bool {
    let relative = host.strip_suffix('.').unwrap_or(host);
    let parent = pattern.strip_prefix("*.");
    if !is_well_formed(relative) || !is_well_formed(parent.unwrap_or(pattern)) {
        return !matches!(host, "" | ".") && pattern.eq_ignore_ascii_case(host);
    }
    match parent {
        Some(parent) => {
            relative.split_once('.').is_some_and(|(_, it)| it.eq_ignore_ascii_case(parent))
        }
        None => pattern.eq_ignore_ascii_case(relative),
    }
}

fn is_well_formed(name: &str) -> bool {
    name.split('.').all(|label| {
        !label.is_empty()
            && !label.starts_with('-')
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    })
}

#[cfg(test)]
mod tests {
    use super::matches_pattern;

    #[test]
    fn wildcard_matches_exactly_one_leading_label() {
        assert!(matches_pattern("*.etcd", "A.Etcd."));
        for host in ["etcd", "a.b.etcd", ".etcd", "a.xetcd", "a b.etcd"] {
            assert!(!matches_pattern("*.etcd", host), "{host}");
        }
        assert!(!matches_pattern("*", "etcd"));
        assert!(!matches_pattern("a*.etcd", "ab.etcd"));
        assert!(!matches_pattern("a.*.etcd", "a.b.etcd"));
    }

    #[test]
    fn malformed_names_match_literally() {
        assert!(matches_pattern("localhost:2379", "LOCALHOST:2379"));
        assert!(!matches_pattern("etcd.", "etcd"));
        assert!(!matches_pattern("", ""));
    }
}
