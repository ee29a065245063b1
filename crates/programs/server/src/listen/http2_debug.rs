//! `GODEBUG=http2debug=2`: prints the header fields of each HTTP/2 client request to standard
//! error, in the format of Go's `net/http2`. Tools parse these lines to see what a client sends.
//!
//! Does not know services. Frames are not printed.

use std::fmt::Write as _;
use std::io::Write as _;

use env::{Clock, RealClock};
use telemetry::Timestamp;

/// Prints the names and values of a request's headers to standard error.
pub fn print_headers<'a>(fields: impl Iterator<Item = (&'a [u8], &'a [u8])>) {
    let now = Timestamp { unix_nanos: RealClock::new().wall().0, offset_seconds: 0 };
    // There is nowhere to report a failure to write to standard error.
    let _ = env::stdio::Stderr.write_all(lines(fields, &now.to_the_second()).as_bytes());
}

/// One line for each field.
fn lines<'a>(fields: impl Iterator<Item = (&'a [u8], &'a [u8])>, time: &str) -> String {
    let mut text = String::new();
    for (name, value) in fields {
        let name = String::from_utf8_lossy(name);
        let is_secret = matches!(&*name, "token" | "authorization");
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
        let fields = [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", "/etcdserverpb.KV/Put"),
            (":authority", "localhost:2379"),
            ("te", "trailers"),
            ("token", "secret.7"),
            ("odd", "a\"b"),
        ];
        let fields = fields.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes()));
        let expected = "\
            T http2: decoded hpack field header field \":method\" = \"POST\"\n\
            T http2: decoded hpack field header field \":scheme\" = \"http\"\n\
            T http2: decoded hpack field header field \":path\" = \"/etcdserverpb.KV/Put\"\n\
            T http2: decoded hpack field header field \":authority\" = \"localhost:2379\"\n\
            T http2: decoded hpack field header field \"te\" = \"trailers\"\n\
            T http2: decoded hpack field header field \"token\" = \"[redacted]\"\n\
            T http2: decoded hpack field header field \"odd\" = \"a\\\"b\"\n";
        assert_eq!(lines(fields, "T"), expected);
    }
}
