//! Finds the frame headers in one direction of an HTTP/2 connection, and skips the payloads.

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const PING: u8 = 6;
const GOAWAY: u8 = 7;

/// A flag of DATA and HEADERS.
pub(super) const END_STREAM: u8 = 1;
/// A flag of PING.
pub(super) const ACK: u8 = 1;

const ENHANCE_YOUR_CALM: u32 = 11;
const HEADER_BYTES: usize = 9;

/// The header of a frame, without its length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Frame {
    pub(super) kind: u8,
    pub(super) flags: u8,
    pub(super) stream: u32,
}

/// The position in a sequence of frames that arrives in arbitrary pieces.
#[derive(Default)]
pub(super) struct FrameScanner {
    header: [u8; HEADER_BYTES],
    header_filled: usize,
    payload_remaining: usize,
}

impl FrameScanner {
    /// Consumes the next piece, and calls `on_frame` for each header that it completes.
    pub(super) fn scan(&mut self, mut bytes: &[u8], mut on_frame: impl FnMut(Frame)) {
        while !bytes.is_empty() {
            let skipped = self.payload_remaining.min(bytes.len());
            self.payload_remaining -= skipped;
            bytes = &bytes[skipped..];
            let taken = (HEADER_BYTES - self.header_filled).min(bytes.len());
            self.header[self.header_filled..][..taken].copy_from_slice(&bytes[..taken]);
            self.header_filled += taken;
            bytes = &bytes[taken..];
            if self.header_filled == HEADER_BYTES {
                let [high, middle, low, kind, flags, stream @ ..] = self.header;
                self.header_filled = 0;
                self.payload_remaining = u32::from_be_bytes([0, high, middle, low]) as usize;
                // The highest bit of the stream ID is reserved.
                on_frame(Frame { kind, flags, stream: u32::from_be_bytes(stream) << 1 >> 1 });
            }
        }
    }

    pub(super) const fn is_between_frames(&self) -> bool {
        self.header_filled == 0 && self.payload_remaining == 0
    }
}

/// The GOAWAY frame by which gRPC clients know that they must ping less often.
pub(super) fn too_many_pings(last_stream: u32) -> Vec<u8> {
    let payload =
        [&last_stream.to_be_bytes()[..], &ENHANCE_YOUR_CALM.to_be_bytes(), b"too_many_pings"];
    let payload = payload.concat();
    [&[0, 0, payload.len() as u8, GOAWAY, 0, 0, 0, 0, 0], &payload[..]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_found_wherever_the_input_is_split() {
        // The payload looks like pings.
        let payload = [0, 0, 0, PING, 0, 0, 0, 0, 0].repeat(29);
        let data = [&[0, 1, 5, DATA, END_STREAM, 0x80, 0, 1, 1][..], &payload].concat();
        let bytes = [&data[..], &[0, 0, 0, HEADERS, 4, 0, 0, 0, 3], &too_many_pings(3)].concat();
        let expected = [(DATA, END_STREAM, 257), (HEADERS, 4, 3), (GOAWAY, 0, 0)]
            .map(|(kind, flags, stream)| Frame { kind, flags, stream });
        for size in 1..=bytes.len() {
            let (mut scanner, mut found, mut position) = (FrameScanner::default(), Vec::new(), 0);
            for piece in bytes.chunks(size) {
                scanner.scan(piece, |frame| found.push(frame));
                position += piece.len();
                let is_boundary = [data.len(), data.len() + 9, bytes.len()].contains(&position);
                assert_eq!(scanner.is_between_frames(), is_boundary, "{size} {position}");
            }
            assert_eq!(found, expected, "{size}");
        }
    }
}
