//! Encodes response headers and trailers.
//!
//! The encoding uses neither the dynamic table nor Huffman codes. A block is therefore valid on any
//! connection at any time, and blocks can be concatenated.

/// `:status: 200` and `content-type: application/grpc`.
pub const GRPC_HEADERS: &[u8] = b"\x88\x0f\x10\x10application/grpc";
/// The same with `application/grpc+proto`.
pub const GRPC_PROTO_HEADERS: &[u8] = b"\x88\x0f\x10\x16application/grpc+proto";
/// `grpc-status: 0` and an empty `grpc-message`, without which Erlang's client misses the status.
pub const GRPC_OK: &[u8] = b"\x00\x0bgrpc-status\x010\x00\x0cgrpc-message\x00";

/// Appends `:status`, which must be the first field of a response and have three digits.
pub fn status(block: &mut Vec<u8>, status: u16) {
    let digit = |place: u16| b'0' + (status / place % 10) as u8;
    match status {
        200 => block.push(0x88),
        _ => block.extend_from_slice(&[0x08, 3, digit(100), digit(10), digit(1)]),
    }
}

/// Appends a field. `name` must be in lower case.
pub fn field(block: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    block.push(0);
    string(block, name);
    string(block, value);
}

fn string(block: &mut Vec<u8>, text: &[u8]) {
    block.push(text.len().min(0x7f) as u8);
    if let Some(mut rest) = text.len().checked_sub(0x7f) {
        while rest >= 0x80 {
            block.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        block.push(rest as u8);
    }
    block.extend_from_slice(text);
}
