//! Encodes and decodes messages with prost, guarded against deep nesting.

use std::future::ready;

use bytes::Bytes;
use futures_util::future::Either;
use prost::{Message, Name};
use proto::DecodeError;
use proto::error::{Code, Error as EtcdError, Status};
use proto::etcdserverpb::TxnRequest;
use service::dispatch::Encode;

/// The size of a message's prefix: the compression flag and the length.
pub(crate) const PREFIX_BYTES: usize = 5;
/// Responses of at least this size are encoded off the threads that all connections share.
const LARGE_BYTES: usize = 1 << 20;

/// The prefix of an uncompressed message.
///
/// # Errors
/// If the length does not fit.
pub(crate) fn prefix(len: usize) -> Result<[u8; PREFIX_BYTES], Status> {
    let Ok([first, second, third, fourth]) = u32::try_from(len).map(u32::to_be_bytes) else {
        let text = format!("Cannot return body with more than 4GB of data but got {len} bytes");
        return Err(Status::new(Code::ResourceExhausted, text));
    };
    Ok([0, first, second, third, fourth])
}

/// Encodes a response message with its prefix. This is no `async fn`, whose future would hold
/// several copies of the message's struct.
pub(crate) fn encode(reply: impl Encode) -> impl Future<Output = Result<Bytes, Status>> {
    let len = reply.size();
    let prefix = match prefix(len) {
        Ok(prefix) => prefix,
        Err(error) => return Either::Left(ready(Err(error))),
    };

    let encode = move || {
        let mut framed = Vec::with_capacity(PREFIX_BYTES + len);
        framed.extend_from_slice(&prefix);
        reply.append_to(&mut framed);
        Bytes::from(framed)
    };

    if len < LARGE_BYTES {
        return Either::Left(ready(Ok(encode())));
    }
    Either::Right(encode_blocking(Box::new(encode)))
}

/// Takes a box, so that tokio's task code is not compiled for each type of message.
async fn encode_blocking(encode: Box<dyn FnOnce() -> Bytes + Send>) -> Result<Bytes, Status> {
    // The task fails only if the runtime is shutting down.
    tokio::task::spawn_blocking(encode).await.map_err(|_| EtcdError::Stopped.into())
}

/// Decodes a request message.
///
/// # Errors
/// The status to respond with.
pub(crate) fn decode<U: Message + Name + Default>(bytes: Bytes) -> Result<U, Status> {
    proto::decode_request(bytes).map_err(refusal::<U>)
}

/// The status for a message that cannot be decoded.
fn refusal<U: Name>(error: DecodeError) -> Status {
    match error {
        // Go decodes such a transaction and then rejects it for having too many levels.
        DecodeError::TooDeep { .. } if U::NAME == TxnRequest::NAME => EtcdError::TooManyOps.into(),
        error => unreadable(error),
    }
}

/// The status for a malformed message, with the texts of grpc-go and Go's protobuf.
pub(crate) fn unreadable(error: DecodeError) -> Status {
    let reason = if error.is_of_text() {
        "string field contains invalid UTF-8"
    } else {
        "proto: cannot parse invalid wire-format data"
    };
    Status::new(Code::Internal, format!("grpc: error unmarshalling request: {reason}"))
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;
    use proto::etcdserverpb::{AuthUserAddRequest, PutRequest, RangeRequest};

    use super::*;

    #[test]
    fn large_response_is_encoded_on_a_blocking_thread() {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.max_blocking_threads(1).build().unwrap();
        let (release, released) = std::sync::mpsc::sync_channel::<()>(1);
        runtime.spawn_blocking(move || released.recv());
        let reply = |bytes| PutRequest { value: vec![7; bytes].into(), ..Default::default() };
        runtime.block_on(async {
            assert!(encode(reply(10)).now_or_never().is_some());
            let whole = reply(LARGE_BYTES);
            let mut large = pin!(encode(whole.clone()));
            assert!(large.as_mut().now_or_never().is_none());
            release.send(()).unwrap();
            assert_eq!(large.await.unwrap()[PREFIX_BYTES..], whole.encode_to_vec());
        });
    }

    fn error_text<U: Message + Name + Default>(bytes: &'static [u8]) -> String {
        let error = proto::decode_request::<U>(bytes).map(drop).expect_err("it is refused");
        refusal::<U>(error).message.into_owned()
    }

    #[test]
    fn undecodable_message_is_rejected_with_go_text() {
        let text = "grpc: error unmarshalling request: \
                    proto: cannot parse invalid wire-format data";
        for bytes in [&b"\xff\xff\xff"[..], b"\x0a\x05a", b"\x0f", b"\x02\x00", b"\x0c", b"\x0a"] {
            assert_eq!(error_text::<RangeRequest>(bytes), text, "{bytes:?}");
        }
        let text = "grpc: error unmarshalling request: string field contains invalid UTF-8";
        assert_eq!(error_text::<AuthUserAddRequest>(b"\x0a\x01\xff"), text);
    }
}
