//! `watch`: one watch from the command line, or any number from lines on standard input.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::sync::Arc;

use bytes::Bytes;
use cli::failure::{BAD_CONNECTION, ERROR, Failure, INTERRUPTED, INVALID_INPUT};
use cli::{Arguments, Flag, Spec, errln, flags, parse, write_out};
use client::{Watch, end_of_prefix, status_text};
use go_format::quote;
use kv_cli::range::PREFIX;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use tokio::process::Command;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::task::JoinSet;

use super::input::{InputLimit, read_part};
use super::lock::{describe, not_started};
use crate::argify::argify;
use crate::context::Context;
use crate::print::event_type;

const INTERACTIVE: Flag<bool> =
    Flag::new("interactive", "read watch commands from standard input").short('i');
const REV: Flag<i64> = Flag::new("rev", "revision to start watching from");
const PREV_KV: Flag<bool> = Flag::new("prev-kv", "also print the previous key-value pair");
const PROGRESS_NOTIFY: Flag<bool> =
    Flag::new("progress-notify", "request periodic progress notifications");

/// Capacity of the queue of progress requests.
const QUEUE_CAPACITY: usize = 16;

const NO_KEY: &str = "bad number of arguments";
const CONFLICT: &str = "bad number of arguments (found conflicting environment key)";
const NO_COMMAND: &str = "bad number of arguments (found separator --, but no commands)";

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "watch",
        arguments: "[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
        summary: "Shows changes of keys as they happen",
        details: "Shows changes of keys as they happen. A command after '--' is run for each \
                  change, with ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and \
                  ETCD_WATCH_VALUE set.\n\nWith -i, each line of standard input is a watch of its \
                  own (\"watch key --prefix\") or \"progress\". ETCDCTL_WATCH_KEY and \
                  ETCDCTL_WATCH_RANGE_END stand for the arguments.",
        flags: flags![INTERACTIVE, PREFIX, REV, PREV_KV, PROGRESS_NOTIFY],
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments are invalid or the watch is canceled.
pub async fn run(context: &Arc<Context>, words: &[OsString]) -> Result<(), Failure> {
    let preset = preset()?;
    if context.arguments.get(INTERACTIVE) {
        return interactive(context, &preset).await;
    }

    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    let args = WatchArgs::read(&context.arguments, &words, &preset)?;
    let request = args.request().map_err(Failure::arguments)?;

    let client = context.connected_client().await?;
    // Only interactive mode sends progress requests.
    let (_sender, progress) = channel(1);
    follow(context, Watch::new(client, request), &args.command, progress).await?;
    Err(Failure::new(INTERRUPTED, "watch is canceled by the server"))
}

/// The key and range end from `ETCDCTL_WATCH_KEY` and `ETCDCTL_WATCH_RANGE_END`.
fn preset() -> Result<Vec<Bytes>, Failure> {
    let variable = |name| Bytes::from(std::env::var_os(name).unwrap_or_default().into_vec());
    let key = variable("ETCDCTL_WATCH_KEY");
    let end = variable("ETCDCTL_WATCH_RANGE_END");
    match (key.is_empty(), end.is_empty()) {
        (true, false) => Err(Failure::arguments(format_args!(
            "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={}",
            quote(&end)
        ))),
        (true, true) => Ok(Vec::new()),
        (false, true) => Ok(vec![key]),
        (false, false) => Ok(vec![key, end]),
    }
}

/// The arguments of one watch: its keys, and the program to run for each event.
#[derive(Debug)]
struct WatchArgs {
    arguments: Arguments,
    /// The key and the optional range end.
    keys: Vec<Bytes>,
    /// The program and its arguments; empty if there is none.
    command: Vec<Bytes>,
}

