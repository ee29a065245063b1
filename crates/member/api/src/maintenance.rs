//! `etcdserverpb.Maintenance` except snapshots, and the data for the health endpoints.

use apply::{Quota, Response};
use backend::schema::{Bucket, migration, storage_version as row};
use node::ApplyResult;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{self as pb, AlarmMember, AlarmType, InternalRaftRequest};
use proto::status_error::StatusError;
use proto::version::{SERVER, Version};
use types::MemberId;

use crate::Server;
use crate::authorize::Principal;
use crate::read::{read_error, unreadable};
use service::{Error, Health, Versions};

pub(crate) async fn alarm(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::AlarmRequest,
) -> Result<pb::AlarmResponse, Error> {
    if request.action != i32::from(AlarmAction::Get) {
        server.node.view().auth.check_admin(&principal.identity).map_err(EtcdError::from)?;
    }
    let request = InternalRaftRequest { alarm: Some(request), ..InternalRaftRequest::default() };
    let ApplyResult { response, .. } = server.propose(principal, request).await?;
    let Response::Alarms(alarms) = response else { unreachable!("{response:?}") };
    Ok(pb::AlarmResponse { header: server.header_now(), alarms })
}

pub(crate) async fn status(
    server: &Server,
    principal: &Principal<'_>,
    _: pb::StatusRequest,
) -> Result<pb::StatusResponse, Error> {
    let view = server.node.view();
    // The RPC's rule is `LearnerToo`, which does not require a user by itself.
    if view.auth.is_enabled() && principal.identity.revision == 0 {
        return Err(EtcdError::UserEmpty.into());
    }

    let raft = server.node.raft();
    let sizes = server.node.maintenance().sizes();

    let mut errors = Vec::new();
    if raft.leader == MemberId(0) {
        errors.push(StatusError::NoLeader);
    }
    errors.extend(server.node.outages().all().map(StatusError::Outage));
    if let Some(problem) = server.node.disk_guard().disk_problem()
        && !errors.contains(&problem)
    {
        errors.push(problem);
    }
    if raft.has_conflict {
        errors.push(StatusError::LogConflict);
    }
    errors.extend(view.alarms.of_kind(AlarmType::None.into()).into_iter().map(StatusError::Alarm));

    let downgrade = view.cluster.downgrade();
    Ok(pb::StatusResponse {
        header: server.header_of(&view),
        version: SERVER.to_string(),
        db_size: sizes.reported() as i64,
        leader: raft.leader.get(),
        raft_index: raft.committed.get(),
        // This is raft's own term, which belongs to `leader`. The header, like Go etcd's field, has
        // the term of the last applied entry.
        raft_term: raft.term.get(),
        raft_applied_index: view.index.get(),
        errors: errors.iter().map(ToString::to_string).collect(),
        db_size_in_use: sizes.reported_in_use() as i64,
        is_learner: server.node.is_learner(),
        storage_version: schema_version(server).map_or_else(String::new, |v| v.to_string()),
        db_size_quota: quota_bytes(server),
        downgrade_info: Some(pb::DowngradeInfo {
            enabled: downgrade.is_enabled,
            target_version: downgrade.target,
        }),
    })
}

/// The quota as responses carry it: -1 for no limit.
pub(crate) fn quota_bytes(server: &Server) -> i64 {
    match server.node.maintenance().quota() {
        Quota::Unlimited => -1,
        Quota::Bytes(bytes) => bytes as i64,
    }
}

/// The database's schema version; `None` if it cannot be detected.
fn schema_version(server: &Server) -> Option<Version> {
    let view = server.node.view();
    let state = view.read.records().committed();
    let detected = match state.get(Bucket::Meta, row::KEY) {
        Ok(stored) => {
            let term = state.position().term;
            migration::detect(stored.as_deref(), term).map_err(|error| error.to_string())
        }
        Err(error) => Err(error.to_string()),
    };
    detected.inspect_err(|error| tracing::warn!(%error, "Failed to detect schema version")).ok()
}

