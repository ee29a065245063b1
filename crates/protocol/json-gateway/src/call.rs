//! One RPC, independent of the transport: JSON requests in, JSON responses out.
//!
//! Streams are checked and aborted under the same conditions as in `grpc`.
//!
//! Invariants: an error is the last item of a stream; dropping the output cancels the call.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt};
use prost_reflect::MessageDescriptor;
use proto::error::Code;
use service::dispatch::{AnyRequest, Encode};
use service::{Caller, Error, Method, Replies, Reply, Service, Share};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::input::{Chunks, Input, Transport};
use crate::metadata::Metadata;
use crate::metrics::CallMetrics;
use crate::pieces::Pieces;
use crate::{Gateway, Route, json};

/// Lease renewals of one stream that run concurrently, so that they share a round to the leader.
const RENEWALS_MAX: usize = 128;

/// The result of a call that has started.
pub(crate) enum Output {
    /// The response of a unary method.
    Unary(Bytes),
    /// A large response of a unary method, in pieces of text.
    Pieces(Pieces),
    /// One `{"result":...}` line for each response, newline included.
    Stream(BoxStream<'static, Result<Bytes, Error>>),
}

/// What the handler of a route works with.
struct Call {
    service: Arc<dyn Service>,
    caller: Caller,
    /// Taken by the handler.
    input: Option<Input>,
    response: MessageDescriptor,
    /// See [`Method::is_endless`].
    is_endless: bool,
    deadline: Option<Instant>,
    metrics: Arc<dyn CallMetrics>,
}

/// Runs the route's RPC until its response is ready or its stream is open.
pub(crate) async fn run(
    gateway: Gateway,
    route: &Route,
    mut metadata: Metadata,
    transport: Transport,
    chunks: Chunks,
) -> Result<Output, Error> {
    let method = route.descriptor();
    let deadline = metadata.timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    let input = Input::new(chunks, transport, method.input(), gateway.message_bytes_max)
        .charged_to(metadata.remote.allotment(route.method), metadata.body_bytes);
    let metrics = gateway.metrics.start(route, metadata.remote, &mut metadata.caller).into();
    let mut call = Call {
        service: gateway.service,
        caller: metadata.caller,
        input: Some(input),
        response: method.output(),
        is_endless: route.method.is_endless(),
        deadline,
        metrics,
    };

    let output = tokio::select! {
        biased;
        error = expired(deadline) => Err(error),
        output = call.dispatch(route.method) => output,
    };
    output.inspect_err(|error| call.metrics.finish(error.code))
}

impl Call {
    async fn dispatch(&mut self, method: Method) -> Result<Output, Error> {
        match method {
            Method::Watch => self.watch().await,
            Method::LeaseKeepAlive => self.keep_alive(),
            _ => self.single(method).await,
        }
    }

    /// Serves a method that takes one request.
    async fn single(&mut self, method: Method) -> Result<Output, Error> {
        let (request, mut allotment) =
            self.take_input().single(method, self.service.txn_ops_max()).await?;
        let mut served = pin!(self.serve(method, request));
        std::future::poll_fn(|context| {
            allotment.watch_service(context);
            served.as_mut().poll(context)
        })
        .await
    }

    async fn serve(&mut self, method: Method, request: AnyRequest) -> Result<Output, Error> {
        self.metrics.received(request.message().as_any(), encode(request.message()).into());
        match request {
            AnyRequest::Unary(request) => {
                let output = match request.call(&*self.service, &self.caller).await? {
                    Reply::Whole(response, share) => {
                        let encoded = encode(&response);
                        self.metrics.sent(response.as_any(), encoded.len());
                        Output::Unary(share.attach(render(&self.response, &encoded, "", "")?))
                    }
                    Reply::Chunked(chunked) => {
                        self.metrics.sent(&chunked, chunked.bytes);
                        let is_repeated = self.caller.needs_two_passes;
                        Output::Pieces(Pieces::new(&self.response, chunked, is_repeated).await?)
                    }
                };

                self.metrics.finish(Code::Ok);
                Ok(output)
            }
            AnyRequest::ServerStream(request) => {
                // As over gRPC, a method that learners may serve skips the check of streams.
                if !method.rule().allows_learner() {
                    self.service.check_stream(&self.caller)?;
                }
                let responses = request.call(&*self.service, &self.caller).await?;
                Ok(self.stream(into_stream(responses), std::future::pending()))
            }
        }
    }

    /// The watches continue after the last request, until the client disconnects.
    async fn watch(&mut self) -> Result<Output, Error> {
        self.service.check_stream(&self.caller)?;
        let (sender, responses) = self.service.watch(&self.caller).await?;
        let requests = self.take_input().into_stream(Arc::clone(&self.metrics));

        let forward = async move {
            let mut requests = pin!(requests);
            while let Some(request) = requests.next().await {
                match request {
                    Ok(request) => _ = sender.send(request).await,
                    Err(error) => return error,
                }
            }
            // Keeps the sender alive, and with it the watch stream.
            std::future::pending().await
        };

        Ok(self.stream(into_stream(responses), forward))
    }

