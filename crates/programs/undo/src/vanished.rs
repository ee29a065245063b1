//! Checks that Kubernetes keeps the objects that a run has created.
//!
//! Encryption hides an object's owners, so it can be written before them, and the garbage collector
//! then deletes it. Once all objects are written, it is safe to create it again.
//!
//! Invariants: only an unreadable object is created again, and only once; a Job or a pod never is,
//! since it would run again; the check ends only after the watch has passed the newest revision.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use cli::errln;
use cli::failure::{ERROR, Failure};
use client::{Keys, StreamExt as _};
use kubernetes::{Metadata, restore};
use kv_cli::key_line;
use proto::mvccpb::KeyValue;
use tokio::time::{Instant, timeout_at};

use crate::limits::BATCH_BYTES;
use crate::plan::object_key;
use crate::source::replay::{next_response, reached_by};
use crate::writer::{Wave, Writer};
use crate::{Action, Change, Cluster, Listener, Outcome, Plan};

/// The garbage collector acts within a second, and then deletes 20 objects a second or more.
const QUIET: Duration = Duration::from_secs(5);

/// The objects that a run has created, and that still exist.
#[derive(Default)]
pub struct Created(BTreeMap<Bytes, Creation>);

struct Creation {
    position: u64,
    revision: i64,
    is_second: bool,
}

impl Created {
    /// Notes the change if it has created an object.
    pub fn add(&mut self, change: &Change) {
        if change.is_object && change.action == Action::Create {
            self.insert(change, false);
        }
    }

    /// Returns whether the change was written.
    fn insert(&mut self, change: &Change, is_second: bool) -> bool {
        let Change { key, position, revision, .. } = change;
        let is_written = change.outcome == Some(Outcome::Accepted);
        if is_written {
            let creation = Creation { position: *position, revision: *revision, is_second };
            self.0.insert(Bytes::copy_from_slice(key), creation);
        }
        is_written
    }

    /// Watches the objects until none has vanished for [`QUIET`].
    pub async fn watch(
        mut self,
        cluster: &Cluster<'_>,
        plan: &mut Plan,
        writer: &mut Writer<'_>,
        listener: Listener<'_>,
    ) -> Result<(), Failure> {
        let Some(first) = self.0.keys().next().cloned() else { return Ok(()) };
        let last = self.0.keys().next_back().unwrap_or(&first);
        let keys = Keys::range(&first, [last, &b"\0"[..]].concat());
        let start = self.0.values().map(|creation| creation.revision).min().unwrap_or_default();
        errln!("Checking that Kubernetes keeps the objects...");

        let watch = cluster.client.watch(keys).start_revision(start).no_put();
        let mut watch = cluster.timed(watch.into_future()).await.map_err(unchecked)?;
        let mut quiet_at = Instant::now() + QUIET;
        // Silence is no evidence: the member may lag, or the connection may be dead.
        let mut end = None;
        loop {
            let response = if end.is_some() {
                let needs_progress = true;
                cluster.transfer(next_response(&mut watch, needs_progress)).await
            } else if let Ok(response) = timeout_at(quiet_at, watch.try_next()).await {
                response.and_then(|response| response.ok_or(client::Error::WatchLost))
            } else {
                end = Some(cluster.revision(&first).await.map_err(unchecked)?);
                continue;
            };
            let response = response.map_err(unchecked)?;

            let deletions = response.events.iter().filter_map(|event| event.kv.as_ref());
            let vanished = Vec::from_iter(deletions.filter_map(|kv| self.remove(kv)));
            if !vanished.is_empty() {
                self.handle(vanished, plan, writer, listener).await?;
                quiet_at = Instant::now() + QUIET;
                end = None;
            } else if end.is_some_and(|end| reached_by(&response) >= end) {
                return Ok(());
            }
        }
    }

    fn remove(&mut self, deleted: &KeyValue) -> Option<Creation> {
        let is_ours = self.0.get(&deleted.key)?.revision < deleted.mod_revision;
        if is_ours { self.0.remove(&deleted.key) } else { None }
    }

    /// Creates each object again, or reports it.
    async fn handle(
        &mut self,
        vanished: Vec<Creation>,
        plan: &mut Plan,
        writer: &mut Writer<'_>,
        listener: Listener<'_>,
    ) -> Result<(), Failure> {
        let mut wave = Wave::default();
        let mut bytes = 0;
        for creation in vanished {
            let change = plan.change_at(creation.position)?;
            let key = object_key(plan.layout.as_ref(), &change.key);
            let metadata = Metadata::parse(&change.value);
            let runs = key.is_built_in("jobs") || key.is_built_in("pods");
            let is_expected = change.lease != 0
                || metadata.as_ref().is_some_and(|metadata| {
                    metadata.deletion_time.is_some()
                        || restore::is_replaced(key, Some(metadata))
                        || (runs && !restore::runs_again(key, &change.value))
                });

            if is_expected {
                errln!("{} was deleted again, as such objects are.", key_line(&change.key));
            } else if metadata.is_some() || runs || key.resource.is_empty() || creation.is_second {
                listener(&[Change { outcome: Some(Outcome::Vanished), ..change }])?;
            } else {
                bytes += change.bytes();
                wave.groups.push(vec![change]);
            }
            if bytes >= BATCH_BYTES {
                self.create_again(std::mem::take(&mut wave), writer, listener).await?;
                bytes = 0;
            }
        }
        self.create_again(wave, writer, listener).await
    }

    async fn create_again(
        &mut self,
        mut wave: Wave,
        writer: &mut Writer<'_>,
        listener: Listener<'_>,
    ) -> Result<(), Failure> {
        writer.write(&mut wave).await?;
        for change in wave.groups.into_iter().flatten() {
            if self.insert(&change, true) {
                errln!("{} was deleted again, and created once more.", key_line(&change.key));
            } else {
                listener(&[Change { outcome: Some(Outcome::Vanished), ..change }])?;
            }
        }
        Ok(())
    }
}

fn unchecked(error: client::Error) -> Failure {
    let message = format!("cannot check that Kubernetes keeps the objects: {error}");
    Failure::new(ERROR, message).with_cause(error)
}
