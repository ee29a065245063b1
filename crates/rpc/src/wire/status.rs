//! Encodes the status that ends a call.

use http2::block;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use proto::error::Status;

/// What `grpc-message` escapes besides non-ASCII. A header value may not end with a space.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%').add(b' ');

/// The header block of an error. It is the whole response unless `has_headers`.
pub(crate) fn trailers(status: &Status, has_headers: bool) -> Vec<u8> {
    let mut fields = if has_headers { Vec::new() } else { block::GRPC_HEADERS.to_vec() };
    block::field(&mut fields, b"grpc-status", status.code.number().to_string().as_bytes());
    if !status.message.is_empty() {
        let message = utf8_percent_encode(&status.message, ESCAPED).to_string();
        block::field(&mut fields, b"grpc-message", message.as_bytes());
    }
    fields
}
