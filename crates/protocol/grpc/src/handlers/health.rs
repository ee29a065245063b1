//! `grpc.health.v1.Health`: whether the member serves, for the whole server and for each service.

use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use proto::error::{Code, Status};
use proto::grpc::health::v1::health_check_response::ServingStatus;
use proto::grpc::health::v1::{
    HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse,
};
use service::stream::Boxed;

use super::channel::Channel;
use super::reply::{Reply, ReplyFuture, Responses};
use crate::scope::Scope;
use crate::wire::codec::{decode, encode};

/// The only known service name, which means the whole server. Go etcd registers no other.
const WHOLE_SERVER: &str = "";

pub(super) fn check(scope: &Scope, message: Bytes) -> Result<ReplyFuture, Status> {
    if decode::<HealthCheckRequest>(message)?.service != WHOLE_SERVER {
        return Ok(Box::pin(ready(Err(Status::new(Code::NotFound, "unknown service")))));
    }
    let response = response(current(scope));
    Ok(Box::pin(async move { encode(response).await.map(Reply::Message) }))
}

pub(super) fn list(scope: &Scope, message: Bytes) -> Result<ReplyFuture, Status> {
    decode::<HealthListRequest>(message)?;
    let statuses = BTreeMap::from([(WHOLE_SERVER.to_owned(), response(current(scope)))]);
    Ok(Box::pin(async { encode(HealthListResponse { statuses }).await.map(Reply::Message) }))
}

pub(super) fn watch(scope: Arc<Scope>, message: Bytes) -> Result<ReplyFuture, Status> {
    let is_known = decode::<HealthCheckRequest>(message)?.service == WHOLE_SERVER;
    let first = if is_known { current(&scope) } else { ServingStatus::ServiceUnknown };
    let changes = Changes { scope: Arc::clone(&scope), next: Box::pin(ready(first)) };
    Ok(Box::pin(ready(Ok(Reply::stream(scope, changes)))))
}

/// The statuses of a health watch. It ends only when the server aborts it.
struct Changes {
    scope: Arc<Scope>,
    next: Boxed<'static, ServingStatus>,
}

impl Responses for Changes {
    fn poll(
        &mut self,
        channel: &mut Channel<'_>,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), Status>> {
        while channel.has_room() {
            let status = std::task::ready!(self.next.as_mut().poll(context));
            channel.send(&response(status))?;
            self.next = Box::pin(status_after(Arc::clone(&self.scope), status));
        }
        Poll::Pending
    }
}

async fn status_after(scope: Arc<Scope>, status: ServingStatus) -> ServingStatus {
    if status == ServingStatus::ServiceUnknown {
        return pending().await;
    }
    let was_serving = status == ServingStatus::Serving;
    scope.service().wait_for_defragmenting(was_serving).await;
    status_while(was_serving)
}

fn current(scope: &Scope) -> ServingStatus {
    status_while(scope.service().health().is_defragmenting)
}

const fn status_while(is_defragmenting: bool) -> ServingStatus {
    if is_defragmenting { ServingStatus::NotServing } else { ServingStatus::Serving }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}
