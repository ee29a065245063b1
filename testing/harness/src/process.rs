//! Runs a command to completion, with a deadline, or in the background.

use crate::poll;
use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use std::borrow::BorrowMut;
use std::io::{Read, Write};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::JoinHandle;
use std::time::Duration;

/// Where a program that is built for coverage writes its counters.
const PROFILE_VARIABLE: &str = "LLVM_PROFILE_FILE";

/// A process that is killed on drop.
#[derive(Debug)]
pub struct Background(pub Child);

impl Drop for Background {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = (self.0.kill(), self.0.wait());
    }
}

/// A command to run.
#[derive(Debug)]
pub struct Run {
    /// The executable, arguments, environment and working directory; [`run`] sets the streams.
    pub command: Command,
    /// The bytes written to standard input.
    pub stdin: Vec<u8>,
    /// The time after which the process is killed.
    pub deadline: Duration,
}

/// The output and exit code of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finished {
    /// The complete standard output.
    pub stdout: Vec<u8>,
    /// The complete standard error.
    pub stderr: Vec<u8>,
    /// The exit code; 128 + n after signal n, as in a shell.
    pub code: i32,
}

impl Finished {
    /// Standard output as text.
    #[must_use]
    pub fn out(&self) -> String {
        String::from_utf8_lossy(&self.stdout).into_owned()
    }

    /// Standard error as text.
    #[must_use]
    pub fn err(&self) -> String {
        String::from_utf8_lossy(&self.stderr).into_owned()
    }

    /// Standard output as text, if the command succeeded.
    ///
    /// # Errors
    /// Standard error as text, unless the exit code is 0.
    pub fn into_result(self) -> Result<String, String> {
        if self.code == 0 { Ok(self.out()) } else { Err(self.err()) }
    }
}

/// Clears a command's environment, except for the variable that a coverage run needs.
pub fn clear_env(command: &mut Command) -> &mut Command {
    command.env_clear();
    if let Some(pattern) = std::env::var_os(PROFILE_VARIABLE) {
        command.env(PROFILE_VARIABLE, pattern);
    }
    command
}

/// Like [`finish`], for a command that must succeed.
///
/// # Panics
/// Also unless the exit code is 0, with the command and its output.
#[track_caller]
pub fn succeed(mut command: impl BorrowMut<Command>) -> Finished {
    let command: &mut Command = command.borrow_mut();
    let finished = finish(&mut *command);
    assert_eq!(finished.code, 0, "{command:?}: {}{}", finished.out(), finished.err());
    finished
}

/// Runs a command without input. It may exit with any code.
///
/// # Panics
/// If the command cannot be started or has not exited after [`poll::DEADLINE`].
#[track_caller]
pub fn finish(command: impl BorrowMut<Command>) -> Finished {
    finish_with_input(command, "")
}

/// Like [`finish`], with bytes for standard input.
#[track_caller]
pub fn finish_with_input(
    mut command: impl BorrowMut<Command>,
    stdin: impl Into<Vec<u8>>,
) -> Finished {
    run_to_completion(command.borrow_mut(), stdin.into(), poll::DEADLINE).expect("run a command")
}

/// Runs a command without input.
///
/// # Errors
/// If the command cannot be started or has not exited by the deadline.
pub fn run_within(mut command: Command, deadline: Duration) -> Result<Finished> {
    run_to_completion(&mut command, Vec::new(), deadline)
}

/// Runs a command to completion.
///
/// # Errors
/// If the command cannot be started or has not exited by the deadline.
pub fn run(run: Run) -> Result<Finished> {
    let Run { mut command, stdin, deadline } = run;
    run_to_completion(&mut command, stdin, deadline)
}

