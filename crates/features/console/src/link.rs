//! The console's URLs. Keys travel percent-encoded in the query, so they may contain any byte.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

pub(crate) const OVERVIEW: &str = "/ui/";
pub(crate) const KEYS: &str = "/ui/keys";
pub(crate) const KEY: &str = "/ui/key";
pub(crate) const DOWNLOAD: &str = "/ui/download";
pub(crate) const LEASES: &str = "/ui/leases";
pub(crate) const LEASE: &str = "/ui/lease";
pub(crate) const USERS: &str = "/ui/users";
pub(crate) const ACTIVITY: &str = "/ui/activity";
pub(crate) const EVENTS: &str = "/ui/events";
pub(crate) const LOGIN: &str = "/ui/login";
pub(crate) const LOGOUT: &str = "/ui/logout";
pub(crate) const STYLE: &str = "/ui/style.css";
pub(crate) const ICON: &str = "/ui/icon.svg";

/// The longest key in a link. Two such keys fit into a URL, which may have 64 KiB.
pub(crate) const KEY_BYTES_MAX: usize = 8 * 1024;

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.');

/// `url` with one more field in its query.
pub(crate) fn with_field(url: &str, field: &str, value: &[u8]) -> String {
    let separator = if url.contains('?') { '&' } else { '?' };
    format!("{url}{separator}{field}={}", percent_encode(value, ENCODED))
}

/// The first page of a prefix's children.
pub(crate) fn keys(prefix: &[u8]) -> String {
    with_field(KEYS, "prefix", prefix)
}

/// [`KEY`] or [`DOWNLOAD`] for a key at a revision; 0 is the latest.
pub(crate) fn key(path: &str, key: &[u8], revision: i64) -> String {
    let url = with_field(path, "key", key);
    if revision == 0 { url } else { format!("{url}&revision={revision}") }
}

/// The first page of a lease's keys.
pub(crate) fn lease(id: i64) -> String {
    format!("{LEASE}?id={id:x}")
}

/// The login form, which continues to `next`.
pub(crate) fn login(next: &str) -> String {
    with_field(LOGIN, "next", next.as_bytes())
}

/// `next` if it is one of the console's pages, and the first page otherwise.
pub(crate) fn after_login(next: &str) -> &str {
    let path = next.split('?').next().unwrap_or_default();
    let is_page = [OVERVIEW, KEYS, KEY, LEASES, LEASE, USERS, ACTIVITY, EVENTS].contains(&path);
    if is_page && next.bytes().all(|byte| byte.is_ascii_graphic()) { next } else { OVERVIEW }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::form::Form;

    #[test]
    fn every_byte_survives_a_link() {
        let bytes: Vec<u8> = (0..=255).collect();
        let url: http::Uri = key(KEY, &bytes, 7).parse().unwrap();
        let query = Form(url.query().unwrap().as_bytes());
        assert_eq!(query.bytes("key").unwrap(), bytes);
        assert_eq!(query.text("revision"), "7");
    }

    #[test]
    fn a_login_continues_only_to_the_console() {
        assert_eq!(after_login("/ui/keys?prefix=/a%20"), "/ui/keys?prefix=/a%20");
        for next in ["", "//example.com", "http://a/ui/keys", "/ui/../v2", "/ui/keys?\r\na: b"] {
            assert_eq!(after_login(next), OVERVIEW);
        }
    }
}
