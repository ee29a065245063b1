//! `lock`.

use cli::failure::{ERROR, Failure};
use cli::{Flag, Spec, flags};
use client::{Error, LockGuard, Session};
use proto::etcdserverpb::RangeResponse;
use rustix::process::Signal;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

use super::job::Job;
use super::queue::{Participant, leave};
use super::retry::retry;
use super::signal::Signals;
use crate::context::{Context, warn};

const TTL: Flag<i64> =
    Flag::new("ttl", "session TTL in seconds; frees the lock if its holder dies").default("10");
const STOP_ON_LOSS: Flag<bool> = Flag::new(
    "stop-on-loss",
    "stop the command and its children if the lock is lost or about to expire, or etcdctl dies (oxetcd only)",
)
.default("true");

const LOST: &str = "the lock was lost while the command ran";
const NOT_RENEWED: &str = "the lock could not be renewed in time while the command ran; a larger --ttl outlasts a longer outage";

/// The percentages of the TTL without a renewal after which the program gets SIGTERM and SIGKILL.
/// It must be gone before the lease can expire, because the next holder then starts.
const TERM_PERCENT: u32 = 80;
const KILL_PERCENT: u32 = 95;
/// The longest time from SIGTERM to SIGKILL once the lock is gone.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between checks for an overdue renewal before the program starts.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(50);

/// How long the release of the lock is tried after the program has exited.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "lock",
        arguments: "<lockname> [exec-command arg1 arg2 ...]",
        summary: "Acquires a lock and holds it, or runs a command while holding it",
        flags: flags![TTL, STOP_ON_LOSS],
        ..Spec::default()
    }
}

/// Holds the lock until SIGINT or SIGTERM, or while the given program runs. The program's exit code
/// becomes etcdctl's, unless it is 0 and the lock was lost.
///
/// # Errors
/// If the arguments are invalid, the session is lost, or a request or the program fails.
pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() == 0 {
        let message = "lock takes a lock name argument and an optional command to execute";
        return Err(Failure::arguments(message));
    }

    let mut participant = Participant::connect(context).await?;
    let name = context.positional(0);
    let timeout = context.globals.command_timeout;
    loop {
        let session = participant.session(context.arguments.get(TTL)).await?;
        let Some(guard) = participant.wait(&session, session.lock(&name)).await? else { continue };
        if context.count() > 1 {
            if participant.wait(&session, renewed(&session, &guard)).await?.is_none() {
                continue;
            }
            return run_with_lock(context, &session, guard, &mut participant.signals).await;
        }

        let announce = |holder: RangeResponse| {
            if holder.kvs.is_empty() {
                return Err(Failure::new(ERROR, "lock lost on init"));
            }
            context.print(&holder)
        };
        participant.hold(&session, guard.key(), guard.lost(), &announce, "session expired").await?;
        return leave(&session, timeout, guard.unlock()).await;
    }
}

/// The time at which `percent` of the TTL will have passed since the last confirmed renewal was
/// sent.
fn time_at(session: &Session, percent: u32) -> Instant {
    session.deadline() - session.ttl() * (100 - percent) / 100
}

/// Waits for an overdue renewal, as after an outage. A program would otherwise be stopped at once.
async fn renewed(session: &Session, guard: &LockGuard) -> Result<(), Error> {
    while time_at(session, TERM_PERCENT) <= Instant::now() {
        tokio::select! {
            () = guard.lost() => return Err(Error::SessionExpired),
            () = sleep(RENEWAL_INTERVAL) => {}
        }
    }
    Ok(())
}

/// Waits until a renewal is so late that the program must stop. Cancel safe.
async fn overdue(session: &Session) {
    while Instant::now() < time_at(session, TERM_PERCENT) {
        sleep_until(time_at(session, TERM_PERCENT)).await;
    }
}

/// Runs the program named in the arguments, and then releases the lock.
async fn run_with_lock(
    context: &Context,
    session: &Session,
    guard: LockGuard,
    signals: &mut Signals,
) -> Result<(), Failure> {
    let words = &context.arguments.positional[1..];
    let program = OsStr::from_bytes(&words[0]);
    let mut command = Command::new(program);
    command
        .args(words[1..].iter().map(|word| OsStr::from_bytes(word)))
        .env("ETCD_LOCK_KEY", OsStr::from_bytes(guard.key()))
        .env("ETCD_LOCK_REV", guard.header().revision.to_string())
        .stdin(Stdio::null());

    let stops = context.arguments.get(STOP_ON_LOSS);
    let mut loss = None;
    let exit = async {
        let mut job = Job::start(&mut command, stops)?;
        let (cause, kill_at) = tokio::select! {
            biased;
            () = guard.lost() => {
                (LOST, time_at(session, KILL_PERCENT).min(Instant::now() + STOP_TIMEOUT))
            }
            status = wait_for_exit(&mut job, signals) => return status,
            () = overdue(session), if stops => (NOT_RENEWED, time_at(session, KILL_PERCENT)),
        };
        loss = Some(cause);

        let endpoints = session.client().endpoints().join(",");
        let action = if stops { "stopping the command" } else { "the command keeps running" };
        warn(action, &endpoints, cause);
        if stops && let Err(error) = job.stop(kill_at).await {
            warn("a part of the command may keep running", &endpoints, &error.to_string());
        }
        wait_for_exit(&mut job, signals).await
    };
    let outcome = match exit.await {
        Ok(status) if status.success() => Ok(()),
        // etcdctl's own signal has stopped the program. The loss is reported below.
        Ok(status) if loss.is_some() && stops && status.code().is_none() => Ok(()),
        Ok(status) => {
            let code = status.code().and_then(|code| u8::try_from(code).ok());
            // Go exits with the status -1 that it reports for a program killed by a signal.
            Err(Failure::new(code.unwrap_or(u8::MAX), describe(status)))
        }
        Err(error) => Err(Failure::new(ERROR, not_started(program, &error))),
    };

    // If the release fails, the next holder waits for the TTL. So it gets more time, unless the
    // lock is lost already.
    let timeout = context.globals.command_timeout;
    let timeout = if loss.is_some() { timeout } else { timeout.max(UNLOCK_TIMEOUT) };
    let release = async {
        // The program may have exited before the loss was reported.
        let client = session.client();
        let kvs = retry(client, async || client.get(guard.key()).await).await?.kvs;
        if kvs.first().is_none_or(|kv| kv.create_revision != guard.fencing_token()) {
            loss.get_or_insert(LOST);
        }
        guard.unlock().await
    };
    let released = leave(session, timeout, Box::pin(release)).await;

    outcome?;
    loss.map_or(released, |cause| Err(Failure::new(ERROR, cause)))
}

/// The lock must outlast the program, so signals do not stop the wait. A container is stopped by a
/// signal to PID 1 alone, which therefore passes it on.
async fn wait_for_exit(job: &mut Job, signals: &mut Signals) -> std::io::Result<ExitStatus> {
    loop {
        let code = tokio::select! {
            status = job.wait() => return status,
            code = signals.next(), if cli::signals::is_pid_1() => code,
        };
        // `Signals` returns a shell's exit code, which is 128 plus the signal's number.
        if let Some(signal) = Signal::from_named_raw(i32::from(code) - 128) {
            job.signal(signal);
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
    format!("fork/exec {name}: {}", go_format::go_error_text(error))
}
