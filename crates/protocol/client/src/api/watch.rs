//! Watches as streams. Resuming after a failure is the job of [`Watch`].

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use proto::etcdserverpb::WatchCreateRequest;
use proto::etcdserverpb::watch_create_request::FilterType;
use tokio::sync::Notify;
use tokio_stream::Stream;

use super::{Pending, ResponseStream};
use crate::client::Client;
use crate::error::Error;
use crate::keys::Keys;
use crate::messages::WatchResponse;
use crate::watch::Watch;

/// # Watches
impl Client {
    /// Watches a key or a range of [`Keys`]. Awaiting the result returns once the server has
    /// created the watch, so the stream has every later change. Cancel safe.
    pub fn watch(&self, keys: impl Into<Keys>) -> WatchBuilder {
        let Keys { key, range_end } = keys.into();
        let request = WatchCreateRequest { key, range_end, ..WatchCreateRequest::default() };
        WatchBuilder { client: self.clone(), request }
    }
}

/// The options of [`Client::watch`]. Await it to get the [`WatchStream`].
#[derive(Clone, Debug)]
#[must_use = "a watch starts only when it is awaited"]
pub struct WatchBuilder {
    client: Client,
    request: WatchCreateRequest,
}

impl WatchBuilder {
    /// Starts with the events of `revision`. To continue from a read, pass its revision plus 1.
    pub fn start_revision(mut self, revision: i64) -> Self {
        self.request.start_revision = revision;
        self
    }

    /// Adds the previous key-value pair to each event.
    pub fn prev_kv(mut self) -> Self {
        self.request.prev_kv = true;
        self
    }

    /// Makes the server send a response without events periodically while the watch is idle.
    pub fn progress_notify(mut self) -> Self {
        self.request.progress_notify = true;
        self
    }

    /// Omits put events.
    pub fn no_put(mut self) -> Self {
        self.request.push_filters(FilterType::Noput);
        self
    }

    /// Omits delete events.
    pub fn no_delete(mut self) -> Self {
        self.request.push_filters(FilterType::Nodelete);
        self
    }
}

impl IntoFuture for WatchBuilder {
    type Output = Result<WatchStream, Error>;
    type IntoFuture = Pending<WatchStream>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { client, request } = self;
        Box::pin(async move {
            let mut watch = Watch::new(Arc::new(client.clone()), request).tracking_progress();
            reject_canceled(client.within_timeout(watch.receive()).await?)?;
            let progress = Arc::new(Notify::new());
            let responses = ResponseStream::unfold((watch, Arc::clone(&progress)), next_response);
            Ok(WatchStream { responses, progress })
        })
    }
}

/// A watch, and the signal to request its progress.
type State = (Watch, Arc<Notify>);

async fn next_response(mut state: State) -> Result<Option<(WatchResponse, State)>, Error> {
    let (watch, progress) = &mut state;
    let response = loop {
        tokio::select! {
            biased;
            () = progress.notified() => watch.request_progress().await?,
            response = watch.next() => break response?,
        }
    };
    Ok(reject_canceled(response)?.map(|response| (response, state)))
}

fn reject_canceled(response: Option<WatchResponse>) -> Result<Option<WatchResponse>, Error> {
    match response {
        Some(response) if response.canceled => Err(Error::from_canceled_watch(&response)),
        other => Ok(other),
    }
}

/// A [`Stream`] of a watch's responses. Dropping it cancels the watch.
///
/// If its member fails, the watch resumes on another without losing or repeating an event. All
/// events of a revision are in one response, and a response without events reports progress. The
/// stream finishes only after an error, such as a [compaction](Error::compact_revision).
/// Waiting for the next response is cancel safe.
#[derive(Debug)]
#[must_use = "dropping the stream cancels the watch"]
pub struct WatchStream {
    responses: ResponseStream<WatchResponse>,
    progress: Arc<Notify>,
}

impl WatchStream {
    /// Requests a response without events, whose header has the revision up to which all events
    /// have been sent. The request is sent when the stream is next polled. A server may ignore it
    /// while the watch is catching up.
    pub fn request_progress(&self) {
        self.progress.notify_one();
    }
}

impl Stream for WatchStream {
    type Item = Result<WatchResponse, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Pin::new(&mut self.responses).poll_next(context)
    }
}
