//! `etcdserverpb.Lease`.

use ::auth::Identity;
use apply::{Response, View};
use futures_util::future::join_all;
use node::ApplyResult;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use types::LeaseId;

use crate::Server;
use crate::authorize::Principal;
use crate::write::Write;
use service::Error;

pub(crate) async fn grant(
    server: &Server,
    principal: &Principal<'_>,
    mut request: pb::LeaseGrantRequest,
) -> Result<pb::LeaseGrantResponse, Error> {
    let mut checked = server.check_write(principal, Write::LeaseGrant).await?;
    // A generated ID is a request ID without its sign bit, as in Go etcd.
    while request.id == 0 {
        request.id = (server.node.next_id() & (u64::MAX >> 1)) as i64;
    }

    let request =
        InternalRaftRequest { lease_grant: Some(request), ..InternalRaftRequest::default() };
    let result = checked.propose(request).await;
    let ApplyResult { revision, response, .. } = checked.finish(result)?;

    let Response::Lease(lease) = response else { unreachable!("{response:?}") };
    server.grants.record(lease.id, principal, &server.node.view().leases);
    Ok(pb::LeaseGrantResponse {
        header: server.header(revision),
        id: lease.id.get(),
        ttl: lease.ttl,
        error: String::new(),
    })
}

pub(crate) async fn revoke(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::LeaseRevokeRequest,
) -> Result<pb::LeaseRevokeResponse, Error> {
    let write = Write::LeaseRevoke(LeaseId(request.id));
    let mut checked = server.check_write(principal, write).await?;
    let request =
        InternalRaftRequest { lease_revoke: Some(request), ..InternalRaftRequest::default() };
    let result = checked.propose(request).await;
    let applied = checked.finish(result)?;
    Ok(pb::LeaseRevokeResponse { header: server.header(applied.revision) })
}

/// The header is filled before the lease is renewed, so that the lease was alive at the header's
/// revision (etcd `v3rpc/lease.go`).
pub(crate) async fn keep_alive(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::LeaseKeepAliveRequest,
) -> Result<pb::LeaseKeepAliveResponse, Error> {
    let id = LeaseId(request.id);
    let header = server.header_now();
    let check = |view: &View| check_renewal(server, principal, view, id);
    let ttl = match server.node.leases().renew(id, &check).await {
        Ok(ttl) => ttl,
        Err(error) if error == EtcdError::LeaseNotFound.into() => 0,
        Err(error) => return Err(error),
    };
    Ok(pb::LeaseKeepAliveResponse { header, id: request.id, ttl })
}

/// Renews the leases together if possible, and the others concurrently as in [`keep_alive`].
pub(crate) async fn keep_alives(
    server: &Server,
    principal: &Principal<'_>,
    requests: Vec<pb::LeaseKeepAliveRequest>,
) -> Vec<Result<pb::LeaseKeepAliveResponse, Error>> {
    if let [request] = requests[..] {
        return vec![keep_alive(server, principal, request).await];
    }

    let header = server.header_now();
    let ids: Vec<LeaseId> = requests.iter().map(|request| LeaseId(request.id)).collect();
    let is_permitted = |view: &View, id| check_renewal(server, principal, view, id).is_ok();
    let ttls = server.node.leases().renew_batch(&ids, is_permitted).await;

    let mut others = Vec::new();
    for (request, ttl) in requests.iter().zip(&ttls) {
        if ttl.is_none() {
            others.push(keep_alive(server, principal, *request));
        }
    }
    let mut others = join_all(others).await.into_iter();

    let respond = |(id, ttl): (LeaseId, Option<i64>)| match ttl {
        Some(ttl) => Ok(pb::LeaseKeepAliveResponse { header, id: id.get(), ttl }),
        None => others.next().expect("each lease without a TTL has a result"),
    };
    ids.into_iter().zip(ttls).map(respond).collect()
}

/// Checks that the caller may write every key of a lease.
fn check_renewal(
    server: &Server,
    principal: &Principal<'_>,
    view: &View,
    id: LeaseId,
) -> Result<(), Error> {
    let user = server.identity_in(view, principal)?;
    let permitted = view.auth.check_lease(&user, |from| view.leases.seek_key(id, from));
    Ok(permitted.map_err(EtcdError::from)?)
}

/// Checks that the user may read every key of a lease.
fn check_read(view: &View, user: &Identity, id: LeaseId) -> Result<(), Error> {
    Ok(view.auth.check_read_keys(user, view.leases.keys(id)).map_err(EtcdError::from)?)
}

pub(crate) async fn time_to_live(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::LeaseTimeToLiveRequest,
) -> Result<pb::LeaseTimeToLiveResponse, Error> {
    let id = LeaseId(request.id);
    let check = |view: &View| {
        if !request.keys {
            return Ok(());
        }
        check_read(view, &server.identity_in(view, principal)?, id)
    };
    let found = server.node.leases().time_to_live(request, &check).await?;

    if let Some(found) = &found {
        // The leader's response may list keys that this member has not applied yet.
        let view = server.node.view();
        let user = server.identity_in(&view, principal)?;
        view.auth.check_read_keys(&user, &found.keys).map_err(EtcdError::from)?;
    }

    let header = server.header_now();
    Ok(match found {
        Some(response) => pb::LeaseTimeToLiveResponse { header, ..response },
        // Unlike the other lease RPCs, this one reports an unknown lease with a TTL of -1.
        None => pb::LeaseTimeToLiveResponse {
            header,
            id: request.id,
            ttl: -1,
            ..pb::LeaseTimeToLiveResponse::default()
        },
    })
}

pub(crate) async fn leases(
    server: &Server,
    principal: &Principal<'_>,
    _: pb::LeaseLeasesRequest,
) -> Result<pb::LeaseLeasesResponse, Error> {
    let view = server.node.view();
    let user = server.identity_in(&view, principal)?;
    for lease in view.leases.iter() {
        check_read(&view, &user, lease.id)?;
    }

    let header = server.header_of(&view);
    // A view pins write buffers, so it is not kept while `by_expiry` waits for its lock.
    drop(view);

    let by_expiry = server.node.leases().by_expiry();
    let leases = by_expiry.into_iter().map(|id| pb::LeaseStatus { id: id.get() }).collect();
    Ok(pb::LeaseLeasesResponse { header, leases })
}
