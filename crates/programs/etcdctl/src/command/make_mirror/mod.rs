//! `make-mirror`: copies a prefix to another cluster, then replays its changes there.
//!
//! `copy` brings the destination to one revision of the source, and the watch starts at the next,
//! so no change is missed. Each later revision becomes one transaction, unless it exceeds
//! `--max-txn-ops`. Leases are not mirrored; a key is deleted when its lease expires at the source.
//!
//! The replay starts as far back as the copy took. Until it has passed the end of the copy, a
//! compaction leads to another pass of the copy. After that, it stops the command, as in Go.

mod copy;
mod destination;
mod extra;

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use cli::{Arguments, Flag, Spec, flags, write_out};
use client::{Client, TlsOptions, Watch};
use kv_cli::range::prefix_range;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::WatchCreateRequest;
use proto::mvccpb::Event;
use std::cell::Cell;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::password::prompt_password;
use crate::context::Context;
use crate::global::Globals;
use crate::waiting;
use copy::Copier;
use destination::Destination;
use extra::{KEEP_EXTRA, PRUNE, Side};

const MAX_TXN_OPS: Flag<u64> =
    Flag::new("max-txn-ops", "most operations in one transaction").default("128");
const DEST_INSECURE_TRANSPORT: Flag<bool> =
    Flag::new("dest-insecure-transport", "connect to the destination without TLS").default("true");
const PREFIX: Flag<Bytes> = Flag::new("prefix", "mirror only the keys with this prefix");
const REV: Flag<i64> =
    Flag::new("rev", "skip the initial copy and replay the changes from this revision");
const DEST_PREFIX: Flag<Bytes> =
    Flag::new("dest-prefix", "replace --prefix with this at the destination");
const NO_DEST_PREFIX: Flag<bool> =
    Flag::new("no-dest-prefix", "remove --prefix at the destination");
const DEST_CERT: Flag<String> =
    Flag::new("dest-cert", "TLS client certificate file for the destination");
const DEST_KEY: Flag<String> = Flag::new("dest-key", "TLS client key file for the destination");
const DEST_CACERT: Flag<String> =
    Flag::new("dest-cacert", "CA bundle for verifying the destination");
const DEST_USER: Flag<String> =
    Flag::new("dest-user", "user[:password] at the destination; prompts if needed");
const DEST_PASSWORD: Flag<String> = Flag::new("dest-password", "password of --dest-user");

/// How often the number of mirrored changes is printed.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "make-mirror",
        arguments: "[options] <destination>",
        summary: "Copies keys to another cluster and keeps them up to date",
        details: "Copies keys to another cluster and keeps them up to date until it is stopped. \
                  Prints the number of mirrored changes every 30 seconds.\n\n\
                  It does not start if the destination's prefix has keys that the source lacks, as \
                  after a deletion while it was stopped. Then add --prune or --keep-extra.",
        flags: flags![
            PREFIX,
            REV,
            MAX_TXN_OPS,
            DEST_PREFIX,
            NO_DEST_PREFIX,
            PRUNE,
            KEEP_EXTRA,
            DEST_CERT,
            DEST_KEY,
            DEST_CACERT,
            DEST_INSECURE_TRANSPORT,
            DEST_USER,
            DEST_PASSWORD,
        ],
        ..Spec::default()
    }
}

/// Mirrors until the process is stopped.
///
/// # Errors
/// If the arguments are invalid, a request fails, or a needed revision has been compacted.
pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() != 1 {
        return Err(Failure::arguments("make-mirror takes one destination argument"));
    }

    let arguments = &context.arguments;
    let prefix = arguments.get(PREFIX);
    let given_prefix = arguments.get(DEST_PREFIX);
    let removes_prefix = arguments.get(NO_DEST_PREFIX);
    if removes_prefix && !given_prefix.is_empty() {
        let flags = "`--dest-prefix` and `--no-dest-prefix`";
        let message = format!("{flags} cannot be set at the same time, choose one");
        return Err(Failure::arguments(message));
    }
    let keeps_prefix = !removes_prefix && given_prefix.is_empty();
    let destination_prefix = if keeps_prefix { prefix.clone() } else { given_prefix };
    let has_copy = arguments.get(REV) <= 1;
    extra::check_flags(arguments, has_copy, &prefix, &destination_prefix)?;

    // A failure to connect is diagnosed with the destination's flags, not with the source's.
    let remote = Context::new(destination_globals(context)?, Arguments::default());
    let destination = match remote.connect(remote.dialer_for_batches()?).await {
        Ok(destination) => destination,
        Err(failure) => {
            remote.explain(&failure).await;
            return Err(failure.into_reported());
        }
    };
    let source = context.connected_client().await?;

    let ops_max = match arguments.get(MAX_TXN_OPS) {
        0 => usize::MAX,
        ops => usize::try_from(ops).unwrap_or(usize::MAX),
    };
    let sides = [(&source, &prefix), (&destination, &destination_prefix)];
    let [from, to] = sides
        .map(|(client, prefix)| Side { client: context.limited(client), prefix: prefix.clone() });
    let changes = Cell::new(0);
    let destination =
        Destination::new(context, destination, prefix.clone(), destination_prefix, &changes);
    let mut mirror = Mirror { context, source, destination, prefix, ops_max };
    let mirrored = async {
        let watch = if has_copy {
            let adopted = Box::pin(extra::adopt(arguments, &from, &to)).await?;
            mirror.copy(adopted).await?
        } else {
            mirror.watch(arguments.get(REV))
        };
        mirror.follow(watch).await
    };

    let Err(failure) = tokio::select! {
        failed = Box::pin(mirrored) => failed,
        never = Box::pin(waiting::report(&remote)) => match never {},
        failed = report(&changes) => failed,
    };
    Err(failure)
}

