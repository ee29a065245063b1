//! Finds the deletions of a period among the changes, and the objects as they were before.
//!
//! A deletion counts at its marker, or else at the removal of its key. Kubernetes then goes on to
//! delete what the object contains or owns, which counts too, even after the period. Otherwise a
//! namespace could return empty, or a database without its password.

use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};

use cli::failure::Failure;
use kubernetes::{DeletionMarkers, Metadata, ObjectKey, restore};
use kv_cli::key_line;
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;

use crate::Scope;
use crate::objects::{Collector, Fate, Hazard};
use crate::source::replay::Moment;
use crate::times::Span;

pub struct Search<'a> {
    scope: &'a Scope<'a>,
    span: Span,
    /// The deleted objects of the scope.
    pub found: Collector,
    /// The UIDs of the deleted objects, also outside the scope.
    pub deleted_uids: HashSet<String>,
    /// The same by key, until that key is created again.
    missing: HashMap<Vec<u8>, String>,
    missing_uids: HashSet<String>,
    /// The first update in the period of each unreadable object, which may be its marker.
    updates: HashMap<Vec<u8>, i64>,
    pub routine: u64,
    pub undecided: u64,
    /// Whether a compaction has removed the value before a deletion.
    pub lacks_value: bool,
    pub notes: String,
}

impl<'a> Search<'a> {
    pub fn new(scope: &'a Scope<'a>, span: Span) -> Self {
        Self {
            scope,
            span,
            found: Collector::default(),
            deleted_uids: HashSet::new(),
            missing: HashMap::new(),
            missing_uids: HashSet::new(),
            updates: HashMap::new(),
            routine: 0,
            undecided: 0,
            lacks_value: false,
            notes: String::new(),
        }
    }

    /// Takes the next change.
    pub fn add(&mut self, event: &Event, at: Moment) -> Result<(), Failure> {
        let place = self.span.place(at.window);
        let Some(kv) = event.kv.as_ref().filter(|_| place != Some(Ordering::Less)) else {
            return Ok(());
        };
        let Some(key) = self.scope.layout.parse(&kv.key) else { return Ok(()) };

        if event.r#type() == EventType::Put {
            if kv.version == 1 {
                // A deletion was undone, so later deletions are no part of it.
                let uid = self.missing.remove(&kv.key[..]).unwrap_or_default();
                self.missing_uids.remove(&uid);
                return Ok(());
            }
            let metadata = Metadata::parse(&kv.value);
            if metadata.is_none() && event.prev_kv.as_ref().is_none_or(|it| it.value != kv.value) {
                self.updates.entry(kv.key.to_vec()).or_insert(at.revision);
            }
            if metadata.is_none_or(|metadata| metadata.deletion_time.is_none()) {
                return Ok(());
            }
        }
        self.add_deletion(event, key, place, at.revision)
    }

    /// Takes a put with a marker, or the removal of a key.
    fn add_deletion(
        &mut self,
        event: &Event,
        key: ObjectKey<'_>,
        place: Option<Ordering>,
        revision: i64,
    ) -> Result<(), Failure> {
        let Some(old) = &event.prev_kv else {
            self.lacks_value = true;
            return Ok(());
        };
        let update = self.updates.remove(&old.key[..]);
        let metadata = Metadata::parse(&old.value);
        let is_counted = place != Some(Ordering::Greater) || self.follows(key, metadata.as_ref());
        if !is_counted
            || !kubernetes::is_object(&old.value)
            || DeletionMarkers::is_marked(&old.value)
        {
            return Ok(());
        }

        let is_in_scope = self.scope.object(&old.key).is_some();
        if old.lease != 0 || restore::is_routine(key, &old.value) {
            self.routine += u64::from(is_in_scope);
            return Ok(());
        }
        let uid = metadata.as_ref().map(|metadata| metadata.uid.clone()).unwrap_or_default();
        self.missing.insert(old.key.to_vec(), uid.clone());
        self.missing_uids.insert(uid.clone());
        self.deleted_uids.insert(uid);
        if !is_in_scope {
            return Ok(());
        }

        self.undecided += u64::from(place.is_none());
        if self.found.objects.contains_key(&old.key) {
            let key = key_line(&old.key);
            self.notes +=
                &format!("Of several deletions of {key}, that at revision {revision} counts.\n");
        }
        let object = self.found.push(old, metadata)?;
        // An object that returns with its marker is deleted again, with all that it contains or
        // owns.
        if let Some(update) = update {
            let reason = format!(
                "it is unreadable, and its update at revision {update} may be its mark for \
                 deletion; `revert` its key to the revision that you want"
            );
            object.fate = Fate::Skipped(Hazard::Other, reason);
        }
        Ok(())
    }

    /// Whether the object's namespace, definition or owner has been deleted, and is still missing.
    fn follows(&self, key: ObjectKey<'_>, metadata: Option<&Metadata>) -> bool {
        let parents = restore::parent_keys(&self.scope.layout, key);
        let mut owners = metadata.into_iter().flat_map(|metadata| &metadata.owners);
        parents.iter().any(|parent| self.missing.contains_key(parent))
            || owners.any(|owner| self.missing_uids.contains(&owner.uid))
    }
}
