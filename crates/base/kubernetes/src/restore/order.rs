//! The order in which a namespace's objects are written, so that no controller acts on a part.
//!
//! A controller creates what it misses, such as a StatefulSet's claims, and the garbage collector
//! deletes an object whose owner is missing. So an object and all that it owns form a family, which
//! belongs in one transaction, and families without a workload come first.
//!
//! Invariant: an object never precedes its owner, unless the owners form a cycle.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use crate::{Metadata, ObjectKey};

/// Orders the families of a stage, and the dependents of an owner.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Namespace,
    /// A controller creates these as soon as it sees the namespace.
    Automatic,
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

/// One object's place in a stage.
#[derive(Clone, Copy)]
pub struct Step {
    /// What the caller passed to [`Order::push`].
    pub id: u64,
    /// 0 for the first of a family. A stage is best cut before a step of the least depth.
    pub depth: usize,
}

/// Collects the objects to write, in about 100 bytes each. UIDs are kept as hashes.
#[derive(Default)]
pub struct Order {
    entries: Vec<Entry>,
    index_of_uid: HashMap<u64, usize>,
    hasher: RandomState,
}

struct Entry {
    id: u64,
    rank: Rank,
    owners: Box<[u64]>,
}

impl Order {
    /// Adds an object. An encrypted one has no `metadata`.
    pub fn push(&mut self, id: u64, key: ObjectKey<'_>, metadata: Option<&Metadata>) {
        let rank = match (key.resource, key.name) {
            _ if !key.group.is_empty() => Rank::Custom,
            ("namespaces", _) => Rank::Namespace,
            ("serviceaccounts", "default") | ("configmaps", "kube-root-ca.crt") => Rank::Automatic,
            ("serviceaccounts", _) => Rank::Account,
            ("persistentvolumeclaims", _) => Rank::Claim,
            ("deployments" | "statefulsets" | "daemonsets" | "cronjobs", _) => Rank::Workload,
            ("replicationcontrollers" | "horizontalpodautoscalers", _) => Rank::Workload,
            ("replicasets" | "controllerrevisions" | "jobs" | "pods", _) => Rank::Dependent,
            _ if metadata.is_none() => Rank::Opaque,
            _ => Rank::Prerequisite,
        };

        let mut owners = Box::default();
        // The first transaction keeps its members, and takes in nothing that the namespace owns.
        if let Some(metadata) = metadata.filter(|_| rank > Rank::Automatic) {
            self.index_of_uid.insert(self.hasher.hash_one(&metadata.uid), self.entries.len());
            owners = metadata.owners.iter().map(|it| self.hasher.hash_one(&it.uid)).collect();
        }
        self.entries.push(Entry { id, rank, owners });
    }

    /// The stages: the namespace and its accounts; the prerequisites; custom resources, and
    /// workloads that own a claim, which another workload may need; and the other workloads.
    pub fn into_stages(self) -> [Vec<Step>; 4] {
        let Self { entries, index_of_uid, .. } = self;
        let mut ranked = Vec::from_iter(0..entries.len());
        ranked.sort_by_key(|index| entries[*index].rank);
        let mut roots = Vec::new();
        let mut dependents: HashMap<usize, Vec<usize>> = HashMap::new();
        for &index in &ranked {
            match entries[index].owners.iter().find_map(|uid| index_of_uid.get(uid)) {
                Some(owner) => dependents.entry(*owner).or_default().push(index),
                None => roots.push(index),
            }
        }

        let [mut first, mut prerequisites, mut opaque] = [const { Vec::new() }; 3];
        let [mut with_claims, mut custom, mut workloads] = [const { Vec::new() }; 3];
        let mut is_placed = vec![false; entries.len()];
        // No root leads to the members of a cycle, so all objects get a second turn.
        for root in roots.into_iter().chain(ranked) {
            // Accounts count as the namespace's dependents, and automatic objects as its closest.
            let rank = entries[root].rank;
            let depth =
                usize::from(rank == Rank::Account) + 2 * usize::from(rank == Rank::Automatic);
            let mut stack = vec![(root, depth)];
            let mut family = Vec::new();
            let mut ranks = Vec::new();
            while let Some((index, depth)) = stack.pop() {
                if !std::mem::replace(&mut is_placed[index], true) {
                    family.push(Step { id: entries[index].id, depth });
                    ranks.push(entries[index].rank);
                    let owned = dependents.remove(&index).unwrap_or_default();
                    stack.extend(owned.into_iter().rev().map(|dependent| (dependent, depth + 1)));
                }
            }

            let group = match rank {
                Rank::Namespace | Rank::Automatic | Rank::Account => &mut first,
                Rank::Opaque => &mut opaque,
                _ if ranks.iter().all(|rank| *rank < Rank::Workload) => &mut prerequisites,
                _ if ranks.contains(&Rank::Claim) => &mut with_claims,
                Rank::Custom => &mut custom,
                _ => &mut workloads,
            };
            group.extend(family);
        }

        // A custom resource may own an encrypted Secret, so both share a stage. If that is cut, the
        // Secret comes first: a second run recreates a collected one, but not a regenerated one.
        if !entries.iter().any(|entry| entry.rank == Rank::Custom) {
            prerequisites.append(&mut opaque);
        }
        [first, prerequisites, [opaque, with_claims, custom].concat(), workloads]
    }
}