impl WatchArgs {
    /// Splits the arguments at `--`. The parser drops the separator, so it is looked up in `words`.
    fn read(arguments: &Arguments, words: &[&[u8]], preset: &[Bytes]) -> Result<Self, Failure> {
        let separator = words.iter().position(|word| *word == b"--");
        let command_len = separator.map_or(0, |position| words.len() - position - 1);
        if separator.is_some() && command_len == 0 {
            return Err(Failure::arguments(NO_COMMAND));
        }

        let given = &arguments.positional;
        let (keys, command) = given.split_at(given.len().saturating_sub(command_len));
        let keys = match (keys.is_empty(), preset.is_empty()) {
            (true, false) => preset.to_vec(),
            (false, false) => return Err(Failure::arguments(CONFLICT)),
            (_, true) => keys.to_vec(),
        };
        Ok(Self { arguments: arguments.clone(), keys, command: command.to_vec() })
    }

    fn request(&self) -> Result<WatchCreateRequest, &'static str> {
        let prefix = self.arguments.get(PREFIX);
        let (key, range_end) = match self.keys.as_slice() {
            [] => return Err(NO_KEY),
            [_, _] if prefix => return Err("`range_end` and `--prefix` are mutually exclusive"),
            [key, end] => (key.clone(), end.clone()),
            [key, ..] if prefix && key.is_empty() => {
                (Bytes::from_static(b"\0"), Bytes::from_static(b"\0"))
            }
            [key, ..] if prefix => (key.clone(), end_of_prefix(key)),
            [key, ..] => (key.clone(), Bytes::new()),
        };
        Ok(WatchCreateRequest {
            key,
            range_end,
            start_revision: self.arguments.get(REV),
            progress_notify: self.arguments.get(PROGRESS_NOTIFY),
            prev_kv: self.arguments.get(PREV_KV),
            ..WatchCreateRequest::default()
        })
    }
}

/// Starts a watch for each input line, until EOF.
async fn interactive(context: &Arc<Context>, preset: &[Bytes]) -> Result<(), Failure> {
    super::password::reserve_stdin_if(|line| line.starts_with(b"watch "));
    let client = context.connected_client().await?;

    let mut lines = lines(InputLimit::of(context));
    // Each watch has a channel, on which a message makes it request progress.
    let mut progress_senders: Vec<Sender<()>> = Vec::new();
    let mut running: JoinSet<Result<(), Failure>> = JoinSet::new();
    loop {
        let line = tokio::select! {
            line = lines.recv() => line,
            Some(result) = running.join_next() => {
                // A canceled watch has already printed the reason; the others continue.
                result.map_err(|error| Failure::new(ERROR, error))??;
                continue;
            }
        };
        let Some(line) = line.transpose()? else {
            return Err(Failure::new(INVALID_INPUT, "error reading watch request line: EOF"));
        };

        let shown = String::from_utf8_lossy(&line).into_owned();
        let words = argify(&line).map_err(|error| {
            Failure::new(INVALID_INPUT, "invalid syntax").with_hint(Some(error.advice()))
        })?;
        match words.first().map(Vec::as_slice) {
            None => errln!("Invalid command: {shown} (watch and progress supported)"),
            Some(b"progress") => {
                for watch in &progress_senders {
                    // Sending fails if the watch has been canceled.
                    let _ = watch.send(()).await;
                }
            }
            Some(b"watch") if words.len() < 2 && preset.is_empty() => {
                errln!("Invalid command {shown} (command type or key is not provided)");
            }
            Some(b"watch") => {
                let args = parse_watch_line(words, preset)?;
                match args.request() {
                    Ok(request) => {
                        let (sender, progress) = channel(QUEUE_CAPACITY);
                        progress_senders.push(sender);
                        let context = context.clone();
                        let watch = Watch::new(client.clone(), request);
                        running.spawn(async move {
                            follow(&context, watch, &args.command, progress).await
                        });
                    }
                    Err(why) => errln!("Invalid command {shown} ({why})"),
                }
            }
            Some(_) => errln!("Invalid command {shown} (only support watch)"),
        }
    }
}

/// Parses a line that starts with `watch`.
fn parse_watch_line(words: Vec<Vec<u8>>, preset: &[Bytes]) -> Result<WatchArgs, Failure> {
    let commands = Spec { commands: vec![spec()], ..Spec::default() };
    let raw: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let given = words.iter().cloned().map(OsString::from_vec).collect();
    let parsed = parse(&commands, given);
    let parsed = parsed.map_err(|failure| Failure::arguments(failure.message()))?;
    WatchArgs::read(&parsed.arguments, &raw, preset)
}

