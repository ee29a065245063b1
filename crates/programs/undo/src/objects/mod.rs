//! Decides which old Kubernetes objects are safe to create, and makes the plan for them.
//!
//! An object that exists with its old UID is done. Memory holds each object's key and metadata.
//!
//! Invariants: no existing key gets another value; nothing is created in a namespace, or under a
//! definition, that is missing or marked.

mod live;
mod scope;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use cli::failure::Failure;
use kubernetes::{DeletionMarkers, Metadata, ObjectKey, restore};
use kv_cli::key_file::{Queue, QueueReader};
use kv_cli::key_line;
use proto::mvccpb::KeyValue;

use crate::parents::Parents;
use crate::plan::Planner;
use crate::writer::Repeat;
use crate::{Change, Outcome, Plan, Revisions};
use live::Resource;
pub(crate) use live::conflict;
pub use scope::Scope;
pub(crate) use scope::all_with;

/// What becomes of an old object.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Fate {
    Returns,
    /// It is back already, or was never deleted.
    Exists,
    /// Its key holds another object, or the same with a marker.
    Occupied(Outcome),
    /// The reason is escaped text.
    Skipped(Hazard, String),
}

/// The kinds of reasons to skip an object that have their own advice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hazard {
    Encryption,
    MissingDefinition,
    Other,
}

pub(crate) struct Object {
    /// Where the old key-value is kept.
    position: u64,
    /// `None` if it is unreadable.
    pub metadata: Option<Metadata>,
    pub fate: Fate,
    /// The revision at which an earlier run has created it.
    restored_at: Option<i64>,
}

/// Collects old objects, in any order.
#[derive(Default)]
pub(crate) struct Collector {
    values: Queue,
    pub objects: BTreeMap<Bytes, Object>,
}

impl Collector {
    /// Adds an object, in place of any other with its key.
    pub fn push(
        &mut self,
        kv: &KeyValue,
        metadata: Option<Metadata>,
    ) -> Result<&mut Object, Failure> {
        let object = Object {
            position: self.values.position()?,
            metadata,
            fate: Fate::Returns,
            restored_at: None,
        };
        self.values.push(kv)?;
        self.objects.remove(&kv.key);
        Ok(self.objects.entry(Bytes::copy_from_slice(&kv.key)).or_insert(object))
    }

    /// Compares the objects with the cluster. All must be in the scope.
    pub async fn check<'a>(self, scope: &'a Scope<'a>) -> Result<Objects<'a>, Failure> {
        let mut objects = Objects {
            scope,
            values: self.values.into_reader()?,
            all: self.objects,
            related: HashMap::new(),
            repeats: Vec::new(),
        };
        Box::pin(objects.compare()).await?;
        objects.check_parents()?;
        Ok(objects)
    }
}

/// Old objects, each with its fate.
pub(crate) struct Objects<'a> {
    scope: &'a Scope<'a>,
    values: QueueReader,
    pub all: BTreeMap<Bytes, Object>,
    /// The live namespaces, definitions and volumes that the objects refer to.
    related: HashMap<Bytes, KeyValue>,
    repeats: Vec<Repeat>,
}

