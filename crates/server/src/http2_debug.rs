//! `GODEBUG=http2debug=2`: prints the header fields of each HTTP/2 client request to standard
//! error, in the format of Go's `net/http2`. Tools parse these lines to see what a client sends.
//!
//! Does not know services. Frames are not printed, because the HTTP library hides them.

use std::fmt::Write as _;
use std::io::Write as _;

use env::{Clock, RealClock};
use http::{Request, Version};
use telemetry::Timestamp;

/// Prints the headers of an HTTP/2 request to standard error.
pub fn print_headers<B>(request: &Request<B>) {
    if request.version() == Version::HTTP_2 {
        let now = Timestamp { unix_nanos: RealClock::new().wall().0, offset_seconds: 0 };
        // There is nowhere to report a failure to write to standard error.
        let _ = std::io::stderr().write_all(lines(request, &now.to_the_second()).as_bytes());
    }
}

/// One line for each field, pseudo-headers first.
fn lines<B>(request: &Request<B>, time: &str) -> String {
    let uri = request.uri();
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let line = [
        (":method", request.method().as_str()),
        (":scheme", uri.scheme_str().unwrap_or_default()),
        (":path", path),
        (":authority", uri.authority().map_or("", |authority| authority.as_str())),
    ];
    let line = line.map(|(name, value)| (name, value.as_bytes()));
    let fields = request.headers().iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
    let mut text = String::new();
    for (name, value) in line.into_iter().filter(|(_, value)| !value.is_empty()).chain(fields) {
        let is_secret = matches!(name, "token" | "authorization");
        let value = String::from_utf8_lossy(if is_secret { b"[redacted]" } else { value });
        // Writing to a string does not fail.
        let _ =
            writeln!(text, "{time} http2: decoded hpack field header field {name:?} = {value:?}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_has_a_line() {
        let request = Request::post("http://localhost:2379/etcdserverpb.KV/Put")
            .header("te", "trailers")
            .header("token", "secret.7")
            .header("odd", "a\"b")
            .body(())
            .expect("request");
        let expected = "\
            T http2: decoded hpack field header field \":method\" = \"POST\"\n\
            T http2: decoded hpack field header field \":scheme\" = \"http\"\n\
            T http2: decoded hpack field header field \":path\" = \"/etcdserverpb.KV/Put\"\n\
            T http2: decoded hpack field header field \":authority\" = \"localhost:2379\"\n\
            T http2: decoded hpack field header field \"te\" = \"trailers\"\n\
            T http2: decoded hpack field header field \"token\" = \"[redacted]\"\n\
            T http2: decoded hpack field header field \"odd\" = \"a\\\"b\"\n";
        assert_eq!(lines(&request, "T"), expected);
    }
}
