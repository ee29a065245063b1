//! `user add`, `delete`, `get`, `list`, `passwd`, `grant-role` and `revoke-role`.
//!
//! Requests have no default timeout, as in Go's etcdctl, because password hashing is slow.

use cli::failure::Failure;
use cli::{Flag, Spec, flags, write_out};
use client::Safety;
use proto::authpb::UserAddOptions;
use proto::etcdserverpb::{
    AuthRoleGetRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest,
    AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
};

use super::password;
use crate::context::Context;
use crate::print::{RoleInfo, UserPlain, UserRoles};

const INTERACTIVE: Flag<bool> =
    Flag::new("interactive", "prompt for the password; if false, read it from standard input")
        .default("true");
const NEW_USER_PASSWORD: Flag<String> = Flag::new("new-user-password", "the new user's password");
const NO_PASSWORD: Flag<bool> =
    Flag::new("no-password", "create a user without a password (certificate auth)");
const DETAIL: Flag<bool> = Flag::new("detail", "show the permissions of the user's roles");

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    let command = |name, arguments, summary| Spec { name, arguments, summary, ..Spec::default() };
    Spec {
        name: "user",
        summary: "Manages users",
        commands: vec![
            Spec {
                flags: flags![INTERACTIVE, NEW_USER_PASSWORD, NO_PASSWORD],
                ..command("add", "<user name or user:password> [options]", "Adds a user")
            },
            command("delete", "<user name>", "Deletes a user"),
            Spec {
                flags: flags![DETAIL],
                ..command("get", "<user name> [options]", "Shows a user's roles")
            },
            command("grant-role", "<user name> <role name>", "Grants a role to a user"),
            command("list", "", "Lists all users"),
            Spec {
                flags: flags![INTERACTIVE],
                ..command("passwd", "<user name> [options]", "Changes a user's password")
            },
            command("revoke-role", "<user name> <role name>", "Revokes a role from a user"),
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
        "passwd" => change_password(context).await,
        "grant-role" => grant_role(context).await,
        "revoke-role" => revoke_role(context).await,
        other => unreachable!("{other:?} is declared and not dispatched"),
    }
}

fn name_of(context: &Context, usage_error: &str) -> Result<String, Failure> {
    if context.count() != 1 {
        return Err(Failure::arguments(usage_error));
    }
    context.arguments.name(0)
}

async fn add(context: &Context) -> Result<(), Failure> {
    let given = name_of(context, "user add command requires user name as its argument")?;
    let arguments = &context.arguments;
    let from_flag = arguments.get(NEW_USER_PASSWORD);
    let no_password = arguments.get(NO_PASSWORD);
    let (name, password) = match given.split_once(':') {
        _ if no_password => (given, String::new()),
        _ if !from_flag.is_empty() => (given, from_flag),
        Some(("", _)) => return Err(Failure::arguments("empty user name is not allowed")),
        Some((name, password)) => (name.to_owned(), password.to_owned()),
        None if arguments.get(INTERACTIVE) => {
            let password = password::prompt_new(&given)?;
            (given, password)
        }
        None => (given, password::read_word()?),
    };

    let request = AuthUserAddRequest {
        name: name.clone(),
        password,
        options: Some(UserAddOptions { no_password }),
        ..AuthUserAddRequest::default()
    };
    let client = context.client().await?;
    let response = client.send(Safety::Write, &request);
    let text = format!("User {name} created");
    context.print(&UserPlain { text, header: response.await?.header })
}

async fn delete(context: &Context) -> Result<(), Failure> {
    let name = name_of(context, "user delete command requires user name as its argument")?;
    let client = context.client().await?;
    let request = AuthUserDeleteRequest { name: name.clone() };
    let response = client.send(Safety::Write, &request);
    let header = response.await?.header;
    context.print(&UserPlain { text: format!("User {name} deleted"), header })
}

async fn get(context: &Context) -> Result<(), Failure> {
    let user = name_of(context, "user get command requires user name as its argument")?;
    let client = context.client().await?;
    let request = AuthUserGetRequest { name: user.clone() };
    let response = client.send(Safety::Read, &request);
    let response = response.await?;

    if !context.arguments.get(DETAIL) {
        return context.print(&UserRoles { user, response });
    }

    write_out(format!("User: {user}\n").as_bytes())?;
    for role in response.roles {
        write_out(b"\n")?;
        let request = AuthRoleGetRequest { role: role.clone() };
        let response = client.send(Safety::Read, &request);
        let response = response.await?;
        context.print(&RoleInfo { role, response })?;
    }
    Ok(())
}

async fn list(context: &Context) -> Result<(), Failure> {
    if context.count() != 0 {
        return Err(Failure::arguments("user list command requires no arguments"));
    }
    let client = context.client().await?;
    let request = AuthUserListRequest {};
    let response = client.send(Safety::Read, &request);
    context.print(&response.await?)
}

async fn change_password(context: &Context) -> Result<(), Failure> {
    let name = name_of(context, "user passwd command requires user name as its argument")?;
    let password = if context.arguments.get(INTERACTIVE) {
        password::prompt_new(&name)?
    } else {
        password::read_word()?
    };

    let request = AuthUserChangePasswordRequest {
        name,
        password,
        ..AuthUserChangePasswordRequest::default()
    };
    let client = context.client().await?;
    let response = client.send(Safety::Write, &request);
    let header = response.await?.header;
    context.print(&UserPlain { text: "Password updated".to_owned(), header })
}

async fn grant_role(context: &Context) -> Result<(), Failure> {
    if context.count() != 2 {
        let message = "user grant command requires user name and role name as its argument";
        return Err(Failure::arguments(message));
    }
    let user = context.arguments.name(0)?;
    let role = context.arguments.name(1)?;
    let client = context.client().await?;
    let request = AuthUserGrantRoleRequest { user: user.clone(), role: role.clone() };
    let response = client.send(Safety::Write, &request);
    let header = response.await?.header;
    context.print(&UserPlain { text: format!("Role {role} is granted to user {user}"), header })
}

async fn revoke_role(context: &Context) -> Result<(), Failure> {
    if context.count() != 2 {
        let message = "user revoke-role requires user name and role name as its argument";
        return Err(Failure::arguments(message));
    }
    let user = context.arguments.name(0)?;
    let role = context.arguments.name(1)?;
    let client = context.client().await?;
    let request = AuthUserRevokeRoleRequest { name: user.clone(), role: role.clone() };
    let response = client.send(Safety::Write, &request);
    let header = response.await?.header;
    context.print(&UserPlain { text: format!("Role {role} is revoked from user {user}"), header })
}
