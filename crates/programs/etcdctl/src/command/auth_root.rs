//! `auth enable --create-root`, and the steps that it shares with `--root-password-file`.
//!
//! Invariant: each step accepts the result of an earlier run, so both can be repeated after any
//! failure.

use cli::failure::{ERROR, Failure};
use client::messages::inspect::ReportRequest;
use client::messages::inspect::listener::Kind;
use client::{Client, Error, Safety, Security, Tls};
use go_format::quote;
use proto::error::Error as EtcdError;

use crate::context::Context;

/// The name of both the user and the role.
pub const ROOT: &str = "root";

pub const RUN_AGAIN: &str = "Authentication may still be off. Run the command again.";

/// Enables authentication for a caller that a certificate identifies. A new root gets a random
/// password. A failure reveals it, since only the last request proves that the caller has access.
///
/// # Errors
/// If the caller would have no access afterwards, or a request fails.
pub async fn enable_with_certificate(context: &Context, client: &Client) -> Result<(), Failure> {
    check_caller(context, client).await?;

    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|error| Failure::new(ERROR, error))?;
    let password = format!("{:032x}", u128::from_be_bytes(random));

    // A request that fails may still add the user.
    let mut may_be_new = true;
    let steps = async {
        may_be_new = add_root(context, client, &password).await?;
        grant_and_enable(context, client).await?;
        context.timed(client.user_list()).await
    };
    let Err(error) = steps.await else { return Ok(()) };

    let mut message = error.to_string();
    if may_be_new {
        message = format!("{message}\nIf root was added, log in with --user=root:{password}");
    }
    let hint = match is_worth_repeating(&error) {
        true => RUN_AGAIN,
        false => "--create-root needs a --cert for root, and members with --client-cert-auth.",
    };
    Err(Failure::new(ERROR, message).with_cause(error).with_hint(Some(hint)))
}

/// Refuses a caller that would not be an administrator once authentication is on.
async fn check_caller(context: &Context, client: &Client) -> Result<(), Failure> {
    let endpoints = &context.globals.endpoints;
    let config = context.dialer(endpoints.clone())?.config;
    if let Some(user) = &config.user {
        // A new root would not have the caller's password.
        return check_administrator(context, client, &user.name).await;
    }
    if config.options.token.is_some() {
        // Only the members can tell whose token it is.
        return Ok(());
    }

    if endpoints.iter().any(|endpoint| Security::of(endpoint) == Security::Off) {
        return Err(refusal("an endpoint does not use TLS"));
    }
    let tls = context.globals.tls.clone().map(Tls::load).transpose().map_err(Failure::arguments)?;
    let Some(name) = tls.as_ref().and_then(Tls::common_name) else {
        return Err(refusal("no --cert is given"));
    };
    if name != ROOT {
        check_administrator(context, client, &name).await?;
    }

    // Go etcd has no report, so an error here refuses nothing.
    if let Ok(report) = context.timed(client.send(Safety::Read, &ReportRequest {})).await {
        let mut listeners = report.listeners.iter().filter(|it| it.kind() == Kind::Client);
        if !listeners.any(|listener| listener.client_cert_auth) {
            return Err(refusal("the member does not check client certificates"));
        }
    }
    Ok(())
}

/// Refuses a user that does not exist, or that is not root and lacks the root role.
async fn check_administrator(
    context: &Context,
    client: &Client,
    name: &str,
) -> Result<(), Failure> {
    match context.timed(client.user_get(name)).await {
        Ok(user) if name == ROOT || user.roles.iter().any(|role| role == ROOT) => Ok(()),
        Err(error) if error.known() != Some(EtcdError::UserNotFound) => Err(error.into()),
        _ => Err(refusal(&format!("{} is not a user with the root role", quote(name)))),
    }
}

fn refusal(reason: &str) -> Failure {
    let message = format!(
        "--create-root needs a client certificate for root, but {reason}; nothing was changed"
    );
    let hint = "To give root a password instead, use --root-password-file.";
    Failure::arguments(message).with_hint(Some(hint))
}

/// Adds the user root. Returns false if it exists already.
pub async fn add_root(context: &Context, client: &Client, password: &str) -> Result<bool, Error> {
    match context.timed(client.user_add(ROOT, password)).await {
        Ok(_) => Ok(true),
        Err(error) if error.known() == Some(EtcdError::UserAlreadyExist) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Enables authentication. If root lacks its role, adds and grants that first.
pub async fn grant_and_enable(context: &Context, client: &Client) -> Result<(), Error> {
    match context.timed(client.auth_enable()).await {
        Err(error) if error.known() == Some(EtcdError::RootRoleNotExist) => {}
        result => return result.map(drop),
    }

    if let Err(error) = context.timed(client.role_add(ROOT)).await
        && error.known() != Some(EtcdError::RoleAlreadyExist)
    {
        return Err(error);
    }
    context.timed(client.user_grant_role(ROOT, ROOT)).await?;
    context.timed(client.auth_enable()).await.map(drop)
}

/// Whether the connection or the member failed. The code `Unknown` does not count, because members
/// also refuse a login with it, if root has no password.
pub fn is_worth_repeating(error: &Error) -> bool {
    let is_unknown =
        matches!(error, Error::Status(status) if status.code() == tonic::Code::Unknown);
    error.is_temporary() && !is_unknown
}
