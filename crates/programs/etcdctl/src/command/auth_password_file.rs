//! `auth enable --root-password-file`.
//!
//! An existing root keeps its password. That is checked first, because even a moment of
//! authentication fails other clients' requests and ends their watches.
//!
//! Go etcd and older releases check a password only while authentication is on. A temporary
//! administrator with the file's password therefore exists until root has logged in. If that login
//! is refused, this user disables authentication again.
//!
//! Invariants: a run disables only the authentication that it has enabled itself; each step accepts
//! the result of an interrupted run.

use std::fs::File;
use std::io::{self, Read as _};

use cli::failure::{ERROR, Failure};
use client::{Client, Error, Safety, User};
use go_format::quote;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::AuthenticateRequest;
use proto::oxetcd::v1::CheckRootPasswordRequest;

use super::auth_root::{ROOT, RUN_AGAIN, add_root, grant_and_enable, is_worth_repeating};
use crate::command::password::{PASSWORD_BYTES_MAX, check_size, warn_of_hidden_character};
use crate::context::{Context, Dialer};

const TEMPORARY_USER: &str = "etcdctl-auth-enable";

/// Reads the password in a file, without the line break that may end it.
///
/// # Errors
/// If the file cannot be read, is too large, is not UTF-8, or has no password.
pub fn read_password(path: &str) -> Result<String, Failure> {
    let refuse =
        |cause: &str| Failure::arguments(format!("--root-password-file {}: {cause}", quote(path)));
    let text = read_file(path).map_err(|error| refuse(&error.to_string()))?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(refuse("the file has no password")),
        password => {
            warn_of_hidden_character(password);
            Ok(password.to_owned())
        }
    }
}

fn read_file(path: &str) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(PASSWORD_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    check_size(bytes.len())?;
    io::read_to_string(&bytes[..])
}

/// Succeeds once authentication is on and root has `password`.
///
/// # Errors
/// If root has another password or none, or a request fails.
pub async fn enable(context: &Context, client: &Client, password: &str) -> Result<(), Failure> {
    let dialer = context.dialer(context.globals.endpoints.clone())?;
    let run = Run { context, client, dialer, password };

    let mut login = run.check_login(ROOT).await;
    let mut has_enabled = false;
    if is_error(&login, EtcdError::AuthNotEnabled) {
        let result = run.enable().await;
        if let Some(problem) = result.as_ref().err().and_then(password_problem) {
            return Err(stays_off(problem));
        }
        has_enabled = result.is_ok();
        // These show that a concurrent run has enabled authentication.
        if !is_error(&result, EtcdError::UserEmpty)
            && !is_error(&result, EtcdError::PermissionDenied)
        {
            result.map_err(request_failure)?;
        }
        login = run.check_login(ROOT).await;
    }

    let Err(error) = login else {
        run.clean_up().await.map_err(request_failure)?;
        // Until its temporary user was deleted, a concurrent run could disable authentication.
        return run.check_login(ROOT).await.map_err(request_failure);
    };
    let Some(problem) = password_problem(&error) else { return Err(request_failure(error)) };
    if has_enabled {
        run.undo().await.map_err(request_failure)?;
        return Err(stays_off(problem));
    }

    let mut message = format!("authentication is on, but root {problem}");
    if run.check_login(TEMPORARY_USER).await.is_ok() {
        message += &format!(
            "\nAn interrupted run has left the administrator {TEMPORARY_USER}, which has the \
             file's password."
        );
    }
    let hint = "Correct the file, or change the password with `etcdctl user passwd root \
                --user=root`.";
    let has_password = error.known() == Some(EtcdError::AuthFailed);
    Err(Failure::new(ERROR, message).with_hint(has_password.then_some(hint)))
}

/// What a refused login shows about root.
fn password_problem(error: &Error) -> Option<&'static str> {
    match error.known()? {
        EtcdError::AuthFailed => Some("has another password than the one in --root-password-file"),
        EtcdError::NoPasswordUser => Some("was added without a password"),
        _ => None,
    }
}

fn stays_off(problem: &str) -> Failure {
    let hint = "To give root the file's password, run `etcdctl user delete root`, and then this \
                command again.";
    let message = format!("authentication stays off, because root {problem}");
    Failure::new(ERROR, message).with_hint(Some(hint))
}

fn is_error<T>(result: &Result<T, Error>, expected: EtcdError) -> bool {
    result.as_ref().is_err_and(|error| error.known() == Some(expected))
}

fn request_failure(error: Error) -> Failure {
    let is_undone = error.known() == Some(EtcdError::AuthNotEnabled);
    let hint = (is_undone || is_worth_repeating(&error)).then_some(RUN_AGAIN);
    Failure::from(error).with_hint(hint)
}

struct Run<'a> {
    context: &'a Context,
    client: &'a Client,
    dialer: Dialer,
    password: &'a str,
}

impl Run<'_> {
    async fn check_login(&self, name: &str) -> Result<(), Error> {
        let login = AuthenticateRequest { name: name.into(), password: self.password.into() };
        self.context.timed(self.client.send(Safety::Read, &login)).await.map(drop)
    }

    async fn client_of(&self, name: &str) -> Result<Client, Error> {
        let mut dialer = self.dialer.clone();
        let config = &mut dialer.config;
        config.user = Some(User { name: name.into(), password: self.password.into() });
        config.options.token = None;
        // This timeout also limits the login.
        let command_timeout = self.context.globals.command_timeout;
        config.options.dial_timeout = config.options.dial_timeout.max(command_timeout);
        Box::pin(dialer.client()).await
    }

    async fn enable(&self) -> Result<(), Error> {
        let Self { context, client, password, .. } = *self;
        let is_root_new = add_root(context, client, password).await?;
        if !is_root_new {
            let check = CheckRootPasswordRequest { password: password.to_owned() };
            if let Err(error) = context.timed(client.send(Safety::Read, &check)).await
                && !error.is_unimplemented()
            {
                return Err(error);
            }

            let added = context.timed(client.user_add(TEMPORARY_USER, password)).await;
            if is_error(&added, EtcdError::UserAlreadyExist) {
                context.timed(client.user_change_password(TEMPORARY_USER, password)).await?;
            } else {
                added?;
            }
            context.timed(client.user_grant_role(TEMPORARY_USER, ROOT)).await?;
        }
        grant_and_enable(context, client).await
    }

    async fn undo(&self) -> Result<(), Error> {
        let administrator = self.client_of(TEMPORARY_USER).await?;
        self.context.timed(administrator.auth_disable()).await?;
        self.delete_temporary_user(self.client).await
    }

    /// Also removes the temporary user of an interrupted run.
    async fn clean_up(&self) -> Result<(), Error> {
        let root = self.client_of(ROOT).await?;
        let list = self.context.timed(root.user_list()).await?;
        if list.users.iter().any(|name| name == TEMPORARY_USER) {
            self.delete_temporary_user(&root).await?;
        }
        Ok(())
    }

    async fn delete_temporary_user(&self, client: &Client) -> Result<(), Error> {
        let deleted = self.context.timed(client.user_delete(TEMPORARY_USER)).await;
        if is_error(&deleted, EtcdError::UserNotFound) { Ok(()) } else { deleted.map(drop) }
    }
}
