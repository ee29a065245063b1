//! `etcdserverpb.Watch`: passes a caller's requests to the watch hub, and the hub's responses to
//! the caller.
//!
//! Invariants: a watch is created only with permission to read its range, and the hub knows its
//! user; responses keep the hub's order; at most [`CREATES_MAX`] create requests are pending; a
//! stream has no task and no queue besides the hub's.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use node::{WatchRequests, WatchStream};
use proto::error::{Code, Error as EtcdError};
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use proto::raw::WatchResponse;
use tokio::sync::Semaphore;
use types::KeyRange;
use watch::{Create, Filter};

use crate::Server;
use crate::authorize::certificate_name;
use service::stream::{Boxed, ReplySource, RequestSink};
use service::{Caller, Error, Method, Replies, Requests, Share};

/// The most create requests without a response. At this limit no more requests are read.
const CREATES_MAX: usize = 1024;

pub(crate) fn open(
    server: &Server,
    caller: &Caller,
) -> Result<(Requests<WatchRequest>, Replies<WatchResponse>), Error> {
    server.check_member(caller, Method::Watch.rule())?;
    let caller = caller.for_stream();
    server.log_stream_in(&caller);
    let (hub, responses) = server.node.open_watch();
    responses.set_caller(&caller);
    hub.set_user(certificate_name(&caller));

    let session = Arc::new(Session {
        server: server.clone(),
        creates: Semaphore::new(CREATES_MAX),
        closed: Semaphore::new(0),
    });
    let reader = Reader { session: Arc::clone(&session), caller, hub };
    Ok((Requests::new(reader), Replies::new(Responder { session, responses: Some(responses) })))
}

/// What the two directions of a stream share.
struct Session {
    server: Server,
    /// One permit for each further create request that may be pending.
    creates: Semaphore,
    /// A signal: it has no permits, so acquiring one waits until it is closed with the stream.
    closed: Semaphore,
}

impl Session {
    fn close(&self) {
        self.creates.close();
        self.closed.close();
    }
}

/// Yields the hub's responses with their headers, and then the reason that the hub closed the
/// stream.
struct Responder {
    session: Arc<Session>,
    /// `None` after the last item.
    responses: Option<WatchStream>,
}

impl ReplySource<WatchResponse> for Responder {
    fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<WatchResponse, Error>>> {
        let Some(responses) = &mut self.responses else { return Poll::Ready(None) };
        let Session { server, creates, .. } = &*self.session;

        let Some(mut response) = ready!(responses.poll_next(context)) else {
            let end_reason = responses.end_reason();
            self.responses = None;
            self.session.close();
            // After `Unavailable`, Go's client logs in and resumes its watches, including one whose
            // create request was in flight. The reason's own code would fail them all.
            let reason = if let Some(reason) = end_reason {
                Error::new(Code::Unavailable, reason.text())
            } else if server.node.is_stopping() {
                EtcdError::Stopped.into()
            } else {
                Error::new(Code::Unavailable, "etcdserver: too many unread watch responses")
            };
            return Poll::Ready(Some(Err(reason)));
        };

        // Each create request gets exactly one such response, even if it is refused.
        if response.created {
            creates.add_permits(1);
        }

        // Keep the hub's revision: the response for a compacted watch has none.
        response.header = server.header(response.header.map_or(0, |header| header.revision));
        Poll::Ready(Some(Ok(response)))
    }

    fn take_share(&mut self) -> Option<Share> {
        self.responses.as_mut()?.take_share()
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        self.session.close();
    }
}

/// Checks the caller's requests and passes them to the hub.
struct Reader {
    session: Arc<Session>,
    caller: Caller,
    hub: WatchRequests,
}

impl RequestSink<WatchRequest> for Reader {
    fn send(&self, request: WatchRequest) -> Boxed<'_, bool> {
        Box::pin(async move {
            match request.request_union {
                Some(RequestUnion::CreateRequest(create)) => {
                    let Ok(permit) = self.session.creates.acquire().await else { return false };
                    self.create(create).await;
                    // The responder returns the permit when it yields the response.
                    permit.forget();
                }
                Some(RequestUnion::CancelRequest(cancel)) => self.hub.cancel(cancel.watch_id).await,
                Some(RequestUnion::ProgressRequest(_)) => self.hub.progress().await,
                None => tracing::info!("ignored an empty watch request"),
            }
            !self.session.closed.is_closed()
        })
    }

    fn closed(&self) -> Boxed<'_, ()> {
        Box::pin(async { _ = self.session.closed.acquire().await })
    }
}

impl Reader {
    async fn create(&self, request: WatchCreateRequest) {
        if request.start_revision < 0 {
            return self.hub.refuse(EtcdError::Compacted.text().to_owned()).await;
        }
        let create = to_create(request);

        let server = &self.session.server;
        let audited = server.audit(&self.caller, Method::Watch, &create);
        let admitted = match self.check_permission(audited.caller(), &create.range).await {
            Ok(()) => server.watch_keys.charge(&self.caller, &create.range),
            Err(denial) => Err(denial.into()),
        };
        audited.finish(server, admitted.as_ref().err());

        match admitted {
            Ok(range) => self.hub.create(Create { range, ..create }).await,
            Err(refusal) => self.hub.refuse(refusal.to_string()).await,
        }
    }

    /// Checks that the caller may read a range. As in Go, this is checked again for each watch.
    async fn check_permission(&self, caller: &Caller, range: &KeyRange) -> Result<(), EtcdError> {
        let permitted = async {
            let server = &self.session.server;
            let identity = server.identity(caller).await?;
            let view = server.node.view();
            let identity = server.stream_identity(&view, caller)?.unwrap_or(identity);
            view.auth.access(&identity).read(range)?;

            if caller.token.is_some() && !identity.user.is_empty() {
                self.hub.set_user(&identity.user);
            }
            Ok::<_, auth::Error>(())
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
    Create {
        watch_id: request.watch_id,
        range: KeyRange::parse(own(key), own(&request.range_end)),
        start_revision: request.start_revision,
        filters: to_filters(&request.filters),
        prev_kv: request.prev_kv,
        progress_notify: request.progress_notify,
        fragment: request.fragment,
    }
}

/// Returns each known filter once, because a watcher keeps the list and scans it for every event.
fn to_filters(requested: &[i32]) -> Vec<Filter> {
    let mut filters = Vec::new();
    for number in requested {
        let filter = match FilterType::try_from(*number) {
            Ok(FilterType::Noput) => Filter::NoPut,
            Ok(FilterType::Nodelete) => Filter::NoDelete,
            Err(_) => continue,
        };
        if !filters.contains(&filter) {
            filters.push(filter);
        }
    }
    filters
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(key: &'static str, range_end: &'static str) -> KeyRange {
        let key = key.into();
        let range_end = range_end.into();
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

    #[test]
    fn repeated_filters_are_kept_once() {
        let request = WatchCreateRequest { filters: [0, 1].repeat(1000), ..Default::default() };
        assert_eq!(to_create(request).filters, [Filter::NoPut, Filter::NoDelete]);
    }
}
