//! Describes an entry that held up the apply thread. The description has no value or credential.

use apply::Applied;
use proto::RequestKind;
use proto::access::{self, Kind, Op};
use proto::etcdserverpb::InternalRaftRequest;
use proto::oxetcd::v1::{Stall, stall};
use proto::raftpb::Entry;

/// The detail is like `DeleteRange big/ (409,600 keys, user bob, index 3311)`.
#[cold]
pub(super) fn of_entry(entry: &Entry, applied: &Applied) -> Stall {
    let request = applied.kind.and_then(|_| proto::decode(entry.data.clone()).ok());
    let request: InternalRaftRequest = request.unwrap_or_default();
    let mut accesses = Op::in_entry(&request).into_iter().flat_map(access::accesses);
    let key = accesses.find_map(|access| match access.kind {
        Kind::Put(put) => Some(format!(" {}", display::name(&put.key))),
        Kind::DeleteRange(delete) => Some(format!(" {}", display::name(&delete.key))),
        _ => None,
    });

    let keys = applied.changed_keys as u64;
    let keys = (keys > 1).then(|| format!("{} keys, ", display::count(keys)));
    let user = request.header.as_ref().map(|it| &it.username).filter(|it| !it.is_empty());
    let user = user.map(|user| format!("user {}, ", display::name(user)));

    let method = applied.kind.map_or("an entry", RequestKind::name);
    let [key, keys, user] = [key, keys, user].map(Option::unwrap_or_default);
    let detail = format!("{method}{key} ({keys}{user}index {})", entry.index);
    Stall { kind: stall::Kind::Entry.into(), detail, index: entry.index, ..Stall::default() }
}
