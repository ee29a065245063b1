//! Checks that Kubernetes keeps the objects that a run has created.
//!
//! Encryption hides an object's owners, so it can be written before them, and the garbage collector
//! then deletes it. Once all objects are written, it is safe to create it again.
//!
//! An interrupted run leaves such objects without their owners, so the next run watches them too.
//!
//! The keys are polled. A watch's silence would prove nothing, and Go's gRPC proxy reports no progress.
//!
//! Invariants: only an unreadable object is created again, and only once; a Job or a pod never is,
//! since it would run again; the check ends only with a read that finds all objects.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use cli::errln;
use cli::failure::{ERROR, Failure};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kubernetes::{Metadata, ObjectKey, restore};
use kv_cli::key_line;
use proto::etcdserverpb::RangeRequest;
use tokio::time::Instant;

use crate::limits::BATCH_BYTES;
use crate::plan::object_key;
use crate::writer::{Wave, Writer};
use crate::{Action, Change, Cluster, Listener, Outcome, Plan};

/// A garbage collector that is at work deletes several objects a second.
const QUIET: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The number of concurrent reads.
const RANGES_MAX: usize = 64;

/// The objects that a run has created, and that still exist.
#[derive(Default)]
pub struct Created(BTreeMap<Bytes, Creation>);

struct Creation {
    position: u64,
    revision: i64,
    origin: Origin,
}

/// What has created an object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// So this run has not reported the object.
    EarlierRun,
    FirstWrite,
    SecondWrite,
}

impl Created {
    /// Notes the change if it has created an object.
    pub fn add(&mut self, change: &Change) {
        if change.is_object && change.action == Action::Create {
            self.insert(change, Origin::FirstWrite);
        }
    }

    /// Notes an object of an earlier run, whose value the plan keeps at `position`.
    pub fn add_earlier(&mut self, key: &[u8], position: u64, revision: i64) {
        let creation = Creation { position, revision, origin: Origin::EarlierRun };
        self.0.insert(Bytes::copy_from_slice(key), creation);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the change was written.
    fn insert(&mut self, change: &Change, origin: Origin) -> bool {
        let Change { key, position, revision, .. } = change;
        let is_written = change.outcome == Some(Outcome::Accepted);
        if is_written {
            let creation = Creation { position: *position, revision: *revision, origin };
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
        if self.is_empty() {
            return Ok(());
        }

        errln!("Checking that Kubernetes keeps the objects...");
        let mut quiet_at = Instant::now() + QUIET;
        loop {
            let is_last = Instant::now() >= quiet_at;
            let keys = self.vanished(cluster).await.map_err(|failure| {
                let problem = "cannot check that Kubernetes keeps the objects";
                Failure::new(ERROR, format!("{problem}: {}", failure.message()))
            })?;

            if !keys.is_empty() {
                let vanished = keys.iter().filter_map(|key| self.0.remove(key)).collect();
                self.handle(vanished, plan, writer, listener).await?;
                quiet_at = Instant::now() + QUIET;
            } else if is_last {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The keys that no longer hold the created objects. Each resource of a namespace is one range.
    async fn vanished(&self, cluster: &Cluster<'_>) -> Result<Vec<Bytes>, Failure> {
        fn directory(key: &[u8]) -> &[u8] {
            &key[..key.iter().rposition(|byte| *byte == b'/').unwrap_or(0)]
        }

        let objects = Vec::from_iter(&self.0);
        let ranges = objects.chunk_by(|(one, _), (next, _)| directory(one) == directory(next));
        let reads = stream::iter(ranges).map(|objects| vanished_in(cluster, objects));
        reads.buffered(RANGES_MAX).try_concat().await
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
        let mut unreported = HashSet::new();
        let mut bytes = 0;
        for creation in vanished {
            let change = plan.change_at(creation.position)?;
            let key = object_key(plan.layout.as_ref(), &change.key);
            let metadata = Metadata::parse(&change.value);
            let runs = key.is_built_in("jobs") || key.is_built_in("pods");
            let is_expected = change.lease != 0
                || restore::is_derived(key, &change.value)
                || metadata.as_ref().is_some_and(|metadata| {
                    metadata.deletion_time.is_some()
                        || restore::is_replaced(key, Some(metadata))
                        || (runs && !restore::runs_again(key, &change.value))
                });

            if is_expected {
                errln!("{} was deleted again, as such objects are.", key_line(&change.key));
            } else if creation.origin == Origin::SecondWrite || !may_return(key, &change.value) {
                listener(&[Change { outcome: Some(Outcome::Vanished), ..change }])?;
            } else {
                if creation.origin == Origin::EarlierRun {
                    unreported.insert(change.position);
                }
                bytes += change.bytes();
                wave.groups.push(vec![change]);
            }
            if bytes >= BATCH_BYTES {
                self.create_again(std::mem::take(&mut wave), &unreported, writer, listener).await?;
                bytes = 0;
            }
        }
        self.create_again(wave, &unreported, writer, listener).await
    }

    /// `unreported` has the positions of the objects that an earlier run has created.
    async fn create_again(
        &mut self,
        mut wave: Wave,
        unreported: &HashSet<u64>,
        writer: &mut Writer<'_>,
        listener: Listener<'_>,
    ) -> Result<(), Failure> {
        writer.write(&mut wave).await?;
        for change in wave.groups.into_iter().flatten() {
            let is_written = self.insert(&change, Origin::SecondWrite);
            if unreported.contains(&change.position) {
                listener(&[change])?;
            } else if is_written {
                errln!("{} was deleted again, and created once more.", key_line(&change.key));
            } else {
                listener(&[Change { outcome: Some(Outcome::Vanished), ..change }])?;
            }
        }
        Ok(())
    }
}

/// Whether an object that has vanished may be created once more.
pub fn may_return(key: ObjectKey<'_>, value: &[u8]) -> bool {
    let runs = key.is_built_in("jobs") || key.is_built_in("pods");
    !runs
        && !key.resource.is_empty()
        && kubernetes::is_object(value)
        && Metadata::parse(value).is_none()
}

/// Those of the sorted objects, at least one, whose keys are missing or were created again.
async fn vanished_in(
    cluster: &Cluster<'_>,
    objects: &[(&Bytes, &Creation)],
) -> Result<Vec<Bytes>, Failure> {
    let key = objects[0].0.clone();
    let range_end = [objects[objects.len() - 1].0, &b"\0"[..]].concat().into();
    let range = RangeRequest { key, range_end, keys_only: true, ..RangeRequest::default() };
    let mut live = cluster.read(range);

    let mut vanished = Vec::new();
    for &(key, creation) in objects {
        while live.peek().await?.is_some_and(|kv| kv.key < key) {
            live.pop();
        }
        let found = live.peek().await?.filter(|kv| kv.key == key);
        if found.is_none_or(|kv| kv.create_revision != creation.revision) {
            vanished.push(key.clone());
        }
    }
    Ok(vanished)
}
