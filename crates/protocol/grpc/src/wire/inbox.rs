//! Splits the body of a request into messages, and decompresses them.
//!
//! Invariants: the client gets no credit for a whole message until it is taken, so unread messages
//! are bounded by the stream's window; it gets credit for an incomplete message that is waited for,
//! which may be larger than the window; memory grows with the bytes that have arrived, and with an
//! announced length only while that is reserved; an empty inbox holds none; a large request is
//! neither waited for nor decompressed until memory is reserved for it.

use std::cmp::Ordering;
use std::io::Read;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;
use flow::{Allotment, CALL_BYTES, SMALL_REQUEST_BYTES};
use http2::{Connection, Stream};
use proto::error::{Code, Status};
use service::Kind;

use super::codec::PREFIX_BYTES;
use super::metadata::Metadata;

/// A request that is served is in memory as a message and as a proposal.
const COPIES: usize = 2;

/// What precedes a message on the wire.
struct Prefix {
    is_compressed: bool,
    /// The message's length before decompression.
    len: usize,
}

/// The unread part of a request body.
pub(crate) struct Inbox {
    unread: BytesMut,
    /// The limit on a message's size, before and after decompression.
    bytes_max: usize,
    /// Received bytes for which the client has no new credit yet.
    withheld: usize,
    /// Whether the next message is waited for and incomplete.
    is_starved: bool,
    /// Whether `unread` has been sized for an announced length. That happens once, or a slow upload
    /// would be copied each time that its reservation lapses and returns.
    was_sized: bool,
    is_gzip: bool,
    has_ended: bool,
    allotment: Allotment,
    /// The memory of the call besides `unread`. Zero for a stream of requests.
    call_bytes: usize,
}

impl Inbox {
    pub(crate) fn new(bytes_max: usize, is_gzip: bool) -> Self {
        Self {
            unread: BytesMut::new(),
            bytes_max,
            withheld: 0,
            is_starved: false,
            was_sized: false,
            is_gzip,
            has_ended: false,
            allotment: Allotment::default(),
            call_bytes: 0,
        }
    }

    /// Accounts for the memory of a call of this kind.
    pub(crate) fn charge_to(&mut self, allotment: Allotment, kind: Kind) {
        self.allotment = allotment;
        self.call_bytes = if kind == Kind::BidiStream { 0 } else { CALL_BYTES };
        self.charge();
    }

    pub(crate) fn push(&mut self, data: &[u8], end: bool) {
        self.unread.extend_from_slice(data);
        self.withheld += data.len();
        self.is_starved = false;
        self.has_ended |= end;
        self.charge();
    }

    /// Charges the call's memory to its allotment. A refusal drops the unread bytes, and the next
    /// poll reports it.
    fn charge(&mut self) {
        if self.allotment.hold(self.call_bytes + self.unread.len()).is_err() {
            self.unread = BytesMut::new();
        }
    }

    /// Takes the next message of a stream; `None` at the end of the body. An error is final.
    pub(crate) fn next(&mut self) -> Poll<Option<Result<Bytes, Status>>> {
        let message = self.take()?;
        self.charge();
        message.map(|message| message.map(Ok))
    }

