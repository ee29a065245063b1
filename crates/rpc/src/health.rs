//! `grpc.health.v1.Health`: whether the member serves, for the whole server and for each service.

use std::collections::BTreeMap;

use proto::grpc::health::v1 as pb;
use proto::grpc::health::v1::health_check_response::ServingStatus;
use tonic::{Request, Response, Status};

use crate::adapter::Adapter;
use crate::grpc::health::health_server::Health;
use crate::stream::ReplyStream;

/// The only known service name, which means the whole server. Go etcd registers no other.
const WHOLE_SERVER: &str = "";

#[tonic::async_trait]
impl Health for Adapter {
    type WatchStream = ReplyStream<pb::HealthCheckResponse>;

    async fn check(
        &self,
        request: Request<pb::HealthCheckRequest>,
    ) -> Result<Response<pb::HealthCheckResponse>, Status> {
        let mut call = self.calls.health_check.start();
        call.received();
        if request.get_ref().service != WHOLE_SERVER {
            return Err(call.refused(Status::not_found("unknown service")));
        }
        call.sent();
        call.succeeded();
        Ok(Response::new(self.serving()))
    }

    async fn list(
        &self,
        _: Request<pb::HealthListRequest>,
    ) -> Result<Response<pb::HealthListResponse>, Status> {
        let mut call = self.calls.health_list.start();
        call.received();
        call.sent();
        call.succeeded();
        let statuses = BTreeMap::from([(WHOLE_SERVER.to_owned(), self.serving())]);
        Ok(Response::new(pb::HealthListResponse { statuses }))
    }

    async fn watch(
        &self,
        request: Request<pb::HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let caller = crate::metadata::caller(&request);
        let call = self.calls.health_watch.start();
        call.received();
        let known = request.get_ref().service == WHOLE_SERVER;
        let (sender, replies) = service::replies();
        let mut response = if known {
            self.serving()
        } else {
            pb::HealthCheckResponse { status: ServingStatus::ServiceUnknown.into() }
        };
        let service = std::sync::Arc::clone(&self.service);
        // When the server stops, it aborts the stream. Until then the sender keeps it open.
        tokio::spawn(async move {
            while sender.send(Ok(response)).await.is_ok() {
                let was_serving = response.status() == ServingStatus::Serving;
                tokio::select! {
                    biased;
                    () = sender.closed() => return,
                    () = service.wait_for_defragmenting(was_serving), if known => {}
                }
                response = health_response(was_serving);
            }
        });
        Ok(Response::new(ReplyStream::new(replies, &self.service, caller, call)))
    }
}

impl Adapter {
    fn serving(&self) -> pb::HealthCheckResponse {
        health_response(self.service.health().is_defragmenting)
    }
}

fn health_response(is_defragmenting: bool) -> pb::HealthCheckResponse {
    let status = if is_defragmenting { ServingStatus::NotServing } else { ServingStatus::Serving };
    pb::HealthCheckResponse { status: status.into() }
}
