//! The program that `lock` runs, and the processes that the program starts.
//!
//! The job stays in etcdctl's process group. A signal to that group must reach it, and only the
//! terminal's foreground group may read `/dev/tty`. So the descendants are found in the process
//! table instead. On Linux, etcdctl adopts those whose parent exits.

use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, wait};
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};
use std::time::Duration;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep, timeout};

use super::process_table::{self, ProcessTable};

/// The time from SIGTERM to SIGKILL, and the longest wait for the effect of SIGKILL.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between two reads of the process table while the job stops.
const STOP_INTERVAL: Duration = Duration::from_millis(50);
/// The interval between checks for an exit, in case etcdctl's parent has blocked SIGCHLD.
const REAP_INTERVAL: Duration = Duration::from_secs(1);

/// A running program. It reaps every child of etcdctl, so no other may be awaited meanwhile.
pub struct Job {
    program: Pid,
    /// Set once the program is reaped. Its process ID may then belong to another process.
    status: Option<ExitStatus>,
    child_exits: unix::Signal,
    /// If etcdctl adopts orphans, the descendants that it had before the job. A shell leaves them
    /// when it starts a background command and then runs `exec etcdctl`.
    unrelated: Option<Vec<Pid>>,
}

impl Job {
    /// Starts `command`. With `adopts_orphans`, [`stop`](Self::stop) also finds daemons.
    ///
    /// # Errors
    /// If the program cannot be started.
    pub fn start(command: &mut Command, adopts_orphans: bool) -> io::Result<Self> {
        let child_exits = unix::signal(SignalKind::child())?;
        let mut unrelated = None;
        if adopts_orphans && process_table::adopt_orphans() {
            let table = ProcessTable::read().ok();
            unrelated = table.map(|table| table.with_descendants(table.children(getpid())));
        }

        let program = Pid::from_child(&command.spawn()?);
        Ok(Self { program, status: None, child_exits, unrelated })
    }

    /// Waits until the program itself has exited. Cancel safe.
    ///
    /// # Errors
    /// If the system does not report its exit.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        loop {
            let reaped = self.reap();
            if let Some(status) = self.status {
                return Ok(status);
            }
            reaped?;
            let _ = timeout(REAP_INTERVAL, self.child_exits.recv()).await;
        }
    }

    /// Sends a signal to the program itself, unless it has exited.
    pub fn signal(&self, signal: Signal) {
        send(self.running_program().as_slice(), signal);
    }

    /// Sends SIGTERM to all processes of the job, and SIGKILL to those that outlast the timeout.
    ///
    /// # Errors
    /// If processes may be left, because they cannot be listed or killed.
    pub async fn stop(&mut self) -> io::Result<()> {
        let mut processes = Vec::new();
        let mut listed = self.update(&mut processes);
        // Only once, so that the commands with which a script cleans up can finish.
        send(&processes, Signal::TERM);

        let began = Instant::now();
        while !processes.is_empty() {
            if began.elapsed() >= 2 * STOP_TIMEOUT {
                let ids = Vec::from_iter(processes.iter().map(|id| id.as_raw_pid().to_string()));
                return Err(io::Error::other(format!("cannot kill process {}", ids.join(", "))));
            }
            if began.elapsed() >= STOP_TIMEOUT {
                send(&processes, Signal::KILL);
            }
            sleep(STOP_INTERVAL).await;
            listed = self.update(&mut processes);
        }
        listed
    }

    /// Replaces `processes` with the job's current ones, each after its parent. A script thus gets
    /// a signal before it sees its command exit and starts the next one. If the process table
    /// cannot be read, only the program is listed.
    fn update(&mut self, processes: &mut Vec<Pid>) -> io::Result<()> {
        // This fails once there are no children.
        let _ = self.reap();
        let known = std::mem::replace(processes, Vec::from_iter(self.running_program()));
        let table = ProcessTable::read().map_err(|error| {
            io::Error::other(format!("cannot list the command's child processes: {error}"))
        })?;

        let mut roots = processes.clone();
        match &mut self.unrelated {
            Some(unrelated) => {
                unrelated.retain(|id| table.contains(*id));
                roots.extend(table.children(getpid()).filter(|id| !unrelated.contains(id)));
            }
            // A process whose parent has exited can only be remembered.
            None => roots.extend(known.into_iter().filter(|id| table.contains(*id))),
        }
        *processes = table.with_descendants(roots.into_iter());
        Ok(())
    }

    /// Reaps the children that have exited, including adopted ones.
    fn reap(&mut self) -> io::Result<()> {
        while let Some((id, status)) = wait(WaitOptions::NOHANG)? {
            if self.running_program() == Some(id) {
                self.status = Some(ExitStatus::from_raw(status.as_raw()));
            } else if let Some(unrelated) = &mut self.unrelated {
                unrelated.retain(|other| *other != id);
            }
        }
        Ok(())
    }

    fn running_program(&self) -> Option<Pid> {
        self.status.is_none().then_some(self.program)
    }
}

fn send(processes: &[Pid], signal: Signal) {
    for process in processes {
        // The process may have exited, or belong to another user.
        let _ = kill_process(*process, signal);
    }
}
