//! The rules of `docs/dev/formats/apply.md` for each kind of request.
//!
//! The match is exhaustive, and `check` admits no request without a kind, so a new request needs a
//! row.

use proto::RequestKind;
use proto::authpb::permission::Type;
use proto::etcdserverpb::AlarmType;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::version::V3_7;
use types::{LeaseId, MemberId};

use super::requests::*;
use crate::{Response, View};

/// What a request requires of its user.
#[derive(Clone, Copy)]
pub enum Needs {
    Nothing,
    /// Permissions that `alice` has, at the current auth revision.
    Keys,
    /// To be `alice`, or to have the role `root`.
    Account,
    Root,
}

pub struct Row {
    /// Succeeds in a populated replica.
    pub request: Request,
    pub needs: Needs,
    pub refused_under: &'static [AlarmType],
    /// Whether the request was executed.
    pub is_done: fn(&View, &Response) -> bool,
}

pub fn rows() -> impl Iterator<Item = (RequestKind, Row)> {
    RequestKind::ALL.iter().filter_map(|kind| Some((*kind, row(*kind)?)))
}

fn row(kind: RequestKind) -> Option<Row> {
    Some(match kind {
        RequestKind::ClusterVersionSet => Row {
            request: set_version("3.7.0"),
            needs: Needs::Nothing,
            refused_under: &[],
            is_done: |view, _| view.cluster.version() == Some(V3_7),
        },
        RequestKind::ClusterMemberAttrSet => Row {
            request: publish(1, "m1"),
            needs: Needs::Nothing,
            refused_under: &[],
            is_done: |view, _| view.cluster.member(MemberId(1)).unwrap().attributes.name == "m1",
        },
        RequestKind::DowngradeInfoSet => Row {
            request: request!(downgrade_info_set { enabled: true, ver: "3.5.0" }),
            needs: Needs::Nothing,
            refused_under: &[],
            is_done: |view, _| view.cluster.downgrade().target == "3.5.0",
        },
        RequestKind::DowngradeVersionTest => Row {
            request: request!(downgrade_version_test { ver: "3.6.0" }),
            needs: Needs::Nothing,
            refused_under: &[],
            is_done: |_, response| *response == Response::Empty,
        },
        RequestKind::Range => Row {
            request: get("rw/key"),
            needs: Needs::Keys,
            refused_under: &[AlarmType::Corrupt],
            is_done: |_, response| matches!(response, Response::Range(it) if it.count == 1),
        },
        RequestKind::Put => Row {
            request: put("rw/new"),
            needs: Needs::Keys,
            refused_under: &[AlarmType::Corrupt, AlarmType::Nospace],
            is_done: |view, _| view.read.has_key(b"rw/new"),
        },
        RequestKind::DeleteRange => Row {
            request: delete("rw/key"),
            needs: Needs::Keys,
            refused_under: &[AlarmType::Corrupt],
            is_done: |view, _| view.read.live_keys() == 2,
        },
        RequestKind::Txn => Row {
            request: txn(&[get("rw/key"), put("rw/new")], &[]),
            needs: Needs::Keys,
            refused_under: &[AlarmType::Corrupt, AlarmType::Nospace],
            is_done: |view, _| view.read.has_key(b"rw/new"),
        },
        RequestKind::Compaction => Row {
            request: request!(compaction { revision: 3 }),
            needs: Needs::Nothing,
            refused_under: &[AlarmType::Corrupt],
            is_done: |view, _| view.read.compact_revision() == 3,
        },
        RequestKind::LeaseGrant => Row {
            request: request!(lease_grant { id: 3, ttl: 30 }),
            needs: Needs::Nothing,
            refused_under: &[AlarmType::Corrupt, AlarmType::Nospace],
            is_done: |view, _| view.leases.lookup(LeaseId(3)).unwrap().ttl == 30,
        },
        RequestKind::LeaseRevoke => Row {
            request: request!(lease_revoke { id: 1 }),
            needs: Needs::Keys,
            refused_under: &[AlarmType::Corrupt],
            is_done: |view, _| view.leases.lookup(LeaseId(1)).is_none(),
        },
        RequestKind::LeaseCheckpoint => Row {
            request: checkpoint(1, 20),
            needs: Needs::Nothing,
            refused_under: &[],
            is_done: |view, _| view.leases.lookup(LeaseId(1)).unwrap().remaining_ttl == 20,
        },
        RequestKind::Alarm => Row {
            request: alarm(AlarmAction::Activate, 1, AlarmType::Nospace),
            needs: Needs::Nothing,
            refused_under: &[],
            is_done: |view, _| view.alarms.is_raised_by(MemberId(1), AlarmType::Nospace),
        },
        RequestKind::Authenticate => Row {
            request: request!(authenticate { name: "alice", simple_token: "abc" }),
            needs: Needs::Nothing,
            refused_under: &[],
            is_done: |view, response| {
                let token = format!("abc.{}", view.index.get() - 1);
                matches!(response, Response::Login(it) if it.simple_token == token)
            },
        },
        RequestKind::AuthEnable => Row {
            request: request!(auth_enable {}),
            needs: Needs::Root,
            refused_under: &[],
            is_done: |view, _| view.auth.is_enabled(),
        },
        RequestKind::AuthDisable => Row {
            request: request!(auth_disable {}),
            needs: Needs::Root,
            refused_under: &[],
            is_done: |view, _| !view.auth.is_enabled(),
        },
        RequestKind::AuthStatus => Row {
            request: request!(auth_status {}),
            needs: Needs::Nothing,
            refused_under: &[],
            is_done: |_, response| matches!(response, Response::AuthStatus(it) if it.enabled),
        },
        RequestKind::AuthUserAdd => Row {
            request: add_user("bob"),
            needs: Needs::Root,
            refused_under: &[],
            is_done: |view, _| view.auth.user_get("bob").is_ok(),
        },
        RequestKind::AuthUserDelete => Row {
            request: request!(auth_user_delete { name: "alice" }),
            needs: Needs::Root,
            refused_under: &[],
            is_done: |view, _| view.auth.user_get("alice").is_err(),
        },
        RequestKind::AuthUserChangePassword => Row {
            request: request!(auth_user_change_password { name: "alice", hashed_password: "bmV3" }),
            needs: Needs::Root,
            refused_under: &[],
            is_done: |view, _| view.auth.password_hash("alice").unwrap() == b"new",
        },
        RequestKind::AuthUserGrantRole => Row {
            request: request!(auth_user_grant_role { user: "guest", role: "app" }),
            needs: Needs::Root,
            refused_under: &[],
            is_done: |view, _| view.auth.user_get("guest").unwrap() == ["app"],
        },
        RequestKind::AuthUserGet => Row {
            request: request!(auth_user_get { name: "alice" }),
            needs: Needs::Account,
            refused_under: &[],
            is_done: |_, response| lists(response, &["app"]),
        },
        RequestKind::AuthUserRevokeRole => Row {
            request: request!(auth_user_revoke_role { name: "alice", role: "app" }),
            needs: Needs::Root,
            refused_under: &[],
            is_done: |view, _| view.auth.user_get("alice").unwrap().is_empty(),
        },
        RequestKind::AuthRoleAdd => Row {
            request: request!(auth_role_add { name: "new" }),
            needs: Needs::Root,
            refused_under: &[],
            is_done: |view, _| view.auth.role_get("new").is_ok(),
        },
        RequestKind::AuthRoleGrantPermission => Row {
            request: grant("app", Type::Read, "new"),
            needs: Needs::Root,
            refused_under: &[],
            is_done: |view, _| view.auth.role_get("app").unwrap().len() == 4,
        },
        RequestKind::AuthRoleGet => Row {
            request: request!(auth_role_get { role: "app" }),
            needs: Needs::Account,
            refused_under: &[],
            is_done: |_, response| matches!(response, Response::Permissions(it) if it.len() == 3),
        },
        RequestKind::AuthRoleRevokePermission => Row {
            request: request!(auth_role_revoke_permission {
                role: "app",
                key: "r/",
                range_end: "r0"
            }),
            needs: Needs::Root,
            refused_under: &[],
            is_done: |view, _| view.auth.role_get("app").unwrap().len() == 2,
        },
        RequestKind::AuthRoleDelete => Row {
            request: request!(auth_role_delete { role: "app" }),
            needs: Needs::Root,
            refused_under: &[],
            is_done: |view, _| view.auth.role_get("app").is_err(),
        },
        RequestKind::AuthUserList => Row {
            request: request!(auth_user_list {}),
            needs: Needs::Root,
            refused_under: &[],
            is_done: |_, response| lists(response, &["alice", "guest", "root"]),
        },
        RequestKind::AuthRoleList => Row {
            request: request!(auth_role_list {}),
            needs: Needs::Root,
            refused_under: &[],
            is_done: |_, response| lists(response, &["app"]),
        },
        RequestKind::Unknown => return None,
    })
}

fn lists(response: &Response, names: &[&str]) -> bool {
    matches!(response, Response::Names(listed) if listed == names)
}
