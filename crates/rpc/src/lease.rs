//! `etcdserverpb.Lease`.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use api::{Caller, Service};
use futures_util::{Stream, StreamExt};
use proto::etcdserverpb as pb;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::{Request, Response, Status, Streaming};

use crate::adapter::{Adapter, unary};
use crate::calls::Call;
use crate::edge::reworded;
use crate::grpc::etcdserverpb::lease_server::Lease;
use crate::metadata;
use crate::renewals::{Asked, Renewals};
use crate::status::status;
use crate::stream::cut;

/// Answers that wait for a slow reader.
const ANSWERS_MAX: usize = 16;
/// Renewals of one stream that are under way at once. A client has all its leases on one, and each
/// renewal takes a round of messages among the members, or a question to the leader: those that wait
/// together share the round.
const RENEWALS_MAX: usize = 128;

#[tonic::async_trait]
impl<S: Service> Lease for Adapter<S> {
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
        let mut call = self.calls.lease_keep_alive.begin();
        self.service.admit_stream(&caller).map_err(|error| call.failed(error))?;
        let (sender, answers) = mpsc::channel(ANSWERS_MAX);
        let (receipts, traffic) = (call.receipts(), Arc::clone(&self.traffic));
        let requests = request.into_inner().inspect(move |request| match request {
            Ok(_) => receipts.inc(),
            Err(status) => traffic.receive_failed(status, "lease-keepalive"),
        });
        tokio::spawn(keep_alive(Arc::clone(&self.service), caller, requests, sender));
        Ok(Response::new(KeepAlives { answers, call }))
    }
}

/// Answers as tonic takes them.
pub(crate) struct KeepAlives {
    answers: mpsc::Receiver<Result<pb::LeaseKeepAliveResponse, Status>>,
    call: Call,
}

impl Stream for KeepAlives {
    type Item = Result<pb::LeaseKeepAliveResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let answer = self.answers.poll_recv(context);
        Poll::Ready(match std::task::ready!(answer) {
            Some(Ok(answer)) => {
                self.call.sent();
                Some(Ok(answer))
            }
            Some(Err(status)) => Some(Err(self.call.refused(status))),
            None => {
                self.call.succeeded();
                None
            }
        })
    }
}

async fn keep_alive<S: Service>(
    service: Arc<S>,
    caller: Caller,
    requests: impl Stream<Item = Result<pb::LeaseKeepAliveRequest, Status>>,
    answers: mpsc::Sender<Result<pb::LeaseKeepAliveResponse, Status>>,
) {
    let cut = cut(&service, caller.clone());
    let renewing = renew(requests, &answers, |request| {
        let (service, caller) = (Arc::clone(&service), caller.clone());
        async move { service.lease_keep_alive(&caller, request).await.map_err(status) }
    });
    tokio::select! {
        biased;
        () = renewing => {}
        status = cut => {
            // The caller may be gone.
            let _ = answers.send(Err(status)).await;
        }
        () = answers.closed() => {}
    }
}

/// Answers each request, until one fails. Requests are read whether or not answers come about.
async fn renew<F>(
    requests: impl Stream<Item = Result<pb::LeaseKeepAliveRequest, Status>>,
    answers: &mpsc::Sender<Result<pb::LeaseKeepAliveResponse, Status>>,
    renewal: impl Fn(pb::LeaseKeepAliveRequest) -> F,
) where
    F: Future<Output = Result<pb::LeaseKeepAliveResponse, Status>> + Send + 'static,
{
    let waiting = Arc::new(Renewals::default());
    let renewals = in_order(Arc::clone(&waiting).turns(), move |asked: Asked| {
        let renewal = renewal(asked.request);
        async move { Ok((renewal.await?, asked.times)) }
    });
    let answering = async move {
        tokio::pin!(renewals);
        while let Some(renewed) = renewals.next().await {
            let (answer, times) = match renewed {
                Ok((answer, times)) => (Ok(answer), times),
                Err(status) => (Err(status), 1),
            };
            let failed = answer.is_err();
            for _ in 0..times {
                if answers.send(answer.clone()).await.is_err() {
                    return;
                }
            }
            if failed {
                return;
            }
        }
    };
    tokio::pin!(answering);
    tokio::select! {
        () = &mut answering => {}
        () = waiting.read(requests) => answering.await,
    }
}

