//! A call of each RPC in each of its forms, with what the call needs. A new RPC does not compile
//! until it has a row.
//!
//! The requests name [`KEY`] and its [`LEASE`], which only root may use.

use proto::error::{Code, Status};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{self as pb, RequestOp};
use proto::v3electionpb as epb;
use proto::v3lockpb as lpb;
use service::stream::Boxed;
use service::{Caller, Method, Replies, Service};

use crate::fixture::range;

/// Also the leader's key in the election [`ELECTION`].
pub const KEY: &str = "k/7";
pub const LEASE: i64 = 7;
const ELECTION: &str = "k";
/// Stands for the error of `Observe`, which closes its stream without one.
pub const CLOSED: &str = "closed without a response";

/// The members that a response depends on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    Local,
    Quorum,
}

/// The callers that are served while auth is on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    Public,
    AnyUser,
    Root,
}

/// Decides whether a member that is out of service responds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    Report,
    Maintenance,
    ClusterChange,
    Data,
}

pub type Response<'a> = Boxed<'a, Result<(), Status>>;

/// A call, which begins when its response is polled.
pub struct Call<'a> {
    pub method: Method,
    /// The method, and the form's position among its rows.
    pub name: String,
    pub scope: Scope,
    pub access: Access,
    pub purpose: Purpose,
    pub response: Response<'a>,
}

pub fn all<'a>(server: &'a dyn Service, caller: &'a Caller) -> Vec<Call<'a>> {
    Method::ALL.iter().flat_map(|method| forms(*method, server, caller)).collect()
}

