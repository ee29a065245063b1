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
use tokio::time::{Instant, sleep_until, timeout};

use super::keeper::{Keeper, outlast_terminal_signals};
use super::process_table::{self, ProcessTable};

/// The longest wait for the effect of SIGKILL.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between two reads of the process table while the job stops.
const STOP_INTERVAL: Duration = Duration::from_millis(50);
/// The interval between checks for an exit, in case etcdctl's parent has blocked SIGCHLD.
const REAP_INTERVAL: Duration = Duration::from_secs(1);

/// A running program. It reaps every child of etcdctl, so no other may be awaited meanwhile.
pub struct Job {
    /// The program, or its keeper.
    program: Pid,
    /// Set until the keeper's report is read.
    keeper: Option<Keeper>,
    /// Set once the program is reaped. Its process ID may then belong to another process.
    status: Option<ExitStatus>,
    /// The keeper was killed, so the program may still run.
    is_abandoned: bool,
    child_exits: unix::Signal,
    /// If etcdctl adopts orphans, the descendants that it had before the job. A shell leaves them
    /// when it starts a background command and then runs `exec etcdctl`.
    unrelated: Option<Vec<Pid>>,
}

impl Job {
    /// Starts `command`. With `is_bound`, the job dies with this process where the system allows.
    ///
    /// # Errors
    /// If the program cannot be started. Under a keeper, [`wait`](Self::wait) reports that.
    pub fn start(command: &mut Command, is_bound: bool) -> io::Result<Self> {
        if !is_bound || !Keeper::is_useful() {
            return Self::spawn(command, is_bound);
        }
        let (keeper, mut command) = Keeper::wrap(command)?;
        let job = Self::spawn(&mut command, is_bound)?;
        outlast_terminal_signals()?;
        Ok(Self { keeper: Some(keeper), ..job })
    }

    /// Starts `command` as a child. With `adopts_orphans`, [`stop`](Self::stop) also finds daemons.
    ///
    /// # Errors
    /// If the program cannot be started.
    pub fn spawn(command: &mut Command, adopts_orphans: bool) -> io::Result<Self> {
        let child_exits = unix::signal(SignalKind::child())?;
        let mut unrelated = None;
        if adopts_orphans && process_table::adopt_orphans() {
            let table = ProcessTable::read().ok();
            unrelated = table.map(|table| table.with_descendants(table.children(getpid())));
        }

        let program = Pid::from_child(&command.spawn()?);
        Ok(Self {
            program,
            keeper: None,
            is_abandoned: false,
            status: None,
            child_exits,
            unrelated,
        })
    }

    /// Waits until the program itself has exited. Cancel safe.
    ///
    /// # Errors
    /// If the system does not report its exit.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        loop {
            let reaped = self.reap();
            if let Some(status) = self.status {
                return self.outcome(status).await;
            }
            reaped?;
            let _ = timeout(REAP_INTERVAL, self.child_exits.recv()).await;
        }
    }

    /// The program's outcome, after the child has exited with `status`.
    async fn outcome(&mut self, status: ExitStatus) -> io::Result<ExitStatus> {
        match self.keeper.take().map(Keeper::report) {
            Some(Some(outcome)) => return outcome,
            Some(None) => self.is_abandoned = true,
            None => {}
        }
        if self.is_abandoned {
            self.kill().await?;
        }
        Ok(status)
    }

    /// Sends a signal to the program itself, unless it has exited.
    pub fn signal(&self, signal: Signal) {
        send(self.running_program().as_slice(), signal);
    }

    /// Sends SIGTERM to all processes of the job, and SIGKILL to those that are left at `kill_at`.
    ///
    /// # Errors
    /// If processes may be left, because they cannot be listed or killed.
    pub async fn stop(&mut self, kill_at: Instant) -> io::Result<()> {
        let mut processes = Vec::new();
        let mut listed = self.update(&mut processes);
        if Instant::now() < kill_at {
            // Only once, so that the commands with which a script cleans up can finish.
            send(&processes, Signal::TERM);
        }

        let give_up_at = kill_at.max(Instant::now()) + KILL_TIMEOUT;
        while !processes.is_empty() {
            let now = Instant::now();
            if now >= give_up_at {
                let ids = Vec::from_iter(processes.iter().map(|id| id.as_raw_pid().to_string()));
                return Err(io::Error::other(format!("cannot kill process {}", ids.join(", "))));
            }

            if now < kill_at {
                sleep_until(kill_at.min(now + STOP_INTERVAL)).await;
            } else {
                send(&processes, Signal::KILL);
                sleep_until(now + STOP_INTERVAL).await;
            }
            listed = self.update(&mut processes);
        }
        listed
    }

    /// Sends SIGKILL to all processes of the job.
    ///
    /// # Errors
    /// As [`stop`](Self::stop).
    pub async fn kill(&mut self) -> io::Result<()> {
        self.stop(Instant::now()).await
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
