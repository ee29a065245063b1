//! `etcdserverpb.Watch`: passes a caller's requests to the watch hub, and the hub's responses to
//! the caller.
//!
//! Invariants: a watch is created only with permission to read its range; responses keep the hub's
//! order; at most [`CREATES_MAX`] create requests are pending; at most [`RESPONSES_MAX`] responses
//! have left the hub without being read by the caller.

use std::sync::Arc;

use bytes::Bytes;
use node::{Sent, WatchRequests, WatchStream};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use proto::raw::WatchResponse;
use tokio::sync::{Semaphore, mpsc};
use types::KeyRange;
use watch::{Create, Filter};

use crate::server::Server;
use crate::server::authorize::Rule;
use service::{Caller, Error, Replies, Requests, stream};

/// The most responses buffered for the caller, in addition to those that the hub accounts for. One
/// response can be a few megabytes.
const RESPONSES_MAX: usize = 4;
/// The most create requests without a response. At this limit no more requests are read.
const CREATES_MAX: usize = 1024;

type Sender = mpsc::Sender<Result<WatchResponse, Error>>;

pub(crate) fn open(
    server: &Server,
    caller: &Caller,
) -> Result<(Requests<WatchRequest>, Replies<WatchResponse>), Error> {
    server.check_member(caller, Rule::Stream)?;
    let (requests, incoming) = stream::requests();
    let (sender, replies) = stream::replies_of(RESPONSES_MAX);
    let (hub, responses) = server.node.open_watch();
    let creates = Arc::new(Semaphore::new(CREATES_MAX));
    let reader = Reader {
        server: server.clone(),
        caller: caller.clone(),
        hub,
        creates: Arc::clone(&creates),
    };
    let reading = tokio::spawn(reader.run(incoming));
    let server = server.clone();
    tokio::spawn(async move {
        forward(&server, responses, &creates, &sender).await;
        // No more responses can be sent, so stop reading requests.
        reading.abort();
    });
    Ok((requests, replies))
}

/// Forwards responses until the caller disconnects or the hub closes the stream.
async fn forward(
    server: &Server,
    mut responses: WatchStream,
    creates: &Semaphore,
    sender: &Sender,
) {
    loop {
        // Until there is a slot, the next response stays in the hub, which accounts for it.
        let Ok(slot) = sender.reserve().await else { return };
        let response = tokio::select! {
            biased;
            response = responses.next() => response,
            () = sender.closed() => return,
        };
        let Some(mut response) = response else {
            return slot.send(Err(close_reason(server).await));
        };
        if response.created {
            creates.add_permits(1);
        }
        let start = server.node.now();
        let kind = kind_of(&response);
        // Keep the hub's revision: the response for a compacted watch has none.
        let revision = response.header.map_or(0, |header| header.revision);
        response.header = server.header(revision);
        slot.send(Ok(response));
        server.node.metrics().watches.sent(kind, server.node.now().since(start));
    }
}

fn kind_of(response: &WatchResponse) -> Sent {
    match response.events.len() {
        0 if response.created || response.canceled => Sent::Control,
        0 => Sent::Progress,
        events => Sent::Events(events),
    }
}

/// The reason that the hub closed a stream.
async fn close_reason(server: &Server) -> Error {
    tokio::select! {
        biased;
        () = server.node.stopped() => EtcdError::Stopped.into(),
        // The caller let too many responses accumulate.
        () = std::future::ready(()) => EtcdError::WatchCanceled.into(),
    }
}

/// The task that reads the caller's requests.
struct Reader {
    server: Server,
    caller: Caller,
    hub: WatchRequests,
    /// One permit for each further create request that may be pending.
    creates: Arc<Semaphore>,
}

impl Reader {
    async fn run(self, mut incoming: mpsc::Receiver<WatchRequest>) {
        while let Some(request) = incoming.recv().await {
            match request.request_union {
                Some(RequestUnion::CreateRequest(create)) => {
                    let Ok(permit) = self.creates.acquire().await else { return };
                    permit.forget();
                    self.create(create).await;
                }
                Some(RequestUnion::CancelRequest(cancel)) => self.hub.cancel(cancel.watch_id).await,
                Some(RequestUnion::ProgressRequest(_)) => self.hub.progress().await,
                None => tracing::info!("ignored an empty watch request"),
            }
        }
    }

    async fn create(&self, request: WatchCreateRequest) {
        if request.start_revision < 0 {
            return self.hub.refuse(EtcdError::Compacted.text().to_owned()).await;
        }
        let create = to_create(request);
        match self.check_permission(&create.range).await {
            Ok(()) => self.hub.create(create).await,
            Err(refusal) => self.hub.refuse(Error::from(refusal).to_string()).await,
        }
    }

    /// Checks that the caller may read a range. As in Go, this is checked again for each watch.
    async fn check_permission(&self, range: &KeyRange) -> Result<(), EtcdError> {
        let permitted = async {
            let identity = self.server.identity(&self.caller).await?;
            self.server.node.view().auth.access(&identity).read(range)
        };
        permitted.await.map_err(|refusal| match refusal {
            auth::Error::InvalidAuthToken => EtcdError::InvalidAuthToken,
            auth::Error::AuthOldRevision => EtcdError::AuthOldRevision,
            auth::Error::UserEmpty => EtcdError::UserEmpty,
            _ => EtcdError::PermissionDenied,
        })
    }
}

/// Converts a create request for the hub. An empty key means the smallest key.
fn to_create(request: WatchCreateRequest) -> Create {
    let key: &[u8] = if request.key.is_empty() { b"\0" } else { &request.key };
    // Copy the range, because a watch outlives the buffer of its request.
    let own = Bytes::copy_from_slice;
    let filter = |filter: i32| match FilterType::try_from(filter) {
        Ok(FilterType::Noput) => Some(Filter::NoPut),
        Ok(FilterType::Nodelete) => Some(Filter::NoDelete),
        Err(_) => None,
    };
    Create {
        watch_id: request.watch_id,
        range: KeyRange::parse(own(key), own(&request.range_end)),
        start_revision: request.start_revision,
        filters: request.filters.into_iter().filter_map(filter).collect(),
        prev_kv: request.prev_kv,
        progress_notify: request.progress_notify,
        fragment: request.fragment,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(key: &'static str, range_end: &'static str) -> KeyRange {
        let (key, range_end) = (key.into(), range_end.into());
        to_create(WatchCreateRequest { key, range_end, ..WatchCreateRequest::default() }).range
    }

    #[test]
    fn empty_watch_key_means_the_smallest_key() {
        assert_eq!(range("", ""), KeyRange::Key("\0".into()));
        assert_eq!(range("", "\0"), KeyRange::All);
        assert_eq!(range("a", "\0"), KeyRange::From("a".into()));
        assert_eq!(range("", "b"), KeyRange::Range("\0".into(), "b".into()));
        assert_eq!(range("a", ""), KeyRange::Key("a".into()));
    }

    #[test]
    fn unknown_filters_filter_nothing() {
        let request = WatchCreateRequest { filters: vec![1, 7, 0], ..Default::default() };
        assert_eq!(to_create(request).filters, [Filter::NoDelete, Filter::NoPut]);
    }
}