/// The answers to requests in their order, [`RENEWALS_MAX`] of them in the making. What is wrong with
/// the requests themselves has its place among them.
fn in_order<Q, A: Send + 'static, F: Future<Output = Result<A, Status>> + Send + 'static>(
    requests: impl Stream<Item = Result<Q, Status>>,
    answer: impl Fn(Q) -> F,
) -> impl Stream<Item = Result<A, Status>> {
    let begun = requests.map(move |request| {
        let answer = request.map(|request| by_itself(answer(request)));
        async { answer.map_err(reworded)?.await }
    });
    begun.buffered(RENEWALS_MAX)
}

/// Lets an answer come about whether or not it is waited for: what it holds meanwhile others want,
/// too, and its caller may not read for long.
fn by_itself<A: Send + 'static>(
    answer: impl Future<Output = Result<A, Status>> + Send + 'static,
) -> impl Future<Output = Result<A, Status>> {
    // A set, so that the work ends when the caller leaves.
    let mut work = JoinSet::new();
    work.spawn(answer);
    async move {
        let answered = work.join_next().await.and_then(Result::ok);
        answered.unwrap_or_else(|| Err(Status::internal("the renewal broke off")))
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

    const PATIENCE: Duration = Duration::from_secs(60);

    /// As many as a client with a thousand leases sends in 10 s without a leader. Unread, they would
    /// cost it its connection.
    #[tokio::test]
    async fn requests_are_read_while_renewals_hang_and_each_is_answered() {
        const LEASES: i64 = 1000;
        const TIMES: i64 = 20;
        let leader = Arc::new(Semaphore::new(0));
        let (asking, requests) = mpsc::channel(1);
        let (sender, mut answers) = mpsc::channel(ANSWERS_MAX);
        let awaited = Arc::clone(&leader);
        tokio::spawn(async move {
            let renewal = |request: pb::LeaseKeepAliveRequest| {
                let leader = Arc::clone(&awaited);
                async move {
                    let _led = leader.acquire().await;
                    Ok(pb::LeaseKeepAliveResponse { id: request.id, ..Default::default() })
                }
            };
            renew(ReceiverStream::new(requests), &sender, renewal).await;
        });
        let asked = async {
            for number in 0..LEASES * TIMES {
                let request = pb::LeaseKeepAliveRequest { id: number % LEASES };
                asking.send(Ok(request)).await.expect("it is read");
            }
        };
        tokio::time::timeout(PATIENCE, asked).await.expect("all are read");
        drop(asking);
        leader.add_permits(1);
        let mut times = BTreeMap::<i64, i64>::new();
        while let Some(answer) = answers.recv().await {
            *times.entry(answer.expect("an answer").id).or_default() += 1;
        }
        assert!(times.into_iter().eq((0..LEASES).map(|id| (id, TIMES))));
    }

    #[tokio::test]
    async fn renewals_of_a_stream_share_rounds_and_are_answered_in_order() {
        let count = 8 * RENEWALS_MAX;
        // Nobody gets on before all that may be under way are.
        let round = Arc::new(Barrier::new(RENEWALS_MAX));
        let answers = in_order(iter(0..count).map(Ok), |number| {
            let round = Arc::clone(&round);
            async move {
                round.wait().await;
                Ok(number)
            }
        });
        let answers = answers.map(|answer| answer.expect("an answer")).collect::<Vec<usize>>();
        let answers = tokio::time::timeout(PATIENCE, answers).await.expect("they wait for a round");
        assert!(answers.into_iter().eq(0..count));
    }

    #[tokio::test]
    async fn a_refusal_and_a_broken_request_come_behind_the_answers_before_them() {
        let requests = [Ok(1), Ok(2), Err(Status::internal("broken"))];
        let answers = in_order(iter(requests), |number| async move {
            if number == 1 {
                tokio::task::yield_now().await;
                return Ok(number);
            }
            Err(Status::not_found("refused"))
        });
        let answers = answers.map(|answer| answer.map_err(|status| status.code()));
        let expected = [Ok(1), Err(tonic::Code::NotFound), Err(tonic::Code::Internal)];
        assert_eq!(answers.collect::<Vec<_>>().await, expected);
    }

    #[tokio::test]
    async fn renewals_whose_answers_nobody_reads_leave_room_for_others() {
        const PLACES: u32 = 2;
        let places = Arc::new(Semaphore::new(PLACES as usize));
        let answers = in_order(iter(0..RENEWALS_MAX).map(Ok), |number| {
            let places = Arc::clone(&places);
            async move {
                let _place = places.acquire().await;
                tokio::task::yield_now().await;
                Ok(number)
            }
        });
        tokio::pin!(answers);
        answers.next().await.expect("one is there").expect("an answer");
        let all = tokio::time::timeout(PATIENCE, places.acquire_many(PLACES)).await;
        assert!(all.is_ok(), "they keep their places");
    }
}
