//! The client's view of the frames, written without the code under test.

use std::io::IoSlice;

use http2::Connection;

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const SETTINGS: u8 = 4;
pub(super) const GOAWAY: u8 = 7;
pub(super) const WINDOW_UPDATE: u8 = 8;
pub(super) const END_STREAM: u8 = 1;
pub(super) const END_HEADERS: u8 = 4;

/// `POST http:///`, from HPACK's static table.
pub(super) const POST: &[u8] = &[0x83, 0x86, 0x84];

pub(super) struct Frame<'a> {
    pub(super) kind: u8,
    pub(super) flags: u8,
    pub(super) id: u32,
    pub(super) payload: &'a [u8],
}

pub(super) fn frame(kind: u8, flags: u8, id: u32, payload: &[u8]) -> Vec<u8> {
    let mut bytes = ((payload.len() as u32) << 8 | u32::from(kind)).to_be_bytes().to_vec();
    bytes.push(flags);
    bytes.extend_from_slice(&id.to_be_bytes());
    bytes.extend_from_slice(payload);
    bytes
}

pub(super) fn number(bytes: &[u8]) -> u32 {
    u32::from_be_bytes(*bytes.first_chunk().expect("four bytes"))
}

/// Consumes the next frame if it is complete.
pub(super) fn next_frame<'a>(bytes: &mut &'a [u8]) -> Option<Frame<'a>> {
    let length = number(bytes.get(..9)?) as usize >> 8;
    assert!(length <= 16_384, "a frame of {length} bytes");
    let whole = bytes.split_off(..9 + length)?;
    Some(Frame { kind: whole[3], flags: whole[4], id: number(&whole[5..]), payload: &whole[9..] })
}

/// Appends one write of at most `limit` bytes to `received`.
pub(super) fn write(server: &mut Connection<()>, limit: usize, received: &mut Vec<u8>) {
    let (mut slices, mut written) = ([IoSlice::new(&[]); 4], 0);
    let count = server.output(&mut slices);
    for slice in &slices[..count] {
        let part = &slice[..slice.len().min(limit - written)];
        received.extend_from_slice(part);
        written += part.len();
    }
    server.advance(written);
    assert!(count > 0 || !server.has_output(), "the driver would spin");
}
