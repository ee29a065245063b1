//! Calls a member's API and converts the result to the checker's types.

use bytes::Bytes;
use checker::{Call, Header, Reply};
use prost::{Message, Name};
use proto::error::{Code, Status};
use proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, ResponseHeader,
};
use service::{Caller, Service as _};
use types::LeaseId;

use crate::clients::range_stream;
use crate::clients::read_forms::Handler;
use crate::servers::ServerHandle;

/// Sends a call and returns its response or error.
pub(super) async fn send(
    handle: &ServerHandle,
    caller: &Caller,
    call: Call,
    handler: Handler,
) -> Result<(Header, Reply), Status> {
    let server = &handle.server;
    Ok(match call {
        Call::Range(request) => {
            let reply = match handler {
                Handler::Unary => whole(server.range(caller, request).await?),
                Handler::Stream => range_stream::read(handle, caller, request).await?,
            };
            let reply: proto::etcdserverpb::RangeResponse = plain(&reply)?;
            (header(reply.header.as_ref())?, Reply::Range(reply))
        }
        Call::Put(request) => {
            let reply: proto::etcdserverpb::PutResponse =
                plain(&whole(server.put(caller, request).await?))?;
            (header(reply.header.as_ref())?, Reply::Put(reply))
        }
        Call::Delete(request) => {
            let reply: proto::etcdserverpb::DeleteRangeResponse =
                plain(&whole(server.delete_range(caller, request).await?))?;
            (header(reply.header.as_ref())?, Reply::Delete(reply))
        }
        Call::Txn(request) => {
            let reply = whole(server.txn(caller, request).await?);
            let reply: proto::etcdserverpb::TxnResponse = plain(&reply)?;
            (header(reply.header.as_ref())?, Reply::Txn(reply))
        }
        Call::Compact(request) => {
            let reply = server.compact(caller, request).await?;
            (header(reply.header.as_ref())?, Reply::Compact)
        }
        Call::Grant(request) => {
            let reply = server.lease_grant(caller, request).await?;
            let grant = Reply::Grant { id: LeaseId(reply.id), ttl: reply.ttl };
            (header(reply.header.as_ref())?, grant)
        }
        Call::Revoke(id) => {
            let request = LeaseRevokeRequest { id: id.get() };
            let reply = server.lease_revoke(caller, request).await?;
            (header(reply.header.as_ref())?, Reply::Revoke)
        }
        Call::KeepAlive(id) => {
            let request = LeaseKeepAliveRequest { id: id.get() };
            // A batch takes another path through the leader.
            let batch = vec![request; if id.get() % 3 == 0 { 2 } else { 1 }];
            let reply = server.lease_keep_alives(caller, batch).await.swap_remove(0)?;
            (header(reply.header.as_ref())?, Reply::KeepAlive { ttl: reply.ttl })
        }
        Call::TimeToLive(id) => {
            let request = LeaseTimeToLiveRequest { id: id.get(), keys: true };
            let reply = server.lease_time_to_live(caller, request).await?;
            (header(reply.header.as_ref())?, Reply::TimeToLive(reply))
        }
    })
}

fn whole<T>(reply: service::Reply<T>) -> T {
    match reply {
        service::Reply::Whole(response, _) => response,
        service::Reply::Chunked(_) => unreachable!("no simulated client reads that much"),
    }
}

/// Encodes a response and decodes it as a client would.
pub(super) fn plain<T: Message + Name + Default>(raw: &impl Message) -> Result<T, Status> {
    proto::decode(Bytes::from(raw.encode_to_vec()))
        .map_err(|error| Status::new(Code::Internal, format!("undecodable response: {error}")))
}

fn header(header: Option<&ResponseHeader>) -> Result<Header, Status> {
    let none = || Status::new(Code::Internal, "response without a header");
    let ResponseHeader { member_id, revision, raft_term, .. } = *header.ok_or_else(none)?;
    Ok(Header { member_id, revision, raft_term })
}
