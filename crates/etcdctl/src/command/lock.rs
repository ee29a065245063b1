//! `lock`.

use cli::failure::{ERROR, Failure};
use cli::{Flag, Spec, flags};
use client::{Client, Mutex, Safety, Session};
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use tokio::process::Command;

use super::signal;
use crate::context::Context;

const TTL: Flag<i64> =
    Flag::new("ttl", "session TTL in seconds; frees the lock if its holder dies").default("10");

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "lock",
        arguments: "<lockname> [exec-command arg1 arg2 ...]",
        summary: "Acquires a lock and holds it, or runs a command while holding it",
        flags: flags![TTL],
        ..Spec::default()
    }
}

/// Holds the lock until SIGINT or SIGTERM, or while the given program runs. The program's exit code
/// becomes etcdctl's.
///
/// # Errors
/// If the arguments are invalid, the session is lost, or a request or the program fails.
pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() == 0 {
        let message = "lock takes a lock name argument and an optional command to execute";
        return Err(Failure::arguments(message));
    }
    let client = context.connected_client().await?;
    let session = Session::new(client.clone(), context.arguments.get(TTL)).await?;
    let name = context.positional(0);
    let taken = tokio::select! {
        taken = Mutex::lock(&session, &name) => Some(taken?),
        code = signal::interrupted() => code.map(|_| None)?,
    };
    let Some(mutex) = taken else {
        // Revoking the lease deletes the waiter's key.
        session.close().await?;
        return Err(Failure::new(ERROR, "context canceled"));
    };
    if context.count() > 1 {
        let outcome = run_with_lock(context, &mutex).await;
        let unlocked = mutex.unlock().await;
        outcome?;
        return Ok(unlocked?);
    }
    let holder = read(context, &client, &mutex).await?;
    if holder.kvs.is_empty() {
        return Err(Failure::new(ERROR, "lock lost on init"));
    }
    context.print(&holder)?;
    tokio::select! {
        code = signal::interrupted() => { code?; }
        () = session.lost() => return Err(Failure::new(ERROR, "session expired")),
    }
    Ok(mutex.unlock().await?)
}

async fn read(
    context: &Context,
    client: &Client,
    mutex: &Mutex<'_>,
) -> Result<RangeResponse, client::Error> {
    let request = RangeRequest { key: mutex.key().clone(), ..RangeRequest::default() };
    context.send_kv(client, Safety::Read, &request).await
}

/// Runs the program named in the arguments while the lock is held.
async fn run_with_lock(context: &Context, mutex: &Mutex<'_>) -> Result<(), Failure> {
    let words = &context.arguments.positional[1..];
    let program = OsStr::from_bytes(&words[0]);
    let status = Command::new(program)
        .args(words[1..].iter().map(|word| OsStr::from_bytes(word)))
        .env("ETCD_LOCK_KEY", OsStr::from_bytes(mutex.key()))
        .env("ETCD_LOCK_REV", mutex.header().revision.to_string())
        .stdin(std::process::Stdio::null())
        .status()
        .await;
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => {
            let code = status.code().and_then(|code| u8::try_from(code).ok());
            // Go exits with the status -1 that it reports for a program killed by a signal.
            Err(Failure::new(code.unwrap_or(u8::MAX), describe(status)))
        }
        Err(error) => Err(Failure::new(ERROR, not_started(program, &error))),
    }
}

/// Formats a program's exit status as Go does.
pub fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit status {code}"),
        (None, signal) => format!("signal: {}", signal.unwrap_or_default()),
    }
}

/// Formats the failure to start a program as Go does.
pub fn not_started(program: &OsStr, error: &std::io::Error) -> String {
    let name = program.to_string_lossy();
    let missing = error.kind() == std::io::ErrorKind::NotFound;
    if missing && !name.contains('/') {
        return format!("exec: \"{name}\": executable file not found in $PATH");
    }
    let text = error.to_string().to_lowercase();
    format!("fork/exec {name}: {}", text.split(" (os error").next().unwrap_or_default())
}
