//! `lock`.

use cli::failure::{ERROR, Failure};
use cli::{Flag, Spec, flags};
use client::Mutex;
use proto::etcdserverpb::RangeResponse;
use rustix::process::{Pid, Signal, kill_process};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;
use tokio::process::{Child, Command};

use super::queue::{Participant, leave};
use super::signal::Signals;
use crate::context::Context;

const TTL: Flag<i64> =
    Flag::new("ttl", "session TTL in seconds; frees the lock if its holder dies").default("10");

/// How long the release of the lock is tried after the program has exited.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(30);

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
    let mut participant = Participant::connect(context).await?;
    let (name, timeout) = (context.positional(0), context.globals.command_timeout);
    loop {
        let session = participant.session(context.arguments.get(TTL)).await?;
        let lock = async || Mutex::lock(&session, &name).await;
        let Some(mutex) = participant.wait(&session, lock).await? else { continue };
        if context.count() > 1 {
            let outcome = run_with_lock(context, &mutex, &mut participant.signals).await;
            return outcome.and(leave(&session, timeout.max(UNLOCK_TIMEOUT), mutex.unlock()).await);
        }
        let announce = |holder: RangeResponse| {
            if holder.kvs.is_empty() {
                return Err(Failure::new(ERROR, "lock lost on init"));
            }
            context.print(&holder)
        };
        participant.hold(&session, mutex.key(), &announce, "session expired").await?;
        return leave(&session, timeout, mutex.unlock()).await;
    }
}

/// Runs the program named in the arguments while the lock is held.
async fn run_with_lock(
    context: &Context,
    mutex: &Mutex<'_>,
    signals: &mut Signals,
) -> Result<(), Failure> {
    let words = &context.arguments.positional[1..];
    let program = OsStr::from_bytes(&words[0]);
    let child = Command::new(program)
        .args(words[1..].iter().map(|word| OsStr::from_bytes(word)))
        .env("ETCD_LOCK_KEY", OsStr::from_bytes(mutex.key()))
        .env("ETCD_LOCK_REV", mutex.header().revision.to_string())
        .stdin(std::process::Stdio::null())
        .spawn();
    match async { wait_for_exit(child?, signals).await }.await {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => {
            let code = status.code().and_then(|code| u8::try_from(code).ok());
            // Go exits with the status -1 that it reports for a program killed by a signal.
            Err(Failure::new(code.unwrap_or(u8::MAX), describe(status)))
        }
        Err(error) => Err(Failure::new(ERROR, not_started(program, &error))),
    }
}

/// The lock must outlast the program, so signals do not stop the wait. A container is stopped by a
/// signal to PID 1 alone, which therefore passes it on.
async fn wait_for_exit(mut child: Child, signals: &mut Signals) -> std::io::Result<ExitStatus> {
    loop {
        let code = tokio::select! {
            status = child.wait() => return status,
            code = signals.next(), if cli::signals::is_pid_1() => code,
        };
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        if let Some((pid, signal)) = pid.zip(Signal::from_named_raw(i32::from(code) - 128)) {
            // A program that may not be signaled keeps the lock.
            let _ = kill_process(pid, signal);
        }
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
