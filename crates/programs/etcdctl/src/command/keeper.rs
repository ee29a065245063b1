//! The process between `lock` and its program, which kills the job when `etcdctl` dies.
//!
//! The lease of a killed `etcdctl` expires, and the next holder would work beside the old job.
//! Linux's parent-death signal would reach only the program, and not the commands of a script.
//!
//! The keeper's standard input is a socket. It closes when `etcdctl` dies, and carries the report
//! on the program: its wait status, or the negated `errno` of a failed start.

use cli::failure::Failure;
use nix::unistd::{getpid, getsid};
use rustix::process::{Signal, kill_current_process_group};
use std::ffi::{OsStr, OsString};
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use tokio::signal::unix::{SignalKind, signal};

use super::job::Job;
use super::signal::Signals;

/// The first argument of a keeper.
pub const COMMAND: &str = "__keep";

/// Still runs after an upgrade has replaced the file. The keeper is named after this link, so
/// `killall etcdctl` spares it.
const OWN_PROGRAM: &str = "/proc/self/exe";

/// `etcdctl`'s end of the socket.
pub struct Keeper(UnixStream);

impl Keeper {
    /// Whether a keeper can run, and is needed. The death of PID 1 kills its whole namespace.
    pub fn is_useful() -> bool {
        // Under `ld.so etcdctl`, the link leads to the loader, which cannot be the keeper.
        let is_loader = |name: &OsStr| name.as_encoded_bytes().starts_with(b"ld-");
        let program = Path::new(OWN_PROGRAM).read_link();
        let can_run = program.is_ok_and(|path| !path.file_name().is_some_and(is_loader));
        cfg!(target_os = "linux") && !cli::signals::is_pid_1() && can_run
    }

    /// Returns a command that runs the program of `inner`, with its arguments and variables.
    ///
    /// # Errors
    /// If no socket can be created.
    pub fn wrap(inner: &Command) -> io::Result<(Self, Command)> {
        let (own, other) = UnixStream::pair()?;
        own.set_nonblocking(true)?;

        let mut command = Command::new(OWN_PROGRAM);
        command.arg0("lock-keeper").arg(COMMAND).arg(inner.get_program()).args(inner.get_args());
        command.envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.stdin(OwnedFd::from(other));
        Ok((Self(own), command))
    }

    /// The program's outcome, once the keeper has exited. `None` if the keeper was killed first.
    pub fn report(mut self) -> Option<io::Result<ExitStatus>> {
        let mut report = [0; size_of::<i32>()];
        self.0.read_exact(&mut report).ok()?;
        Some(match i32::from_ne_bytes(report) {
            status @ 0.. => Ok(ExitStatus::from_raw(status)),
            negated => Err(io::Error::from_raw_os_error(-negated)),
        })
    }
}

/// Keeps `etcdctl` running through a terminal's SIGHUP and SIGQUIT. The job gets them too, and must
/// not be killed while it cleans up. Call this after the keeper's start, which inherits `nohup`.
///
/// # Errors
/// If the signals cannot be caught.
pub fn outlast_terminal_signals() -> io::Result<()> {
    // A handler stays installed after its stream is dropped.
    let _quit = signal(SignalKind::quit())?;
    let mut hangup = signal(SignalKind::hangup())?;

    // A terminal signals only the session's leader, as under `ssh -t`, until that one exits.
    // A leader outside the PID namespace has the ID 0, which `rustix` cannot represent.
    if getsid(None) == Ok(getpid()) {
        tokio::spawn(async move {
            hangup.recv().await;
            let _ = kill_current_process_group(Signal::HUP);
        });
    }
    Ok(())
}

/// Runs as the keeper of `program`.
///
/// # Errors
/// If the socket fails, or a part of the job cannot be killed.
pub async fn run(program: &OsStr, arguments: &[OsString]) -> Result<(), Failure> {
    let mut socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    // The keeper must outlast the signals that the whole process group gets.
    let _signals = Signals::catch()?;

    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null());
    let adopts_orphans = true;
    let mut job = match Job::spawn(&mut command, adopts_orphans) {
        Ok(job) => job,
        Err(error) => return Ok(report(&mut socket, &Err(error))?),
    };
    // Caught only now, so that the program still ignores them under `nohup`.
    let _hangup = signal(SignalKind::hangup())?;
    let _quit = signal(SignalKind::quit())?;

    let mut reader = socket.try_clone()?;
    let closed = tokio::task::spawn_blocking(move || io::copy(&mut reader, &mut io::sink()));
    let is_reported = tokio::select! {
        biased;
        _ = closed => false,
        outcome = job.wait() => report(&mut socket, &outcome).is_ok(),
    };
    if !is_reported {
        job.kill().await?;
    }
    Ok(())
}

fn report(socket: &mut UnixStream, outcome: &io::Result<ExitStatus>) -> io::Result<()> {
    let report = match outcome {
        Ok(status) => status.into_raw(),
        Err(error) => -error.raw_os_error().unwrap_or(rustix::io::Errno::INVAL.raw_os_error()),
    };
    socket.write_all(&report.to_ne_bytes())
}