/// Reads the lines of standard input on a blocking thread, up to the first that is too long.
fn lines(limit: InputLimit) -> Receiver<Result<Vec<u8>, Failure>> {
    // A line can be large, so only one is queued.
    let (sender, receiver) = channel(1);
    tokio::task::spawn_blocking(move || {
        let mut stdin = env::stdio::stdin();
        let mut line = Vec::new();
        while read_part(&mut stdin, &mut line).is_ok_and(|bytes| bytes > 0) {
            let is_complete = line.pop_if(|last| *last == b'\n').is_some();
            if let Err(failure) = limit.check("the line", line.len()) {
                let _ = sender.blocking_send(Err(failure));
                return;
            }
            if is_complete && sender.blocking_send(Ok(std::mem::take(&mut line))).is_err() {
                return;
            }
        }
    });
    receiver
}

/// Prints a watch's responses until it is canceled, and runs `command` for each event. Each message
/// on `progress` requests a progress notification.
async fn follow(
    context: &Context,
    watch: Watch,
    command: &[Bytes],
    mut progress: Receiver<()>,
) -> Result<(), Failure> {
    let mut watch = watch.tracking_progress();
    let client_failed = |error| Failure::from_error(BAD_CONNECTION, error);
    loop {
        let response = tokio::select! {
            response = watch.next() => response,
            Some(()) = progress.recv() => {
                watch.request_progress().await.map_err(client_failed)?;
                continue;
            }
        };
        let response = match response {
            Ok(Some(response)) => response,
            Ok(None) => return Ok(()),
            Err(error) => {
                errln!("watch was canceled ({error})");
                return Ok(());
            }
        };

        let revision = response.header.map_or(0, |header| header.revision);
        if response.compact_revision != 0
            && let Ok(client) = Box::pin(context.client()).await
        {
            crate::restored::note_compaction(context, &client).await;
        }
        if response.canceled {
            errln!("watch was canceled ({})", reason(&response));
        } else if response.events.is_empty() && revision != 0 {
            write_out(format!("progress notify: {revision}\n").as_bytes())?;
        }
        context.print(&response)?;
        run_for_each(&response, revision, command).await?;
    }
}

/// The reason why the server canceled a watch, as Go's client reports it.
fn reason(response: &WatchResponse) -> String {
    if response.compact_revision != 0 {
        EtcdError::Compacted.to_string()
    } else if response.cancel_reason.is_empty() {
        EtcdError::FutureRev.to_string()
    } else if response.created {
        // Rejected at creation: the reason is already a complete error message.
        response.cancel_reason.clone()
    } else {
        status_text(&tonic::Status::failed_precondition(response.cancel_reason.clone()))
    }
}

/// Runs `command` once per event, sequentially.
async fn run_for_each(
    response: &WatchResponse,
    revision: i64,
    command: &[Bytes],
) -> Result<(), Failure> {
    let Some((program, words)) = command.split_first() else { return Ok(()) };
    let program = OsStr::from_bytes(program);
    for event in &response.events {
        let kv = event.kv.clone().unwrap_or_default();
        let status = Command::new(program)
            .args(words.iter().map(|word| OsStr::from_bytes(word)))
            .env("ETCD_WATCH_REVISION", revision.to_string())
            .env("ETCD_WATCH_EVENT_TYPE", format!("\"{}\"", event_type(event)))
            .env("ETCD_WATCH_KEY", quote(&kv.key))
            .env("ETCD_WATCH_VALUE", quote(&kv.value))
            .stdin(std::process::Stdio::null())
            .status()
            .await;

        let why = match status {
            Ok(status) if status.success() => continue,
            Ok(status) => describe(status),
            Err(error) => not_started(program, &error),
        };
        let shown: Vec<String> = command.iter().map(quote).collect();
        errln!("command [{}] error ({why})", shown.join(" "));
        return Err(Failure::silent(ERROR));
    }
    Ok(())
}
