//! `etcdserverpb.Lease`.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::{Stream, StreamExt};
use proto::etcdserverpb as pb;
use service::{Caller, DynService};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::{Request, Response, Status, Streaming};

use crate::adapter::{Adapter, unary};
use crate::calls::Call;
use crate::go_compat::reworded;
use crate::grpc::etcdserverpb::lease_server::Lease;
use crate::metadata;
use crate::renewals::{QueuedRenewal, Renewals};
use crate::status::status;
use crate::stream::aborted;

/// The most responses buffered for a slow reader.
const RESPONSES_MAX: usize = 16;
/// The most concurrent renewals of one stream. A client sends all its leases on one stream, and
/// each renewal needs a round of raft messages or a request to the leader. Concurrent renewals
/// share that round.
const RENEWALS_MAX: usize = 128;

#[tonic::async_trait]
impl Lease for Adapter {
    type LeaseKeepAliveStream = KeepAlives;

    unary! {
        lease_grant(pb::LeaseGrantRequest) -> pb::LeaseGrantResponse;
        lease_revoke(pb::LeaseRevokeRequest) -> pb::LeaseRevokeResponse;
        lease_time_to_live(pb::LeaseTimeToLiveRequest) -> pb::LeaseTimeToLiveResponse;
        lease_leases(pb::LeaseLeasesRequest) -> pb::LeaseLeasesResponse;
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let caller = metadata::caller(&request);
        let mut call = self.calls.lease_keep_alive.start();
        self.service.check_stream(&caller).map_err(|error| call.failed(error))?;
        let (sender, responses) = mpsc::channel(RESPONSES_MAX);
        let (received_counter, traffic) = (call.received_counter(), Arc::clone(&self.traffic));
        let requests = request.into_inner().inspect(move |request| match request {
            Ok(_) => received_counter.inc(),
            Err(status) => traffic.receive_failed(status, "lease-keepalive"),
        });
        tokio::spawn(keep_alive(Arc::clone(&self.service), caller, requests, sender));
        Ok(Response::new(KeepAlives { responses, call }))
    }
}

/// The stream of keep-alive responses that tonic polls.
pub(crate) struct KeepAlives {
    responses: mpsc::Receiver<Result<pb::LeaseKeepAliveResponse, Status>>,
    call: Call,
}

impl Stream for KeepAlives {
    type Item = Result<pb::LeaseKeepAliveResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let response = self.responses.poll_recv(context);
        Poll::Ready(match std::task::ready!(response) {
            Some(Ok(response)) => {
                self.call.sent();
                Some(Ok(response))
            }
            Some(Err(status)) => Some(Err(self.call.refused(status))),
            None => {
                self.call.succeeded();
                None
            }
        })
    }
}

async fn keep_alive(
    service: Arc<dyn DynService>,
    caller: Caller,
    requests: impl Stream<Item = Result<pb::LeaseKeepAliveRequest, Status>>,
    responses: mpsc::Sender<Result<pb::LeaseKeepAliveResponse, Status>>,
) {
    let aborted = aborted(&service, caller.clone());
    let renewing = renew(requests, &responses, |request| {
        let (service, caller) = (Arc::clone(&service), caller.clone());
        async move { service.lease_keep_alive(&caller, request).await.map_err(status) }
    });
    tokio::select! {
        biased;
        () = renewing => {}
        status = aborted => {
            // The caller may have disconnected.
            let _ = responses.send(Err(status)).await;
        }
        () = responses.closed() => {}
    }
}

/// Responds to each request until one fails. Requests are read even while renewals are stalled.
async fn renew<F>(
    requests: impl Stream<Item = Result<pb::LeaseKeepAliveRequest, Status>>,
    responses: &mpsc::Sender<Result<pb::LeaseKeepAliveResponse, Status>>,
    renewal: impl Fn(pb::LeaseKeepAliveRequest) -> F,
) where
    F: Future<Output = Result<pb::LeaseKeepAliveResponse, Status>> + Send + 'static,
{
    let waiting = Arc::new(Renewals::default());
    let renewals = in_order(Arc::clone(&waiting).into_stream(), move |queued: QueuedRenewal| {
        let renewal = renewal(queued.request);
        async move { Ok((renewal.await?, queued.times)) }
    });
    let responding = async move {
        tokio::pin!(renewals);
        while let Some(renewed) = renewals.next().await {
            let (response, times) = match renewed {
                Ok((response, times)) => (Ok(response), times),
                Err(status) => (Err(status), 1),
            };
            let failed = response.is_err();
            for _ in 0..times {
                if responses.send(response.clone()).await.is_err() {
                    return;
                }
            }
            if failed {
                return;
            }
        }
    };
    tokio::pin!(responding);
    tokio::select! {
        () = &mut responding => {}
        () = waiting.read(requests) => responding.await,
    }
}

