//! `auth enable`, `auth disable` and `auth status`.

use cli::failure::{ERROR, Failure};
use cli::{Flag, Spec, flags, write_out};
use client::{Client, Error, Safety};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest,
    AuthUserAddRequest, AuthUserGrantRoleRequest, AuthUserListRequest,
};

use crate::context::Context;

const CREATE_ROOT: Flag<bool> = Flag::new(
    "create-root",
    "first add the user root, whom the certificate in --cert identifies (oxetcd only)",
);

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    let command = |name, summary| Spec { name, summary, ..Spec::default() };
    Spec {
        name: "auth",
        summary: "Enables or disables authentication",
        commands: vec![
            command("disable", "Disables authentication"),
            Spec { flags: flags![CREATE_ROOT], ..command("enable", "Enables authentication") },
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
            match context.arguments.get(CREATE_ROOT) {
                true => Box::pin(enable_with_new_root(context, &client)).await?,
                false => context.timed(enable(&client)).await?,
            }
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

/// Adds root if it is missing, and enables authentication. Only then does it show whether members
/// take the caller for root. So root gets a random password, which any failure reveals.
async fn enable_with_new_root(context: &Context, client: &Client) -> Result<(), Failure> {
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|error| Failure::new(ERROR, error))?;
    let password = format!("{:032x}", u128::from_be_bytes(random));
    let request = AuthUserAddRequest {
        name: "root".into(),
        password: password.clone(),
        ..Default::default()
    };
    let mut is_new = true;
    let steps = async {
        if let Err(error) = client.send(Safety::Write, &request).await {
            is_new = error.known() != Some(EtcdError::UserAlreadyExist);
            if is_new {
                return Err(error);
            }
        }
        enable(client).await?;
        client.send(Safety::Read, &AuthUserListRequest {}).await
    };
    match context.timed(steps).await {
        Err(error) if is_new => {
            let message = format!(
                "{error}\n--create-root needs a --cert for root, and members with --client-cert-auth. \
                 If root was added, log in with --user=root:{password}"
            );
            Err(Failure::new(ERROR, message))
        }
        result => Ok(result.map(drop)?),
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
