//! Finds the [`Repeat`]s that an interrupted run of a range has left undone.
//!
//! Such an object already has its desired value, so it is no change. But Kubernetes never writes
//! two objects in one revision, so one that shares its last revision with another of its resource
//! was written by an earlier run. Memory holds the keys of one resource.

use std::collections::HashMap;

use bytes::Bytes;
use proto::mvccpb::KeyValue;

use crate::plan::object_key;
use crate::writer::Repeat;

/// Takes the keys that both sides of a range have, in their order.
#[derive(Default)]
pub struct Unfinished {
    /// The group and the name of the current resource.
    resource: (String, String),
    written: Written,
    repeats: Vec<Repeat>,
}

impl Unfinished {
    /// `is_changed` means that this run writes or skips the key anyway.
    pub fn add(&mut self, desired: &KeyValue, live: &KeyValue, is_changed: bool) {
        // The first test spares a revert the parsing of each value that nothing has written since.
        if live.mod_revision == desired.mod_revision || !kubernetes::is_object(&desired.value) {
            return;
        }
        // No API server watches a key of an unknown form.
        let key = object_key(None, &live.key);
        if key.resource.is_empty() {
            return;
        }

        if (&*self.resource.0, &*self.resource.1) != (key.group, key.resource) {
            self.resource = (key.group.to_owned(), key.resource.to_owned());
            self.repeats.extend(std::mem::take(&mut self.written).into_repeats());
        }
        self.written.add(live.mod_revision, (!is_changed).then_some(&live.key));
        if live.create_revision != live.mod_revision {
            self.written.add(live.create_revision, None);
        }
    }

    pub fn into_repeats(mut self) -> Vec<Repeat> {
        self.repeats.extend(self.written.into_repeats());
        self.repeats
    }
}

/// The objects of one resource, by a revision that has written them.
#[derive(Default)]
pub struct Written(HashMap<i64, Vec<Option<Bytes>>>);

impl Written {
    /// `key` is `None` if the object has or gets a later write.
    pub fn add(&mut self, revision: i64, key: Option<&[u8]>) {
        self.0.entry(revision).or_default().push(key.map(Bytes::copy_from_slice));
    }

    /// The objects that were written together, but not again.
    pub fn into_repeats(self) -> impl Iterator<Item = Repeat> {
        let shared = self.0.into_iter().filter(|(_, keys)| keys.len() > 1);
        shared.flat_map(|(revision, keys)| {
            keys.into_iter().flatten().map(move |key| Repeat { key, revision })
        })
    }
}
