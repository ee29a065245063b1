//! Reads query strings and posted forms, and detects posts from other sites.

use bytes::Bytes;
use http::header::{HOST, ORIGIN};
use http::request::Parts;
use percent_encoding::percent_decode;

/// `application/x-www-form-urlencoded` fields. Values are bytes, because keys are.
#[derive(Clone, Copy)]
pub(crate) struct Form<'a>(pub(crate) &'a [u8]);

impl Form<'_> {
    pub(crate) fn bytes(self, name: &str) -> Option<Bytes> {
        let mut pairs = self.0.split(|byte| *byte == b'&');
        let value =
            pairs.find_map(|pair| pair.strip_prefix(name.as_bytes())?.strip_prefix(b"="))?;
        let spaced: Vec<u8> = value.iter().map(|&it| if it == b'+' { b' ' } else { it }).collect();
        Some(percent_decode(&spaced).collect())
    }

    /// Empty if the field is missing.
    pub(crate) fn text(self, name: &str) -> String {
        String::from_utf8_lossy(&self.bytes(name).unwrap_or_default()).into_owned()
    }
}

/// True if a page of another origin made the browser send the request. A request with neither
/// header does not come from a browser.
pub(crate) fn is_cross_origin(head: &Parts) -> bool {
    // Browsers send this header only over TLS or to a loopback address.
    if let Some(site) = head.headers.get("sec-fetch-site") {
        return site != "same-origin" && site != "none";
    }
    let Some(origin) = head.headers.get(ORIGIN) else { return false };
    let origin = origin.to_str().ok().map(go_format::UrlParts::of_url);
    let authority = head.uri.authority().map(http::uri::Authority::as_str);
    let host = authority.or_else(|| head.headers.get(HOST)?.to_str().ok());
    origin.is_none_or(|origin| !origin.has_authority || Some(origin.address) != host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_decoded_to_bytes() {
        let form = Form(b"keys=1&key=a+b%2B%ff%zz&key=second&empty=");
        assert_eq!(form.bytes("key").unwrap(), b"a b+\xff%zz"[..]);
        assert_eq!(form.bytes("empty").unwrap(), "");
        assert_eq!(form.bytes("ke"), None);
    }

    #[test]
    fn only_the_same_origin_may_post() {
        for (name, value, expected) in [
            ("accept", "*/*", false),
            ("sec-fetch-site", "same-origin", false),
            ("sec-fetch-site", "same-site", true),
            ("sec-fetch-site", "cross-site", true),
            ("origin", "http://etcd:2379", false),
            ("origin", "http://etcd:8080", true),
            ("origin", "http://etcd:2379.example", true),
            ("origin", "null", true),
        ] {
            let request = http::Request::builder().header(HOST, "etcd:2379").header(name, value);
            let head = request.body(()).unwrap().into_parts().0;
            assert_eq!(is_cross_origin(&head), expected, "{name}: {value}");
        }
    }
}
