//! The frame layer: constants, and a reader for input that arrives in arbitrary pieces.

use std::borrow::Cow;

use crate::error::{Closed, ErrorCode};

/// The first bytes that a client sends.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub(crate) const HEADER_BYTES: usize = 9;
/// The largest payload in both directions: the protocol's default, which every peer accepts.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 16_384;
pub(crate) const STREAM_ID_MAX: u32 = u32::MAX >> 1;

// Frame types.
pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const PRIORITY: u8 = 2;
pub(crate) const RST_STREAM: u8 = 3;
pub(crate) const SETTINGS: u8 = 4;
pub(crate) const PUSH_PROMISE: u8 = 5;
pub(crate) const PING: u8 = 6;
pub(crate) const GOAWAY: u8 = 7;
pub(crate) const WINDOW_UPDATE: u8 = 8;
pub(crate) const CONTINUATION: u8 = 9;

// Flags.
pub(crate) const ACK: u8 = 1;
pub(crate) const END_STREAM: u8 = 1;
pub(crate) const END_HEADERS: u8 = 4;
pub(crate) const PADDED: u8 = 8;
pub(crate) const HAS_PRIORITY: u8 = 0x20;

// Settings.
pub(crate) const HEADER_TABLE_SIZE: u16 = 1;
pub(crate) const ENABLE_PUSH: u16 = 2;
pub(crate) const MAX_CONCURRENT_STREAMS: u16 = 3;
pub(crate) const INITIAL_WINDOW_SIZE: u16 = 4;
pub(crate) const MAX_FRAME_SIZE: u16 = 5;
pub(crate) const MAX_HEADER_LIST_SIZE: u16 = 6;

pub(crate) const BAD_PADDING: Closed =
    ErrorCode::PROTOCOL_ERROR.because("the padding is longer than its frame");
pub(crate) const BAD_LENGTH: Closed =
    ErrorCode::FRAME_SIZE_ERROR.because("a frame's length is invalid for its type");

/// The header of a frame.
#[derive(Clone, Copy)]
pub(crate) struct Header {
    pub(crate) length: usize,
    pub(crate) kind: u8,
    pub(crate) flags: u8,
    pub(crate) id: u32,
}

impl Header {
    fn parse(bytes: &[u8]) -> Self {
        let length = u32::from_be_bytes([0, bytes[0], bytes[1], bytes[2]]) as usize;
        Self { length, kind: bytes[3], flags: bytes[4], id: u31(&bytes[5..]) }
    }

    pub(crate) const fn has(self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}

/// The number in the first four bytes, without its reserved highest bit.
pub(crate) fn u31(bytes: &[u8]) -> u32 {
    u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]) & STREAM_ID_MAX
}

/// What the reader has found.
pub(crate) enum Item<'a> {
    /// A whole frame other than DATA. The payload is owned if it spanned several inputs.
    Frame(Header, Cow<'a, [u8]>),
    /// The start of a DATA frame, and its length without padding. At least one `Piece` follows.
    Data(Header, usize),
    /// Data of the current DATA frame. Empty only if the frame has no data.
    Piece { data: &'a [u8], ends_stream: bool },
}

/// What the reader expects next.
#[derive(Clone, Copy)]
enum Expected {
    /// The rest of the preface.
    Preface(&'static [u8]),
    Header,
    Payload(Header),
    PadLength(Header),
    Data {
        remaining: usize,
        padding: usize,
        ends_stream: bool,
    },
    Padding(usize),
}

/// Splits the input into frames. It never copies the data of DATA frames.
pub(crate) struct Reader {
    expected: Expected,
    /// The start of a header or payload whose end has not arrived.
    partial: Vec<u8>,
}

impl Reader {
    pub(crate) const fn new() -> Self {
        Self { expected: Expected::Preface(PREFACE), partial: Vec::new() }
    }

    /// The next item; `None` once all of `input` is consumed.
    #[inline]
    pub(crate) fn next<'a>(&mut self, input: &mut &'a [u8]) -> Result<Option<Item<'a>>, Closed> {
        loop {
            match self.expected {
                Expected::Header => {
                    let Some(bytes) = self.whole(input, HEADER_BYTES) else {
                        return Ok(None);
                    };
                    let header = Header::parse(&bytes);
                    if header.length > PAYLOAD_BYTES_MAX {
                        return Err(ErrorCode::FRAME_SIZE_ERROR.because("a frame is too large"));
                    }
                    self.expected = match header.kind {
                        DATA if !header.has(PADDED) => return Ok(Some(self.data(header, 0, 0))),
                        DATA if header.length == 0 => return Err(BAD_LENGTH),
                        DATA => Expected::PadLength(header),
                        _ => Expected::Payload(header),
                    };
                }
                Expected::Payload(header) => {
                    let Some(payload) = self.whole(input, header.length) else {
                        return Ok(None);
                    };
                    self.expected = Expected::Header;
                    return Ok(Some(Item::Frame(header, payload)));
                }
                // A frame without data still yields one piece, which may end the stream.
                Expected::Data { remaining, padding, ends_stream }
                    if remaining == 0 || !input.is_empty() =>
                {
                    let data = take(input, remaining);
                    let remaining = remaining - data.len();
                    self.expected = match remaining {
                        0 => Self::after_data(padding),
                        _ => Expected::Data { remaining, padding, ends_stream },
                    };
                    let ends_stream = ends_stream && remaining == 0;
                    return Ok(Some(Item::Piece { data, ends_stream }));
                }
                Expected::Data { .. } => return Ok(None),
                // Each of the remaining states consumes at least one byte.
                _ if input.is_empty() => return Ok(None),
                Expected::PadLength(header) => {
                    let padding = usize::from(take(input, 1)[0]);
                    if padding >= header.length {
                        return Err(BAD_PADDING);
                    }
                    return Ok(Some(self.data(header, 1, padding)));
                }
                Expected::Padding(count) => {
                    self.expected = Self::after_data(count - take(input, count).len());
                }
                Expected::Preface(rest) => {
                    self.expected = match rest.strip_prefix(take(input, rest.len())) {
                        None => return Err(ErrorCode::PROTOCOL_ERROR.because("invalid preface")),
                        Some([]) => Expected::Header,
                        Some(rest) => Expected::Preface(rest),
                    };
                }
            }
        }
    }

    /// Starts on the data of a DATA frame, of whose payload `consumed` bytes have been read.
    const fn data(&mut self, header: Header, consumed: usize, padding: usize) -> Item<'static> {
        let remaining = header.length - consumed - padding;
        self.expected = Expected::Data { remaining, padding, ends_stream: header.has(END_STREAM) };
        Item::Data(header, remaining)
    }

    const fn after_data(padding: usize) -> Expected {
        if padding == 0 { Expected::Header } else { Expected::Padding(padding) }
    }

    /// The next `count` bytes, once all of them have arrived.
    #[inline]
    fn whole<'a>(&mut self, input: &mut &'a [u8], count: usize) -> Option<Cow<'a, [u8]>> {
        if self.partial.is_empty() && input.len() >= count {
            return Some(Cow::Borrowed(take(input, count)));
        }
        self.partial.extend_from_slice(take(input, count - self.partial.len()));
        if self.partial.len() != count {
            return None;
        }
        Some(Cow::Owned(std::mem::take(&mut self.partial)))
    }
}

/// Consumes up to `count` bytes.
#[inline]
fn take<'a>(input: &mut &'a [u8], count: usize) -> &'a [u8] {
    let (taken, rest) = input.split_at(count.min(input.len()));
    *input = rest;
    taken
}
