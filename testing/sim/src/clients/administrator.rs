//! The client that manages users and roles, and enables and disables authentication.
//!
//! Regular clients keep full access once logged in. Only the guests' permissions change, and they
//! do so continually.

use std::time::Duration;

use auth::password::{self, Cost};
use bytes::Bytes;
use env::Rng as _;
use proto::authpb::permission::Type;
use proto::authpb::{Permission, UserAddOptions};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::InternalRaftRequest;

use crate::clients::login::{APP, GUEST, PASSWORD, READER, ROOT};
use crate::clients::session::Session;

/// Maximum pause between two changes.
const PAUSE: Duration = Duration::from_secs(6);

pub(super) async fn run(mut session: Session) {
    for request in setup_requests(&mut session) {
        while session.propose(request.clone()).await.is_none() {
            if session.record.is_stopped() {
                return;
            }
            session.pause(Duration::from_millis(300)).await;
        }
    }
    let mut round = 0;
    while !session.record.is_stopped() {
        round += 1;
        for request in change(&mut session).into_iter().chain(edit_reader(round)) {
            // The request may fail, depending on timing.
            session.propose(request).await;
        }
        session.pick_random_member();
        session.pause(PAUSE).await;
    }
}

/// The requests that create the users with full access.
fn setup_requests(session: &mut Session) -> Vec<InternalRaftRequest> {
    vec![
        user(session, ROOT),
        role(ROOT),
        grant(ROOT, ROOT),
        user(session, APP),
        role(APP),
        permission(APP, Type::Readwrite, b"\0", b"\0"),
        grant(APP, APP),
        user(session, READER),
    ]
}

/// Takes the reader's role away for one round in four, which pauses its watchers.
fn edit_reader(round: u64) -> Option<InternalRaftRequest> {
    match round % 4 {
        0 => Some(revoke(READER, APP)),
        1 => Some(grant(READER, APP)),
        _ => None,
    }
}

fn change(session: &mut Session) -> Vec<InternalRaftRequest> {
    let empty = InternalRaftRequest::default();
    let request = match session.rng.below(12) {
        0..3 => {
            let enable = Some(pb::AuthEnableRequest {});
            InternalRaftRequest { auth_enable: enable, ..empty }
        }
        3 => {
            let disable = Some(pb::AuthDisableRequest {});
            InternalRaftRequest { auth_disable: disable, ..empty }
        }
        4 => {
            let hashed_password = hashed(session);
            let name = APP.to_owned();
            let change = pb::AuthUserChangePasswordRequest {
                name,
                hashed_password,
                ..pb::AuthUserChangePasswordRequest::default()
            };
            InternalRaftRequest { auth_user_change_password: Some(change), ..empty }
        }
        5..8 => return create_guest(session),
        8 => remove_guest_access(session),
        _ => random_permission(session),
    };
    vec![request]
}

/// The requests that create the guest user and role and grant permissions. Some of these may
/// already exist.
fn create_guest(session: &mut Session) -> Vec<InternalRaftRequest> {
    let (one, other) = (random_permission(session), random_permission(session));
    vec![user(session, GUEST), role(GUEST), grant(GUEST, GUEST), one, other]
}

/// Grants guests read access, write access or both, to some of the shared keys or of the guest
/// leases' keys.
fn random_permission(session: &mut Session) -> InternalRaftRequest {
    let space = if session.rng.below(2) == 0 { "k" } else { "g" };
    let key = format!("{space}/{:03}", session.rng.below(20));
    let kind = [Type::Read, Type::Write, Type::Readwrite, Type::Readwrite];
    let kind = kind[session.rng.below(4) as usize];
    let end = format!("{space}{}", if session.rng.below(2) == 0 { "/010" } else { "0" });
    permission(GUEST, kind, key.as_bytes(), end.as_bytes())
}

/// Deletes the guest user or role, or revokes the role from the user.
fn remove_guest_access(session: &mut Session) -> InternalRaftRequest {
    let (name, role) = (GUEST.to_owned(), GUEST.to_owned());
    let empty = InternalRaftRequest::default();
    match session.rng.below(3) {
        0 => {
            let delete = pb::AuthRoleDeleteRequest { role };
            InternalRaftRequest { auth_role_delete: Some(delete), ..empty }
        }
        1 => {
            let delete = pb::AuthUserDeleteRequest { name };
            InternalRaftRequest { auth_user_delete: Some(delete), ..empty }
        }
        _ => revoke(GUEST, GUEST),
    }
}

fn hashed(session: &mut Session) -> String {
    password::for_request(PASSWORD, Cost::MIN, &mut session.rng).expect("the password is short")
}

fn user(session: &mut Session, name: &str) -> InternalRaftRequest {
    let add = pb::AuthUserAddRequest {
        name: name.to_owned(),
        hashed_password: hashed(session),
        options: Some(UserAddOptions { no_password: false }),
        ..pb::AuthUserAddRequest::default()
    };
    InternalRaftRequest { auth_user_add: Some(add), ..InternalRaftRequest::default() }
}

fn role(name: &str) -> InternalRaftRequest {
    let add = pb::AuthRoleAddRequest { name: name.to_owned() };
    InternalRaftRequest { auth_role_add: Some(add), ..InternalRaftRequest::default() }
}

fn grant(user: &str, role: &str) -> InternalRaftRequest {
    let grant = pb::AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() };
    InternalRaftRequest { auth_user_grant_role: Some(grant), ..InternalRaftRequest::default() }
}

fn revoke(user: &str, role: &str) -> InternalRaftRequest {
    let revoke = pb::AuthUserRevokeRoleRequest { name: user.to_owned(), role: role.to_owned() };
    InternalRaftRequest { auth_user_revoke_role: Some(revoke), ..InternalRaftRequest::default() }
}

fn permission(role: &str, kind: Type, key: &[u8], range_end: &[u8]) -> InternalRaftRequest {
    let perm = Permission {
        perm_type: kind.into(),
        key: Bytes::copy_from_slice(key),
        range_end: Bytes::copy_from_slice(range_end),
    };
    let grant = pb::AuthRoleGrantPermissionRequest { name: role.to_owned(), perm: Some(perm) };
    InternalRaftRequest {
        auth_role_grant_permission: Some(grant),
        ..InternalRaftRequest::default()
    }
}
