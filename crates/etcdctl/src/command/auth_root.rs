//! `auth enable --create-root` and `--root-password-file`, which first add the user root.
//!
//! Invariant: each step accepts the result of an earlier run, so both can be repeated after any
//! failure.

use cli::failure::{ERROR, Failure};
use client::messages::inspect::ReportRequest;
use client::messages::inspect::listener::Kind;
use client::{Client, Error, Safety, Security, Tls};
use go_format::quote;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::AuthenticateRequest;

use crate::context::Context;

/// The name of both the user and the role.
const ROOT: &str = "root";

const RUN_AGAIN: &str = "Authentication may still be off. Run the command again.";

/// Reads the password in a file, without the line break that may end it.
///
/// # Errors
/// If the file cannot be read, is not UTF-8, or has no password.
pub fn read_password(path: &str) -> Result<String, Failure> {
    let refuse =
        |cause: &str| Failure::arguments(format!("--root-password-file {}: {cause}", quote(path)));
    let text = std::fs::read_to_string(path).map_err(|error| refuse(&error.to_string()))?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(refuse("the file has no password")),
        password => Ok(password.to_owned()),
    }
}

/// Succeeds once authentication is on and root has `password`. An existing root keeps its password.
///
/// # Errors
/// If root has another password, or a request fails.
pub async fn enable_with_password(
    context: &Context,
    client: &Client,
    password: &str,
) -> Result<(), Failure> {
    ensure_login(context, client, password).await.map_err(|error| match error.known() {
        Some(EtcdError::AuthFailed) => {
            let message = "authentication is on, but root has another password than the one in \
                           --root-password-file";
            let hint = "Correct the file, or change the password with `etcdctl user passwd root \
                        --user=root`.";
            Failure::new(ERROR, message).with_hint(Some(hint))
        }
        _ => {
            let hint = is_worth_repeating(&error).then_some(RUN_AGAIN);
            Failure::from(error).with_hint(hint)
        }
    })
}

async fn ensure_login(context: &Context, client: &Client, password: &str) -> Result<(), Error> {
    let login = AuthenticateRequest { name: ROOT.into(), password: password.into() };
    match context.timed(client.send(Safety::Read, &login)).await {
        Err(error) if error.known() == Some(EtcdError::AuthNotEnabled) => {}
        result => return result.map(drop),
    }

    let steps = async {
        add_root(context, client, password).await?;
        grant_and_enable(context, client).await
    };
    if let Err(error) = steps.await {
        // These show that a concurrent run has enabled authentication.
        if !matches!(error.known(), Some(EtcdError::UserEmpty | EtcdError::PermissionDenied)) {
            return Err(error);
        }
    }

    // Members check a password only while authentication is on.
    context.timed(client.send(Safety::Read, &login)).await.map(drop)
}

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
async fn add_root(context: &Context, client: &Client, password: &str) -> Result<bool, Error> {
    match context.timed(client.user_add(ROOT, password)).await {
        Ok(_) => Ok(true),
        Err(error) if error.known() == Some(EtcdError::UserAlreadyExist) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Enables authentication. If root lacks its role, adds and grants that first.
async fn grant_and_enable(context: &Context, client: &Client) -> Result<(), Error> {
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
fn is_worth_repeating(error: &Error) -> bool {
    let is_unknown =
        matches!(error, Error::Status(status) if status.code() == tonic::Code::Unknown);
    error.is_temporary() && !is_unknown
}
