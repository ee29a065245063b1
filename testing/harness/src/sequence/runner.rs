//! Runs `etcdctl` commands and records their outcomes.

use super::line::Command;
use crate::http::http_get;
use crate::mask::{Mask, Masks};
use crate::poll::{self, DEADLINE};
use crate::port::Port;
use crate::process::{Run, run};
use crate::protobuf;
use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

/// A watcher that is still counted this long after its command has exited is taken as leaked. If it
/// was not, the next watch command only waits longer.
const LEAKED_AFTER: Duration = Duration::from_secs(2);

/// The capacity of the queue of unread output lines.
const LINE_QUEUE_MAX: usize = 10_000;

/// The masked output and the exit code of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// The line number in the sequence.
    pub number: usize,
    /// The command, as written.
    pub text: String,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
    /// The exit code; `None` for a command that was interrupted.
    pub code: Option<i32>,
}

impl Outcome {
    /// The output and the exit code as one text, with `stderr: ` before each line of standard
    /// error. Different outcomes of a command have different texts.
    #[must_use]
    pub fn response(&self) -> String {
        let mut text = String::new();
        for (prefix, stream) in [("", &self.stdout), ("stderr: ", &self.stderr)] {
            for line in stream.split_inclusive('\n') {
                let unterminated = if line.ends_with('\n') { "" } else { "<no newline>\n" };
                text.extend([prefix, line, unterminated]);
            }
        }
        match self.code {
            Some(code) => format!("{text}exit code {code}"),
            None => format!("{text}interrupted"),
        }
    }
}

pub struct Runner {
    etcdctl: PathBuf,
    port: u16,
    variables: BTreeMap<String, String>,
    masks: Masks,
    /// The server's watcher count while no command is watching.
    idle_watchers: f64,
}

impl Runner {
    pub fn new(etcdctl: &Path, client: &Port, temporary: &Path, mut masks: Masks) -> Self {
        let temporary = temporary.display().to_string();
        masks.replace(&temporary, "<tmp>");
        let endpoint = format!("127.0.0.1:{}", client.number());
        let variables = [("TMP", temporary), ("ENDPOINT", endpoint)];
        let variables = variables.into_iter().map(|(name, value)| (name.to_owned(), value));
        Self {
            etcdctl: etcdctl.to_owned(),
            port: client.number(),
            variables: variables.collect(),
            masks,
            idle_watchers: 0.0,
        }
    }

    /// Runs a command and its concurrent commands.
    pub fn run(&mut self, number: usize, command: &Command) -> Result<Vec<Outcome>> {
        match command.lines {
            None => Ok(vec![self.run_to_completion(number, command)?]),
            Some(lines) => self.run_lines(number, command, lines),
        }
    }

    fn run_to_completion(&mut self, number: usize, command: &Command) -> Result<Outcome> {
        let stdin = self.expand(&command.stdin)?;
        let process = self.process(command)?;
        let done = run(Run { command: process, stdin, deadline: DEADLINE })?;
        if let Some(name) = &command.save {
            self.save(name, &done.out());
        }
        let shown = shown(command, &done.stdout);
        let mut stderr = done.err();
        if command.masks.contains(&Mask::Crash) {
            stderr.truncate(stderr.find('\n').unwrap_or(stderr.len()));
        }
        Ok(Outcome {
            number,
            text: command.text.clone(),
            stdout: self.masks.apply(&shown, &command.masks),
            stderr: self.masks.apply(&stderr, &command.masks),
            code: Some(done.code),
        })
    }

    /// Runs a command until it has printed `lines` lines, and its concurrent commands meanwhile.
    fn run_lines(
        &mut self,
        number: usize,
        command: &Command,
        lines: usize,
    ) -> Result<Vec<Outcome>> {
        let watched = command.after == 0 && !command.concurrent.is_empty();
        if watched {
            // The previous command's watchers may still be counted, some forever: etcd 3.5 keeps
            // counting a watcher whose creation was denied.
            let idle = || self.watchers().filter(|count| *count <= self.idle_watchers);
            let count = poll::within(LEAKED_AFTER, "no watchers", idle).ok();
            self.idle_watchers = count.or_else(|| self.watchers()).unwrap_or_default();
        }
        let stdin = self.expand(&command.stdin)?;
        let mut running = Running::start(self.process(command)?, &stdin)?;
        let mut seen = running.lines(command.after)?;
        if watched {
            // A command does not report when its watches are established. One that is never
            // established shows in the outcome.
            let typed = stdin.split(|byte| *byte == b'\n').filter(|it| it.starts_with(b"watch "));
            let expected = self.idle_watchers + typed.count().max(1) as f64;
            let _ = poll::within(DEADLINE, "the watches", || {
                running.has_exited() || self.watchers() >= Some(expected)
            });
        }
        let mut concurrent = Vec::new();
        for other in &command.concurrent {
            concurrent.extend(self.run(number, other)?);
        }
        seen.extend(running.lines(lines - command.after)?);
        if let Some(name) = &command.save {
            self.save(name, &seen.join("\n"));
        }
        running.interrupt()?;
        let mut stdout = self.masks.apply(&seen.join("\n"), &command.masks);
        stdout.push('\n');
        let text = command.text.clone();
        let mut outcomes =
            vec![Outcome { number, text, stdout, stderr: String::new(), code: None }];
        outcomes.extend(concurrent);
        Ok(outcomes)
    }

    /// Saves the first id in `output`. If there is none, later commands show the difference.
    fn save(&mut self, name: &str, output: &str) {
        let id = first_id(output).unwrap_or_else(|| "nothing".to_owned());
        self.variables.insert(name.to_owned(), id);
    }

