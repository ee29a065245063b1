//! Builders of requests and entries.

use membership::{Change, Member};
use prost::Message as _;
use proto::authpb::Permission;
use proto::authpb::permission::Type;
pub use proto::etcdserverpb::InternalRaftRequest as Request;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{self as pb, AlarmType};
use proto::membershippb;
use proto::raftpb::{Entry, EntryType};
use types::MemberId;

/// A request with one field, whose message has defaults except for the given fields.
macro_rules! request {
    ($kind:ident { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut request = proto::etcdserverpb::InternalRaftRequest::default();
        let _message = request.$kind.insert(Default::default());
        $(_message.$field = $value.into();)*
        request
    }};
}
pub(super) use request;

pub fn get(key: &'static str) -> Request {
    request!(range { key: key })
}

pub fn put(key: &'static str) -> Request {
    request!(put { key: key, value: "value" })
}

pub fn delete(key: &'static str) -> Request {
    request!(delete_range { key: key })
}

/// A transaction without compares.
pub fn txn(success: &[Request], failure: &[Request]) -> Request {
    request!(txn { success: ops(success), failure: ops(failure) })
}

pub fn ops(requests: &[Request]) -> Vec<pb::RequestOp> {
    let mut ops = Vec::new();
    for request in requests {
        let op = match request.clone() {
            Request { range: Some(range), .. } => Op::RequestRange(range),
            Request { put: Some(put), .. } => Op::RequestPut(put),
            Request { delete_range: Some(delete), .. } => Op::RequestDeleteRange(delete),
            Request { txn, .. } => Op::RequestTxn(txn.unwrap()),
        };
        ops.push(pb::RequestOp { request: Some(op) });
    }
    ops
}

/// Compares the key's version with 0.
pub fn is_absent(key: &'static str) -> pb::Compare {
    pb::Compare { key: key.into(), ..pb::Compare::default() }
}

pub fn alarm(action: AlarmAction, member: u64, kind: AlarmType) -> Request {
    request!(alarm { action: action, member_id: member, alarm: kind })
}

pub fn checkpoint(id: i64, remaining_ttl: i64) -> Request {
    request!(lease_checkpoint { checkpoints: [pb::LeaseCheckpoint { id, remaining_ttl }] })
}

pub fn add_user(name: &str) -> Request {
    request!(auth_user_add { name: name, hashed_password: "aGFzaA==" })
}

/// Grants the keys under `folder/`.
pub fn grant(role: &str, kind: Type, folder: &str) -> Request {
    let key = format!("{folder}/").into();
    let range_end = format!("{folder}0").into();
    let permission = Permission { perm_type: kind.into(), key, range_end };
    request!(auth_role_grant_permission { name: role, perm: permission })
}

pub fn set_version(version: &str) -> Request {
    request!(cluster_version_set { ver: version })
}

pub fn publish(member: u64, name: &str) -> Request {
    let client_urls = vec![format!("http://{name}:2379")];
    let attributes = membershippb::Attributes { name: name.into(), client_urls };
    request!(cluster_member_attr_set { member_id: member, member_attributes: attributes })
}

pub fn v2_put(path: &str, value: &str) -> pb::Request {
    pb::Request {
        id: Some(7),
        method: Some("PUT".into()),
        path: Some(path.into()),
        val: Some(value.into()),
        ..pb::Request::default()
    }
}

pub fn voter(id: u64) -> Member {
    Member { id: MemberId(id), peer_urls: vec![format!("http://m{id}:2380")], ..Member::default() }
}

pub fn learner(id: u64) -> Member {
    Member { is_learner: true, ..voter(id) }
}

pub fn normal(request: &Request) -> Entry {
    Entry { data: request.encode_to_vec().into(), ..Entry::default() }
}

/// An entry in the format of the v2 API.
pub fn legacy(path: &str, value: &str) -> Entry {
    Entry { data: v2_put(path, value).encode_to_vec().into(), ..Entry::default() }
}

pub fn conf_change(change: &Change) -> Entry {
    let data = change.to_conf_change(7).encode_to_vec().into();
    Entry { entry_type: EntryType::ConfChange, data, ..Entry::default() }
}
