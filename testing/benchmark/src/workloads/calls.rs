//! Single calls on the first connection, each of which waits for its response.

use anyhow::Result;
use bytes::Bytes;
use prost::Message;
use proto::authpb::{Permission, UserAddOptions, permission};
use proto::etcdserverpb as pb;

use super::{fields, watch};
use crate::wire::{Call, Handler, Method, Pool, Response, Sender};

/// Waits for a call's response; for a watch, the first one with events.
#[derive(Default)]
struct Reply {
    bytes: Vec<u8>,
    is_complete: bool,
}

impl Handler for Reply {
    fn on_response(&mut self, _: &mut Sender, call: Call, response: Response) -> Result<()> {
        if call.method != Method::Watch || !watch::is_created(response.bytes)? {
            self.bytes = response.bytes.to_vec();
            self.is_complete = call.method.is_bidirectional();
        }
        Ok(())
    }

    fn on_completion(&mut self, _: &mut Sender, _: Call) {
        self.is_complete = true;
    }

    fn is_finished(&self) -> bool {
        self.is_complete
    }
}

/// Returns the response to `request`. A stream's reset is sent with the next call.
pub fn call(pool: &mut Pool, method: Method, request: &impl Message) -> Result<Vec<u8>> {
    let (call, mut reply) = (pool.sender(0).call(method, 0, request), Reply::default());
    pool.run(&mut reply)?;
    pool.sender(0).cancel(call);
    Ok(reply.bytes)
}

/// Writes one transaction, and returns its revision.
pub fn put_together(pool: &mut Pool, puts: impl Iterator<Item = pb::PutRequest>) -> Result<i64> {
    let puts = puts.map(pb::request_op::Request::RequestPut);
    let success = puts.map(|put| pb::RequestOp { request: Some(put) }).collect();
    let txn = pb::TxnRequest { success, ..Default::default() };
    Ok(fields::revision(&call(pool, Method::Txn, &txn)?))
}

pub fn put(key: String, value: Bytes) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value, ..Default::default() }
}

pub fn add_role(pool: &mut Pool, name: &str) -> Result<()> {
    call(pool, Method::RoleAdd, &pb::AuthRoleAddRequest { name: name.into() }).map(drop)
}

/// Adds a user, with a role of the same name for the prefix `name/`.
pub fn add_user(pool: &mut Pool, name: &str, password: &str) -> Result<()> {
    add_role(pool, name)?;
    let perm = Some(Permission {
        perm_type: permission::Type::Readwrite.into(),
        key: format!("{name}/").into(),
        range_end: format!("{name}0").into(),
    });
    let grant = pb::AuthRoleGrantPermissionRequest { name: name.into(), perm };
    call(pool, Method::RoleGrantPermission, &grant)?;
    let user = pb::AuthUserAddRequest {
        name: name.into(),
        password: password.into(),
        options: Some(UserAddOptions { no_password: password.is_empty() }),
        ..Default::default()
    };
    call(pool, Method::UserAdd, &user)?;
    let grant = pb::AuthUserGrantRoleRequest { user: name.into(), role: name.into() };
    call(pool, Method::UserGrantRole, &grant).map(drop)
}

/// Later calls are those of `user`, whose password must be its name. Returns the token, which
/// only the first connection has.
pub fn enable_auth(pool: &mut Pool, user: &str) -> Result<String> {
    add_user(pool, "root", "root")?;
    call(pool, Method::AuthEnable, &())?;
    let login = pb::AuthenticateRequest { name: user.into(), password: user.into() };
    let response = call(pool, Method::Authenticate, &login)?;
    let token = pb::AuthenticateResponse::decode(&response[..])?.token;
    pool.sender(0).set_token(&token);
    Ok(token)
}