impl Objects<'_> {
    async fn compare(&mut self) -> Result<(), Failure> {
        let layout = &self.scope.layout;
        let mut resource = Resource::new(self.scope, Vec::new());
        let mut related = BTreeSet::new();
        for (key, object) in &mut self.all {
            let key = parts(self.scope, key);
            let prefix = layout.resource_prefix(key.group, key.resource);
            if resource.prefix != prefix {
                let next = Resource::new(self.scope, prefix);
                self.repeats.extend(std::mem::replace(&mut resource, next).into_repeats());
            }

            let old = read(&mut self.values, object)?;
            let fate = Box::pin(resource.judge(&old, key, &mut object.restored_at)).await?;
            if object.fate == Fate::Returns || !matches!(fate, Fate::Returns | Fate::Skipped(..)) {
                object.fate = fate;
            }
            if object.fate != Fate::Exists {
                related.extend(restore::parent_keys(layout, key));
                related.extend(restore::claimed_volume(layout, key, &old.value));
            }
        }

        self.repeats.extend(resource.into_repeats());
        self.related = self.scope.cluster.get_all(related).await?;
        Ok(())
    }

    /// The value that a related key will have after the run.
    fn future_value(&mut self, key: &[u8]) -> Result<Option<Bytes>, Failure> {
        match self.all.get(key).filter(|object| object.fate == Fate::Returns) {
            Some(object) => Ok(Some(read(&mut self.values, object)?.value)),
            None => Ok(self.related.get(key).map(|kv| kv.value.clone())),
        }
    }

    /// Skips the objects whose namespace or definition will be missing.
    pub fn check_parents(&mut self) -> Result<(), Failure> {
        let mut verdicts: HashMap<(Vec<u8>, String), Fate> = HashMap::new();
        for key in Vec::from_iter(self.all.keys().cloned()) {
            for parent in restore::parent_keys(&self.scope.layout, parts(self.scope, &key)) {
                let Object { metadata, fate: Fate::Returns, .. } = &self.all[&key] else { break };
                let version = metadata.as_ref().map(|it| it.api_version.clone());
                let question = (parent, version.unwrap_or_default());
                if !verdicts.contains_key(&question) {
                    verdicts.insert(question.clone(), self.fate_under(&question.0, &question.1)?);
                }
                if let Some(object) = self.all.get_mut(&key) {
                    object.fate = verdicts[&question].clone();
                }
            }
        }
        Ok(())
    }

    /// What a parent allows for its objects. `version` is theirs, or empty if it is unknown.
    fn fate_under(&mut self, parent: &[u8], version: &str) -> Result<Fate, Failure> {
        let is_definition = self.scope.layout.parse(parent).is_some_and(|it| it.is_definition());
        let value = self.future_value(parent)?;
        let is_marked = value.as_ref().is_some_and(|value| DeletionMarkers::is_marked(value));
        let (hazard, reason) = match value.filter(|_| !is_marked) {
            None if is_definition => {
                (Hazard::MissingDefinition, "its CustomResourceDefinition is gone".to_owned())
            }
            None if is_marked => (Hazard::Other, "its namespace is terminating".to_owned()),
            None => (Hazard::Other, "its namespace is gone".to_owned()),
            // One value that the API server cannot convert fails every list of its resource.
            Some(value)
                if is_definition
                    && !version.is_empty()
                    && !restore::stores_version(&value, version) =>
            {
                let version = display::name(version);
                (Hazard::Other, format!("its version {version} is no longer stored"))
            }
            Some(_) => return Ok(Fate::Returns),
        };
        Ok(Fate::Skipped(hazard, reason))
    }

    /// Makes the plan. Its summary counts the objects under `heading`.
    pub fn plan(mut self, revisions: Revisions, heading: &str) -> Result<Plan, Failure> {
        let Scope { layout, mode, .. } = self.scope;
        let mut planner = Planner::new(*mode, Some(layout.clone()));
        let mut kinds: BTreeMap<String, u64> = BTreeMap::new();
        let mut skips = Vec::new();
        for key in Vec::from_iter(self.all.keys().cloned()) {
            let object = &self.all[&key];
            let old = read(&mut self.values, object)?;
            if let Some(revision) = object.restored_at {
                planner.push_restored(&old, revision)?;
            }

            let kind = match &object.metadata {
                Some(metadata) => metadata.kind.clone(),
                None => format!("{} (unreadable)", parts(self.scope, &key).resource),
            };
            let outcome = match object.fate.clone() {
                Fate::Exists => continue,
                Fate::Returns => None,
                Fate::Occupied(outcome) => Some(outcome),
                Fate::Skipped(_, reason) => Some(Outcome::Harmful(reason)),
            };

            if let Some(note) = self.note(&old, outcome.as_ref())? {
                planner.note(&key, &note);
            }
            if outcome.is_some() {
                skips.push(Change { key, outcome, ..Change::default() });
            } else {
                *kinds.entry(kind).or_default() += 1;
                planner.push(Change::creation(old))?;
            }
        }

        let mut plan = planner.finish(revisions)?;
        let counts = kinds.iter().map(|(kind, objects)| {
            format!("{:>7} {}\n", display::count(*objects), display::name(kind))
        });
        let counts: String = counts.collect();
        plan.summary = format!("\n{heading}:\n{counts}{}{}", plan.summary, self.advice());
        plan.skips = skips;
        plan.parents = Parents::new(layout.clone(), self.related.values());
        plan.set_repeats(self.repeats);
        Ok(plan)
    }

    /// What the user should know about an object. `skip` is `None` if it returns.
    fn note(&mut self, old: &KeyValue, skip: Option<&Outcome>) -> Result<Option<String>, Failure> {
        let key = parts(self.scope, &old.key);
        if skip.is_none() && DeletionMarkers::is_marked(&old.value) {
            return Ok(Some("it was marked for deletion already, so it is deleted again".into()));
        }
        if skip.is_none() && restore::runs_again(key, &old.value) {
            return Ok(Some("it will run again".into()));
        }

        let Some(volume) = restore::claimed_volume(&self.scope.layout, key, &old.value) else {
            return Ok(None);
        };
        let uid = Metadata::parse(&old.value).unwrap_or_default().uid;
        let problem = match self.future_value(&volume)? {
            Some(value) => restore::volume_problem(key, &uid, &value),
            None => Some("is gone"),
        };
        let volume = key_line(&volume);
        Ok(match (skip, problem) {
            (None, Some(problem)) => Some(format!("its volume {volume} {problem}")),
            (Some(Outcome::OtherUid), None) => Some(format!(
                "the old claim's volume {volume} is retained, and the new claim does not get its \
                 data. To bind it again, stop what creates the new claim, delete that claim, and \
                 run this command again"
            )),
            _ => None,
        })
    }

    fn advice(&self) -> String {
        let has = |wanted: Hazard| {
            self.all
                .values()
                .any(|it| matches!(it.fate, Fate::Skipped(found, _) if found == wanted))
        };
        let mut text =
            "\nAdmission is bypassed: no webhook, policy or quota checks these objects.\n"
                .to_owned();
        if has(Hazard::MissingDefinition) {
            text += "Kubernetes deletes what a skipped object owns, so install the missing definition first.\n";
        }
        if has(Hazard::Encryption) {
            text +=
                "If the API server can still decrypt the skipped objects, add --assume-readable.\n";
        }
        text
    }
}

fn parts<'k>(scope: &Scope<'_>, key: &'k [u8]) -> ObjectKey<'k> {
    scope.layout.parse(key).expect("only objects are collected")
}

fn read(values: &mut QueueReader, object: &Object) -> Result<KeyValue, Failure> {
    Ok(values.get(object.position)?.expect("each object has a value"))
}
