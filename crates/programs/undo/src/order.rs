//! The order in which Kubernetes objects are written, so that no controller acts on a part.
//!
//! A controller creates what it misses, such as a StatefulSet's claims or a database's password,
//! and the garbage collector deletes an object whose owner is missing. So objects that own each
//! other form a family, which belongs in one transaction. Families form stages, and those without a
//! workload come first. Within a stage, their order does not matter.
//!
//! Invariant: an object never precedes one of its owners, unless the owners form a cycle.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher as _, RandomState};

use kubernetes::{Metadata, ObjectKey};

/// Orders the dependents of an owner, and decides the stage of a family.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// A namespace or a definition, without which other objects cannot exist.
    Parent,
    /// A controller creates these as soon as it sees the namespace.
    Automatic,
    /// An account or a volume.
    Account,
    Claim,
    Prerequisite,
    /// A prerequisite whose owners are unknown, such as an encrypted Secret.
    Opaque,
    Workload,
    Custom,
    /// Workloads that usually have an owner, which encryption may hide.
    Dependent,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Parents,
    /// Namespaces and definitions that a custom resource owns, whose own definition comes first.
    OwnedParents,
    Accounts,
    Prerequisites,
    /// Custom resources, and workloads that own a claim, which another workload may need.
    Operators,
    Workloads,
    /// Such as an encrypted pod, whose owner may be in the stage before.
    Dependents,
}

/// One object's place in a family.
#[derive(Clone, Copy)]
pub struct Step {
    /// What the caller passed to [`Order::push`].
    pub id: u64,
    /// 0 for an object without an owner. A family is best cut before a step of the least depth.
    pub depth: usize,
}

/// Collects the objects to write, in about 100 bytes each. UIDs and names are kept as hashes.
#[derive(Default)]
pub struct Order {
    entries: Vec<Entry>,
    /// By UID, and for a namespace or a Service also by name.
    index_of_owner: HashMap<u64, usize>,
    hasher: RandomState,
}

struct Entry {
    id: u64,
    rank: Rank,
    namespace: u64,
    owners: Vec<u64>,
}

/// A step, and the index of its entry.
type Member = (usize, Step);

impl Order {
    /// Adds an object. An encrypted one has no `metadata`.
    pub fn push(&mut self, id: u64, key: ObjectKey<'_>, metadata: Option<&Metadata>) {
        let Self { entries, index_of_owner, hasher } = self;
        let rank = rank(key, metadata.is_some());
        let named = |resource: &str, namespace: Option<&str>, name: &str| {
            hasher.hash_one((resource, namespace, name))
        };

        let mut owners = Vec::new();
        if let Some(metadata) = metadata {
            // A namespace's transaction takes in nothing that the namespace owns.
            if rank != Rank::Parent {
                index_of_owner.insert(hasher.hash_one(&metadata.uid), entries.len());
            }
            owners.extend(metadata.owners.iter().map(|owner| hasher.hash_one(&owner.uid)));
        }

        // Controllers create these objects without an owner reference, and would do so first.
        if key.is_built_in("namespaces") || key.is_built_in("services") {
            index_of_owner.insert(named(key.resource, key.namespace, key.name), entries.len());
        } else if key.is_built_in("endpoints") {
            owners.push(named("services", key.namespace, key.name));
        } else if rank == Rank::Automatic {
            owners.push(named("namespaces", None, key.namespace.unwrap_or_default()));
        }
        entries.push(Entry { id, rank, namespace: hasher.hash_one(key.namespace), owners });
    }

