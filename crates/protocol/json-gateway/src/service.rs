//! The gateway's entry point: routes an HTTP request to a call.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use http::{Method, Request, Response, Version};
use http_body_util::BodyExt;
use proto::error::Code;
use service::{Error, Remote, Service};

use crate::input::Transport;
use crate::metadata::Metadata;
use crate::response::{self, Body};
use crate::{Metrics, Route, call, websocket};

/// How much larger than `--max-request-bytes` a message may be (etcd's `grpcOverheadBytes`).
const OVERHEAD_BYTES: usize = 512 << 10;

/// The JSON gateway of a member. Cheap to clone.
#[derive(Clone)]
pub struct Gateway {
    pub(crate) service: Arc<dyn Service>,
    pub(crate) metrics: Arc<dyn Metrics>,
    /// The limit on a request message in its protobuf encoding.
    pub(crate) message_bytes_max: usize,
}

impl Gateway {
    /// A gateway to `service`. `request_bytes_max` is `--max-request-bytes`.
    #[must_use]
    pub fn new(
        service: Arc<impl Service>,
        request_bytes_max: usize,
        metrics: Arc<dyn Metrics>,
    ) -> Self {
        let message_bytes_max = request_bytes_max.saturating_add(OVERHEAD_BYTES);
        Self { service, metrics, message_bytes_max }
    }

    /// Serves a request for `path`, which is the request's percent-decoded path under `/v3/`.
    /// Dropping the future or the response body cancels the call.
    pub async fn call<B>(self, path: &str, remote: Remote, request: Request<B>) -> Response<Body>
    where
        B: http_body::Body<Data = Bytes> + Send + 'static,
    {
        let response = self.try_call(path, remote, request).await;
        response.unwrap_or_else(|error| response::unary_error(&error))
    }

    async fn try_call<B>(
        self,
        path: &str,
        remote: Remote,
        request: Request<B>,
    ) -> Result<Response<Body>, Error>
    where
        B: http_body::Body<Data = Bytes> + Send + 'static,
    {
        let route = Route::find(path).ok_or_else(|| Error::new(Code::NotFound, "Not Found"))?;
        if websocket::is_upgrade(request.headers()) {
            return websocket::accept(self, route, remote, request);
        }
        if request.method() != Method::POST {
            return Err(Error::new(Code::Unimplemented, "Method Not Allowed"));
        }

        let mut metadata = Metadata::parse(request.headers(), remote)?;
        // Go writes a response as one chunk, and some clients of HTTP/1 read only the first.
        metadata.caller.needs_two_passes = request.version() < Version::HTTP_2;

        let chunks = request.into_body().into_data_stream();
        let chunks =
            chunks.map_err(|_| Error::new(Code::InvalidArgument, "unexpected EOF")).boxed();
        let output = call::run(self, route, metadata, Transport::Http, chunks).await;
        Ok(response::from_output(route, output).await)
    }
}