async fn report(changes: &Cell<usize>) -> Result<Infallible, Failure> {
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        write_out(format!("{}\n", changes.get()).as_bytes())?;
    }
}

/// The global flags, with the destination's endpoint and credentials in place of the source's.
fn destination_globals(context: &Context) -> Result<Globals, Failure> {
    let arguments = &context.arguments;
    let file = |flag: Flag<String>| {
        Some(arguments.get(flag)).filter(|path| !path.is_empty()).map(PathBuf::from)
    };
    let tls = TlsOptions {
        cert_file: file(DEST_CERT),
        key_file: file(DEST_KEY),
        trusted_ca_file: file(DEST_CACERT),
        ..TlsOptions::default()
    };
    if tls.cert_file.is_some() != tls.key_file.is_some() {
        return Err(Failure::arguments("--dest-cert and --dest-key must be given together"));
    }
    let has_tls = tls != TlsOptions::default() || !arguments.get(DEST_INSECURE_TRANSPORT);

    let mut user = arguments.get(DEST_USER);
    let password = arguments.get(DEST_PASSWORD);
    if !user.is_empty() && !user.contains(':') && password.is_empty() {
        user = format!("{user}:{}", prompt_password("Destination Password: ")?);
    }

    Ok(Globals {
        endpoints: vec![arguments.argument(0)],
        user,
        password,
        token: String::new(),
        tls: has_tls.then_some(tls),
        ..context.globals.clone()
    })
}

struct Mirror<'a> {
    context: &'a Context,
    source: Arc<Client>,
    destination: Destination<'a>,
    prefix: Bytes,
    /// `--max-txn-ops`.
    ops_max: usize,
}

impl Mirror<'_> {
    async fn follow(&mut self, mut watch: Watch) -> Result<Infallible, Failure> {
        while let Some(events) = next_events(&mut watch).await? {
            self.replay(&events).await?;
        }
        crate::restored::note_compaction(self.context, &self.source).await;
        Err(Failure::new(ERROR, EtcdError::Compacted))
    }

    /// Copies the keys, and replays the changes that were made meanwhile. Returns the watch for the
    /// later ones.
    async fn copy(&mut self, adopted: Vec<Bytes>) -> Result<Watch, Failure> {
        let source = self.context.limited(&self.source);
        let mut copier = Copier::new(source, self.prefix.clone(), self.ops_max, adopted);

        loop {
            let copied = Box::pin(copier.run(&mut self.destination)).await?;
            let mut watch = self.watch(copied.revision + 1);
            while let Some(events) = next_events(&mut watch).await? {
                self.replay(&events).await?;
                if events.last().and_then(revision).is_some_and(|last| last > copied.finished_at) {
                    return Ok(watch);
                }
                copier.record(&events);
            }
            copier.log_compaction();
        }
    }

    fn watch(&self, start_revision: i64) -> Watch {
        let (key, range_end) = prefix_range(&self.prefix);
        let request = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        Watch::new(self.source.clone(), request).tracking_progress()
    }

    async fn replay(&mut self, events: &[Event]) -> Result<(), Failure> {
        for changes in events.chunk_by(|one, other| revision(one) == revision(other)) {
            for part in changes.chunks(self.ops_max) {
                self.destination.write_together(part).await?;
            }
        }
        Ok(())
    }
}

/// The events of the watch's next response; `None` if its revision is compacted.
async fn next_events(watch: &mut Watch) -> Result<Option<Vec<Event>>, Failure> {
    let response = watch.next().await?.expect("no watch is read after its cancellation");
    if response.compact_revision != 0 {
        return Ok(None);
    }
    if response.canceled {
        let reason = response.cancel_reason;
        return Err(Failure::new(ERROR, format!("the source canceled the watch: {reason}")));
    }
    Ok(Some(response.events))
}

fn revision(event: &Event) -> Option<i64> {
    event.kv.as_ref().map(|kv| kv.mod_revision)
}
