//! Compares an old object with the cluster's current state. Each fact is read when it is needed.
//!
//! One value that the API server cannot decrypt or convert fails every list of its resource.

use cli::failure::Failure;
use kubernetes::{Encryption, Marks, Metadata, ObjectKey, restore};
use kv_cli::key_file::Progress;
use proto::mvccpb::KeyValue;
use std::collections::{HashMap, HashSet};

use super::scope::{Scope, all_with};
use crate::command::reconcile::diff::Outcome;
use crate::command::reconcile::source::Source;
use crate::print::key_line;

/// What is known about one resource of the cluster.
pub struct Resource<'a> {
    scope: &'a Scope<'a>,
    pub prefix: Vec<u8>,
    /// The namespace's live objects, from the last old object's key on.
    objects: Source<'a>,
    /// The live values that were not searched for [`EncryptionKeys`] yet.
    unsearched: Source<'a>,
    /// Whether the searched values include a plain one, and an encrypted one.
    has_plain: bool,
    has_encrypted: bool,
    /// Why the definition refuses each `apiVersion`, if it does.
    undefined: HashMap<String, Option<String>>,
    /// The Service that has each address, as escaped text.
    addresses: Option<HashMap<String, String>>,
}

/// The encryption keys that live values use.
pub struct EncryptionKeys<'a> {
    pub found: HashSet<String>,
    pub unsearched: Source<'a>,
    pub progress: Progress,
}

impl<'a> Resource<'a> {
    pub fn new(scope: &'a Scope<'a>, prefix: Vec<u8>) -> Self {
        let objects = scope.read(scope.range_in(&prefix));
        let unsearched = scope.read(all_with(&prefix));
        Self {
            scope,
            prefix,
            objects,
            unsearched,
            has_plain: false,
            has_encrypted: false,
            undefined: HashMap::new(),
            addresses: None,
        }
    }

    /// What becomes of `old`; `None` if it exists. Objects must come in the order of their keys.
    pub async fn judge(
        &mut self,
        old: &KeyValue,
        key: ObjectKey<'_>,
        api_version: Option<&str>,
        used: &mut EncryptionKeys<'a>,
    ) -> Result<Option<Outcome>, Failure> {
        while self.objects.peek().await?.is_some_and(|live| live.key < old.key) {
            self.objects.pop();
        }
        if let Some(live) = self.objects.peek().await?.filter(|live| live.key == old.key) {
            return Ok(conflict(old, live));
        }

        let mut harm = self.undefined(key, api_version.unwrap_or_default()).await?;
        if let Some(wanted) = encryption_key(&old.value) {
            // A key that is in use is found soonest in the same resource.
            while !used.found.contains(&wanted) && self.search_next(used).await? {}
            while !used.found.contains(&wanted) && used.unsearched.peek().await?.is_some() {
                used.found.extend(used.unsearched.pop().and_then(|it| encryption_key(&it.value)));
                used.progress.count_key();
            }
            if !used.found.contains(&wanted) {
                harm = Some(format!("no live value uses its encryption key {wanted}"));
            }
        } else {
            // The provider `identity` can be retired like a key, for each resource.
            while !self.has_plain && self.search_next(used).await? {}
            if self.has_encrypted && !self.has_plain {
                harm = Some("it is not encrypted, but all live values of its kind are".to_owned());
            } else if key.is_built_in("services") {
                harm = self.taken_address(&old.value).await?;
            }
        }
        Ok(Some(harm.map_or(Outcome::Accepted, Outcome::Harmful)))
    }

    /// Notes the encryption of the resource's next live value. Returns false after the last.
    async fn search_next(&mut self, used: &mut EncryptionKeys<'a>) -> Result<bool, Failure> {
        let Some(live) = self.unsearched.peek().await? else { return Ok(false) };
        let key = encryption_key(&live.value);
        self.unsearched.pop();

        self.has_plain |= key.is_none();
        self.has_encrypted |= key.is_some();
        used.found.extend(key);
        used.progress.count_key();
        Ok(true)
    }

    /// `version` is empty if it is unknown.
    async fn undefined(
        &mut self,
        key: ObjectKey<'_>,
        version: &str,
    ) -> Result<Option<String>, Failure> {
        if !self.undefined.contains_key(version)
            && let Some(definition) = restore::definition_key(&self.scope.layout, key)
        {
            let definition = self.scope.get(&definition).await?;
            let problem = match definition.filter(|kv| !Marks::is_marked(&kv.value)) {
                None => Some("its CustomResourceDefinition is gone".to_owned()),
                Some(kv) if version.is_empty() || restore::stores_version(&kv.value, version) => {
                    None
                }
                Some(_) => {
                    Some(format!("its version {} is no longer stored", display::name(version)))
                }
            };
            self.undefined.insert(version.to_owned(), problem);
        }
        Ok(self.undefined.get(version).cloned().flatten())
    }

    async fn taken_address(&mut self, service: &[u8]) -> Result<Option<String>, Failure> {
        let is_read = self.addresses.is_some();
        let taken = self.addresses.get_or_insert_default();
        let mut services = self.scope.read(all_with(&self.prefix));
        while !is_read && let Some(KeyValue { key, value, .. }) = services.peek().await? {
            taken.extend(restore::addresses(value).into_iter().map(|it| (it, key_line(key))));
            services.pop();
        }

        let found = restore::addresses(service).into_iter().find(|it| taken.contains_key(it));
        Ok(found.map(|it| format!("its {} is taken by {}", display::name(&it), taken[&it])))
    }
}

/// `None` if two values of a key belong to the same object.
pub fn conflict(old: &KeyValue, live: &KeyValue) -> Option<Outcome> {
    match (Metadata::parse(&old.value), Metadata::parse(&live.value)) {
        (Some(old), Some(live)) => (old.uid != live.uid).then_some(Outcome::OtherUid("another")),
        _ if old.value == live.value || old.create_revision == live.create_revision => None,
        _ => Some(Outcome::OtherUid("an unreadable")),
    }
}

/// The provider, its version and the key's name, as escaped text.
fn encryption_key(value: &[u8]) -> Option<String> {
    let Encryption { provider, version, key_name } = Encryption::parse(value)?;
    Some(key_line(&[provider, version, key_name].join(&b':')))
}
