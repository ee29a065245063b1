//! `history`: the revisions of a key, or the changes of a [`prefix`], since the last compaction or
//! from a backup.
//!
//! A watch from the compact revision replays them, deletions included. That works on Go members
//! too, and needs only read permission on the key. Revisions are printed as they arrive, so memory
//! does not grow with their number.

mod authors;
mod burst;
mod hint;
mod namespace;
mod period;
mod prefix;
mod previous;
mod print;

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use cli::{Flag, Spec, flags};
use client::{Client, EtcdError};
use kv_cli::changes::SINCE;
use kv_cli::range::PREFIX;
use proto::mvccpb::Event;
use undo::source::changes::{Changes, FROM, source_flags};
use undo::source::replay::{SEARCHING, next_response};

use crate::context::Context;
use crate::print::value::{SHOW_SECRETS, secrets};
use authors::Attribution;
use namespace::{INCLUDE, NAMESPACE, Namespace};
use period::{Period, UNTIL};
use print::Printer;

const REV: Flag<i64> = Flag::new("rev", "with --prefix, the first revision to list");

const COMPACTED_MEANWHILE: &str =
    "the history was compacted while it was read; run the command again";

/// Declares the command.
pub fn spec() -> Spec {
    Spec {
        name: "history",
        arguments: "[options] <key>",
        summary: "Shows how a key, a prefix or a Kubernetes namespace changed, and when",
        details: "\
Shows a key's revisions since the last compaction, oldest first: creations, updates and deletions.
An update of a text value is shown as a diff, and a binary value in hexadecimal. Long values are
cut, and control characters are escaped; -w json has the complete values. The server searches its
whole history, so there is no timeout for that unless --command-timeout is given.

A Kubernetes object is shown and compared as a tree of fields. A Secret's data is hidden, unless
--show-secrets, --hex or -w json is given.

With --prefix or --namespace, each change is one line. `revert` undoes changes. An object's writer
is named if its managedFields show one for that revision. The name is the client's own claim.

A change shows its time to about a second, if the member or the backup knows it. With --since or
--until, the exit code is 1 if changes of that period may be missing. --from reads a continuous
backup across compactions, and needs no cluster.

If the members run with --audit-log, root also sees the author of each change.",
        examples: &[
            "etcdctl history /app/config",
            "etcdctl history /app/ --prefix --since=15m",
            "etcdctl history --namespace=shop --since=2h --until=1h --from=file:///var/backups/etcd",
        ],
        flags: [
            flags![PREFIX, REV, SINCE, UNTIL, NAMESPACE, INCLUDE, SHOW_SECRETS, FROM],
            source_flags(),
        ]
        .concat(),
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments are invalid, a request fails, or a compaction overtakes the command.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let arguments = &context.arguments;
    let namespace = Namespace::parse(arguments)?;
    let is_list = arguments.get(PREFIX) || namespace.is_some();
    check_arguments(context, is_list)?;
    let period = Period::parse(arguments)?;
    if is_list {
        return prefix::run(context, period, namespace).await;
    }

    let key = context.positional(0);
    let mut printer = Printer::new(&key, context.is_json()?, context.globals.hex, period);
    printer.secrets = secrets(arguments);
    if arguments.changed(FROM) {
        return from_backup(context, &key, printer).await;
    }

    let client = context.client().await?;
    let current = context.timed(client.get(&key[..]).into_future()).await?;
    let newest = current.header.unwrap_or_default().revision;
    let (start, last) = printer.period.ask_members(context, &client, newest).await?.into_inner();
    let last_put = current.kvs.first().map(|kv| kv.mod_revision).filter(|put| *put <= last);
    let end = End { revision: last, last_put };

    printer.attribution = Attribution::connect(context, &client).await;
    // The `Ok` keeps the replay's own failure apart from a timeout.
    let replayed = async { Ok(replay(&client, &key, start, end, &mut printer).await) };
    context.timed_if_given(replayed).await??;
    if printer.compact_revision > 0 {
        crate::restored::note_compaction(context, &client).await;
    }
    printer.finish(end.revision)
}

fn check_arguments(context: &Context, is_list: bool) -> Result<(), Failure> {
    let arguments = &context.arguments;
    let has_source_flag = source_flags().iter().any(|flag| arguments.changed(*flag));
    let problem = if context.count() > 1 || (context.count() == 0 && !arguments.changed(NAMESPACE))
    {
        "history command needs one argument as key"
    } else if arguments.changed(REV) && !is_list {
        "--rev needs --prefix"
    } else if arguments.get(REV) < 0 {
        "--rev must not be negative"
    } else if arguments.changed(REV) && arguments.changed(SINCE) {
        "set only one of --rev and --since"
    } else if has_source_flag && !arguments.changed(FROM) {
        "--timeline and --identity-file need --from"
    } else {
        return Ok(());
    };
    Err(Failure::arguments(problem))
}

async fn from_backup(context: &Context, key: &[u8], mut printer: Printer) -> Result<(), Failure> {
    let is_prefix = false;
    let mut changes =
        Changes::open(&context.arguments, printer.period.span, 0, key, is_prefix, false)?;
    let mut last = 0;
    while let Some(batch) = changes.next().await? {
        printer.period.set_window((&batch).into());
        printer.compact_revision = batch.compact_revision;
        last = batch.revision;
        batch.events.into_iter().try_for_each(|event| printer.event(event))?;
    }
    printer.finish(last)
}

/// Where the history ends: at `--until`, or the state when the command started.
#[derive(Clone, Copy)]
struct End {
    /// The revision of the store.
    revision: i64,
    /// The revision of the key's value; `None` if the key does not exist, or has changed since.
    last_put: Option<i64>,
}

impl End {
    /// Whether a replay that has reached `revision` has seen every event up to this end.
    fn is_reached(self, revision: i64) -> bool {
        revision >= self.last_put.unwrap_or(self.revision)
    }
}

/// Replays from `start`. If that is compacted, starts again from the compact revision, which the
/// error reports, unless an event has been printed already.
async fn replay(
    client: &Client,
    key: &Bytes,
    mut start: i64,
    end: End,
    printer: &mut Printer,
) -> Result<(), Failure> {
    loop {
        let error = match replay_from(client, key, start, end, printer).await {
            Ok(outcome) => return outcome,
            Err(error) if error.known() != Some(EtcdError::Compacted) => return Err(error.into()),
            Err(error) => error,
        };
        match error.compact_revision() {
            Some(revision) if revision > start && printer.last_revision() == 0 => {
                start = revision;
                printer.compact_revision = revision;
            }
            // The error of a get does not have the compact revision, but that of a watch does.
            None if start > 1 && printer.compact_revision == 0 => start = 1,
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
        // The value at the start may be older than any event.
        let survivor = client.get(&key[..]).revision(start).await?.kvs.pop();
        events.extend(survivor.map(|kv| Event { kv: Some(kv), ..Event::default() }));
    }

    let mut watch = client.watch(&key[..]).start_revision(start).await?;
    loop {
        printer.attribution.fetch(&events).await;
        for event in events {
            let revision = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
            // The watch goes on with writes after the end.
            if revision <= end.revision.max(start) {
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
        let response =
            printer.progress.during(SEARCHING, next_response(&mut watch, needs_progress)).await?;
        if response.events.is_empty() {
            reached = reached.max(response.header.unwrap_or_default().revision);
        }
        events = response.events;
    }
}
