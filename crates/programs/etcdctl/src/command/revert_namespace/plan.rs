//! Reads the old objects and decides about each, before anything is written. The values wait in a
//! temporary file, so a compaction cannot stop a run that has begun to write.

use bytes::Bytes;
use cli::failure::Failure;
use kubernetes::restore::{self, Order};
use kubernetes::{Metadata, ObjectKey};
use kv_cli::key_file::{Progress, Queue};
use proto::mvccpb::KeyValue;
use std::collections::{BTreeMap, HashSet};

use super::live::{EncryptionKeys, Resource};
use super::old::Old;
use super::scope::{Scope, all_with};
use crate::command::reconcile::diff::{Action, Change, Outcome};
use crate::print::key_line;

#[derive(Default)]
pub struct Plan {
    /// The old Namespace object, whether it is created or not.
    pub namespace: Option<KeyValue>,
    /// The objects to create, in the order of their keys. The IDs in `order` are their positions.
    pub objects: Queue,
    pub order: Order,
    /// The number of objects to create by kind, or by resource if they are encrypted.
    pub kinds: BTreeMap<String, u64>,
    pub skips: Vec<Change>,
    /// Lines about objects that are created.
    pub notes: String,
}

impl Plan {
    pub async fn collect<'a>(scope: &'a Scope<'a>, mut old: Old<'a>) -> Result<Self, Failure> {
        let mut plan = Self::default();
        let unsearched = scope.read(all_with(scope.layout.prefix()));
        let progress = Progress::new("Read the encryption of", None);
        let mut used = EncryptionKeys { found: HashSet::new(), unsearched, progress };
        let mut resource = Resource::new(scope, Vec::new());
        let mut progress = Progress::new("Read", None);
        while let Some(kv) = Box::pin(old.next()).await? {
            progress.count_key();
            let Some(key) = scope.object(&kv.key) else { continue };
            let metadata = Metadata::parse(&kv.value);
            let is_owned = metadata.as_ref().is_some_and(|it| !it.owners.is_empty());
            if restore::is_transient(key) && (is_owned || key.is_built_in("events")) {
                continue;
            }
            if kv.key == scope.key {
                plan.namespace = Some(kv.clone());
            }

            let prefix = scope.layout.resource_prefix(key.group, key.resource);
            if resource.prefix != prefix {
                resource = Resource::new(scope, prefix);
            }
            let api_version = metadata.as_ref().map(|it| &*it.api_version);
            match Box::pin(resource.judge(&kv, key, api_version, &mut used)).await? {
                None => {}
                Some(Outcome::Accepted) => plan.add(scope, &kv, key, metadata.as_ref()).await?,
                Some(outcome) => plan.skips.push(reported(&kv, outcome)),
            }
        }
        Ok(plan)
    }

    async fn add(
        &mut self,
        scope: &Scope<'_>,
        kv: &KeyValue,
        key: ObjectKey<'_>,
        metadata: Option<&Metadata>,
    ) -> Result<(), Failure> {
        let kind =
            metadata.map_or_else(|| format!("{} (unreadable)", key.resource), |it| it.kind.clone());
        *self.kinds.entry(kind).or_default() += 1;
        self.order.push(self.objects.position()?, key, metadata);
        self.objects.push(kv)?;

        let mut note =
            |text: &str| self.notes += &format!("note   {}: {text}\n", key_line(&kv.key));
        if metadata.is_some_and(|it| it.deletion_time.is_some()) {
            note("it was marked for deletion already, so it is deleted again");
        } else if restore::runs_again(key, &kv.value) {
            note("it will run again");
        } else if let Some(volume) = restore::claimed_volume(&scope.layout, key, &kv.value) {
            let uid = metadata.map_or("", |it| &it.uid);
            let found = scope.get(&volume).await?;
            let problem =
                found.map_or(Some("is gone"), |it| restore::volume_problem(key, uid, &it.value));
            if let Some(problem) = problem {
                note(&format!("its volume {} {problem}", key_line(&volume)));
            }
        }
        Ok(())
    }
}

/// The creation of an object, for the report. It keeps no part of the object's page in memory.
pub fn reported(kv: &KeyValue, outcome: Outcome) -> Change {
    let key = Bytes::copy_from_slice(&kv.key);
    let outcome = Some(outcome);
    Change {
        action: Action::Create,
        key,
        value: Bytes::new(),
        lease: kv.lease,
        mod_revision: 0,
        outcome,
    }
}