    /// The stages, each with its families, each with its steps. None of them is empty.
    pub fn into_stages(self) -> Vec<Vec<Vec<Step>>> {
        let families = self.families();
        let has = |family: &[Member], rank| family.iter().any(|it| self.entries[it.0].rank == rank);
        let root = |family: &[Member]| &self.entries[family[0].0];

        // A custom resource may own an encrypted Secret of its namespace, so they are one family.
        // If that is cut, the Secret comes first: a collected one is created once more, but a
        // regenerated one is lost.
        let mut merged: BTreeMap<u64, Vec<Member>> = BTreeMap::new();
        let with_custom = families.iter().filter(|family| has(family, Rank::Custom));
        let with_custom = BTreeSet::from_iter(with_custom.map(|family| root(family).namespace));
        for family in families.iter().filter(|family| root(family).rank == Rank::Opaque) {
            if with_custom.contains(&root(family).namespace) {
                merged.entry(root(family).namespace).or_default().extend(family);
            }
        }

        let mut stages: BTreeMap<Stage, Vec<Vec<Member>>> = BTreeMap::new();
        for family in &families {
            let is_passive = family.iter().all(|it| self.entries[it.0].rank < Rank::Workload);
            let stage = match root(family).rank {
                Rank::Dependent if family.len() == 1 => Stage::Dependents,
                Rank::Parent if is_passive => Stage::Parents,
                _ if has(family, Rank::Parent) => Stage::OwnedParents,
                Rank::Automatic | Rank::Account => Stage::Accounts,
                _ if is_passive => Stage::Prerequisites,
                _ if has(family, Rank::Claim) || has(family, Rank::Custom) => Stage::Operators,
                _ => Stage::Workloads,
            };
            match merged.get_mut(&root(family).namespace) {
                Some(_) if root(family).rank == Rank::Opaque => {}
                Some(merged) if stage == Stage::Operators => merged.extend(family),
                _ => stages.entry(stage).or_default().push(family.clone()),
            }
        }
        for family in merged.into_values() {
            stages.entry(Stage::Operators).or_default().push(family);
        }

        let steps = |family: Vec<Member>| family.into_iter().map(|(_, step)| step).collect();
        stages.into_values().map(|stage| stage.into_iter().map(steps).collect()).collect()
    }

    /// The objects that owner references connect, each after all of its owners.
    fn families(&self) -> Vec<Vec<Member>> {
        let Self { entries, index_of_owner, .. } = self;
        let mut ranked = Vec::from_iter(0..entries.len());
        ranked.sort_by_key(|index| entries[*index].rank);

        let mut dependents: HashMap<usize, Vec<usize>> = HashMap::new();
        let mut unplaced_owners = vec![0_usize; entries.len()];
        let mut sets = DisjointSets(Vec::from_iter(0..entries.len()));
        for &index in &ranked {
            for &owner in entries[index].owners.iter().filter_map(|it| index_of_owner.get(it)) {
                dependents.entry(owner).or_default().push(index);
                unplaced_owners[index] += 1;
                sets.join(owner, index);
            }
        }

        let roots = Vec::from_iter(ranked.iter().copied().filter(|it| unplaced_owners[*it] == 0));
        let mut families: Vec<Vec<Member>> = Vec::new();
        let mut family_of_set = HashMap::new();
        let mut is_placed = vec![false; entries.len()];
        // No root leads to the members of a cycle, so all objects get a second pass.
        for root in roots.into_iter().chain(ranked) {
            let family = *family_of_set.entry(sets.find(root)).or_insert(families.len());
            families.resize_with(families.len().max(family + 1), Vec::new);

            let mut stack = vec![(root, 0)];
            while let Some((index, depth)) = stack.pop() {
                if std::mem::replace(&mut is_placed[index], true) {
                    continue;
                }
                families[family].push((index, Step { id: entries[index].id, depth }));
                for dependent in dependents.remove(&index).into_iter().flatten().rev() {
                    unplaced_owners[dependent] -= 1;
                    if unplaced_owners[dependent] == 0 {
                        stack.push((dependent, depth + 1));
                    }
                }
            }
        }
        families
    }
}

fn rank(key: ObjectKey<'_>, is_readable: bool) -> Rank {
    match (key.resource, key.name) {
        _ if key.is_definition() => Rank::Parent,
        _ if !key.group.is_empty() => Rank::Custom,
        ("namespaces", _) => Rank::Parent,
        ("serviceaccounts", "default") | ("configmaps", "kube-root-ca.crt") => Rank::Automatic,
        ("serviceaccounts" | "persistentvolumes", _) => Rank::Account,
        ("persistentvolumeclaims", _) => Rank::Claim,
        ("deployments" | "statefulsets" | "daemonsets" | "cronjobs", _) => Rank::Workload,
        ("replicationcontrollers" | "horizontalpodautoscalers", _) => Rank::Workload,
        ("replicasets" | "controllerrevisions" | "jobs" | "pods", _) => Rank::Dependent,
        _ if is_readable => Rank::Prerequisite,
        _ => Rank::Opaque,
    }
}

/// Union-find. Each element holds another of its set, or itself if it represents the set.
struct DisjointSets(Vec<usize>);

impl DisjointSets {
    fn find(&mut self, mut element: usize) -> usize {
        while self.0[element] != element {
            self.0[element] = self.0[self.0[element]];
            element = self.0[element];
        }
        element
    }

    fn join(&mut self, one: usize, other: usize) {
        let other = self.find(other);
        self.0[other] = self.find(one);
    }
}

#[cfg(test)]
#[path = "order_test.rs"]
mod tests;