    /// The stream finishes once the last request has its response.
    fn keep_alive(&mut self) -> Result<Output, Error> {
        self.caller = self.caller.for_stream();
        self.service.check_stream(&self.caller)?;

        let requests = self.take_input().into_stream(Arc::clone(&self.metrics));
        let service = Arc::clone(&self.service);
        let caller = self.caller.clone();
        let renewals = requests.map(move |request| {
            let service = Arc::clone(&service);
            let caller = caller.clone();
            // A task, so that a client that does not read cannot stall a renewal that others share.
            let mut task = JoinSet::new();
            task.spawn(async move { service.lease_keep_alive(&caller, request?).await });
            async move {
                let result = task.join_next().await.and_then(Result::ok);
                result.unwrap_or_else(|| Err(Error::new(Code::Internal, "lease renewal failed")))
            }
        });

        let responses = renewals.buffered(RENEWALS_MAX).map_ok(|it| (it, Share::default()));
        Ok(self.stream(responses, std::future::pending()))
    }

    fn take_input(&mut self) -> Input {
        self.input.take().expect("a handler takes the input once")
    }

    /// Renders the responses until they end or fail, `failure` resolves, the deadline passes or the
    /// server aborts the stream.
    fn stream<M: Encode>(
        &self,
        responses: impl Stream<Item = Result<(M, Share), Error>> + Send + 'static,
        failure: impl Future<Output = Error> + Send + 'static,
    ) -> Output {
        let service = Arc::clone(&self.service);
        let caller = self.caller.clone();
        let deadline = self.deadline;
        let is_endless = self.is_endless;
        let mut abort = async move {
            tokio::select! {
                biased;
                error = service.stream_aborted(&caller), if is_endless => error,
                error = expired(deadline) => error,
                error = failure => error,
            }
        }
        .boxed();

        let message = self.response.clone();
        let metrics = Arc::clone(&self.metrics);
        let counter = Arc::clone(&metrics);
        let encode_and_count = move |(response, share): (M, Share)| {
            let encoded = encode(&response);
            counter.sent(response.as_any(), encoded.len());
            (encoded, share)
        };
        let mut responses = responses.map_ok(encode_and_count).boxed();

        let mut aborted = None;
        let mut is_finished = false;
        let lines = stream::poll_fn(move |context| {
            if is_finished {
                return Poll::Ready(None);
            }

            // Polled first, because `failure` also forwards requests, which a busy watch would starve.
            if aborted.is_none()
                && let Poll::Ready(error) = abort.poll_unpin(context)
            {
                aborted = Some(error);
            }
            let next = match responses.poll_next_unpin(context) {
                // Responses that are ready go out before the error.
                Poll::Pending if aborted.is_some() => aborted.take().map(Err),
                next => ready!(next),
            };

            let line = next.map(|next| -> Result<Bytes, Error> {
                let (encoded, share) = next?;
                let line = render(&message, &encoded, "{\"result\":", "}\n")?;
                Ok(share.attach(service::unsent::deduplicate(line)))
            });

            match &line {
                Some(Ok(_)) => {}
                Some(Err(error)) => metrics.finish(error.code),
                None => metrics.finish(Code::Ok),
            }
            is_finished = !matches!(line, Some(Ok(_)));
            Poll::Ready(line)
        });
        Output::Stream(lines.boxed())
    }
}

fn encode(message: &dyn Encode) -> Vec<u8> {
    let mut encoded = Vec::with_capacity(message.size());
    message.append_to(&mut encoded);
    encoded
}

pub(crate) fn into_stream<M>(
    mut responses: Replies<M>,
) -> impl Stream<Item = Result<(M, Share), Error>> {
    stream::poll_fn(move |context| {
        responses.poll_next(context).map_ok(|it| (it, responses.take_share().unwrap_or_default()))
    })
}

async fn expired(deadline: Option<Instant>) -> Error {
    match deadline {
        Some(deadline) if deadline <= Instant::now() => {}
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
    Error::new(Code::DeadlineExceeded, "context deadline exceeded")
}

fn render(
    message: &MessageDescriptor,
    encoded: &[u8],
    prefix: &str,
    suffix: &str,
) -> Result<Bytes, Error> {
    let mut text = String::with_capacity(encoded.len() / 2 * 3 + 256);
    text.push_str(prefix);
    json::from_protobuf(message, encoded, &mut text).ok_or_else(malformed)?;
    text.push_str(suffix);
    Ok(text.into())
}

pub(crate) fn malformed() -> Error {
    Error::new(Code::Internal, "failed to marshal the response")
}