fn forms<'a>(method: Method, server: &'a dyn Service, caller: &'a Caller) -> Vec<Call<'a>> {
    use Access::{AnyUser, Public, Root};
    use Purpose::{ClusterChange, Data, Maintenance, Report};
    use Scope::{Local, Quorum};

    macro_rules! unary {
        ($name:ident) => {
            unary!($name, Default::default())
        };
        ($name:ident, $request:expr) => {{
            let response = server.$name(caller, $request);
            Box::pin(async move { response.await.map(drop) })
        }};
    }

    let mut calls = Vec::new();
    let mut row = |scope, access, purpose, response: Response<'a>| {
        let name = format!("{method:?} {}", calls.len());
        calls.push(Call { method, name, scope, access, purpose, response });
    };

    match method {
        Method::Range => {
            for (scope, request) in ranges() {
                row(scope, Root, Data, unary!(range, request));
            }
        }
        Method::RangeStream => {
            for (scope, request) in ranges() {
                row(scope, Root, Data, first_reply(server.range_stream(caller, request)));
            }
        }
        Method::Put => row(Quorum, Root, Data, unary!(put, put())),
        Method::DeleteRange => row(Quorum, Root, Data, unary!(delete_range, delete())),
        Method::Txn => {
            for (scope, request) in transactions() {
                row(scope, Root, Data, unary!(txn, request));
            }
        }
        Method::Compact => row(Quorum, Root, ClusterChange, unary!(compact)),
        Method::Watch => row(Local, Root, Data, Box::pin(watch(server, caller))),

        Method::LeaseGrant => row(Quorum, AnyUser, Data, unary!(lease_grant)),
        Method::LeaseRevoke => {
            row(Quorum, Root, Data, unary!(lease_revoke, pb::LeaseRevokeRequest { id: LEASE }));
        }
        Method::LeaseKeepAlive => {
            for (access, id) in [(Root, LEASE), (AnyUser, LEASE + 1)] {
                let request = pb::LeaseKeepAliveRequest { id };
                row(Quorum, access, Data, unary!(lease_keep_alive, request));

                let batch = server.lease_keep_alives(caller, vec![request; 2]);
                row(Quorum, access, Data, Box::pin(async { batch.await.remove(0).map(drop) }));
            }
        }
        Method::LeaseTimeToLive => {
            for (access, keys) in [(Root, true), (AnyUser, false)] {
                let request = pb::LeaseTimeToLiveRequest { id: LEASE, keys };
                row(Quorum, access, Data, unary!(lease_time_to_live, request));
            }
        }
        Method::LeaseLeases => row(Local, Root, Data, unary!(lease_leases)),

        Method::MemberList => {
            for (scope, linearizable) in [(Quorum, true), (Local, false)] {
                let request = pb::MemberListRequest { linearizable };
                row(scope, AnyUser, Report, unary!(member_list, request));
            }
        }
        Method::MemberAdd => {
            let request = pb::MemberAddRequest { peer_urls: peer_urls(), is_learner: true };
            row(Quorum, Root, ClusterChange, unary!(member_add, request));
        }
        Method::MemberRemove => {
            let request = pb::MemberRemoveRequest { id: 1 };
            row(Quorum, Root, ClusterChange, unary!(member_remove, request));
        }
        Method::MemberUpdate => {
            let request = pb::MemberUpdateRequest { id: 1, peer_urls: peer_urls() };
            row(Quorum, Root, ClusterChange, unary!(member_update, request));
        }
        // These two name an unknown member, which is refused without a proposal.
        Method::MemberPromote => row(Local, Root, ClusterChange, unary!(member_promote)),
        Method::MoveLeader => row(Local, Root, Maintenance, unary!(move_leader)),

        Method::Alarm => {
            use AlarmAction::{Activate, Deactivate, Get};
            for (access, action) in [(AnyUser, Get), (Root, Activate), (Root, Deactivate)] {
                let request = pb::AlarmRequest { action: action.into(), ..Default::default() };
                row(Quorum, access, Maintenance, unary!(alarm, request));
            }
        }
        Method::Status => row(Local, AnyUser, Report, unary!(status)),
        Method::Defragment => row(Local, Root, Maintenance, unary!(defragment)),
        Method::Hash => row(Local, Root, Maintenance, unary!(hash)),
        Method::HashKv => row(Local, Root, Report, unary!(hash_kv)),
        Method::Snapshot => {
            let opened = server.snapshot(caller, pb::SnapshotRequest {});
            row(Local, Root, Maintenance, first_reply(opened));
        }
        Method::Downgrade => {
            use DowngradeAction::{Cancel, Enable, Validate};
            for action in [Validate, Enable, Cancel] {
                let request = pb::DowngradeRequest { action: action.into(), version: "3.5".into() };
                row(Quorum, Root, ClusterChange, unary!(downgrade, request));
            }
        }

        Method::AuthEnable => row(Quorum, Root, Data, unary!(auth_enable)),
        Method::AuthDisable => row(Quorum, Root, Data, unary!(auth_disable)),
        Method::AuthStatus => row(Quorum, Public, Maintenance, unary!(auth_status)),
        // A login can be refused only on a linearizable view.
        Method::Authenticate => row(Quorum, Public, Maintenance, unary!(authenticate)),
        Method::UserAdd => row(Quorum, Root, Data, unary!(user_add)),
        Method::UserGet => row(Quorum, Root, Data, unary!(user_get)),
        Method::UserList => row(Quorum, Root, Data, unary!(user_list)),
        Method::UserDelete => row(Quorum, Root, Data, unary!(user_delete)),
        Method::UserChangePassword => row(Quorum, Root, Data, unary!(user_change_password)),
        Method::UserGrantRole => row(Quorum, Root, Data, unary!(user_grant_role)),
        Method::UserRevokeRole => row(Quorum, Root, Data, unary!(user_revoke_role)),
        Method::RoleAdd => row(Quorum, Root, Data, unary!(role_add)),
        Method::RoleGet => row(Quorum, Root, Data, unary!(role_get)),
        Method::RoleList => row(Quorum, Root, Data, unary!(role_list)),
        Method::RoleDelete => row(Quorum, Root, Data, unary!(role_delete)),
        Method::RoleGrantPermission => row(Quorum, Root, Data, unary!(role_grant_permission)),
        Method::RoleRevokePermission => row(Quorum, Root, Data, unary!(role_revoke_permission)),

        Method::Lock => {
            let request = lpb::LockRequest { name: ELECTION.into(), lease: LEASE };
            row(Quorum, Root, Data, unary!(lock, request));
        }
        Method::Unlock => {
            row(Quorum, Root, Data, unary!(unlock, lpb::UnlockRequest { key: KEY.into() }));
        }
        Method::Campaign => {
            let request =
                epb::CampaignRequest { name: ELECTION.into(), lease: LEASE, value: "".into() };
            row(Quorum, Root, Data, unary!(campaign, request));
        }
        Method::Proclaim => {
            let request = epb::ProclaimRequest { leader: Some(leader_key()), value: "".into() };
            row(Quorum, Root, Data, unary!(proclaim, request));
        }
        Method::Leader => {
            row(Quorum, Root, Data, unary!(leader, epb::LeaderRequest { name: ELECTION.into() }));
        }
        Method::Observe => {
            let request = epb::LeaderRequest { name: ELECTION.into() };
            row(Quorum, Root, Data, first_reply(server.observe(caller, request)));
        }
        Method::Resign => {
            let request = epb::ResignRequest { leader: Some(leader_key()) };
            row(Quorum, Root, Data, unary!(resign, request));
        }

        // The transports serve these themselves.
        Method::HealthCheck | Method::HealthList | Method::HealthWatch => {}

        Method::Report => row(Local, Root, Report, unary!(report)),
        Method::Space => row(Local, Root, Report, unary!(space)),
        Method::Activity => row(Local, Root, Report, unary!(activity)),
        Method::ActivityDetails => row(Local, Root, Report, unary!(activity_details)),
        Method::SelfCheck => row(Local, Root, Report, unary!(self_check)),
        Method::Resync => row(Local, Root, Report, unary!(resync)),
        Method::BackupStatus => row(Local, Root, Report, unary!(backup_status)),
        Method::BackupNow => row(Local, Root, Maintenance, unary!(backup_now)),
        Method::Authors => row(Local, Root, Report, unary!(authors)),
        Method::CheckRootPassword => row(Quorum, Root, Maintenance, unary!(check_root_password)),
        Method::RevisionTimes => row(Local, AnyUser, Report, unary!(revision_times)),
    }
    calls
}

