//! Unary calls on encoded messages.
//!
//! Only a message's encoding and decoding are compiled per method. The functions that take bytes
//! return boxed futures, so tonic's client is compiled once, in this crate.

use bytes::{Buf, BufMut, Bytes};
use futures_util::future::BoxFuture;
use http::uri::PathAndQuery;
use prost::Message;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Request, Response, Status};

use crate::connect::Channel;

/// The request of a method with one response, for [`Client::send`](crate::Client::send). The
/// implementations are generated from the `.proto` files.
pub trait UnaryRequest: Message {
    /// `/package.Service/Method`.
    const PATH: &'static str;
    /// The message that the method returns.
    type Response: Message + Default;
}

/// One attempt of a request, with tonic's default limit on the size of the response.
pub(crate) async fn send_once<R: UnaryRequest>(
    channel: Channel,
    request: &R,
) -> Result<R::Response, Status> {
    let request = Request::new(request.encode_to_vec().into());
    decode(exchange(Grpc::new(channel), R::PATH, request).await?.into_inner())
}

/// One attempt of an encoded request.
pub(crate) fn exchange(
    mut grpc: Grpc<Channel>,
    path: &'static str,
    request: Request<Bytes>,
) -> BoxFuture<'static, Result<Response<Bytes>, Status>> {
    Box::pin(async move {
        ready(&mut grpc).await?;
        grpc.unary(request, PathAndQuery::from_static(path), BytesCodec).await
    })
}

/// Waits until the connection can take a call.
pub(crate) async fn ready(grpc: &mut Grpc<Channel>) -> Result<(), Status> {
    grpc.ready().await.map_err(|error| Status::from_error(error.into()))
}

/// Decodes a response. Fails with the same status as a generated client.
pub(crate) fn decode<M: Message + Default>(response: Bytes) -> Result<M, Status> {
    M::decode(response).map_err(|error| Status::internal(error.to_string()))
}

/// A tonic codec for messages that are already encoded.
#[derive(Clone, Copy, Debug)]
pub struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