    /// Like [`next`](Self::next) for the only message of a call, which stays charged to the call.
    pub(crate) fn single(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Status>>> {
        if let Some(bytes) = self.expected_bytes()?
            && bytes > SMALL_REQUEST_BYTES
        {
            // While the call waits for memory, its client must get no credit to send more.
            self.is_starved = false;
            ready!(self.allotment.poll_reserve(served_bytes(bytes), context));
            self.size_buffer()?;
        }

        let Some(message) = ready!(self.take()?) else { return Poll::Ready(None) };
        self.call_bytes = served_bytes(message.len());
        self.allotment.settle(self.call_bytes)?;
        Poll::Ready(Some(Ok(message)))
    }

    /// Makes room for a whole message whose memory is reserved, so that the buffer is not copied
    /// each time that it doubles.
    fn size_buffer(&mut self) -> Result<(), Status> {
        if !self.was_sized
            && self.allotment.is_reserving()
            && let Some(Prefix { len, .. }) = self.prefix()?
            && self.unread.capacity() < PREFIX_BYTES + len
        {
            self.was_sized = true;
            self.reallocate(PREFIX_BYTES + len);
        }
        Ok(())
    }

    fn reallocate(&mut self, capacity: usize) {
        let mut buffer = BytesMut::with_capacity(capacity);
        buffer.extend_from_slice(&self.unread);
        self.unread = buffer;
    }

    fn take(&mut self) -> Poll<Option<Result<Bytes, Status>>> {
        self.allotment.check()?;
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

    /// Drops what has arrived, together with its buffer. Ready once the body has ended.
    pub(crate) fn discard(&mut self) -> Poll<Result<(), Status>> {
        self.unread = BytesMut::new();
        self.is_starved = !self.has_ended;
        if self.has_ended {
            return Poll::Ready(self.allotment.settle(self.call_bytes));
        }
        self.allotment.hold(self.call_bytes)?;
        Poll::Pending
    }

    /// Keeps a call that waits, for its client or its result, from blocking the memory of others.
    pub(crate) fn watch(&mut self, context: &mut Context<'_>) -> Result<(), Status> {
        let is_idle_stream = self.call_bytes == 0 && self.unread.is_empty();
        if self.is_starved && !is_idle_stream {
            self.allotment.watch_upload(context)?;
        } else {
            self.allotment.watch_service(context);
        }

        // After a lapse, only the bytes that have arrived are charged. A buffer that has grown by
        // doubling has at most twice as many.
        let is_oversized = self.was_sized && self.unread.capacity() / 2 > self.unread.len();
        if is_oversized && !self.allotment.is_reserving() {
            self.reallocate(self.unread.len());
        }
        self.allotment.check()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.unread.is_empty()
    }

    /// See [`Allotment::is_reserving`].
    pub(crate) fn is_reserving(&self) -> bool {
        self.allotment.is_reserving()
    }

    /// Lets the client send more, as far as messages are taken or waited for.
    pub(crate) fn give_credit(&mut self, connection: &mut Connection<Metadata>, stream: Stream) {
        connection.release(stream, self.take_credit());
        if !self.is_reserving() {
            return;
        }

        if self.is_starved {
            connection.widen(stream);
        } else {
            connection.set_aside(stream);
        }
    }

    /// The flow-control credit that the client has earned since the last call.
    fn take_credit(&mut self) -> usize {
        let kept = if self.is_starved { 0 } else { self.withheld.min(self.unread.len()) };
        let credit = self.withheld - kept;
        self.withheld = kept;
        credit
    }

    /// The prefix of the first message; `None` until it is complete.
    fn prefix(&self) -> Result<Option<Prefix>, Status> {
        let Some(mut prefix) = self.unread.get(..PREFIX_BYTES) else { return Ok(None) };
        let is_compressed = self.is_compressed(prefix.get_u8())?;
        let len = prefix.get_u32() as usize;
        if len > self.bytes_max {
            return Err(Status::message_too_large(len, self.bytes_max));
        }
        Ok(Some(Prefix { is_compressed, len }))
    }

    /// The size of the first message after decompression, if that is known or may be large. It is
    /// the client's word, so the real size is charged afterwards.
    fn expected_bytes(&self) -> Result<Option<usize>, Status> {
        Ok(match self.prefix()? {
            None => None,
            Some(Prefix { is_compressed: false, len }) => Some(len),
            Some(Prefix { is_compressed: true, len }) if len > SMALL_REQUEST_BYTES => {
                Some(self.bytes_max)
            }
            Some(Prefix { is_compressed: true, len }) => {
                let message = self.unread.get(PREFIX_BYTES..PREFIX_BYTES + len);
                message.and_then(|message| self.declared_bytes(message))
            }
        })
    }

    /// The decompressed size that the trailer of gzip's last member states, up to the limit.
    fn declared_bytes(&self, compressed: &[u8]) -> Option<usize> {
        let size = compressed.last_chunk().copied().map(u32::from_le_bytes)?;
        Some(self.bytes_max.min(size as usize))
    }

    /// Removes the first message, if it is complete.
    fn split(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(Prefix { is_compressed, len }) = self.prefix()? else { return Ok(None) };
        let mut message = match self.unread.len().cmp(&(PREFIX_BYTES + len)) {
            Ordering::Less => return Ok(None),
            // Taking the whole buffer leaves the inbox without memory.
            Ordering::Equal => std::mem::take(&mut self.unread),
            Ordering::Greater => self.unread.split_to(PREFIX_BYTES + len),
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
        let limit = self.bytes_max;
        let mut message = Vec::with_capacity(self.declared_bytes(compressed).unwrap_or(0));
        // One byte above the limit shows that the message is too large.
        let mut decoder = MultiGzDecoder::new(compressed).take((limit as u64).saturating_add(1));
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

        // The capacity came from the declared size, and only the length is charged.
        message.shrink_to_fit();
        Ok(message.into())
    }
}

const fn served_bytes(message: usize) -> usize {
    message.saturating_mul(COPIES).saturating_add(CALL_BYTES)
}

fn internal(text: String) -> Status {
    Status::new(Code::Internal, text)
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::Arc;
    use std::sync::atomic::AtomicBool;
    use std::sync::atomic::Ordering::Relaxed;
    use std::task::Waker;

    use flow::RequestBudget;
    use service::{Method, Remote};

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
            let mut inbox = Inbox::new(100, true);
            let mut found = Vec::new();
            let mut credit = 0;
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
    fn all_members_of_a_gzip_message_are_read_and_count_towards_the_limit() {
        let members = [gzip(b"key"), gzip(b"value")].map(|it| it[PREFIX_BYTES..].to_vec()).concat();
        let mut inbox = Inbox::new(100, true);
        inbox.push(&framed(1, &members), false);
        assert_eq!(inbox.next(), Poll::Ready(Some(Ok("keyvalue".into()))));

        inbox.push(&framed(1, &gzip(&[0; 60])[PREFIX_BYTES..].repeat(2)), true);
        let refusal = inbox.next().map_err(|status| status.code);
        assert_eq!(refusal, Poll::Ready(Some(Err(Code::ResourceExhausted))));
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
    fn large_request_gets_no_credit_and_is_not_decompressed_until_memory_is_reserved() {
        let activity = activity::Activity::new(Arc::new(env::RealClock::new()));
        let budget = RequestBudget::new(&flow::MemoryPlan::new(0), activity.into(), |_| {
            Box::pin(std::future::pending())
        });
        let remote = Remote::new("@").with_budget(&budget);
        let mut context = Context::from_waker(Waker::noop());
        let mut start = |body: &[u8]| {
            let mut inbox = Inbox::new(2 << 20, true);
            inbox.charge_to(remote.allotment(Method::Put), Kind::Unary);
            inbox.push(body, false);
            let outcome = (inbox.single(&mut context).is_ready(), inbox.take_credit() > 0);
            (inbox, outcome)
        };
        let large = framed(0, &[0; 1_500_000]);
        let compressed = gzip(&[0; 1_000_000]);
        let (first, outcome) = start(&large[..1000]);
        assert_eq!(outcome, (false, true));
        assert_eq!(start(&large[..1000]).1, (false, false));
        assert_eq!(start(&compressed).1, (false, false));
        assert_eq!(start(&gzip(b"small")).1, (true, true));
        drop(first);
        assert_eq!(start(&compressed).1, (true, true));
    }

    #[test]
    fn buffer_has_the_announced_size_only_while_that_is_reserved() {
        let is_late = Arc::new(AtomicBool::new(false));
        let timer = Arc::clone(&is_late);
        let activity = activity::Activity::new(Arc::new(env::RealClock::new()));
        let budget = RequestBudget::new(&flow::MemoryPlan::new(0), activity.into(), move |_| {
            let timer = Arc::clone(&timer);
            let expiry = move |_: &mut Context<'_>| {
                if timer.swap(false, Relaxed) { Poll::Ready(()) } else { Poll::Pending }
            };
            Box::pin(std::future::poll_fn(expiry))
        });
        let remote = Remote::new("@").with_budget(&budget);
        let mut context = Context::from_waker(Waker::noop());
        let mut capacity_after = |inbox: &mut Inbox, data: &[u8]| {
            inbox.push(data, false);
            assert!(inbox.single(&mut context).is_pending());
            inbox.watch(&mut context).unwrap();
            inbox.unread.capacity()
        };
        let [mut first, mut waiting] = [(); 2].map(|()| Inbox::new(2 << 20, false));
        first.charge_to(remote.allotment(Method::Put), Kind::Unary);
        waiting.charge_to(remote.allotment(Method::Put), Kind::Unary);
        let body = framed(0, &vec![7; 1_500_000]);

        assert_eq!(capacity_after(&mut first, &body[..1000]), body.len());
        assert!(capacity_after(&mut waiting, &body[..1000]) <= 2000);
        drop(waiting);

        // The upload stalls, and later continues slowly.
        is_late.store(true, Relaxed);
        assert!(capacity_after(&mut first, &[]) <= 2000);
        assert!(capacity_after(&mut first, &[]) <= 2000);
        assert!(capacity_after(&mut first, &body[1000..2000]) <= 4000);

        first.push(&body[2000..], true);
        let message = Bytes::from(body).slice(PREFIX_BYTES..);
        assert!(first.single(&mut context) == Poll::Ready(Some(Ok(message))));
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