pub(crate) async fn defragment(
    server: &Server,
    _: &Principal<'_>,
    _: pb::DefragmentRequest,
) -> Result<pb::DefragmentResponse, Error> {
    tracing::info!("starting defragment");
    let done = server.node.maintenance().defragment().await;
    done.inspect_err(|error| tracing::warn!(%error, "failed to defragment"))?;
    tracing::info!("finished defragment");
    Ok(pb::DefragmentResponse { header: None })
}

pub(crate) async fn hash(
    server: &Server,
    _: &Principal<'_>,
    _: pb::HashRequest,
) -> Result<pb::HashResponse, Error> {
    let ticket = server.node.maintenance().committed_snapshot().await?;
    let header = server.header_now();
    let start = server.node.now();
    let hash = server.spawn_large_read(move || ticket.state.hash()).await?;
    server.node.metrics().store.hashed(server.node.now().since(start));
    Ok(pb::HashResponse { header, hash: hash.map_err(|error| unreadable(&server.node, &error))? })
}

pub(crate) async fn hash_kv(
    server: &Server,
    _: &Principal<'_>,
    request: pb::HashKvRequest,
) -> Result<pb::HashKvResponse, Error> {
    let start = server.node.now();
    let reader = server.clone();
    // A client of etcd 3.5 takes the header's revision for the one that was hashed.
    let read = move || {
        let view = reader.node.view();
        (reader.header_of(&view), view.read.hash_kv(request.revision))
    };

    let (header, hash) = server.spawn_large_read(read).await?;
    let hash = hash.map_err(|error| read_error(&server.node, error))?;
    server.node.metrics().store.hashed_history(server.node.now().since(start));

    Ok(pb::HashKvResponse {
        header,
        hash: hash.hash,
        compact_revision: hash.compact_revision,
        hash_revision: hash.revision,
    })
}

pub(crate) async fn move_leader(
    server: &Server,
    _: &Principal<'_>,
    request: pb::MoveLeaderRequest,
) -> Result<pb::MoveLeaderResponse, Error> {
    if !server.node.raft().is_leader {
        return Err(EtcdError::NotLeader.into());
    }
    server.node.cluster().move_leader(MemberId(request.target_id)).await?;
    Ok(pb::MoveLeaderResponse { header: None })
}

pub(crate) fn health(server: &Server) -> Health {
    let view = server.node.view();
    let alarms = view.alarms.of_kind(AlarmType::None.into());
    let name = |alarm: &AlarmMember| {
        AlarmType::try_from(alarm.alarm).map_or("UNKNOWN", |kind| kind.as_str_name())
    };
    // A member that is not ready may not know the voters yet.
    let deployment = server.deployment.as_ref().filter(|_| !server.is_starting());
    Health {
        alarms: alarms.iter().map(name).collect(),
        has_leader: server.node.expects_leader(),
        outage: server.outage(),
        has_failed: server.node.failure().is_some(),
        is_learner: server.node.is_learner(),
        is_defragmenting: *server.node.maintenance().reported_defrag().borrow(),
        unconnected_peers: deployment.map(|it| it.unconnected_peers()).unwrap_or_default(),
    }
}

pub(crate) fn versions(server: &Server) -> Versions {
    let cluster = server.node.view().cluster.version();
    Versions {
        server: SERVER.to_string(),
        cluster: cluster.map_or_else(|| "not_decided".to_owned(), |version| version.to_string()),
        storage: schema_version(server)
            .map_or_else(|| "unknown".to_owned(), |version| version.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarms_are_printed_in_protobuf_text_format() {
        let text =
            |member_id, alarm| StatusError::Alarm(AlarmMember { member_id, alarm }).to_string();
        let cases = [
            (text(7, AlarmType::Nospace.into()), "memberID:7 alarm:NOSPACE "),
            (
                text(u64::MAX, AlarmType::Corrupt.into()),
                "memberID:18446744073709551615 alarm:CORRUPT ",
            ),
            (text(0, AlarmType::Nospace.into()), "alarm:NOSPACE "),
            (text(7, 9), "memberID:7 alarm:9 "),
            (text(7, 0), "memberID:7 "),
        ];
        for (printed, expected) in cases {
            assert_eq!(printed, expected);
        }
    }
}
