//! `make-mirror`: copies a prefix to another cluster, then replays its changes there.
//!
//! The copy is read at one revision and the watch starts at the next, so no change is missed. Each
//! source revision becomes one transaction, unless it exceeds `--max-txn-ops`. Leases are not
//! mirrored; a key is deleted when its lease expires at the source.
//!
//! A write whose outcome is unknown is repeated before the next one is sent. Its first attempt may
//! still arrive later, so each write requires that its keys have not changed since it was built.

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use cli::{Arguments, Flag, Spec, flags, write_out};
use client::{Client, Pages, Safety, TlsOptions, Watch};
use kv_cli::range::prefix_range;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    WatchCreateRequest,
};
use proto::mvccpb::event::EventType;
use proto::mvccpb::{Event, KeyValue};
use std::cell::Cell;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::password::prompt_password;
use super::retry::retry;
use crate::context::Context;
use crate::global::Globals;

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
                  Prints the number of mirrored changes every 30 seconds.",
        flags: flags![
            PREFIX,
            REV,
            MAX_TXN_OPS,
            DEST_PREFIX,
            NO_DEST_PREFIX,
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
    let destination_prefix = match arguments.get(DEST_PREFIX) {
        given if !arguments.get(NO_DEST_PREFIX) && given.is_empty() => prefix.clone(),
        given if !arguments.get(NO_DEST_PREFIX) || given.is_empty() => given,
        _ => {
            let flags = "`--dest-prefix` and `--no-dest-prefix`";
            let message = format!("{flags} cannot be set at the same time, choose one");
            return Err(Failure::arguments(message));
        }
    };
    let remote = Context::new(destination_globals(context)?, Arguments::default());
    let destination = match remote.connected_client().await {
        Ok(destination) => destination,
        Err(failure) => {
            remote.explain(&failure).await;
            return Err(failure.into_reported());
        }
    };
    let mirror = Mirror {
        context,
        source: context.connected_client().await?,
        destination,
        prefix,
        destination_prefix,
        changes: Cell::new(0),
        destination_revision: Cell::new(0),
        may_compare: Cell::new(true),
    };
    let Err(failure) = tokio::select! {
        failed = mirror.run() => failed,
        failed = mirror.report() => failed,
    };
    Err(failure)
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
    let (mut user, password) = (arguments.get(DEST_USER), arguments.get(DEST_PASSWORD));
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
    destination: Arc<Client>,
    prefix: Bytes,
    /// Replaces `prefix` in the destination's keys.
    destination_prefix: Bytes,
    /// The number of puts and deletes written to the destination.
    changes: Cell<usize>,
    /// The revision in the destination's latest response.
    destination_revision: Cell<i64>,
    /// False if the destination's user may write the keys, but not read them.
    may_compare: Cell<bool>,
}

impl Mirror<'_> {
    async fn run(&self) -> Result<Infallible, Failure> {
        let start_revision = match self.context.arguments.get(REV) {
            ..=1 => self.copy().await? + 1,
            revision => revision,
        };
        self.follow(start_revision).await
    }

    async fn report(&self) -> Result<Infallible, Failure> {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            write_out(format!("{}\n", self.changes.get()).as_bytes())?;
        }
    }

    /// Copies the current keys and returns the revision at which they were read.
    async fn copy(&self) -> Result<i64, Failure> {
        let (key, range_end) = prefix_range(&self.prefix);
        let request = RangeRequest { key, range_end, ..RangeRequest::default() };
        let mut pages = Pages::new(self.context.limited(&self.source), request);
        let mut revision = None;
        let mut next_page = async || pages.next().await;
        while let Some(page) = retry(&self.source, &mut next_page).await? {
            revision.get_or_insert(page.header.unwrap_or_default().revision);
            for kv in &page.kvs {
                self.write(vec![self.operation(EventType::Put, kv)]).await?;
            }
        }
        Ok(revision.expect("a range has at least one page"))
    }

    /// Replays the changes from `start_revision` on.
    async fn follow(&self, start_revision: i64) -> Result<Infallible, Failure> {
        let (key, range_end) = prefix_range(&self.prefix);
        let request = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let mut watch = Watch::new(self.source.clone(), request).tracking_progress();
        let ops_max = match self.context.arguments.get(MAX_TXN_OPS) {
            0 => usize::MAX,
            ops => usize::try_from(ops).unwrap_or(usize::MAX),
        };
        let revision = |event: &Event| event.kv.as_ref().map(|kv| kv.mod_revision);
        loop {
            let response = watch.next().await?.expect("the loop returns at the cancellation");
            if response.compact_revision != 0 {
                return Err(Failure::new(ERROR, EtcdError::Compacted));
            }
            if response.canceled {
                let reason = response.cancel_reason;
                return Err(Failure::new(
                    ERROR,
                    format!("the source canceled the watch: {reason}"),
                ));
            }
            let revisions = response.events.chunk_by(|a, b| revision(a) == revision(b));
            for events in revisions.flat_map(|events| events.chunks(ops_max)) {
                let operation =
                    |event: &Event| Some(self.operation(event.r#type(), event.kv.as_ref()?));
                self.write(events.iter().filter_map(operation).collect()).await?;
            }
        }
    }

    fn operation(&self, kind: EventType, kv: &KeyValue) -> RequestOp {
        let suffix = kv.key.strip_prefix(&self.prefix[..]).unwrap_or(&kv.key);
        let key = Bytes::from([&self.destination_prefix[..], suffix].concat());
        let request = match kind {
            EventType::Put => {
                let value = kv.value.clone();
                Request::RequestPut(PutRequest { key, value, ..PutRequest::default() })
            }
            EventType::Delete => {
                Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() })
            }
        };
        RequestOp { request: Some(request) }
    }

    async fn write(&self, success: Vec<RequestOp>) -> Result<(), Failure> {
        let mut request = TxnRequest { success, ..TxnRequest::default() };
        self.context.check_request_size(&request)?;
        let mut is_guarded = self.may_compare.get();
        loop {
            let guarded = request.success.iter().filter(|_| is_guarded);
            request.compare = guarded.filter_map(|operation| self.guard(operation)).collect();
            let send =
                async || self.context.send_kv(&self.destination, Safety::Write, &request).await;
            match retry(&self.destination, send).await {
                Ok(response) => {
                    self.destination_revision.set(response.header.unwrap_or_default().revision);
                    // Otherwise an earlier attempt or another client has written one of the keys.
                    if response.succeeded {
                        self.changes.set(self.changes.get() + request.success.len());
                        return Ok(());
                    }
                }
                // The comparisons need read permission, and count towards the size limit.
                Err(error) if is_guarded => {
                    self.may_compare.set(error.known() != Some(EtcdError::PermissionDenied));
                    is_guarded = false;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Holds unless the operation's key was written after the destination's latest response.
    fn guard(&self, operation: &RequestOp) -> Option<Compare> {
        let key = match operation.request.as_ref()? {
            Request::RequestPut(put) => &put.key,
            Request::RequestDeleteRange(delete) => &delete.key,
            _ => return None,
        };
        Some(Compare {
            result: CompareResult::Less.into(),
            target: CompareTarget::Mod.into(),
            key: key.clone(),
            range_end: Bytes::new(),
            target_union: Some(TargetUnion::ModRevision(self.destination_revision.get() + 1)),
        })
    }
}
