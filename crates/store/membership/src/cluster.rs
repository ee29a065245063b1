//! A snapshot of the cluster's membership, and the rules for changing it
//! (`docs/dev/formats/peer.md`).
//!
//! The caller applies each entry once, in raft log order. `store` writes the backend rows.
//!
//! Invariants: no id is both a member and removed; each member is stored under its own id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::version::{V3_6, Version};
use types::MemberId;

use crate::json::{Fields, Object};
use crate::{Attributes, Change, Error, Malformed, Member};

/// The default of `--max-learners`.
pub const LEARNERS_MAX: usize = 1;

/// The number of learners that may be proposed at a cluster version. etcd 3.5 supports only one and
/// would reject another. Entries in the raft log are validated against the flag alone, as in Go
/// etcd.
#[must_use]
pub fn learners_max(cluster: Option<Version>, flag: usize) -> usize {
    if cluster.is_some_and(|cluster| cluster >= V3_6) { flag } else { LEARNERS_MAX }
}

/// The members of a cluster, its version and its downgrade state. Cloning is O(1).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Cluster {
    contents: Arc<Contents>,
}

/// The complete state of a cluster, for conversion from and to other forms. The membership in a
/// raft snapshot's data has the same parts, with the members in id order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Contents {
    /// The members by id.
    pub members: BTreeMap<MemberId, Member>,
    /// The ids of removed members, which cannot be reused.
    pub removed: BTreeSet<MemberId>,
    /// The cluster version, whose features all members support. `None` until it is decided.
    pub version: Option<Version>,
    /// The downgrade state, if a downgrade was ever requested.
    pub downgrade: Option<Downgrade>,
}

/// Whether the cluster is being downgraded, and to which version.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Downgrade {
    /// The target version, such as `3.5.0`; empty if no downgrade is in progress.
    pub target: String,
    /// Whether a downgrade is in progress.
    pub is_enabled: bool,
}

impl Downgrade {
    /// The stored JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        let object = Object::new().string("target-version", &self.target);
        object.boolean("enabled", self.is_enabled).end()
    }

    /// Parses the stored JSON.
    ///
    /// # Errors
    /// [`Malformed`], also if the downgrade is enabled and its target is not a version.
    pub fn from_json(text: &[u8]) -> Result<Self, Malformed> {
        let fields = Fields::parse("downgrade", text)?;
        let target = fields.string("target-version")?;
        let is_enabled = fields.boolean("enabled")?;
        let downgrade = Self { target, is_enabled };
        if downgrade.is_enabled && downgrade.target_version().is_none() {
            return Err(Malformed::new("downgrade", "the target is not a version"));
        }
        Ok(downgrade)
    }

    /// The target version, or `None` if no downgrade is in progress.
    #[must_use]
    pub fn target_version(&self) -> Option<Version> {
        if self.is_enabled { self.target.parse().ok() } else { None }
    }
}

impl From<Contents> for Cluster {
    fn from(contents: Contents) -> Self {
        Self { contents: Arc::new(contents) }
    }
}

impl Cluster {
    /// The complete state of the cluster.
    #[must_use]
    pub fn contents(&self) -> &Contents {
        &self.contents
    }