/// Handles up to [`RENEWALS_MAX`] requests concurrently and yields the responses in request order.
/// An error of the request stream keeps its position in that order.
fn in_order<Q, A: Send + 'static, F: Future<Output = Result<A, Status>> + Send + 'static>(
    requests: impl Stream<Item = Result<Q, Status>>,
    handle: impl Fn(Q) -> F,
) -> impl Stream<Item = Result<A, Status>> {
    let started = requests.map(move |request| {
        let response = request.map(|request| spawn_renewal(handle(request)));
        async { response.map_err(reworded)?.await }
    });
    started.buffered(RENEWALS_MAX)
}

/// Runs a renewal as a task, so that it progresses without being polled. It holds resources that
/// other renewals need, and its caller may not read for a long time.
fn spawn_renewal<A: Send + 'static>(
    response: impl Future<Output = Result<A, Status>> + Send + 'static,
) -> impl Future<Output = Result<A, Status>> {
    // A `JoinSet`, so that the task is aborted when the caller disconnects.
    let mut work = JoinSet::new();
    work.spawn(response);
    async move {
        let result = work.join_next().await.and_then(Result::ok);
        result.unwrap_or_else(|| Err(Status::internal("lease renewal failed")))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use tokio::sync::{Barrier, Semaphore};
    use tokio_stream::iter;
    use tokio_stream::wrappers::ReceiverStream;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// A client with a thousand leases sends this many requests in 10 s without a leader. If they
    /// stayed unread, its connection would be closed.
    #[tokio::test]
    async fn requests_are_read_while_renewals_stall_and_each_gets_a_response() {
        const LEASES: i64 = 1000;
        const TIMES: i64 = 20;
        let leader = Arc::new(Semaphore::new(0));
        let (client, requests) = mpsc::channel(1);
        let (sender, mut responses) = mpsc::channel(RESPONSES_MAX);
        let awaited = Arc::clone(&leader);
        tokio::spawn(async move {
            let renewal = |request: pb::LeaseKeepAliveRequest| {
                let leader = Arc::clone(&awaited);
                async move {
                    let _has_leader = leader.acquire().await;
                    Ok(pb::LeaseKeepAliveResponse { id: request.id, ..Default::default() })
                }
            };
            renew(ReceiverStream::new(requests), &sender, renewal).await;
        });
        let sending = async {
            for number in 0..LEASES * TIMES {
                let request = pb::LeaseKeepAliveRequest { id: number % LEASES };
                client.send(Ok(request)).await.expect("the request is read");
            }
        };
        tokio::time::timeout(TIMEOUT, sending).await.expect("all are read");
        drop(client);
        leader.add_permits(1);
        let mut times = BTreeMap::<i64, i64>::new();
        while let Some(response) = responses.recv().await {
            *times.entry(response.expect("a response").id).or_default() += 1;
        }
        assert!(times.into_iter().eq((0..LEASES).map(|id| (id, TIMES))));
    }

    #[tokio::test]
    async fn renewals_run_concurrently_and_respond_in_order() {
        let count = 8 * RENEWALS_MAX;
        // No renewal proceeds until the maximum number is in flight.
        let round = Arc::new(Barrier::new(RENEWALS_MAX));
        let responses = in_order(iter(0..count).map(Ok), |number| {
            let round = Arc::clone(&round);
            async move {
                round.wait().await;
                Ok(number)
            }
        });
        let responses =
            responses.map(|response| response.expect("a response")).collect::<Vec<usize>>();
        let responses =
            tokio::time::timeout(TIMEOUT, responses).await.expect("the renewals share a round");
        assert!(responses.into_iter().eq(0..count));
    }

    #[tokio::test]
    async fn errors_follow_the_responses_to_earlier_requests() {
        let requests = [Ok(1), Ok(2), Err(Status::internal("broken"))];
        let responses = in_order(iter(requests), |number| async move {
            if number == 1 {
                tokio::task::yield_now().await;
                return Ok(number);
            }
            Err(Status::not_found("refused"))
        });
        let responses = responses.map(|response| response.map_err(|status| status.code()));
        let expected = [Ok(1), Err(tonic::Code::NotFound), Err(tonic::Code::Internal)];
        assert_eq!(responses.collect::<Vec<_>>().await, expected);
    }

    #[tokio::test]
    async fn renewals_with_unread_responses_release_their_resources() {
        const PERMITS: u32 = 2;
        let permits = Arc::new(Semaphore::new(PERMITS as usize));
        let responses = in_order(iter(0..RENEWALS_MAX).map(Ok), |number| {
            let permits = Arc::clone(&permits);
            async move {
                let _permit = permits.acquire().await;
                tokio::task::yield_now().await;
                Ok(number)
            }
        });
        tokio::pin!(responses);
        responses.next().await.expect("the stream is open").expect("a response");
        let all = tokio::time::timeout(TIMEOUT, permits.acquire_many(PERMITS)).await;
        assert!(all.is_ok(), "unread renewals keep their permits");
    }
}
