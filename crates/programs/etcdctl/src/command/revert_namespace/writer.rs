//! Writes the objects of each stage in as few transactions as fit, and cuts between families.
//!
//! Invariants: only missing keys are written, in order; each transaction also compares the
//! namespace's key, so none writes into a namespace that was marked or replaced meanwhile.

use cli::failure::Failure;
use kubernetes::Marks;
use kubernetes::restore::Step;
use kv_cli::key_file::QueueReader;
use proto::mvccpb::KeyValue;

use super::live::conflict;
use super::plan::reported;
use super::scope::Scope;
use crate::command::batch::BATCH_BYTES;
use crate::command::reconcile::BATCH_CHANGES_MAX;
use crate::command::reconcile::diff::{Change, Outcome};
use crate::command::reconcile::report::Report;
use crate::command::reconcile::writer::{Writer, transaction, unchanged};

pub struct StageWriter<'a> {
    pub scope: &'a Scope<'a>,
    pub writer: Writer<'a>,
    pub report: &'a mut Report,
    /// The live Namespace object, which has no mark.
    pub namespace: Option<KeyValue>,
}

/// What the namespace's key must hold, unless another client has interfered.
enum Expected {
    Same,
    Created,
}

struct Object {
    kv: KeyValue,
    depth: usize,
}

impl StageWriter<'_> {
    /// A step's ID is its object's position in `objects`.
    pub async fn write(
        &mut self,
        stage: &[Step],
        objects: &mut QueueReader,
    ) -> Result<(), Failure> {
        let mut pending = Vec::new();
        for &Step { id, depth } in stage {
            pending.push(Object { kv: objects.get(id)?.expect("each step has an object"), depth });
            while pending.len() > 1 && !fits(&pending) {
                let rest = pending.split_off(cut_near(&pending, pending.len()));
                self.write_batch(&std::mem::replace(&mut pending, rest)).await?;
            }
        }
        if pending.is_empty() { Ok(()) } else { self.write_batch(&pending).await }
    }

    /// Splits a batch that is refused, until its parts succeed or a single object is left.
    async fn write_batch(&mut self, batch: &[Object]) -> Result<(), Failure> {
        let mut stack = vec![batch];
        while let Some(part) = stack.pop() {
            let mut outcome = Box::pin(self.send(part)).await?;
            if outcome == Outcome::Conflict && self.read_namespace(Expected::Same).await? {
                stack.push(part);
                continue;
            }
            if outcome != Outcome::Accepted && part.len() > 1 {
                let (first, second) = part.split_at(cut_near(part, part.len() / 2));
                stack.extend([second, first]);
                continue;
            }
            if outcome == Outcome::Conflict
                && let Some(live) = self.scope.get(&part[0].kv.key).await?
            {
                let Some(other) = conflict(&part[0].kv, &live) else { continue };
                outcome = other;
            }

            let changes = part.iter().map(|object| reported(&object.kv, outcome.clone()));
            self.report.changes(&Vec::from_iter(changes))?;
            // The first part creates a missing namespace.
            if self.namespace.is_none() {
                self.read_namespace(Expected::Created).await?;
            }
        }
        Ok(())
    }

    async fn send(&mut self, part: &[Object]) -> Result<Outcome, client::Error> {
        let put =
            |kv: &KeyValue| Change { value: kv.value.clone(), ..reported(kv, Outcome::Accepted) };
        let mut changes = Vec::from_iter(part.iter().map(|object| put(&object.kv)));
        let mut request = transaction(&Vec::from_iter(&mut changes));
        let mod_revision = self.namespace.as_ref().map_or(0, |kv| kv.mod_revision);
        request.compare.push(unchanged(&self.scope.key, mod_revision));
        self.writer.send(request).await
    }

    /// Returns whether the namespace has changed. Controllers may update it, as with a label.
    async fn read_namespace(&mut self, expected: Expected) -> Result<bool, Failure> {
        let current = self.scope.get(&self.scope.key).await?;
        let [was, is] =
            [&self.namespace, &current].map(|kv| kv.as_ref().map(|it| it.create_revision));
        let is_expected = match expected {
            Expected::Same => is == was,
            Expected::Created => is.is_some(),
        };
        if !is_expected || current.as_ref().is_some_and(|kv| Marks::is_marked(&kv.value)) {
            return Err(self.scope.failure("was marked, deleted or created by another client"));
        }
        Ok(std::mem::replace(&mut self.namespace, current) != self.namespace)
    }
}

/// The comparison of the namespace counts against `--max-txn-ops` too.
fn fits(objects: &[Object]) -> bool {
    let bytes: usize = objects.iter().map(|it| it.kv.key.len() + it.kv.value.len()).sum();
    objects.len() < BATCH_CHANGES_MAX && bytes <= BATCH_BYTES
}

/// Where to cut two or more objects: before one of the least depth, and then closest to `wanted`.
fn cut_near(objects: &[Object], wanted: usize) -> usize {
    let cost = |index: &usize| (objects[*index].depth, index.abs_diff(wanted));
    (1..objects.len()).min_by_key(cost).expect("there are two objects")
}
