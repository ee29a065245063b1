//! Errors about members and versions.

use proto::error::Error as EtcdError;
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use proto::etcdserverpb::{
    AlarmRequest, DowngradeRequest, MemberAddRequest, MemberListRequest, MemberPromoteRequest,
    MemberRemoveRequest, MemberUpdateRequest, MoveLeaderRequest,
};

use super::Calls;

pub async fn members(calls: &mut Calls) {
    let mut cluster = calls.api.cluster.clone();
    let list = cluster.member_list(MemberListRequest { linearizable: true }).await.unwrap();
    let me = list.into_inner().members.remove(0);
    let add =
        |urls: &[String], is_learner| MemberAddRequest { peer_urls: urls.to_vec(), is_learner };
    let urls = |text: &str| vec![text.to_owned()];

    let bad = cluster.member_add(add(&urls("nowhere"), false)).await;
    calls.fails("a member with an invalid URL", EtcdError::MemberBadUrls, bad);
    let taken = cluster.member_add(add(&me.peer_urls, false)).await;
    calls.fails("a member with a URL in use", EtcdError::PeerUrlExist, taken);
    settle(calls).await;
    let unknown = cluster.member_remove(MemberRemoveRequest { id: 1 }).await;
    calls.fails("remove an unknown member", EtcdError::MemberNotFound, unknown);
    settle(calls).await;
    let unknown = MemberUpdateRequest { id: 1, peer_urls: urls("http://127.0.0.1:1") };
    calls.fails(
        "update an unknown member",
        EtcdError::MemberNotFound,
        cluster.member_update(unknown).await,
    );
    settle(calls).await;
    let last = cluster.member_remove(MemberRemoveRequest { id: me.id }).await;
    calls.fails("the last member removed", EtcdError::MemberNotEnoughStarted, last);
    let voter = cluster.member_promote(MemberPromoteRequest { id: me.id }).await;
    calls.fails("a voter promoted", EtcdError::MemberNotLearner, voter);
    let unknown =
        calls.api.maintenance.clone().move_leader(MoveLeaderRequest { target_id: 1 }).await;
    calls.fails("transfer to an unknown member", EtcdError::BadLeaderTransferee, unknown);

    let learner = cluster.member_add(add(&urls("http://127.0.0.1:2"), true)).await.unwrap();
    let learner = learner.into_inner().member.unwrap();
    settle(calls).await;
    let second = cluster.member_add(add(&urls("http://127.0.0.1:3"), true)).await;
    calls.fails("a second learner", EtcdError::TooManyLearners, second);
    settle(calls).await;
    let lagging = cluster.member_promote(MemberPromoteRequest { id: learner.id }).await;
    calls.fails("a learner that lags", EtcdError::LearnerNotReady, lagging);
}

/// Passes an entry through raft. Go 3.5 responds to a membership change before its raft counts it as
/// applied, ignores the next change until then, and never responds to that one.
async fn settle(calls: &Calls) {
    calls.api.maintenance.clone().alarm(AlarmRequest::default()).await.unwrap();
}

pub async fn downgrades(calls: &mut Calls) {
    let mut maintenance = calls.api.maintenance.clone();
    let minor = calls.minor;
    let request = |action: DowngradeAction, version: &str| DowngradeRequest {
        action: action.into(),
        version: version.to_owned(),
    };
    let unread = maintenance.downgrade(request(DowngradeAction::Validate, "three")).await;
    calls.fails("no version", EtcdError::WrongDowngradeVersionFormat, unread);
    let far = maintenance.downgrade(request(DowngradeAction::Validate, "3.1.0")).await;
    calls.fails("a far version", EtcdError::InvalidDowngradeTargetVersion, far);
    // 3.5 has the RPC, but it times out.
    if minor > 5 {
        let below = format!("3.{}.0", minor - 1);
        maintenance.downgrade(request(DowngradeAction::Enable, &below)).await.unwrap();
        let mut again = maintenance.downgrade(request(DowngradeAction::Enable, &below)).await;
        // The target is checked first, against a cluster version that may have been lowered by now.
        let invalid = EtcdError::InvalidDowngradeTargetVersion.text();
        if again.as_ref().is_err_and(|status| status.message() == invalid) {
            let next = format!("3.{}.0", minor - 2);
            again = maintenance.downgrade(request(DowngradeAction::Enable, &next)).await;
        }
        calls.fails_later("a downgrade again", EtcdError::DowngradeInProcess, again);
        maintenance.downgrade(request(DowngradeAction::Cancel, "")).await.unwrap();
    }
}
