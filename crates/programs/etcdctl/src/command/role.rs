//! `role add`, `delete`, `get`, `list`, `grant-permission` and `revoke-permission`.

use bytes::Bytes;
use cli::failure::Failure;
use cli::{Flag, Spec, flags};
use client::{Safety, end_of_prefix};
use kv_cli::range::{FROM_KEY, PREFIX};
use proto::authpb::Permission;
use proto::authpb::permission::Type;
use proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest,
    AuthRoleListRequest, AuthRoleRevokePermissionRequest,
};

use super::range_end;
use crate::context::Context;
use crate::print::{RoleGranted, RoleInfo, RolePlain, RoleRevoked};

const RANGE: Flag<bool> = Flag::new("range", "accept any endkey (oxetcd only)");

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    let command = |name, arguments, summary| Spec { name, arguments, summary, ..Spec::default() };
    Spec {
        name: "role",
        summary: "Manages roles and their permissions",
        commands: vec![
            command("add", "<role name>", "Adds a role"),
            command("delete", "<role name>", "Deletes a role"),
            command("get", "<role name>", "Shows a role's permissions"),
            Spec {
                flags: flags![PREFIX, FROM_KEY, RANGE],
                ..command(
                    "grant-permission",
                    "[options] <role name> <permission type> <key> [endkey]",
                    "Grants a role read or write permission on keys",
                )
            },
            command("list", "", "Lists all roles"),
            Spec {
                flags: flags![PREFIX, FROM_KEY],
                ..command(
                    "revoke-permission",
                    "<role name> <key> [endkey]",
                    "Revokes a permission from a role",
                )
            },
        ],
        ..Spec::default()
    }
}

/// Runs the subcommand `which`.
///
/// # Errors
/// If the arguments are invalid or a request fails.
pub async fn run(context: &Context, which: &str) -> Result<(), Failure> {
    match which {
        "add" => add(context).await,
        "delete" => delete(context).await,
        "get" => get(context).await,
        "list" => list(context).await,
        "grant-permission" => grant(context).await,
        "revoke-permission" => revoke(context).await,
        other => unreachable!("{other:?} is declared and not dispatched"),
    }
}

fn name_of(context: &Context, which: &str) -> Result<String, Failure> {
    if context.count() != 1 {
        let message = format!("role {which} command requires role name as its argument");
        return Err(Failure::arguments(message));
    }
    context.arguments.name(0)
}

async fn add(context: &Context) -> Result<(), Failure> {
    let name = name_of(context, "add")?;
    let client = context.client().await?;
    let request = AuthRoleAddRequest { name: name.clone() };
    let response = client.send(Safety::Write, &request);
    let header = response.await?.header;
    context.print(&RolePlain { text: format!("Role {name} created"), header })
}

async fn delete(context: &Context) -> Result<(), Failure> {
    let role = name_of(context, "delete")?;
    let client = context.client().await?;
    let request = AuthRoleDeleteRequest { role: role.clone() };
    let response = client.send(Safety::Write, &request);
    let header = response.await?.header;
    context.print(&RolePlain { text: format!("Role {role} deleted"), header })
}

async fn get(context: &Context) -> Result<(), Failure> {
    let role = name_of(context, "get")?;
    let client = context.client().await?;
    let request = AuthRoleGetRequest { role: role.clone() };
    let response = client.send(Safety::Read, &request);
    let response = response.await?;
    context.print(&RoleInfo { role, response })
}

async fn list(context: &Context) -> Result<(), Failure> {
    if context.count() != 0 {
        return Err(Failure::arguments("role list command requires no arguments"));
    }
    let client = context.client().await?;
    let request = AuthRoleListRequest {};
    let response = client.send(Safety::Read, &request);
    context.print(&response.await?)
}

async fn grant(context: &Context) -> Result<(), Failure> {
    if context.count() < 3 {
        let message = "role grant command requires role name, permission type, and key [endkey] as \
                       its argument";
        return Err(Failure::arguments(message));
    }

    let perm_type = match context.arguments.argument(1).to_uppercase().as_str() {
        "READ" => Type::Read,
        "WRITE" => Type::Write,
        "READWRITE" => Type::Readwrite,
        _ => {
            let given = context.arguments.argument(1);
            return Err(Failure::arguments(format_args!("invalid permission type: {given}")));
        }
    };
    let (key, range_end) = key_range(context, &context.arguments.positional[2..])?;
    if context.count() > 3 && !context.arguments.get(RANGE) {
        range_end::check(&key, &range_end)?;
    }

    let name = context.arguments.name(0)?;
    let perm = Some(Permission { perm_type: perm_type.into(), key, range_end });

    let client = context.client().await?;
    let request = AuthRoleGrantPermissionRequest { name: name.clone(), perm };
    let response = client.send(Safety::Write, &request);
    let header = response.await?.header;
    context.print(&RoleGranted { text: format!("Role {name} updated"), header })
}

async fn revoke(context: &Context) -> Result<(), Failure> {
    if context.count() < 2 {
        let message = "role revoke-permission command requires role name and key [endkey] as its \
                       argument";
        return Err(Failure::arguments(message));
    }

    let (key, range_end) = key_range(context, &context.arguments.positional[1..])?;
    let role = context.arguments.name(0)?;
    let request = AuthRoleRevokePermissionRequest { role, key, range_end };

    let client = context.client().await?;
    let response = client.send(Safety::Write, &request);
    let header = response.await?.header;
    let key = context.positional(1);
    context.print(&RoleRevoked { role: request.role, key, end: request.range_end, header })
}

/// The key range of a permission. An empty key is sent as a single zero byte.
fn key_range(context: &Context, given: &[Bytes]) -> Result<(Bytes, Bytes), Failure> {
    let zero = Bytes::from_static(b"\0");
    let prefix = context.arguments.get(PREFIX);
    let from_key = context.arguments.get(FROM_KEY);
    let key = given[0].clone();

    if prefix && from_key && (key.is_empty() || given.len() == 1) {
        return Err(Failure::arguments("--from-key and --prefix flags are mutually exclusive"));
    }
    if key.is_empty() {
        let end = if prefix || from_key { zero.clone() } else { Bytes::new() };
        return Ok((zero, end));
    }
    match given.get(1) {
        Some(_) if prefix => {
            Err(Failure::arguments("unexpected endkey argument with --prefix flag"))
        }
        Some(_) if from_key => {
            Err(Failure::arguments("unexpected endkey argument with --from-key flag"))
        }
        Some(end) => Ok((key, end.clone())),
        None if prefix => Ok((key.clone(), end_of_prefix(&key))),
        None if from_key => Ok((key, zero)),
        None => Ok((key, Bytes::new())),
    }
}
