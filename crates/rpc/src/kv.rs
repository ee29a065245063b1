//! `etcdserverpb.KV`.

use proto::etcdserverpb as pb;
use proto::raw;
use tonic::{Request, Response, Status};

use crate::adapter::{Adapter, unary};
use crate::grpc::etcdserverpb::kv_server::Kv;
use crate::metadata;
use crate::stream::ReplyStream;

#[tonic::async_trait]
impl Kv for Adapter {
    type RangeStreamStream = ReplyStream<raw::RangeStreamResponse>;

    unary! {
        range(pb::RangeRequest) -> raw::RangeResponse;
        put(pb::PutRequest) -> raw::PutResponse;
        delete_range(pb::DeleteRangeRequest) -> raw::DeleteRangeResponse;
        txn(pb::TxnRequest) -> raw::TxnResponse;
        compact(pb::CompactionRequest) -> pb::CompactionResponse;
    }

    async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        let caller = metadata::caller(&request);
        let mut call = self.calls.range_stream.start();
        call.received();
        self.service.check_stream(&caller).map_err(|error| call.failed(error))?;
        let replies = self.service.range_stream(&caller, request.into_inner()).await;
        let replies = replies.map_err(|error| call.failed(error))?;
        Ok(Response::new(ReplyStream::new(replies, &self.service, caller, call)))
    }
}
