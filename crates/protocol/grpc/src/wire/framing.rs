//! Lays out a call's response as grpc-go does: its headers, the frames of its messages, and its
//! status.
//!
//! The protocol allows other layouts, but small clients know only this one. Erlang's and Elixir's
//! decode one message per DATA frame, and drop the rest.

use std::borrow::Cow;

use http2::{Connection, Stream, block};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use proto::error::{Code, Status};

use super::metadata::{CallHead, Library, Metadata};

/// What `grpc-message` escapes besides non-ASCII.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// The layout of one response.
pub(crate) struct Framing {
    /// The header block, until it has been sent.
    headers: Option<&'static [u8]>,
    pub(crate) library: Library,
    /// Whether the response's messages may be compressed.
    pub(crate) is_gzip: bool,
}

impl Framing {
    pub(crate) fn new(request: &CallHead<'_>) -> Self {
        let headers = if request.has_proto_subtype() {
            block::GRPC_PROTO_HEADERS
        } else {
            block::GRPC_HEADERS
        };
        Self { headers: Some(headers), library: request.library(), is_gzip: request.wants_gzip() }
    }

    /// Go holds a stream's headers back until its first message, and a minimal client may expect
    /// that. Clients with a user agent get them at once: a call of tonic returns only with the
    /// headers, and nginx counts a member as down for all its clients if they take too long.
    pub(crate) fn begin_stream(&mut self, connection: &mut Connection<Metadata>, stream: Stream) {
        if self.library != Library::Unnamed {
            self.send_headers(connection, stream);
        }
    }

    /// Must precede the first byte of each message.
    pub(crate) fn begin_message(&mut self, connection: &mut Connection<Metadata>, stream: Stream) {
        self.send_headers(connection, stream);

        // Shared frames are cheaper. And h2, in tonic or in a proxy, closes a connection on which
        // many small frames lie unread.
        if !matches!(self.library, Library::GrpcGo | Library::Large) {
            connection.end_frame(stream);
        }
    }

    pub(crate) fn send_ok(&self, connection: &mut Connection<Metadata>, stream: Stream) {
        if self.headers.is_some() {
            self.send_status(connection, stream, &Status::new(Code::Ok, ""));
        } else {
            connection.send_trailers(stream, block::GRPC_OK);
        }
    }

    /// Ends the response. If its headers have not been sent, they share the status's block.
    pub(crate) fn send_status(
        &self,
        connection: &mut Connection<Metadata>,
        stream: Stream,
        status: &Status,
    ) {
        let mut fields = self.headers.unwrap_or_default().to_vec();
        block::field(&mut fields, b"grpc-status", status.code.number().to_string().as_bytes());
        block::field(&mut fields, b"grpc-message", escape(&status.message).as_bytes());
        connection.send_trailers(stream, &fields);
    }

    fn send_headers(&mut self, connection: &mut Connection<Metadata>, stream: Stream) {
        let Some(headers) = self.headers.take() else { return };
        let mut fields = Cow::Borrowed(headers);
        if self.is_gzip {
            block::field(fields.to_mut(), b"grpc-encoding", b"gzip");
        }

        let ends_stream = false;
        connection.send_headers(stream, &fields, ends_stream);
    }
}

/// Spaces stay as they are, because some clients compare the text without decoding it. Unlike Go,
/// this escapes one at either end, for which a strict HTTP/2 client would reject the header.
fn escape(message: &str) -> String {
    let mut escaped = utf8_percent_encode(message, ESCAPED).to_string();
    if escaped.starts_with(' ') {
        escaped.replace_range(..1, "%20");
    }
    if escaped.ends_with(' ') {
        escaped.replace_range(escaped.len() - 1.., "%20");
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_outer_spaces_of_a_message_are_escaped() {
        for (message, expected) in [
            ("", ""),
            (" ", "%20"),
            ("etcdserver: no leader", "etcdserver: no leader"),
            ("  a  ", "%20 a %20"),
            ("100% é\r\n\t\x7f", "100%25 %C3%A9%0D%0A%09%7F"),
        ] {
            assert_eq!(escape(message), expected);
        }
    }
}
