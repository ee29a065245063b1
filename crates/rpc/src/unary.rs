//! The fast path for unary KV calls: one whole message in, one out.
//!
//! tonic serves every kind of call, at the cost of 16 KiB buffers and half a dozen boxed futures
//! per call. A request that is one uncompressed message in one DATA frame needs none of these. Any
//! other body (several frames, compressed, too large, truncated) goes to tonic, with the frames
//! already read replayed first.
//!
//! Invariant: the response is the same on both paths.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use http::{HeaderMap, HeaderValue, Response, header};
use http_body::{Body, Frame, SizeHint};
use prost::Message;
use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use service::{Caller, Remote, Service};
use tonic::Status;

use crate::adapter::{Adapter, call_api};
use crate::codec;
use crate::status::status;
use crate::traffic;

/// The size of a message's prefix: the compression flag and the length.
const FRAME_BYTES: usize = 5;
/// Responses of at least this size are encoded off the threads that all connections share.
const LARGE_BYTES: usize = 1 << 20;
const ENCODING: &str = "grpc-encoding";
const STATUS: &str = "grpc-status";
const OK: HeaderValue = HeaderValue::from_static("0");
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// Whether the headers declare no message compression.
pub(crate) fn is_plain(headers: &HeaderMap) -> bool {
    !headers.contains_key(ENCODING)
}

/// The result of reading a request body.
pub(crate) enum ReadBody<B: Body> {
    /// One uncompressed message.
    Message(Bytes),
    /// Any other body, to be read again from its start.
    Other(Replayed<B>),
}

/// Reads a body that is expected to be one message of at most `bytes_max` bytes.
pub(crate) async fn read<B>(mut body: B, bytes_max: usize) -> ReadBody<B>
where
    B: Body<Data = Bytes> + Unpin,
{
    let mut frames = VecDeque::new();
    let message = match next(&mut body).await {
        Some(Ok(frame)) => match frame.data_ref().and_then(|data| message_of(data, bytes_max)) {
            Some(message) => message,
            None => {
                frames.push_back(Ok(frame));
                return ReadBody::Other(Replayed { frames, rest: body });
            }
        },
        Some(Err(error)) => {
            frames.push_back(Err(error));
            return ReadBody::Other(Replayed { frames, rest: body });
        }
        None => return ReadBody::Other(Replayed { frames, rest: body }),
    };
    while !body.is_end_stream() {
        match next(&mut body).await {
            None => break,
            // Many clients end their stream with an empty frame.
            Some(Ok(frame)) if frame.data_ref().is_some_and(Bytes::is_empty) => {}
            Some(frame) => {
                frames.push_back(Ok(Frame::data(framed(&message))));
                frames.push_back(frame);
                return ReadBody::Other(Replayed { frames, rest: body });
            }
        }
    }
    ReadBody::Message(message)
}

async fn next<B: Body + Unpin>(body: &mut B) -> Option<Result<Frame<B::Data>, B::Error>> {
    std::future::poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await
}

/// The message in `data`, if there is exactly one and it is uncompressed and within the limit.
fn message_of(data: &Bytes, bytes_max: usize) -> Option<Bytes> {
    let mut head = data.get(..FRAME_BYTES)?;
    let is_compressed = head.get_u8() != 0;
    let len = usize::try_from(head.get_u32()).ok()?;
    let is_whole = data.len() - FRAME_BYTES == len;
    (is_whole && !is_compressed && len <= bytes_max).then(|| data.slice(FRAME_BYTES..))
}

/// A message with its prefix, as it was received.
fn framed(message: &Bytes) -> Bytes {
    let mut framed = Vec::with_capacity(FRAME_BYTES + message.len());
    framed.push(0);
    framed.extend(
        u32::try_from(message.len()).expect("the length was read from 32 bits").to_be_bytes(),
    );
    framed.extend_from_slice(message);
    framed.into()
}

/// A body that replays the frames already read, then continues with the rest.
pub(crate) struct Replayed<B: Body> {
    frames: VecDeque<Result<Frame<B::Data>, B::Error>>,
    rest: B,
}

impl<B> Body for Replayed<B>
where
    B: Body + Unpin,
    B::Data: Unpin,
    B::Error: Unpin,
{
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let this = self.get_mut();
        match this.frames.pop_front() {
            Some(frame) => Poll::Ready(Some(frame)),
            None => Pin::new(&mut this.rest).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.frames.is_empty() && self.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.frames.is_empty() { self.rest.size_hint() } else { SizeHint::default() }
    }
}

/// The body of a gRPC response.
#[derive(Debug)]
pub struct GrpcBody(Kind);

#[derive(Debug)]
enum Kind {
    /// A body produced by tonic.
    Tonic(tonic::body::Body),
    /// One message with its prefix, to be followed by the OK trailers.
    Message(Bytes),
    /// Only the OK trailers remain.
    Ok,
}

impl Default for GrpcBody {
    fn default() -> Self {
        tonic::body::Body::default().into()
    }
}

impl From<tonic::body::Body> for GrpcBody {
    fn from(body: tonic::body::Body) -> Self {
        Self(Kind::Tonic(body))
    }
}

