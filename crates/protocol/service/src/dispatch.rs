//! Calls an RPC by its [`Method`], with the message types erased, so that a transport needs no code
//! per RPC. This costs three allocations per call; `grpc` calls the most frequent RPCs directly.

use std::any::Any;
use std::future::poll_fn;
use std::task::{Context, Poll};

use bytes::Bytes;
use prost::Message;
use proto::DecodeError;

use crate::stream::{Boxed, ReplySource};
use crate::table::types::*;
use crate::{Caller, Error, Method, Service, Share};

/// What a transport needs of a message. Unlike [`Message`], it can encode a trait object.
pub trait Encode: Send + Sync + 'static {
    /// The concrete message, for the metrics.
    fn as_any(&self) -> &dyn Any;

    /// The length of the protobuf encoding.
    fn size(&self) -> usize;

    /// Appends the protobuf encoding.
    fn append_to(&self, buffer: &mut Vec<u8>);
}

impl<M: Message + 'static> Encode for M {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn size(&self) -> usize {
        self.encoded_len()
    }

    fn append_to(&self, buffer: &mut Vec<u8>) {
        self.encode_raw(buffer);
    }
}

/// A response message of any RPC.
pub struct AnyResponse(Box<dyn Encode>);

impl Encode for AnyResponse {
    fn as_any(&self) -> &dyn Any {
        self.0.as_any()
    }

    fn size(&self) -> usize {
        self.0.size()
    }

    fn append_to(&self, buffer: &mut Vec<u8>) {
        self.0.append_to(buffer);
    }
}

/// A decoded request whose RPC returns `T`.
pub trait Request<T>: Send {
    /// The request message.
    fn message(&self) -> &dyn Encode;

    /// Passes the message to its method of `service`.
    fn call<'a>(
        self: Box<Self>,
        service: &'a dyn Service,
        caller: &'a Caller,
    ) -> Boxed<'a, Result<T, Error>>;
}

/// The request of any RPC that takes a single message.
pub enum AnyRequest {
    /// It gets one response.
    Unary(Box<dyn Request<Reply<AnyResponse>>>),
    /// It gets a stream of responses.
    ServerStream(Box<dyn Request<Replies<AnyResponse>>>),
}

macro_rules! decode {
    ($($service:literal { $(
        $method:ident($grpc_name:literal, $kind:ident, $($columns:tt)*)
        $(=> $name:ident($request:ty) -> $reply:ty, $handler:path, $proxy:ident)?;
    )* })*) => {
        /// Decodes a client's request for `method`.
        ///
        /// # Errors
        /// Those of [`proto::decode_request`].
        ///
        /// # Panics
        /// If the method's row in the table has no `=>` part.
        pub fn decode(method: Method, bytes: Bytes) -> Result<Self, DecodeError> {
            match method {
                $($($(
                    Method::$method => proto::decode_request(bytes).map(|message: $request| {
                        Self::$kind(Box::new(Typed { message, api: Service::$name }))
                    }),
                )?)*)*
                _ => panic!("{method:?} needs its own handler in each transport"),
            }
        }
    };
}

impl AnyRequest {
    crate::with_rpc_table!(decode);

    /// The request message.
    #[must_use]
    pub fn message(&self) -> &dyn Encode {
        match self {
            Self::Unary(request) => request.message(),
            Self::ServerStream(request) => request.message(),
        }
    }
}

/// A method of [`Service`].
pub type Api<Q, R> = for<'a> fn(&'a dyn Service, &'a Caller, Q) -> Boxed<'a, Result<R, Error>>;

struct Typed<Q, R> {
    message: Q,
    api: Api<Q, R>,
}

impl<Q: Encode, R: Erase> Request<R::Erased> for Typed<Q, R> {
    fn message(&self) -> &dyn Encode {
        &self.message
    }

    fn call<'a>(
        self: Box<Self>,
        service: &'a dyn Service,
        caller: &'a Caller,
    ) -> Boxed<'a, Result<R::Erased, Error>> {
        let mut reply = (self.api)(service, caller, self.message);
        Box::pin(poll_fn(move |context| reply.as_mut().poll(context).map_ok(R::erase)))
    }
}

/// A response, or a stream of responses.
trait Erase: 'static {
    type Erased;

    fn erase(self) -> Self::Erased;
}

impl<M: Message + 'static> Erase for M {
    type Erased = Reply<AnyResponse>;

    fn erase(self) -> Self::Erased {
        AnyResponse(Box::new(self)).into()
    }
}

impl<M: Message + 'static> Erase for Reply<M> {
    type Erased = Reply<AnyResponse>;

    fn erase(self) -> Self::Erased {
        match self {
            Self::Whole(response, share) => Reply::Whole(AnyResponse(Box::new(response)), share),
            Self::Chunked(chunked) => Reply::Chunked(chunked),
        }
    }
}

impl<M: Message + 'static> Erase for Replies<M> {
    type Erased = Replies<AnyResponse>;

    fn erase(self) -> Self::Erased {
        Replies::new(ErasedReplies(self))
    }
}

struct ErasedReplies<M>(Replies<M>);

impl<M: Message + 'static> ReplySource<AnyResponse> for ErasedReplies<M> {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<AnyResponse, Error>>> {
        self.0.poll_next(context).map_ok(|response| AnyResponse(Box::new(response)))
    }

    fn take_share(&mut self) -> Option<Share> {
        self.0.take_share()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn method_selects_the_request_type_and_the_kind() {
        let range = pb::RangeRequest { key: "k".into(), ..Default::default() };
        let decode = |method| AnyRequest::decode(method, range.encode_to_vec().into()).unwrap();
        assert!(matches!(decode(Method::Range), AnyRequest::Unary(_)));
        assert!(matches!(decode(Method::RangeStream), AnyRequest::ServerStream(_)));
        assert_eq!(decode(Method::Range).message().as_any().downcast_ref(), Some(&range));
        assert!(AnyRequest::decode(Method::Status, Bytes::from_static(b"\xff")).is_err());
    }

    #[test]
    fn erased_response_keeps_its_type_and_encoding() {
        let response = pb::HashResponse { header: None, hash: 7 };
        let Reply::Whole(erased, _) = response.erase() else { panic!("a message is whole") };
        let mut encoded = Vec::new();
        erased.append_to(&mut encoded);
        assert_eq!((erased.size(), encoded), (response.encoded_len(), response.encode_to_vec()));
        assert_eq!(erased.as_any().downcast_ref(), Some(&response));
    }
}
