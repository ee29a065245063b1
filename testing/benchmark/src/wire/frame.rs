//! The HTTP/2 frame layout and constants (RFC 9113).

pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub const HEADER_BYTES: usize = 9;
/// The default maximum frame size, which grpc-go keeps in both directions.
pub const PAYLOAD_BYTES_MAX: usize = 16_384;
/// The initial size of every flow-control window.
pub const DEFAULT_WINDOW: u32 = 65_535;
/// The gRPC message prefix: a one-byte compression flag and a four-byte length.
pub const PREFIX_BYTES: usize = 5;

// Frame types.
pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PING: u8 = 6;
pub const GOAWAY: u8 = 7;
pub const WINDOW_UPDATE: u8 = 8;
pub const CONTINUATION: u8 = 9;

// Flags.
pub const END_STREAM: u8 = 0x1;
pub const ACK: u8 = 0x1;
pub const END_HEADERS: u8 = 0x4;
pub const PADDED: u8 = 0x8;
pub const PRIORITY: u8 = 0x20;

// Error codes.
pub const CANCEL: u32 = 8;

// Settings.
pub const HEADER_TABLE_SIZE: u16 = 1;
pub const MAX_CONCURRENT_STREAMS: u16 = 3;
pub const INITIAL_WINDOW_SIZE: u16 = 4;

/// A complete frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Frame<'a> {
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
    pub payload: &'a [u8],
}

impl<'a> Frame<'a> {
    /// The size of the frame that starts `bytes`, with its header; only the header's size while
    /// the header is incomplete.
    pub fn size(bytes: &[u8]) -> usize {
        let header = bytes.first_chunk::<HEADER_BYTES>();
        HEADER_BYTES + header.map_or(0, |h| u32::from_be_bytes([0, h[0], h[1], h[2]]) as usize)
    }

    /// Removes the first frame from `input`; `None` if it is incomplete.
    pub fn take(input: &mut &'a [u8]) -> Option<Self> {
        let (header, payload) = input.split_off(..Self::size(input))?.split_at(HEADER_BYTES);
        let stream = u32::from_be_bytes([header[5] & 0x7f, header[6], header[7], header[8]]);
        Some(Self { kind: header[3], flags: header[4], stream, payload })
    }

    pub fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}

/// Appends a frame to `out`.
pub fn put(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    out.extend_from_slice(&(payload.len() as u32).to_be_bytes()[1..]);
    out.extend_from_slice(&[kind, flags]);
    out.extend_from_slice(&stream.to_be_bytes());
    out.extend_from_slice(payload);
}