impl Body for GrpcBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let kind = &mut self.get_mut().0;
        let frame = match kind {
            Kind::Tonic(body) => return Pin::new(body).poll_frame(context),
            Kind::Message(message) => {
                let data = Frame::data(std::mem::take(message));
                *kind = Kind::Ok;
                data
            }
            Kind::Ok => {
                *kind = Kind::Tonic(tonic::body::Body::empty());
                Frame::trailers(HeaderMap::from_iter([(http::HeaderName::from_static(STATUS), OK)]))
            }
        };
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            Kind::Tonic(body) => body.is_end_stream(),
            Kind::Message(_) | Kind::Ok => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Kind::Tonic(body) => body.size_hint(),
            Kind::Message(_) | Kind::Ok => SizeHint::default(),
        }
    }
}

/// Encodes the result of a call as a response.
async fn respond(outcome: Result<impl Message + 'static, Status>) -> Response<GrpcBody> {
    let reply = match outcome {
        Ok(reply) => reply,
        Err(status) => return status.into_http(),
    };
    let len = reply.encoded_len();
    let Ok(prefix_len) = u32::try_from(len) else {
        // tonic's text.
        return Status::resource_exhausted(format!(
            "Cannot return body with more than 4GB of data but got {len} bytes"
        ))
        .into_http();
    };
    let encode = move || {
        let mut framed = Vec::with_capacity(FRAME_BYTES + len);
        framed.push(0);
        framed.extend(prefix_len.to_be_bytes());
        reply.encode(&mut framed).expect("a vector grows");
        framed
    };
    let framed = if len < LARGE_BYTES {
        encode()
    } else {
        match tokio::task::spawn_blocking(encode).await {
            Ok(framed) => framed,
            // The runtime is shutting down.
            Err(_) => return status(EtcdError::Stopped.into()).into_http(),
        }
    };
    traffic::sent(len);
    let mut response = Response::new(GrpcBody(Kind::Message(framed.into())));
    response.headers_mut().insert(header::CONTENT_TYPE, GRPC);
    response
}

/// Defines fast-path handlers, each calling the API method of the same name.
macro_rules! methods {
    ($( $name:ident($request:ty); )*) => {
        $(
            /// Decodes the request, calls the API and encodes the response.
            pub(crate) async fn $name<S: Service>(
                adapter: Adapter<S>,
                caller: Caller,
                remote: Option<Remote>,
                message: Bytes,
            ) -> Response<GrpcBody> {
                match codec::decode::<$request>(message) {
                    Err(refusal) => refusal.into_http(),
                    Ok(request) => {
                        respond(call_api!(adapter, $name, caller, remote, request)).await
                    }
                }
            }
        )*
    };
}

methods! {
    range(pb::RangeRequest);
    put(pb::PutRequest);
    delete_range(pb::DeleteRangeRequest);
    txn(pb::TxnRequest);
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    /// A body whose frames are all ready.
    struct Frames(VecDeque<Frame<Bytes>>);

    impl Body for Frames {
        type Data = Bytes;
        type Error = std::convert::Infallible;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
            Poll::Ready(self.0.pop_front().map(Ok))
        }
    }

    fn body(frames: &[&'static [u8]]) -> Frames {
        Frames(frames.iter().map(|data| Frame::data(Bytes::from_static(data))).collect())
    }

    async fn all<B: Body<Data = Bytes> + Unpin>(mut body: B) -> Vec<Bytes> {
        let mut data = Vec::new();
        while let Some(Ok(frame)) = next(&mut body).await {
            data.push(frame.into_data().expect("data"));
        }
        data
    }

    #[test]
    fn large_response_is_encoded_on_a_blocking_thread() {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.max_blocking_threads(1).build().unwrap();
        let (release, released) = std::sync::mpsc::sync_channel::<()>(1);
        runtime.spawn_blocking(move || released.recv());
        let reply = |bytes| pb::PutRequest { value: vec![7; bytes].into(), ..Default::default() };
        runtime.block_on(async {
            let small = pin!(respond(Ok(reply(10))));
            assert!(small.now_or_never().is_some());
            let whole = reply(LARGE_BYTES);
            let mut large = pin!(respond(Ok(whole.clone())));
            assert!(large.as_mut().now_or_never().is_none());
            release.send(()).unwrap();
            let frame = next(&mut large.await.into_body()).await.unwrap().unwrap();
            assert_eq!(frame.into_data().unwrap()[FRAME_BYTES..], whole.encode_to_vec());
        });
    }

    #[tokio::test]
    async fn single_uncompressed_message_takes_the_fast_path() {
        for frames in [&[b"\0\0\0\0\x02ab".as_slice()] as &[&[u8]], &[b"\0\0\0\0\x02ab", b""]] {
            match read(body(frames), 2).await {
                ReadBody::Message(message) => assert_eq!(message, "ab"),
                ReadBody::Other(_) => panic!("{frames:?}"),
            }
        }
    }

    #[tokio::test]
    async fn other_bodies_are_replayed_from_the_start() {
        for frames in [
            &[] as &[&[u8]],
            &[b"\0\0\0".as_slice()],
            &[b"\0\0\0\0\x02a".as_slice(), b"b"],
            &[b"\x01\0\0\0\x02ab"],
            &[b"\0\0\0\0\x02abc"],
            &[b"\0\0\0\0\x03abc"],
            &[b"\0\0\0\0\x02ab", b"\0\0\0\0\x02cd"],
        ] {
            match read(body(frames), 2).await {
                ReadBody::Message(message) => panic!("{frames:?} taken as {message:?}"),
                ReadBody::Other(replayed) => assert_eq!(all(replayed).await, frames),
            }
        }
    }
}
