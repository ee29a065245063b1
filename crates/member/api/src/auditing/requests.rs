//! What the audit log says about each request. An RPC without a row here does not compile.
//!
//! Invariant: no row names a value or a password.

use audit::Fields;
use service::table::types::{pb, v1, v3electionpb as epb, v3lockpb as lpb};

/// A request of the RPC table.
pub(crate) trait Describe: Sync {
    fn describe(&self, line: &mut Fields<'_>);
}

macro_rules! describe {
    (|$it:ident, $line:ident| $($($request:ty),+ => $fields:expr;)*) => {$($(
        impl Describe for $request {
            fn describe(&self, $line: &mut Fields<'_>) {
                let $it = self;
                let _ = ($it, $fields);
            }
        }
    )+)*};
}

describe! { |it, line|
    pb::RangeRequest, pb::PutRequest, pb::DeleteRangeRequest, pb::TxnRequest => line.op(it);
    pb::CompactionRequest => line.value("compact_revision", it.revision);
    watch::Create => line.read("watch", &it.range);

    // The lease's ID is known once it is granted.
    pb::LeaseGrantRequest => line.value("ttl", it.ttl);
    pb::LeaseRevokeRequest, pb::LeaseKeepAliveRequest, pb::LeaseTimeToLiveRequest
        => line.lease(it.id);
    Vec<pb::LeaseKeepAliveRequest> => match it[..] {
        [only] => line.lease(only.id),
        _ => line.value("leases", it.len()),
    };

    pb::MemberAddRequest => peer_urls(line.value("learner", it.is_learner), &it.peer_urls);
    pb::MemberUpdateRequest => peer_urls(line.target(it.id), &it.peer_urls);
    pb::MemberRemoveRequest, pb::MemberPromoteRequest => line.target(it.id);
    pb::MoveLeaderRequest => line.target(it.target_id);
    pb::AlarmRequest => line.alarm(it);
    pb::DowngradeRequest
        => line.text("action", it.action().as_str_name()).text("version", &it.version);

    pb::AuthenticateRequest, pb::AuthUserAddRequest, pb::AuthUserGetRequest,
    pb::AuthUserDeleteRequest, pb::AuthUserChangePasswordRequest
        => line.logged(true).text("name", &it.name);
    pb::AuthUserGrantRoleRequest => line.text("name", &it.user).text("role", &it.role);
    pb::AuthUserRevokeRoleRequest => line.text("name", &it.name).text("role", &it.role);
    pb::AuthRoleAddRequest => line.text("role", &it.name);
    pb::AuthRoleGetRequest, pb::AuthRoleDeleteRequest => line.logged(true).text("role", &it.role);
    pb::AuthRoleGrantPermissionRequest => {
        let granted = it.perm.clone().unwrap_or_default();
        line.text("role", &it.name).text("permission", granted.perm_type().as_str_name());
        line.key("grant", &granted.key, &granted.range_end)
    };
    pb::AuthRoleRevokePermissionRequest
        => line.text("role", &it.role).key("revoke", &it.key, &it.range_end);

    // The steps of these calls have lines of their own, with the keys and revisions.
    lpb::LockRequest, epb::CampaignRequest, epb::LeaderRequest => line.text("name", &it.name);
    lpb::UnlockRequest => line.text("name", &it.key);
    epb::ProclaimRequest, epb::ResignRequest
        => it.leader.as_ref().map(|leader| line.text("name", &leader.name));

    v1::SpaceRequest => line.read_prefix("list", &it.prefix);
    pb::LeaseLeasesRequest, pb::MemberListRequest, pb::StatusRequest, pb::DefragmentRequest,
    pb::HashRequest, pb::HashKvRequest, pb::SnapshotRequest, pb::AuthEnableRequest,
    pb::AuthDisableRequest, pb::AuthStatusRequest, pb::AuthUserListRequest, pb::AuthRoleListRequest,
    v1::ReportRequest, v1::ActivityRequest, v1::SelfCheckRequest, v1::ResyncRequest,
    v1::BackupStatusRequest, v1::BackupNowRequest, v1::AuthorsRequest,
    v1::ActivityDetailsRequest, v1::CheckRootPasswordRequest, v1::RevisionTimesRequest => line;
}

/// A URL with credentials is cut to what follows them.
fn peer_urls(line: &mut Fields<'_>, urls: &[String]) {
    let urls = Vec::from_iter(urls.iter().filter_map(|url| url.rsplit('@').next()));
    line.text("peer_urls", urls.join(","));
}
