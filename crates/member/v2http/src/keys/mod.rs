//! `/v2/keys`: parses and authorizes a request, passes it to the store, and writes the events.

mod form;
mod metrics;
mod request;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::request::Parts;
use http::{Method, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use node::{Node, V2Error};
use service::{Caller, Service};
use telemetry::{OnAbandon, Registry};
use v2store::{Action, Code, Error, Event, KEYS_PREFIX};

pub use self::form::Form;
use self::metrics::Metrics;
pub use self::request::{KeyRequest, Wait};
use crate::auth::{Access, KeyUse, Principal};
use crate::body::{self, RequestBody};
use crate::reply::{self, Failure, Reply};

/// The largest form, as in Go.
pub(crate) const FORM_BYTES_MAX: usize = 10 << 20;

/// The handler of `/v2/keys`.
pub(crate) struct Keys<S> {
    node: Node,
    /// Signals the shutdown to waits.
    v3: Arc<S>,
    metrics: Metrics,
}

impl<S: Service> Keys<S> {
    pub(crate) fn new(node: Node, v3: Arc<S>, registry: &Registry) -> Self {
        Self { node, v3, metrics: Metrics::new(registry) }
    }

    pub(crate) async fn serve(
        &self,
        head: &Parts,
        key: &str,
        body: impl RequestBody,
        access: &Access<'_>,
    ) -> Reply {
        let started = self.node.now();
        let (parsed, principal) = match self.admit(head, key, body, access).await {
            Ok(admitted) => admitted,
            Err(error) => return Failure::Store(error).into_reply(),
        };

        let is_quorum = parsed.request.method == v2store::Method::QuorumGet;
        let method = if is_quorum { "QGET" } else { head.method.as_str() };
        let count_failure =
            |code: Code| self.metrics.failed.with(&[method, &code.http_status().to_string()]).inc();
        let result = if let Some(wait) = parsed.wait {
            self.wait(&parsed.request, wait, key.to_owned(), principal)
        } else {
            self.metrics.received.with(&[method]).inc();
            // If the client leaves, this future is dropped, and the request counts as failed.
            let abandoned = OnAbandon::new(|| count_failure(Code::RaftInternal));
            let result = self.execute(parsed, &self.node.caller_at(access.remote)).await;
            abandoned.disarm();
            if result.is_ok() {
                let elapsed = self.node.now().since(started);
                self.metrics.seconds.with(&[method]).observe_duration(elapsed);
            }
            result
        };

        result.unwrap_or_else(|mut error| {
            // Clients do not see the store's directory for keys.
            if error.cause.starts_with(KEYS_PREFIX) {
                error.cause.drain(..KEYS_PREFIX.len());
            }
            count_failure(error.code);
            Failure::Store(error).into_reply()
        })
    }

    /// Reads, validates and authorizes a request.
    async fn admit(
        &self,
        head: &Parts,
        key: &str,
        body: impl RequestBody,
        access: &Access<'_>,
    ) -> Result<(KeyRequest, Principal), Error> {
        let has_form = matches!(head.method, Method::PUT | Method::POST)
            && body::media_type(head) == "application/x-www-form-urlencoded";
        let body = if has_form { body::read(body, FORM_BYTES_MAX).await } else { Ok(Bytes::new()) };
        let body = body.map_err(|cause| Error::new(Code::InvalidForm, cause, 0))?;
        let form = Form::parse(&body, head.uri.query().unwrap_or_default().as_bytes())?;
        let parsed = KeyRequest::parse(&head.method, key, &form, self.node.v2().now())?;

        let writes = !matches!(head.method, Method::GET | Method::HEAD);
        let principal =
            access.check_key(KeyUse { key, writes, recursive: parsed.request.recursive }).await?;
        Ok((parsed, principal))
    }

    async fn execute(&self, parsed: KeyRequest, caller: &Caller) -> Result<Reply, Error> {
        let is_local_read = parsed.request.method == v2store::Method::Get;
        let term_before = self.applied_term();
        let encode =
            move |event: Event| (event.etcd_index, event_reply(event, parsed.no_value_on_success));
        let encoded = self.node.v2().request_for(caller, parsed.request, encode).await;
        let (index, reply) = encoded.map_err(store_error)?;

        // Old data must not get a term that was applied after the read.
        let term = if is_local_read { term_before } else { self.applied_term() };
        Ok(self.with_indexes(reply, index, term))
    }

    /// The head goes out at once. The body has a line per event, and closes at shutdown, when the
    /// store drops the watcher, or in place of an event that the client may no longer read.
    fn wait(
        &self,
        request: &v2store::Request,
        wait: Wait,
        key: String,
        principal: Principal,
    ) -> Result<Reply, Error> {
        let watcher =
            self.node.v2().watch(&request.path, request.recursive, wait.stream, wait.since)?;
        let head = reply::with_type(StatusCode::OK, reply::JSON, String::new());
        let head = self.with_indexes(head, watcher.start_index(), self.applied_term());

        let lines = stream::unfold((watcher, Arc::clone(&self.v3)), |(mut watcher, v3)| async {
            let anonymous = Caller::default();
            let event = tokio::select! {
                biased;
                _ = v3.stream_aborted(&anonymous) => None,
                event = watcher.next() => event,
            };
            let line = Bytes::from(event_line(Arc::unwrap_or_clone(event?)));
            Some((Ok(Frame::data(line)), (watcher, v3)))
        });

        let recursive = request.recursive;
        let lines = lines.take_while(move |_| {
            std::future::ready(principal.may(KeyUse { key: &key, writes: false, recursive }))
        });
        Ok(head.map(|_| StreamBody::new(lines).boxed_unsync()))
    }

    fn applied_term(&self) -> u64 {
        self.node.view().term.get()
    }

    fn with_indexes(&self, mut reply: Reply, etcd_index: u64, term: u64) -> Reply {
        let raft = self.node.raft();
        let headers = reply.headers_mut();
        headers.insert(reply::ETCD_INDEX, etcd_index.into());
        headers.insert("x-raft-index", raft.committed.get().into());
        headers.insert("x-raft-term", term.into());
        reply
    }
}

fn event_reply(event: Event, no_value_on_success: bool) -> Reply {
    let status = if event.is_created() { StatusCode::CREATED } else { StatusCode::OK };
    let writes_value = matches!(
        event.action,
        Action::Set | Action::Create | Action::Update | Action::CompareAndSwap
    );
    let body = if no_value_on_success && writes_value {
        format!("{{\"action\":\"{}\"}}\n", event.action.name())
    } else {
        event_line(event)
    };
    reply::with_type(status, reply::JSON, body)
}

/// An event as clients see it: without the directory for keys, and without the refresh mark.
fn event_line(mut event: Event) -> String {
    event.refresh = false;
    event.to_json(KEYS_PREFIX) + "\n"
}

fn store_error(error: V2Error) -> Error {
    match error {
        V2Error::Store(error) => error,
        V2Error::Server(status) => {
            tracing::warn!("internal-server-error" = %status.message, "v2 response error");
            Error::new(Code::RaftInternal, status.message, 0)
        }
    }
}
