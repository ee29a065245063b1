//! Runs a command and streams its output, with a time limit.
//!
//! The command stays in this process group, so that Ctrl-C also stops it and its servers.

use crate::workspace;
use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader, PipeReader};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

/// The capacity of the queue between the reader thread and the caller.
const LINES_MAX: usize = 1024;
/// The interval between checks of the time limit.
const LIMIT_INTERVAL: Duration = Duration::from_secs(1);

/// Runs a command, by default in the workspace's root, and passes each line of its standard output
/// and error to `each`.
///
/// # Errors
/// If the command cannot be started.
pub fn lines(command: Command, each: impl FnMut(&str)) -> Result<ExitStatus> {
    let (status, _) = lines_within(command, Duration::MAX, || false, each)?;
    status.context("a command without a limit was killed")
}

/// Runs a command. If it fails, its output is the error.
pub fn succeed(command: Command) -> Result<()> {
    let mut output = Vec::new();
    let status = lines(command, |line| output.push(line.to_owned()))?;
    ensure!(status.success(), "{}", output.join("\n"));
    Ok(())
}

/// Like [`lines`], but kills the command and its descendants after `limit` and returns `None`.
/// The limit starts once `is_waiting` is false. Also returns their CPU time.
///
/// # Errors
/// If the command cannot be started.
pub fn lines_within(
    mut command: Command,
    limit: Duration,
    is_waiting: impl Fn() -> bool,
    mut each: impl FnMut(&str),
) -> Result<(Option<ExitStatus>, Duration)> {
    let (reader, writer) = std::io::pipe().context("make a pipe")?;
    let program = command.get_program().to_string_lossy().into_owned();
    if command.get_current_dir().is_none() {
        command.current_dir(workspace::root());
    }
    command.stdin(Stdio::null());
    command.stdout(writer.try_clone().context("copy a pipe")?).stderr(writer);
    let mut child = command.spawn().with_context(|| format!("run {program}"))?;
    // `command` holds the pipe's write ends, and the reader sees no EOF until they are closed.
    drop(command);
    let lines = read(reader);
    let mut start = Instant::now();
    let has_finished = loop {
        if is_waiting() {
            start = Instant::now();
        } else if start.elapsed() >= limit {
            break false;
        }
        match lines.recv_timeout(LIMIT_INTERVAL) {
            Ok(line) => each(&String::from_utf8_lossy(&line.context("read a command's output")?)),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => break true,
        }
    };
    if !has_finished {
        for member in process_tree(Pid::from_child(&child)) {
            // The process may have exited in the meantime.
            let _ = kill_process(member, Signal::KILL);
        }
    }
    let cpu = cpu_time(child.id()).unwrap_or_default();
    let status = child.wait().with_context(|| format!("wait for {program}"))?;
    Ok((has_finished.then_some(status), cpu))
}

/// The user and system time of a process and of the descendants that it has waited for.
pub fn cpu_time(process: u32) -> Option<Duration> {
    const TICK: Duration = Duration::from_millis(10);
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    let times = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(4);
    times.map(|ticks| Some(TICK * ticks.parse::<u32>().ok()?)).sum()
}

/// The reader thread is detached, because an orphaned process may keep the pipe open.
fn read(pipe: PipeReader) -> Receiver<std::io::Result<Vec<u8>>> {
    let (sender, receiver) = mpsc::sync_channel(LINES_MAX);
    std::thread::spawn(move || {
        BufReader::new(pipe).split(b'\n').try_for_each(|line| sender.send(line))
    });
    receiver
}

/// A process and its descendants.
fn process_tree(head: Pid) -> Vec<Pid> {
    let parents = parents();
    let (mut process_tree, mut next) = (vec![head], 0);
    while let Some(&member) = process_tree.get(next) {
        process_tree
            .extend(parents.iter().filter(|(_, of)| *of == member).map(|(child, _)| *child));
        next += 1;
    }
    process_tree
}

/// Each process with its parent. A Linux container may lack `ps`.
fn parents() -> Vec<(Pid, Pid)> {
    let pid = |text: &str| Pid::from_raw(text.trim().parse().ok()?);
    if let Ok(folders) = std::fs::read_dir("/proc") {
        let all = folders.flatten().filter_map(|folder| pid(folder.file_name().to_str()?));
        return all.filter_map(|process| Some((process, parent(process)?))).collect();
    }
    let output = Command::new("ps").args(["-A", "-o", "pid=", "-o", "ppid="]).output();
    let table = output.ok().and_then(|it| String::from_utf8(it.stdout).ok()).unwrap_or_default();
    let rows = table.lines().filter_map(|line| line.trim().split_once(' '));
    rows.filter_map(|(process, parent)| pid(process).zip(pid(parent))).collect()
}

fn parent(process: Pid) -> Option<Pid> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let number = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
    Pid::from_raw(number.trim().parse().ok()?)
}

/// The same command under Linux's idle scheduling policy, so that it yields to every other process.
pub fn when_idle(command: &Command) -> Command {
    let mut idle = Command::new("chrt");
    idle.args(["--idle", "0"]).arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => idle.env(name, value),
            None => idle.env_remove(name),
        };
    }
    if let Some(dir) = command.get_current_dir() {
        idle.current_dir(dir);
    }
    idle
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_does_not_run_while_the_command_waits() {
        for is_waiting in [true, false] {
            let result = lines_within(Command::new("true"), Duration::ZERO, || is_waiting, |_| {});
            assert_eq!(result.unwrap().0.is_some(), is_waiting);
        }
    }

    #[test]
    fn timeout_kills_descendants() {
        // A slow shell is killed before it prints.
        let grandchild = harness::poll::until("the shell prints in time", || {
            let mut command = Command::new("sh");
            command.args(["-c", "sh -c 'sleep 600 & echo $!; wait'; true"]);
            let mut grandchild = String::new();
            let limit = Duration::from_secs(1);
            let status = lines_within(command, limit, || false, |line| grandchild.push_str(line));
            assert_eq!(status.unwrap().0, None);
            grandchild.parse::<u32>()
        });
        // The file is empty or missing once the process has exited.
        let arguments = format!("/proc/{grandchild}/cmdline");
        harness::poll::until("the grandchild exits", || {
            std::fs::read(&arguments).unwrap_or_default().is_empty()
        });
    }
}
