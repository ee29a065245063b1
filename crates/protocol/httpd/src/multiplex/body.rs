//! The body of a request, from either version of HTTP.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use types::locked;

use crate::linger::RequestEnd;

/// The body of a request. Its reader may run in any task.
#[derive(Debug)]
pub struct RequestBody(Source);

#[derive(Debug)]
enum Source {
    Http1(Incoming, RequestEnd),
    Http2(Arc<Mutex<Pipe>>),
}

/// The bytes between a connection and the reader of a body. Flow control bounds them.
#[derive(Debug, Default)]
struct Pipe {
    unread: Vec<u8>,
    /// Bytes that were read, and for which the client has no new credit yet.
    consumed: usize,
    /// What `content-length` leaves to be read.
    remaining: Option<u64>,
    has_ended: bool,
    is_sender_gone: bool,
    reader: Option<Waker>,
    sender: Option<Waker>,
}

/// The connection's end of an HTTP/2 request body. If it is dropped before the end, the body fails.
pub(super) struct BodySender(Arc<Mutex<Pipe>>);

impl BodySender {
    pub(super) fn new(length: Option<u64>) -> (Self, RequestBody) {
        let pipe = Arc::new(Mutex::new(Pipe { remaining: length, ..Pipe::default() }));
        (Self(Arc::clone(&pipe)), RequestBody(Source::Http2(pipe)))
    }

    pub(super) fn send(&self, data: &[u8], end: bool) {
        let mut pipe = locked(&self.0);
        pipe.unread.extend_from_slice(data);
        pipe.has_ended |= end;
        pipe.wake_reader();
    }

    /// The bytes that were read since the last call. The next read wakes the context.
    pub(super) fn take_consumed(&self, context: &Context<'_>) -> usize {
        let mut pipe = locked(&self.0);
        pipe.sender = Some(context.waker().clone());
        std::mem::take(&mut pipe.consumed)
    }
}

impl Drop for BodySender {
    fn drop(&mut self) {
        let mut pipe = locked(&self.0);
        pipe.is_sender_gone = true;
        pipe.wake_reader();
    }
}

impl Pipe {
    fn wake_reader(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }

    fn poll_read(&mut self, context: &Context<'_>) -> Poll<Option<io::Result<Bytes>>> {
        if !self.unread.is_empty() {
            let data = std::mem::take(&mut self.unread);
            self.consumed += data.len();
            self.remaining = self.remaining.map(|bytes| bytes.saturating_sub(data.len() as u64));

            if let Some(sender) = self.sender.take() {
                sender.wake();
            }
            Poll::Ready(Some(Ok(data.into())))
        } else if self.has_ended {
            Poll::Ready(None)
        } else if self.is_sender_gone {
            let text = "the stream was closed before the end of the request body";
            Poll::Ready(Some(Err(io::Error::new(io::ErrorKind::ConnectionReset, text))))
        } else {
            self.reader = Some(context.waker().clone());
            Poll::Pending
        }
    }
}

impl RequestBody {
    /// Keeps `end` up to date as the body is read.
    pub(crate) fn http1(body: Incoming, end: RequestEnd) -> Self {
        end.set(body.is_end_stream());
        Self(Source::Http1(body, end))
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match &mut self.get_mut().0 {
            Source::Http1(body, end) => {
                let frame = ready!(Pin::new(&mut *body).poll_frame(context));
                if frame.is_none() || body.is_end_stream() {
                    end.set(true);
                }
                Poll::Ready(frame).map_err(io::Error::other)
            }
            Source::Http2(pipe) => locked(pipe).poll_read(context).map_ok(Frame::data),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            Source::Http1(body, _) => body.is_end_stream(),
            Source::Http2(pipe) => {
                let pipe = locked(pipe);
                pipe.has_ended && pipe.unread.is_empty()
            }
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Source::Http1(body, _) => body.size_hint(),
            Source::Http2(pipe) => {
                locked(pipe).remaining.map(SizeHint::with_exact).unwrap_or_default()
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use http_body_util::BodyExt;

    use super::*;
    use crate::waits_test::{asleep, result_now};

    pub(crate) fn empty_body() -> RequestBody {
        BodySender::new(Some(0)).1
    }

    #[test]
    fn data_and_the_end_wake_the_reader() {
        let (sender, mut body) = BodySender::new(None);

        let mut reader = asleep(body.frame());
        sender.send(b"data", false);
        let frame = result_now(&mut reader).unwrap().unwrap().unwrap();
        assert_eq!(frame.into_data().unwrap(), "data");
        drop(reader);

        let mut reader = asleep(body.frame());
        sender.send(b"", true);
        assert!(matches!(result_now(&mut reader), Some(None)));
    }

    #[test]
    fn reset_stream_wakes_the_reader_with_an_error() {
        let (sender, mut body) = BodySender::new(None);

        let mut reader = asleep(body.frame());
        drop(sender);
        assert!(matches!(result_now(&mut reader), Some(Some(Err(_)))));
    }

    #[tokio::test]
    async fn read_wakes_the_connection_so_that_it_gives_credit() {
        let (sender, mut body) = BodySender::new(None);
        sender.send(b"data", false);

        let mut connection =
            asleep(std::future::poll_fn(|context| match sender.take_consumed(context) {
                0 => Poll::Pending,
                consumed => Poll::Ready(consumed),
            }));
        body.frame().await.unwrap().unwrap();
        assert_eq!(result_now(&mut connection), Some(4));
    }
}