    /// The members in id order.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.contents.members.values()
    }

    /// The voting members, in id order.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members().filter(|member| !member.is_learner)
    }

    /// Looks up a member by id.
    #[must_use]
    pub fn member(&self, id: MemberId) -> Option<&Member> {
        self.contents.members.get(&id)
    }

    /// Whether the member exists. Called for each request that a learner may have to reject.
    #[must_use]
    pub fn is_member(&self, id: MemberId) -> bool {
        let is_member = self.contents.members.contains_key(&id);
        env::fail_point!("afterIsMemberExist");
        is_member
    }

    /// The number of current and removed members.
    #[must_use]
    pub fn members_ever(&self) -> usize {
        self.contents.members.len() + self.contents.removed.len()
    }

    /// Whether the id belongs to a removed member, and so cannot be reused.
    #[must_use]
    pub fn is_removed(&self, id: MemberId) -> bool {
        self.contents.removed.contains(&id)
    }

    /// All peer URLs, sorted.
    #[must_use]
    pub fn peer_urls(&self) -> Vec<&str> {
        sorted(self.members().flat_map(|member| &member.peer_urls))
    }

    /// All client URLs, sorted.
    #[must_use]
    pub fn client_urls(&self) -> Vec<&str> {
        sorted(self.members().flat_map(|member| &member.attributes.client_urls))
    }

    /// The cluster version, whose features all members support. `None` until it is decided.
    #[must_use]
    pub fn version(&self) -> Option<Version> {
        self.contents.version
    }

    /// The downgrade state; disabled if no downgrade was ever requested.
    #[must_use]
    pub fn downgrade(&self) -> Downgrade {
        self.contents.downgrade.clone().unwrap_or_default()
    }

    /// Validates a change against the cluster at apply time. An invalid change is still committed,
    /// but has no effect. `learners` is `--max-learners`.
    ///
    /// # Errors
    /// Any variant except [`Error::Malformed`].
    pub fn validate(&self, change: &Change, learners: usize) -> Result<(), Error> {
        if self.is_removed(change.id()) {
            return Err(Error::IdRemoved);
        }

        let member = self.member(change.id());
        match change {
            Change::Add(added) => {
                if member.is_some() {
                    return Err(Error::IdExists);
                }
                self.check_urls(added.id, &added.peer_urls)?;
                let present = self.members().filter(|member| member.is_learner).count();
                if added.is_learner && present >= learners {
                    return Err(Error::TooManyLearners);
                }
                Ok(())
            }
            Change::Promote(_) => match member {
                None => Err(Error::IdNotFound),
                Some(member) if !member.is_learner => Err(Error::NotLearner),
                Some(_) => Ok(()),
            },
            Change::Remove(_) | Change::Update { .. } if member.is_none() => Err(Error::IdNotFound),
            Change::Remove(_) => Ok(()),
            Change::Update { id, peer_urls } => self.check_urls(*id, peer_urls),
        }
    }

    /// Checks that no other member uses one of the URLs.
    fn check_urls(&self, id: MemberId, peer_urls: &[String]) -> Result<(), Error> {
        let mut others = self.members().filter(|member| member.id != id);
        let taken = others.any(|member| member.peer_urls.iter().any(|url| peer_urls.contains(url)));
        if taken { Err(Error::PeerUrlExists) } else { Ok(()) }
    }

    /// Applies a validated change.
    ///
    /// # Panics
    /// If the change is invalid.
    pub fn apply(&mut self, change: &Change) {
        let contents = Arc::make_mut(&mut self.contents);
        match change {
            Change::Add(member) => {
                let before = contents.members.insert(member.id, member.clone());
                assert!(before.is_none(), "member {} already exists", member.id);
            }
            Change::Promote(id) => contents.existing(*id).is_learner = false,
            Change::Remove(id) => {
                // Only for its panic if there is no such member.
                contents.existing(*id);
                contents.members.remove(id);
                contents.removed.insert(*id);
            }
            // Replacing the whole member here would turn a learner into a voter (etcd #21694).
            Change::Update { id, peer_urls } => {
                let member = contents.existing(*id);
                member.peer_urls.clone_from(peer_urls);
                env::planted!("update-makes-voter", { member.is_learner = false });
            }
        }
    }

    /// Records a member's published attributes. Returns `false` and changes nothing if there is no
    /// such member: it was removed in the meantime, or never existed (which crashes Go etcd).
    pub fn set_attributes(&mut self, id: MemberId, attributes: Attributes) -> bool {
        if self.member(id).is_none() {
            return false;
        }
        Arc::make_mut(&mut self.contents).existing(id).attributes = attributes;
        true
    }

    /// Sets the cluster version.
    pub fn set_version(&mut self, version: Version) {
        Arc::make_mut(&mut self.contents).version = Some(version);
    }

    /// Enables or cancels a downgrade.
    pub fn set_downgrade(&mut self, downgrade: Downgrade) {
        Arc::make_mut(&mut self.contents).downgrade = Some(downgrade);
    }

    /// Checks the module's invariants.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check_invariants(&self) {
        let contents = &self.contents;
        assert!(contents.members.keys().all(|id| !contents.removed.contains(id)));
        assert!(contents.members.iter().all(|(id, member)| member.id == *id));
    }
}

impl Contents {
    fn existing(&mut self, id: MemberId) -> &mut Member {
        let member = self.members.get_mut(&id);
        member.unwrap_or_else(|| panic!("validated change for unknown member {id}"))
    }
}

fn sorted<'a>(texts: impl Iterator<Item = &'a String>) -> Vec<&'a str> {
    let mut texts: Vec<&str> = texts.map(String::as_str).collect();
    texts.sort_unstable();
    texts
}

#[cfg(test)]
#[path = "cluster_test.rs"]
mod tests;
