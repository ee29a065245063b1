//! Splits the body of a request into messages, and decompresses them.
//!
//! Invariants: the client gets no credit for a whole message until it is taken, so unread messages
//! are bounded by the stream's window; it gets credit for an incomplete message that is waited for,
//! which may be larger than the window; memory grows with the bytes that have arrived, never with
//! an announced length; an empty inbox holds none.

use std::io::Read;
use std::task::Poll;

use bytes::{Buf, Bytes, BytesMut};
use flate2::bufread::GzDecoder;
use proto::error::{Code, Status};

use super::codec::PREFIX_BYTES;

/// The unread part of a request body.
pub(crate) struct Inbox {
    unread: BytesMut,
    /// The limit on a message's size, before and after decompression.
    bytes_max: usize,
    /// Received bytes for which the client has no new credit yet.
    withheld: usize,
    /// Whether the next message is waited for and incomplete.
    is_starved: bool,
    is_gzip: bool,
    has_ended: bool,
}

impl Inbox {
    pub(crate) fn new(bytes_max: usize, is_gzip: bool) -> Self {
        let unread = BytesMut::new();
        Self { unread, bytes_max, withheld: 0, is_starved: false, is_gzip, has_ended: false }
    }

    pub(crate) fn push(&mut self, data: &[u8], end: bool) {
        self.unread.extend_from_slice(data);
        self.withheld += data.len();
        self.is_starved = false;
        self.has_ended |= end;
    }

    /// Takes the next message; `None` at the end of the body. An error is final.
    pub(crate) fn next(&mut self) -> Poll<Option<Result<Bytes, Status>>> {
        match self.split().transpose() {
            Some(message) => Poll::Ready(Some(message)),
            None if !self.has_ended => {
                self.is_starved = true;
                Poll::Pending
            }
            None if self.unread.is_empty() => Poll::Ready(None),
            None => Poll::Ready(Some(Err(internal("Unexpected EOF decoding stream.".to_owned())))),
        }
    }

    /// Drops what has arrived. Returns whether the body has ended.
    pub(crate) fn discard(&mut self) -> bool {
        self.unread = BytesMut::new();
        self.has_ended
    }

    /// The flow-control credit that the client has earned since the last call.
    pub(crate) fn take_credit(&mut self) -> usize {
        let kept = if self.is_starved { 0 } else { self.withheld.min(self.unread.len()) };
        std::mem::replace(&mut self.withheld, kept) - kept
    }

    /// Removes the first message, if it is complete.
    fn split(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(mut prefix) = self.unread.get(..PREFIX_BYTES) else { return Ok(None) };
        let is_compressed = self.is_compressed(prefix.get_u8())?;
        let len = prefix.get_u32() as usize;
        if len > self.bytes_max {
            return Err(Status::message_too_large(len, self.bytes_max));
        }
        let mut message = match (PREFIX_BYTES + len).checked_sub(self.unread.len()) {
            Some(0) => std::mem::take(&mut self.unread),
            Some(_) => return Ok(None),
            None => self.unread.split_to(PREFIX_BYTES + len),
        };
        message.advance(PREFIX_BYTES);
        if is_compressed { self.decompress(&message).map(Some) } else { Ok(Some(message.freeze())) }
    }

    fn is_compressed(&self, flag: u8) -> Result<bool, Status> {
        let fault = match flag {
            0 => return Ok(false),
            1 if self.is_gzip => return Ok(true),
            1 => "compressed-flag but no grpc-encoding was specified".to_owned(),
            _ => format!(
                "invalid compression flag: {flag} (valid flags are 0 and 1), while sending request"
            ),
        };
        Err(internal(format!("protocol error: received message with {fault}")))
    }

    fn decompress(&self, compressed: &[u8]) -> Result<Bytes, Status> {
        let (limit, mut message) = (self.bytes_max, Vec::new());
        let mut decoder = GzDecoder::new(compressed).take((limit as u64).saturating_add(1));
        if let Err(error) = decoder.read_to_end(&mut message) {
            return Err(internal(format!("Error decompressing: {error}, while sending request")));
        }
        if message.len() > limit {
            let text = format!(
                "Error decompressing: size limit, of {limit} bytes, exceeded while decompressing \
                 message"
            );
            return Err(Status::new(Code::ResourceExhausted, text));
        }
        Ok(message.into())
    }
}

fn internal(text: String) -> Status {
    Status::new(Code::Internal, text)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn framed(flag: u8, message: &[u8]) -> Vec<u8> {
        [&[flag][..], &(message.len() as u32).to_be_bytes(), message].concat()
    }

    fn gzip(message: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(message).unwrap();
        framed(1, &encoder.finish().unwrap())
    }

    #[test]
    fn messages_are_found_wherever_the_body_is_split() {
        let body = [framed(0, b"ab"), framed(0, b""), gzip(&[7; 100]), framed(0, b"c")].concat();
        for size in 1..=body.len() {
            let (mut inbox, mut found, mut credit) = (Inbox::new(100, true), Vec::new(), 0);
            for piece in body.chunks(size) {
                inbox.push(piece, false);
                while let Poll::Ready(message) = inbox.next() {
                    found.push(message.unwrap().unwrap());
                }
                credit += inbox.take_credit();
            }
            inbox.push(&[], true);
            assert_eq!(inbox.next(), Poll::Ready(None));
            assert_eq!(found, [&b"ab"[..], b"", &[7; 100], b"c"], "{size}");
            assert_eq!((credit, inbox.unread.capacity()), (body.len(), 0));
        }
    }

    #[test]
    fn credit_is_withheld_for_unread_messages_but_not_for_an_awaited_one() {
        let mut inbox = Inbox::new(100, false);
        inbox.push(&framed(0, b"ab").repeat(3)[..20], false);
        let mut credits = vec![inbox.take_credit()];
        for is_whole in [true, true, false] {
            assert_eq!(inbox.next().is_ready(), is_whole);
            credits.push(inbox.take_credit());
        }
        assert_eq!(credits, [0, 7, 7, 6]);
    }

    #[test]
    fn announced_length_reserves_no_memory() {
        let mut inbox = Inbox::new(2 << 20, false);
        inbox.push(&framed(0, &[0; 2 << 20])[..6], false);
        assert_eq!(inbox.next(), Poll::Pending);
        assert!(inbox.unread.capacity() < 64);
    }

    #[test]
    fn malformed_and_oversized_messages_are_refused() {
        for (body, is_gzip, code) in [
            (framed(0, b"ab")[..6].to_vec(), false, Code::Internal),
            (framed(2, b""), true, Code::Internal),
            (gzip(b""), false, Code::Internal),
            (framed(1, b"not gzip"), true, Code::Internal),
            (framed(0, &[0; 101])[..5].to_vec(), false, Code::ResourceExhausted),
            (gzip(&[0; 101]), true, Code::ResourceExhausted),
        ] {
            let mut inbox = Inbox::new(100, is_gzip);
            inbox.push(&body, true);
            let refusal = inbox.next().map_err(|status| status.code);
            assert_eq!(refusal, Poll::Ready(Some(Err(code))), "{body:?}");
        }
    }
}
