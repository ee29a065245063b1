//! `auth enable`, `auth disable` and `auth status`.

use cli::failure::Failure;
use cli::{Spec, write_out};
use client::{Client, Error, Safety};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest,
    AuthUserGrantRoleRequest,
};

use crate::context::Context;

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    let command = |name, summary| Spec { name, summary, ..Spec::default() };
    Spec {
        name: "auth",
        summary: "Enables or disables authentication",
        commands: vec![
            command("disable", "Disables authentication"),
            command("enable", "Enables authentication"),
            command("status", "Shows whether authentication is enabled"),
        ],
        ..Spec::default()
    }
}

/// Runs the subcommand `which`.
///
/// # Errors
/// If the arguments are invalid or a request fails.
pub async fn run(context: &Context, which: &str) -> Result<(), Failure> {
    if context.count() != 0 {
        let message = format!("auth {which} command does not accept any arguments");
        return Err(Failure::arguments(message));
    }
    let client = context.client().await?;
    match which {
        "enable" => {
            context.timed(enable(&client)).await?;
            write_out(b"Authentication Enabled\n")
        }
        "disable" => {
            let request = AuthDisableRequest {};
            context.timed(client.send(Safety::Write, &request)).await?;
            write_out(b"Authentication Disabled\n")
        }
        _ => {
            let request = AuthStatusRequest {};
            context.print(&context.timed(client.send(Safety::Read, &request)).await?)
        }
    }
}

/// Enables authentication. If the root user lacks the root role, creates and grants it first.
async fn enable(client: &Client) -> Result<(), Error> {
    loop {
        let request = AuthEnableRequest {};
        match client.send(Safety::Write, &request).await {
            Ok(_) => return Ok(()),
            Err(error) if error.known() == Some(EtcdError::RootRoleNotExist) => {}
            Err(error) => return Err(error),
        }
        let request = AuthRoleAddRequest { name: "root".to_owned() };
        client.send(Safety::Write, &request).await?;
        let request = AuthUserGrantRoleRequest { user: "root".to_owned(), role: "root".to_owned() };
        client.send(Safety::Write, &request).await?;
    }
}