fn run_to_completion(
    command: &mut Command,
    stdin: Vec<u8>,
    deadline: Duration,
) -> Result<Finished> {
    let shown = format!("{command:?}");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("start {shown}"))?;
    let mut input = child.stdin.take().context("standard input is piped")?;
    // A process that exits without reading closes the pipe, so a write error is ignored.
    let writer = std::thread::spawn(move || drop(input.write_all(&stdin)));
    let stdout = read_all(child.stdout.take().context("standard output is piped")?);
    let stderr = read_all(child.stderr.take().context("standard error is piped")?);
    let exited = wait(&mut child, deadline)?;
    if exited.is_none() {
        child.kill().context("kill a program at its deadline")?;
        child.wait().context("wait for a killed program")?;
    }
    let stdout = stdout.join().unwrap_or_default();
    let stderr = stderr.join().unwrap_or_default();
    let _ = writer.join();
    match exited {
        Some(status) => Ok(Finished { stdout, stderr, code: code(status) }),
        None => bail!(
            "{shown}: timed out after {deadline:?}; output: {}{}",
            String::from_utf8_lossy(&stdout),
            String::from_utf8_lossy(&stderr)
        ),
    }
}

/// Waits for a process to exit; `None` if the deadline passes first.
///
/// # Errors
/// If the process's status cannot be read.
pub fn wait(child: &mut Child, deadline: Duration) -> Result<Option<ExitStatus>> {
    let exited = poll::within(deadline, "the exit", || child.try_wait().transpose());
    exited.ok().transpose().context("wait for a program")
}

/// Sends a signal. After SIGSTOP, waits until every thread has stopped: the kernel wakes one thread
/// to stop the others, which go on serving requests until that thread gets a core.
///
/// # Errors
/// If the signal cannot be sent, or the process does not stop.
pub fn signal(child: &Child, signal: Signal) -> Result<()> {
    let pid = Pid::from_child(child);
    kill_process(pid, signal).context("send a signal")?;
    if signal == Signal::STOP {
        let events = WaitIdOptions::STOPPED | WaitIdOptions::EXITED;
        let options = events | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let status = || waitid(WaitId::Pid(pid), options).transpose();
        poll::within(poll::DEADLINE, "the process stops", status)?.context("wait for a stop")?;
    }
    Ok(())
}

/// The exit code as a shell reports it.
pub fn code(status: ExitStatus) -> i32 {
    use std::os::unix::process::ExitStatusExt;
    status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default())
}

fn read_all(mut from: impl Read + Send + 'static) -> JoinHandle<Vec<u8>> {
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        // Output read before an error is still useful.
        let _ = from.read_to_end(&mut bytes);
        bytes
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, stdin: &[u8], deadline: Duration) -> Result<Finished> {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        run(Run { command, stdin: stdin.to_vec(), deadline })
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn process_has_stopped_when_signal_returns() {
        let child = Background(Command::new("sleep").arg("1000").spawn().unwrap());
        for _ in 0..50 {
            signal(&child.0, Signal::STOP).unwrap();
            let stat = std::fs::read_to_string(format!("/proc/{}/stat", child.0.id())).unwrap();
            assert!(stat.contains(") T "), "{stat}");
            signal(&child.0, Signal::CONT).unwrap();
        }
    }

    #[test]
    #[should_panic(expected = "out\nerr\n")]
    fn succeed_panics_with_the_output_of_a_failed_command() {
        succeed(Command::new("sh").args(["-c", "echo out; echo err >&2; exit 3"]));
    }

    #[test]
    fn cleared_environment_keeps_only_the_profile_variable() {
        let Ok(pattern) = std::env::var(PROFILE_VARIABLE) else {
            succeed(crate::this_test().env(PROFILE_VARIABLE, "/dev/null"));
            return;
        };
        let variables = succeed(clear_env(&mut Command::new("env"))).out();
        assert_eq!(variables, format!("{PROFILE_VARIABLE}={pattern}\n"));
    }

    #[test]
    fn output_and_exit_code_are_captured() {
        let long = poll::DEADLINE;
        let done = shell("cat; echo err >&2; exit 3", b"in", long).unwrap();
        assert_eq!((done.out().as_str(), done.err().as_str(), done.code), ("in", "err\n", 3));
        assert_eq!(shell("kill -TERM $$", b"", long).unwrap().code, 143);
        // A slow shell is killed before it prints.
        poll::until("the error has the output", || {
            let error = shell("echo begun; exec sleep 100", b"", Duration::from_millis(200));
            error.unwrap_err().to_string().contains("output: begun")
        });
    }
}
