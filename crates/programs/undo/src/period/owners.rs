//! Decides which deleted dependents return.
//!
//! A controller deletes dependents on purpose, such as a Deployment's old ReplicaSets, so those of
//! an owner that was not deleted stay deleted. And the garbage collector would delete a dependent
//! again if none of its owners exists.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use cli::failure::Failure;
use kubernetes::{Metadata, ObjectKey, Owner, restore};
use proto::etcdserverpb::RangeRequest;

use super::search::Search;
use crate::Scope;
use crate::objects::{Collector, Fate, Hazard, Objects, all_with};

/// These kinds come and go in a healthy cluster, and so do their dependents.
const ROUTINE_KINDS: [&str; 3] = ["Pod", "Node", "Job"];

/// What has become of an owner.
#[derive(PartialEq, Eq)]
enum State {
    /// It was deleted in the period, and has this key.
    Deleted(Bytes),
    /// It exists, and is no cause to leave its dependent out.
    Present,
    /// It exists, and has deleted the dependent on purpose. Or its own deletion was routine.
    Routine,
    Gone,
}

/// The states of each dependent's owners, by the dependent's key.
pub struct Owners(Vec<(Bytes, Vec<State>)>);

/// Possible owners by their names, with their keys, and their UIDs if those are readable.
#[derive(Default)]
struct Index(HashMap<String, Vec<(Bytes, Option<String>)>>);

impl Index {
    fn add(&mut self, scope: &Scope<'_>, key: &Bytes, metadata: Option<&Metadata>) {
        if let Some(object) = scope.layout.parse(key) {
            let named = self.0.entry(name_in(object.namespace, object.name)).or_default();
            named.push((key.clone(), metadata.map(|metadata| metadata.uid.clone())));
        }
    }

    /// The key of an owner of `dependent`. A reference has no resource, only the kind.
    fn find(&self, scope: &Scope<'_>, dependent: ObjectKey<'_>, owner: &Owner) -> Option<&Bytes> {
        // A plural can change the last letter, as in `networkpolicies`.
        let mut stem = owner.kind.to_lowercase();
        stem.pop();
        let is_of_kind =
            |key| scope.layout.parse(key).is_some_and(|it| it.resource.starts_with(&stem));

        let mut named = names(dependent, owner).filter_map(|name| self.0.get(&name)).flatten();
        let found = named.find(|(key, uid)| match uid {
            Some(uid) => *uid == owner.uid,
            None => is_of_kind(key),
        });
        found.map(|(key, _)| key)
    }
}

impl Owners {
    /// Finds the owners of the deleted objects, among those and in the cluster.
    pub async fn find(scope: &Scope<'_>, search: &Search<'_>) -> Result<Self, Failure> {
        let objects = &search.found.objects;
        let mut deleted = Index::default();
        for (key, object) in objects {
            deleted.add(scope, key, object.metadata.as_ref());
        }

        let dependents = Vec::from_iter(objects.iter().filter_map(|(key, object)| {
            let owners = &object.metadata.as_ref()?.owners;
            (!owners.is_empty()).then_some((key, scope.layout.parse(key)?, owners))
        }));
        let mut wanted = HashSet::new();
        for (_, dependent, owners) in &dependents {
            let unknown = owners.iter().filter(|it| deleted.find(scope, *dependent, it).is_none());
            wanted.extend(unknown.flat_map(|owner| names(*dependent, owner)));
        }
        let live = Box::pin(live_objects(scope, &wanted)).await?;

        let state = |dependent: ObjectKey<'_>, owner: &Owner| {
            // With its namespace or its definition, an object is deleted against its owner's will.
            let parents = restore::parent_keys(&scope.layout, dependent);
            let is_forced = parents.iter().any(|parent| objects.contains_key(&parent[..]));
            match (deleted.find(scope, dependent, owner), live.find(scope, dependent, owner)) {
                (Some(key), _) => State::Deleted(key.clone()),
                (_, Some(_)) if is_forced || search.deleted_uids.contains(&owner.uid) => {
                    State::Present
                }
                (_, None) if !ROUTINE_KINDS.contains(&&*owner.kind) => State::Gone,
                _ => State::Routine,
            }
        };
        let states = dependents.into_iter().map(|(key, dependent, owners)| {
            (key.clone(), owners.iter().map(|owner| state(dependent, owner)).collect())
        });
        Ok(Self(states.collect()))
    }

    /// Removes the dependents whose deletion was routine, and returns their number.
    pub fn leave_out(&self, found: &mut Collector) -> u64 {
        let objects = &mut found.objects;
        let total = objects.len();
        // Each round finds the dependents of those that the round before has removed.
        loop {
            let before = objects.len();
            for (key, states) in &self.0 {
                let is_routine = |state: &State| match state {
                    State::Deleted(owner) => !objects.contains_key(owner),
                    state => *state == State::Routine,
                };
                let mut known = states.iter().filter(|state| **state != State::Gone).peekable();
                if known.peek().is_some() && known.all(is_routine) {
                    objects.remove(key);
                }
            }
            if objects.len() == before {
                return (total - before) as u64;
            }
        }
    }

    /// Skips the dependents that would have no owner, and returns whether there were any.
    pub fn skip_orphans(&self, objects: &mut Objects<'_>) -> bool {
        let mut has_skipped = false;
        for (key, states) in &self.0 {
            let has_owner = states.iter().any(|state| match state {
                State::Deleted(owner) => {
                    let fate = objects.all.get(owner).map(|owner| &owner.fate);
                    matches!(fate, Some(Fate::Returns | Fate::Exists))
                }
                state => *state == State::Present,
            });
            let orphan = objects.all.get_mut(key).filter(|it| it.fate == Fate::Returns);
            if let Some(orphan) = orphan.filter(|_| !has_owner) {
                let reason = "its owner is gone, and does not return".to_owned();
                orphan.fate = Fate::Skipped(Hazard::Other, reason);
                has_skipped = true;
            }
        }
        has_skipped
    }
}

/// The live objects that have one of the names.
async fn live_objects(scope: &Scope<'_>, wanted: &HashSet<String>) -> Result<Index, Failure> {
    let range = RangeRequest { keys_only: true, ..all_with(scope.layout.prefix()) };
    let mut all = scope.cluster.read(range);
    let mut keys = Vec::new();
    while !wanted.is_empty()
        && let Some(kv) = all.peek().await?
    {
        let name = scope.layout.parse(&kv.key).map(|it| name_in(it.namespace, it.name));
        keys.extend(name.is_some_and(|name| wanted.contains(&name)).then(|| kv.key.to_vec()));
        all.pop();
    }

    let mut index = Index::default();
    for (key, kv) in scope.cluster.get_all(keys).await? {
        index.add(scope, &key, Metadata::parse(&kv.value).as_ref());
    }
    Ok(index)
}

/// An owner is in its dependent's namespace, or has none.
fn names(dependent: ObjectKey<'_>, owner: &Owner) -> impl Iterator<Item = String> + use<> {
    [dependent.namespace, None].map(|namespace| name_in(namespace, &owner.name)).into_iter()
}

fn name_in(namespace: Option<&str>, name: &str) -> String {
    format!("{}/{name}", namespace.unwrap_or_default())
}
