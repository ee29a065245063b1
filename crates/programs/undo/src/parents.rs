//! The namespaces and definitions that a run writes into.
//!
//! Kubernetes empties a marked namespace, and then removes it. An object that is written meanwhile
//! stays in etcd without it. So each transaction compares the keys of its objects' parents.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use kubernetes::{DeletionMarkers, Layout, restore};
use kv_cli::key_line;
use proto::mvccpb::KeyValue;

use crate::{Change, Cluster};

/// The `mod_revision` that a transaction requires of each parent.
pub type Guards = BTreeMap<Bytes, i64>;

/// The parents that exist without a marker, as far as is known. By default, nothing has a parent.
#[derive(Default)]
pub struct Parents {
    layout: Option<Layout>,
    known: RefCell<HashMap<Bytes, Version>>,
}

#[derive(Clone, Copy)]
struct Version {
    create_revision: i64,
    mod_revision: i64,
}

impl Version {
    const fn of(kv: &KeyValue) -> Self {
        Self { create_revision: kv.create_revision, mod_revision: kv.mod_revision }
    }
}

impl Parents {
    pub fn new<'k>(layout: Layout, live: impl Iterator<Item = &'k KeyValue>) -> Self {
        let known = live.map(|kv| (kv.key.clone(), Version::of(kv))).collect();
        Self { layout: Some(layout), known: RefCell::new(known) }
    }

    /// The guards of a transaction, or else a parent that does not exist, since its own creation
    /// was refused.
    pub fn guards(&self, changes: &[Change]) -> Result<Guards, Bytes> {
        let mut guards = Guards::new();
        let Some(layout) = &self.layout else { return Ok(guards) };
        let objects = changes.iter().filter_map(|change| layout.parse(&change.key));
        for parent in objects.flat_map(|key| restore::parent_keys(layout, key)).map(Bytes::from) {
            if let Some(version) = self.known.borrow().get(&parent) {
                guards.insert(parent, version.mod_revision);
            } else if changes.iter().all(|change| change.key != parent) {
                return Err(parent);
            }
        }
        Ok(guards)
    }

    /// Notes a written change, which may have created a parent.
    pub fn add(&self, change: &Change) {
        let key = self.layout.as_ref().and_then(|layout| layout.parse(&change.key));
        if key.is_some_and(|key| key.is_built_in("namespaces") || key.is_definition()) {
            let version =
                Version { create_revision: change.revision, mod_revision: change.revision };
            self.known.borrow_mut().insert(Bytes::copy_from_slice(&change.key), version);
        }
    }

    /// Reads the parents again, and returns whether one has changed. Controllers may update them,
    /// as with a label.
    ///
    /// # Errors
    /// If a parent was marked, deleted or replaced.
    pub async fn refresh(&self, cluster: &Cluster<'_>, guards: &Guards) -> Result<bool, Failure> {
        let mut has_changed = false;
        for (key, mod_revision) in guards {
            let live = cluster.get(key).await?.filter(|kv| !DeletionMarkers::is_marked(&kv.value));
            let mut known = self.known.borrow_mut();
            let is_same = |live: &Version| live.create_revision == known[key].create_revision;
            let Some(live) = live.as_ref().map(Version::of).filter(is_same) else {
                let problem = "was marked, deleted or created by another client";
                return Err(Failure::new(ERROR, format!("{} {problem}", key_line(key))));
            };

            has_changed |= live.mod_revision != *mod_revision;
            known.insert(key.clone(), live);
        }
        Ok(has_changed)
    }
}
