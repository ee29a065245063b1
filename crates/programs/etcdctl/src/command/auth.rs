//! `auth enable`, `auth disable` and `auth status`.

use cli::failure::Failure;
use cli::{Flag, Spec, flags, write_out};
use client::{Client, Error, Safety};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest,
    AuthUserGrantRoleRequest,
};

use super::{auth_password_file, auth_root};
use crate::context::Context;

const CREATE_ROOT: Flag<bool> = Flag::new(
    "create-root",
    "first add the user root, whom the certificate in --cert identifies (oxetcd only)",
);
const ROOT_PASSWORD_FILE: Flag<String> = Flag::new(
    "root-password-file",
    "first add the user root with the password in this file; safe to run again, and fails if \
     root has another password (oxetcd only)",
);

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    let command = |name, summary| Spec { name, summary, ..Spec::default() };
    Spec {
        name: "auth",
        summary: "Enables or disables authentication",
        commands: vec![
            command("disable", "Disables authentication"),
            Spec {
                flags: flags![CREATE_ROOT, ROOT_PASSWORD_FILE],
                ..command("enable", "Enables authentication")
            },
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
    if which == "enable" {
        Box::pin(run_enable(context)).await?;
        return write_out(b"Authentication Enabled\n");
    }

    let client = context.client().await?;
    match which {
        "disable" => {
            let request = AuthDisableRequest {};
            context.timed(client.send(Safety::Write, &request)).await?;
            write_out(b"Authentication Disabled\n")
        }
        "status" => {
            let request = AuthStatusRequest {};
            context.print(&context.timed(client.send(Safety::Read, &request)).await?)
        }
        other => unreachable!("{other:?} is declared and not dispatched"),
    }
}

async fn run_enable(context: &Context) -> Result<(), Failure> {
    let creates_root = context.arguments.get(CREATE_ROOT);
    // An empty path, as from an unset variable, must not fall back to the plain command.
    if context.arguments.changed(ROOT_PASSWORD_FILE) {
        if creates_root {
            let message = "--create-root and --root-password-file cannot be combined";
            return Err(Failure::arguments(message));
        }
        let password =
            auth_password_file::read_password(&context.arguments.get(ROOT_PASSWORD_FILE))?;
        let client = context.client().await?;
        return auth_password_file::enable(context, &client, &password).await;
    }

    let client = context.client().await?;
    match creates_root {
        true => auth_root::enable_with_certificate(context, &client).await,
        false => Ok(context.timed(enable(&client)).await?),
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
