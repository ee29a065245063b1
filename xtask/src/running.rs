//! Runs a command and reads what it prints, for no longer than it is given.
//!
//! Does not know what the lines mean. A command stays in this process group, so that an interrupt from
//! the terminal ends it and its servers.

use crate::workspace;
use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader, PipeReader};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

/// So many lines may wait to be looked at.
const LINES_MAX: usize = 1024;

/// Runs a command, in the workspace unless it says where, and gives its lines, of both outputs, as
/// they come.
///
/// # Errors
/// If it can't be run.
pub fn lines(command: Command, each: impl FnMut(&str)) -> Result<ExitStatus> {
    lines_within(command, Duration::MAX, each)?.context("a command without a limit was killed")
}

/// The same; `None` if its output has not ended within `limit`: then it was killed, with its descendants.
///
/// # Errors
/// If it can't be run.
pub fn lines_within(
    mut command: Command,
    limit: Duration,
    mut each: impl FnMut(&str),
) -> Result<Option<ExitStatus>> {
    let (reader, writer) = std::io::pipe().context("make a pipe")?;
    let program = command.get_program().to_string_lossy().into_owned();
    if command.get_current_dir().is_none() {
        command.current_dir(workspace::root());
    }
    command.stdin(Stdio::null());
    command.stdout(writer.try_clone().context("copy a pipe")?).stderr(writer);
    let mut child = command.spawn().with_context(|| format!("run {program}"))?;
    // The command holds the writing ends of the pipe; while it lives, so does the reading loop.
    drop(command);
    let (start, lines) = (Instant::now(), read(reader));
    let has_ended = loop {
        let Some(left) = limit.checked_sub(start.elapsed()) else { break false };
        match lines.recv_timeout(left) {
            Ok(line) => each(&String::from_utf8_lossy(&line.context("read a command's output")?)),
            Err(error) => break error == RecvTimeoutError::Disconnected,
        }
    };
    if !has_ended {
        for member in family(Pid::from_child(&child)) {
            // It may have ended by itself meanwhile.
            let _ = kill_process(member, Signal::KILL);
        }
    }
    let status = child.wait().with_context(|| format!("wait for {program}"))?;
    Ok(has_ended.then_some(status))
}

/// Nobody waits for the thread that reads: a process that was left behind may keep the pipe open.
fn read(pipe: PipeReader) -> Receiver<std::io::Result<Vec<u8>>> {
    let (sender, receiver) = mpsc::sync_channel(LINES_MAX);
    std::thread::spawn(move || {
        BufReader::new(pipe).split(b'\n').try_for_each(|line| sender.send(line))
    });
    receiver
}

/// A process and its descendants, as far as `/proc` tells of them.
fn family(head: Pid) -> Vec<Pid> {
    let folders = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let all =
        folders.filter_map(|folder| Pid::from_raw(folder.file_name().to_str()?.parse().ok()?));
    let parents: Vec<_> = all.filter_map(|process| Some((process, parent(process)?))).collect();
    let (mut family, mut next) = (vec![head], 0);
    while let Some(&member) = family.get(next) {
        family.extend(parents.iter().filter(|(_, of)| *of == member).map(|(child, _)| *child));
        next += 1;
    }
    family
}

fn parent(process: Pid) -> Option<Pid> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let number = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
    Pid::from_raw(number.trim().parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_command_has_started_is_killed_with_it() {
        let mut command = Command::new("sh");
        command.args(["-c", "sh -c 'sleep 600 & echo $!; wait'; true"]);
        let mut grandchild = String::new();
        let status =
            lines_within(command, Duration::from_secs(3), |line| grandchild.push_str(line));
        assert_eq!(status.unwrap(), None);
        // That of a process that has ended is empty, or not there.
        let arguments = format!("/proc/{}/cmdline", grandchild.parse::<u32>().unwrap());
        let start = Instant::now();
        while std::fs::read(&arguments).is_ok_and(|arguments| !arguments.is_empty()) {
            assert!(start.elapsed() < Duration::from_secs(20), "it goes on");
            std::thread::yield_now();
        }
    }
}
