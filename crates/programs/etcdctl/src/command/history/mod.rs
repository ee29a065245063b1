//! `history`: the revisions of a key, or the changes of a [`prefix`], since the last compaction.
//!
//! A watch from the compact revision replays them, deletions included. That works on Go members
//! too, and needs only read permission on the key. Revisions are printed as they arrive, so memory
//! does not grow with their number.

mod authors;
mod prefix;
mod print;

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use cli::{Flag, Spec, flags};
use client::{Client, EtcdError, StreamExt, WatchStream};
use kv_cli::range::PREFIX;
use proto::etcdserverpb::WatchResponse;
use proto::mvccpb::Event;
use std::time::Duration;

use crate::context::Context;
use crate::print::value::{SHOW_SECRETS, secrets};
use authors::Attribution;
use print::Printer;

const REV: Flag<i64> = Flag::new("rev", "with --prefix, the first revision to list");

const COMPACTED_MEANWHILE: &str =
    "the history was compacted while it was read; run the command again";

/// How often progress is requested. A server ignores the request while the watch catches up.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Declares the command.
pub fn spec() -> Spec {
    Spec {
        name: "history",
        arguments: "[options] <key>",
        summary: "Shows how a key or a prefix changed since the last compaction",
        details: "\
Shows a key's revisions since the last compaction, oldest first: creations, updates and deletions.
An update of a text value is shown as a diff, and a binary value in hexadecimal. Long values are
cut, and control characters are escaped; -w json has the complete values. The server searches its
whole history, so there is no timeout for that unless --command-timeout is given.

A Kubernetes object is shown and compared as a tree of fields. A Secret's data is hidden, unless
--show-secrets, --hex or -w json is given.

With --prefix, each change of a key with that prefix is one line. `revert` undoes changes.

If the members run with --audit-log, root also sees the author and time of each change.",
        examples: &["etcdctl history /app/config", "etcdctl history /app/ --prefix"],
        flags: flags![PREFIX, REV, SHOW_SECRETS],
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments are invalid, a request fails, or a compaction overtakes the command.
pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() != 1 {
        return Err(Failure::arguments("history command needs one argument as key"));
    }
    if context.arguments.get(PREFIX) {
        return prefix::run(context).await;
    }
    if context.arguments.changed(REV) {
        return Err(Failure::arguments("--rev needs --prefix"));
    }

    let key = context.positional(0);
    let mut printer = Printer::new(&key, context.is_json()?, context.globals.hex);
    printer.secrets = secrets(&context.arguments);

    let client = context.client().await?;
    let current = context.timed(client.get(&key[..]).into_future()).await?;
    let end = End {
        revision: current.header.unwrap_or_default().revision,
        last_put: current.kvs.first().map(|kv| kv.mod_revision),
    };

    printer.attribution = Attribution::connect(context, &client).await;
    // The `Ok` keeps the replay's own failure apart from a timeout.
    let replayed = async { Ok(replay(&client, &key, end, &mut printer).await) };
    context.timed_if_given(replayed).await??;
    printer.finish(end.revision)
}

/// Where the history ends: the state when the command started.
#[derive(Clone, Copy)]
struct End {
    /// The revision of the store.
    revision: i64,
    /// The revision of the key's value; `None` if the key does not exist.
    last_put: Option<i64>,
}

impl End {
    /// Whether a replay that has reached `revision` has seen every event up to this end.
    fn is_reached(self, revision: i64) -> bool {
        revision >= self.last_put.unwrap_or(self.revision)
    }
}

/// Replays from revision 1. If that is compacted, starts again from the compact revision, which the
/// error reports, unless an event has been printed already.
async fn replay(
    client: &Client,
    key: &Bytes,
    end: End,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let mut start = 1;
    loop {
        let error = match replay_from(client, key, start, end, printer).await {
            Ok(outcome) => return outcome,
            Err(error) if error.known() != Some(EtcdError::Compacted) => return Err(error.into()),
            Err(error) => error,
        };
        match error.compact_revision() {
            Some(revision) if revision > start && printer.last_revision() == 0 => start = revision,
            _ => return Err(Failure::new(ERROR, COMPACTED_MEANWHILE)),
        }
    }
}

/// Prints the key's revisions from `start` to `end`. The outer error is the server's, and the inner
/// error is the printer's.
async fn replay_from(
    client: &Client,
    key: &Bytes,
    start: i64,
    end: End,
    printer: &mut Printer,
) -> Result<Result<(), Failure>, client::Error> {
    let mut events = Vec::new();
    let mut reached = 0;
    if start > 1 {
        // The value that survived the compaction may be older than any event.
        let survivor = client.get(&key[..]).revision(start).await?.kvs.pop();
        events.extend(survivor.map(|kv| Event { kv: Some(kv), ..Event::default() }));
        printer.compact_revision = start;
    }

    let mut watch = client.watch(&key[..]).start_revision(start).await?;
    loop {
        printer.attribution.fetch(&events).await;
        for event in events {
            let revision = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
            // The watch may repeat the surviving value, and goes on with writes after the command
            // began.
            let is_new = revision > printer.last_revision() && revision <= end.revision.max(start);
            if is_new {
                let printed = printer.event(event);
                if printed.is_err() {
                    return Ok(printed);
                }
            }
            reached = reached.max(revision);
        }
        if end.is_reached(reached) {
            return Ok(Ok(()));
        }

        // The last event of an existing key is known, so only a missing one needs progress.
        let needs_progress = end.last_put.is_none();
        let response = next_response(&mut watch, needs_progress).await?;
        if response.events.is_empty() {
            reached = reached.max(response.header.unwrap_or_default().revision);
        }
        events = response.events;
    }
}

/// Waits for events or, if `needs_progress`, for the revision up to which all events have been
/// sent.
async fn next_response(
    watch: &mut WatchStream,
    needs_progress: bool,
) -> Result<WatchResponse, client::Error> {
    loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, watch.try_next()).await {
            Ok(response) => return response?.ok_or(client::Error::WatchLost),
            Err(_) if needs_progress => watch.request_progress(),
            Err(_) => {}
        }
    }
}