fn ranges() -> Vec<(Scope, pb::RangeRequest)> {
    let linearizable = [
        range(KEY, ""),
        range("missing", ""),
        range("k", "l"),
        pb::RangeRequest { limit: 1, ..range("k", "l") },
        pb::RangeRequest { count_only: true, ..range("k", "l") },
        pb::RangeRequest { keys_only: true, ..range("k", "l") },
        pb::RangeRequest { revision: 1, ..range(KEY, "") },
    ];
    let mut all = Vec::new();
    for request in linearizable {
        all.push((Scope::Local, pb::RangeRequest { serializable: true, ..request.clone() }));
        all.push((Scope::Quorum, request));
    }
    all
}

fn transactions() -> Vec<(Scope, pb::TxnRequest)> {
    let op = |request| RequestOp { request: Some(request) };
    let read = |serializable| {
        op(Request::RequestRange(pb::RangeRequest { serializable, ..range(KEY, "") }))
    };
    let linearizable = || read(false);
    let serializable = || read(true);
    let compare = || vec![pb::Compare { key: KEY.into(), ..Default::default() }];
    let txn = |compare, success, failure| pb::TxnRequest { compare, success, failure };
    let nested = |inner| op(Request::RequestTxn(txn(vec![], vec![inner], vec![])));

    vec![
        (Scope::Local, txn(vec![], vec![serializable()], vec![])),
        (Scope::Local, txn(compare(), vec![serializable()], vec![serializable()])),
        (Scope::Quorum, txn(compare(), vec![], vec![])),
        (Scope::Quorum, txn(compare(), vec![linearizable()], vec![])),
        (Scope::Quorum, txn(vec![], vec![linearizable()], vec![])),
        (Scope::Quorum, txn(vec![], vec![serializable(), linearizable()], vec![])),
        (Scope::Quorum, txn(vec![], vec![serializable()], vec![linearizable()])),
        (Scope::Quorum, txn(vec![], vec![nested(linearizable())], vec![])),
        (Scope::Quorum, txn(vec![], vec![op(Request::RequestPut(put()))], vec![])),
        (Scope::Quorum, txn(vec![], vec![], vec![op(Request::RequestDeleteRange(delete()))])),
    ]
}

pub fn put() -> pb::PutRequest {
    pb::PutRequest { key: KEY.into(), lease: LEASE, ..Default::default() }
}

fn delete() -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key: KEY.into(), ..Default::default() }
}

fn peer_urls() -> Vec<String> {
    vec!["http://127.0.0.1:3".to_owned()]
}

fn leader_key() -> epb::LeaderKey {
    epb::LeaderKey { name: ELECTION.into(), key: KEY.into(), rev: 2, lease: LEASE }
}

fn first_reply<'a, T: Send + 'static>(
    opened: Boxed<'a, Result<Replies<T>, Status>>,
) -> Response<'a> {
    Box::pin(async move {
        match opened.await?.next().await {
            Some(reply) => reply.map(drop),
            None => Err(Status::new(Code::Unknown, CLOSED)),
        }
    })
}

async fn watch(server: &dyn Service, caller: &Caller) -> Result<(), Status> {
    let (requests, mut replies) = server.watch(caller).await?;
    let create = pb::WatchCreateRequest { key: KEY.into(), ..Default::default() };
    let request_union = Some(RequestUnion::CreateRequest(create));
    requests.send(pb::WatchRequest { request_union }).await;

    let created = replies.next().await.unwrap()?;
    if created.canceled {
        return Err(Status::new(Code::Unknown, created.cancel_reason));
    }
    Ok(())
}