    fn process(&self, command: &Command) -> Result<std::process::Command> {
        let mut process = std::process::Command::new(&self.etcdctl);
        let clean = std::env::vars_os().filter(|(name, _)| {
            let name = name.to_string_lossy();
            name.starts_with("ETCDCTL_") || name.starts_with("ETCD_")
        });
        for (name, _) in clean {
            process.env_remove(name);
        }
        // A command may set these itself. The dial timeout also limits a login, and a busy machine
        // can exceed its default of 2 s.
        for (flag, variable, value) in [
            ("--endpoints", "ETCDCTL_ENDPOINTS", &*self.variables["ENDPOINT"]),
            ("--dial-timeout", "ETCDCTL_DIAL_TIMEOUT", "20s"),
            ("--command-timeout", "ETCDCTL_COMMAND_TIMEOUT", "20s"),
        ] {
            if !command.words.iter().any(|word| word.starts_with(flag.as_bytes())) {
                process.env(variable, value);
            }
        }
        for (name, value) in &command.variables {
            let value = self.expand(value.as_bytes())?;
            process.env(name, OsString::from_vec(value));
        }
        for word in &command.words {
            process.arg(OsString::from_vec(self.expand(word)?));
        }
        process.current_dir(&self.variables["TMP"]);
        Ok(process)
    }

    /// Substitutes `$NAME` variables.
    fn expand(&self, bytes: &[u8]) -> Result<Vec<u8>> {
        let mut out = Vec::with_capacity(bytes.len());
        let mut rest = bytes;
        while let Some((first, after)) = rest.split_first() {
            rest = after;
            let is_name = |byte: &u8| byte.is_ascii_uppercase() || b"0123456789_".contains(byte);
            let length = after.iter().take_while(|byte| is_name(byte)).count();
            // `$ETCD_*` is left for the programs that etcdctl runs.
            if *first != b'$' || length == 0 || after.starts_with(b"ETCD_") {
                out.push(*first);
                continue;
            }
            let name = String::from_utf8_lossy(&after[..length]).into_owned();
            let value = self.variables.get(&name);
            let value = value.with_context(|| format!("nothing was saved as ${name}"))?;
            out.extend_from_slice(value.as_bytes());
            rest = &after[length..];
        }
        Ok(out)
    }

    /// The watcher count from the server's metrics.
    fn watchers(&self) -> Option<f64> {
        let metrics = http_get(self.port, "/metrics").ok()?.body;
        let line = metrics
            .lines()
            .find_map(|line| line.strip_prefix("etcd_debugging_mvcc_watcher_total "));
        line?.trim().parse().ok()
    }
}

/// The output as text, with protobuf formatted field by field.
fn shown(command: &Command, stdout: &[u8]) -> String {
    let text = String::from_utf8_lossy(stdout).into_owned();
    let protobuf = command.words.iter().any(|word| word.ends_with(b"protobuf"));
    if !protobuf {
        return text;
    }
    protobuf::show(stdout).unwrap_or(text)
}

/// The first 64-bit id in hexadecimal.
fn first_id(text: &str) -> Option<String> {
    let words = text.split(|character: char| !character.is_ascii_alphanumeric());
    let mut ids = words.filter(|word| {
        (13..=16).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_hexdigit())
    });
    ids.next().map(str::to_owned)
}

/// A command that does not exit on its own. Killed on drop.
struct Running {
    child: Child,
    lines: Receiver<String>,
    /// Kept open so that the command does not see end of input.
    _stdin: std::process::ChildStdin,
}

impl Running {
    fn start(mut command: std::process::Command, input: &[u8]) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().context("start a command")?;
        let mut stdin = child.stdin.take().context("standard input is piped")?;
        // A command that exits without reading closes the pipe.
        let _ = stdin.write_all(input);
        let (sender, lines) = sync_channel(LINE_QUEUE_MAX);
        forward(child.stdout.take().context("standard output is piped")?, sender);
        // Standard error is not compared, but must be drained.
        let (sender, _) = sync_channel(1);
        forward(child.stderr.take().context("standard error is piped")?, sender);
        Ok(Self { child, lines, _stdin: stdin })
    }

    /// The next `count` lines of output. Returns fewer if the command exits or times out, which
    /// shows in the outcome.
    fn lines(&self, count: usize) -> Result<Vec<String>> {
        let start = Instant::now();
        let mut lines = Vec::new();
        while lines.len() < count {
            let left = DEADLINE.saturating_sub(start.elapsed());
            match self.lines.recv_timeout(left) {
                Ok(line) => lines.push(line),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => {
                    lines.push("(no more lines in time)".to_owned());
                    break;
                }
            }
        }
        Ok(lines)
    }

    fn has_exited(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(Some(_)))
    }

    fn interrupt(mut self) -> Result<()> {
        if self.has_exited() {
            return Ok(());
        }
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        let pid = pid.context("a process id is positive")?;
        // The process may have exited already.
        let _ = kill_process(pid, Signal::INT);
        if crate::process::wait(&mut self.child, DEADLINE)?.is_none() {
            bail!("a command is still running after SIGINT");
        }
        Ok(())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Reads lines until end of file and sends them to `to`, dropping those that it does not accept.
fn forward(from: impl Read + Send + 'static, to: SyncSender<String>) {
    std::thread::spawn(move || {
        let mut reader = BufReader::new(from);
        let mut line = Vec::new();
        while reader.read_until(b'\n', &mut line).is_ok_and(|count| count > 0) {
            let text = String::from_utf8_lossy(&line).trim_end_matches('\n').to_owned();
            let _ = to.try_send(text);
            line.clear();
        }
    });
}
