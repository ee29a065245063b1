//! Finds the revisions at which deletions began.
//!
//! Kubernetes deletes a namespace, a pod or an object with finalizers in two steps: an update marks
//! it, and the key is removed later. An object that returns with the marker is deleted again.

use std::collections::HashMap;

use super::Metadata;

/// Follows the changes of some keys, in order. Memory holds the keys that are marked at one time.
#[derive(Default, Debug)]
pub struct DeletionMarkers {
    /// The revision of each marked object's first put with the marker.
    revisions: HashMap<Vec<u8>, i64>,
}

impl DeletionMarkers {
    /// Whether the value is an object that is marked for deletion.
    pub fn is_marked(value: &[u8]) -> bool {
        Metadata::parse(value).is_some_and(|metadata| metadata.deletion_time.is_some())
    }

    /// Records a put, and returns whether it is the first with a marker.
    pub fn put(&mut self, key: &[u8], value: &[u8], revision: i64) -> bool {
        if !Self::is_marked(value) {
            self.revisions.remove(key);
            return false;
        }
        *self.revisions.entry(key.to_vec()).or_insert(revision) == revision
    }

    /// Records a deletion, and returns the revision of the object's marker, if it had one.
    pub fn delete(&mut self, key: &[u8]) -> Option<i64> {
        self.revisions.remove(key)
    }
}
