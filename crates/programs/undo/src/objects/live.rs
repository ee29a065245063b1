//! Compares an old object with the live ones of its resource. Each fact is read when it is needed.
//!
//! One value that the API server cannot decrypt fails every list of its resource, and its next
//! start. Each resource has its own keys, so only a live value of the same resource shows that a
//! key is still configured.

use std::collections::HashMap;

use cli::failure::Failure;
use kubernetes::{Encryption, Metadata, ObjectKey, restore};
use kv_cli::key_file::Progress;
use kv_cli::key_line;
use proto::mvccpb::KeyValue;

use super::scope::{Scope, all_with};
use super::{Fate, Hazard};
use crate::Outcome;
use crate::source::Source;
use crate::unfinished::Written;
use crate::writer::Repeat;

/// What is known about one resource of the cluster.
pub struct Resource<'a> {
    scope: &'a Scope<'a>,
    pub prefix: Vec<u8>,
    /// The scope's live objects, from the last old object's key on.
    objects: Source<'a>,
    /// The live values that were not searched for their encryption yet.
    unsearched: Source<'a>,
    progress: Progress,
    /// The keys of the searched values, and whether one of those is not encrypted.
    keys: Vec<Encryption>,
    has_plain: bool,
    /// The Service that has each address, as escaped text.
    addresses: Option<HashMap<String, String>>,
    /// The objects that an earlier run has created.
    restored: Written,
}

impl<'a> Resource<'a> {
    pub fn new(scope: &'a Scope<'a>, prefix: Vec<u8>) -> Self {
        Self {
            scope,
            objects: scope.cluster.read(scope.range_in(&prefix)),
            unsearched: scope.cluster.read(all_with(&prefix)),
            prefix,
            progress: Progress::new("Read the encryption of", None),
            keys: Vec::new(),
            has_plain: false,
            addresses: None,
            restored: Written::default(),
        }
    }

    /// What becomes of `old`. Objects must come in the order of their keys. Sets `restored_at`
    /// if an earlier run has created the object.
    pub async fn judge(
        &mut self,
        old: &KeyValue,
        key: ObjectKey<'_>,
        restored_at: &mut Option<i64>,
    ) -> Result<Fate, Failure> {
        while self.objects.peek().await?.is_some_and(|live| live.key < old.key) {
            self.objects.pop();
        }
        if let Some(live) = self.objects.peek().await?.filter(|live| live.key == old.key) {
            if let Some(outcome) = conflict(old, live) {
                return Ok(Fate::Occupied(outcome));
            }
            if live.create_revision != old.create_revision {
                self.restored.add(live.create_revision, (live.version == 1).then_some(&live.key));
                *restored_at = Some(live.create_revision);
            }
            return Ok(Fate::Exists);
        }

        if !self.scope.assumes_readable
            && let Some(reason) = self.unreadable(&old.value).await?
        {
            return Ok(Fate::Skipped(Hazard::Encryption, reason));
        }
        if key.is_built_in("services")
            && let Some(reason) = self.take_addresses(old).await?
        {
            return Ok(Fate::Skipped(Hazard::Other, reason));
        }
        Ok(Fate::Returns)
    }

    /// The objects that an interrupted run has created together, but not written again.
    pub fn into_repeats(self) -> impl Iterator<Item = Repeat> {
        self.restored.into_repeats()
    }

    /// Why the API server may be unable to decrypt the value.
    async fn unreadable(&mut self, value: &[u8]) -> Result<Option<String>, Failure> {
        let Some(wanted) = Encryption::parse(value) else {
            // The provider `identity` can be retired like a key.
            while !self.has_plain && self.search_next().await? {}
            let reason = "it is not encrypted, but all live values of its kind are";
            return Ok((!self.has_plain && !self.keys.is_empty()).then(|| reason.to_owned()));
        };

        while !self.keys.iter().any(|key| key.has_same_key(&wanted)) {
            if !self.search_next().await? {
                let reason = "no live value of its kind uses its encryption key";
                return Ok(Some(format!("{reason} {wanted}")));
            }
        }
        Ok(None)
    }

    /// Notes the encryption of the resource's next live value. Returns false after the last.
    async fn search_next(&mut self) -> Result<bool, Failure> {
        let Some(live) = self.unsearched.peek().await? else { return Ok(false) };
        match Encryption::parse(&live.value) {
            None => self.has_plain = true,
            Some(key) if self.keys.contains(&key) => {}
            Some(key) => self.keys.push(key),
        }
        self.unsearched.pop();
        self.progress.count_key();
        Ok(true)
    }

    /// Reserves the addresses of an old Service, or returns why it cannot have them.
    async fn take_addresses(&mut self, service: &KeyValue) -> Result<Option<String>, Failure> {
        let is_read = self.addresses.is_some();
        let taken = self.addresses.get_or_insert_default();
        let mut services = self.scope.cluster.read(all_with(&self.prefix));
        while !is_read && let Some(KeyValue { key, value, .. }) = services.peek().await? {
            taken.extend(restore::addresses(value).into_iter().map(|it| (it, key_line(key))));
            services.pop();
        }

        let wanted = restore::addresses(&service.value);
        if let Some(address) = wanted.iter().find(|address| taken.contains_key(*address)) {
            let holder = &taken[address];
            return Ok(Some(format!("its {} is taken by {holder}", display::name(address))));
        }
        taken.extend(wanted.into_iter().map(|address| (address, key_line(&service.key))));
        Ok(None)
    }
}

/// `None` if two values of a key belong to the same object, which is not about to be deleted.
pub fn conflict(old: &KeyValue, live: &KeyValue) -> Option<Outcome> {
    match (Metadata::parse(&old.value), Metadata::parse(&live.value)) {
        (Some(old), Some(live)) if old.uid != live.uid => Some(Outcome::OtherUid),
        (Some(old), Some(live)) => {
            (old.deletion_time.is_none() && live.deletion_time.is_some()).then_some(Outcome::Marked)
        }
        _ if old.value == live.value || old.create_revision == live.create_revision => None,
        _ => Some(Outcome::UnreadableUid),
    }
}
