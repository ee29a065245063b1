//! The cluster's members and version under `/0`, and the test for data outside it.
//!
//! Go etcd 3.5 records each membership change in the store, so these changes take indexes like any
//! other. This module makes the same writes. It does not know the membership rules.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use types::MemberId;

use crate::error::Malformed;
use crate::json::compact;
use crate::path::{CLUSTER_PREFIX, is_hidden};
use crate::request::{Method, Request};
use crate::store::Store;
use crate::tree::Entry;

/// A member as stored in the v2 store.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Member {
    /// The member ID.
    pub id: MemberId,
    /// The advertised peer URLs.
    pub peer_urls: Vec<String>,
    /// Whether the member is a non-voting learner.
    pub is_learner: bool,
    /// The member name; empty until the member has started.
    pub name: String,
    /// The advertised client URLs; empty until the member has started. If empty, a generated store
    /// omits the name too.
    pub client_urls: Vec<String>,
}

/// The members of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Membership {
    /// The members. They are added to a store in this order, and read in the order of their
    /// hexadecimal ID strings.
    pub members: Vec<Member>,
    /// The IDs of removed members, which must not be reused.
    pub removed: Vec<MemberId>,
    /// The cluster version, such as `3.5.0`.
    pub version: Option<String>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct RaftAttributes {
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_learner: bool,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
struct Attributes {
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(rename = "clientURLs", skip_serializing_if = "Option::is_none")]
    client_urls: Option<Vec<String>>,
}

impl Store {
    /// Generates a store that holds only the membership, exactly as etcd 3.6 and 3.7 do.
    #[must_use]
    pub fn of_membership(membership: &Membership) -> Self {
        let mut store = Self::new();
        // etcd looks up the members before it fills the store.
        store.stats.gets_fail = 1;

        for member in &membership.members {
            store.add_member(member);
            if !member.client_urls.is_empty() {
                store.set_attributes(member);
            }
        }

        for id in &membership.removed {
            store.mark_removed(*id);
        }
        if let Some(version) = &membership.version {
            store.set_version(version);
        }
        store
    }

    /// Records a new member's peer URLs and role.
    pub fn add_member(&mut self, member: &Member) {
        let exists = false;
        self.put_raft_attributes(member, exists);
    }

    /// Records a promotion or new peer URLs.
    pub fn update_member(&mut self, member: &Member) {
        let exists = true;
        self.put_raft_attributes(member, exists);
    }

    /// Records a member's name and client URLs.
    pub fn set_attributes(&mut self, member: &Member) {
        let attributes = Attributes {
            name: Some(member.name.clone()).filter(|name| !name.is_empty()),
            client_urls: Some(member.client_urls.clone()).filter(|urls| !urls.is_empty()),
        };
        self.put(format!("/0/members/{}/attributes", member.id), compact(&attributes), None);
    }

    /// Records the removal of a member, which takes two indexes.
    pub fn remove_member(&mut self, id: MemberId) {
        let method = Method::Delete;
        let path = format!("/0/members/{id}");
        self.record_change(&Request { method, path, recursive: true, ..Request::default() });
        self.mark_removed(id);
    }

    /// Records the cluster version.
    pub fn set_version(&mut self, version: &str) {
        self.put("/0/version".to_owned(), version.to_owned(), None);
    }

    /// Rewrites `/0` if it differs from `membership`, without an event or a new index.
    pub fn align(&mut self, membership: &Membership) {
        let mut generated = Self::of_membership(membership);
        if self.membership() == generated.membership() {
            return;
        }

        if let Some(cluster) = generated.root.remove(CLUSTER_PREFIX) {
            self.root.insert(CLUSTER_PREFIX, cluster);
        }
    }

    /// Reads the membership.
    ///
    /// # Errors
    /// If a member is malformed.
    pub fn membership(&self) -> Result<Membership, Malformed> {
        let listed = |path| self.root.find(path).into_iter().flat_map(visible);
        let members = listed("/0/members").map(|(id, entry)| member(id, entry));
        let removed = listed("/0/removed_members").map(|(id, _)| parse_id(id));
        Ok(Membership {
            members: members.collect::<Result<_, _>>()?,
            removed: removed.collect::<Result<_, _>>()?,
            version: self.root.find("/0/version").ok().map(|entry| entry.value.to_string()),
        })
    }

    /// Whether the store holds any v2 key, user or role.
    #[must_use]
    pub fn has_data(&self) -> bool {
        self.has_node(|_| true)
    }

    /// Like [`has_data`](Self::has_data), without hidden keys. etcd 3.6 refuses such a store.
    #[must_use]
    pub fn has_custom_content(&self) -> bool {
        self.has_node(|name| !is_hidden(name))
    }

    /// Whether a node that `counts` exists outside `/0`. The directories of users and roles under
    /// `/2` are never removed, so only their contents count.
    fn has_node(&self, counts: fn(&str) -> bool) -> bool {
        let is_filled = |dir: &Entry| dir.iter().any(|(name, _)| counts(name));
        self.root.iter().filter(|(name, _)| counts(name)).any(|(name, dir)| match name {
            "0" => false,
            "2" => dir.iter().any(|(name, child)| counts(name) && is_filled(child)),
            _ => is_filled(dir),
        })
    }

    fn put_raft_attributes(&mut self, member: &Member, exists: bool) {
        let peer_urls = Some(member.peer_urls.clone());
        let is_learner = member.is_learner;
        let value = compact(&RaftAttributes { peer_urls, is_learner });
        self.put(format!("/0/members/{}/raftAttributes", member.id), value, Some(exists));
    }

    fn mark_removed(&mut self, id: MemberId) {
        let prev_exist = Some(false);
        self.put(format!("/0/removed_members/{id}"), String::new(), prev_exist);
    }

    fn put(&mut self, path: String, value: String, prev_exist: Option<bool>) {
        let method = Method::Put;
        self.record_change(&Request { method, path, value, prev_exist, ..Request::default() });
    }

    fn record_change(&mut self, request: &Request) {
        // This fails only if `/0` has diverged from the membership, which `align` corrects.
        let _ = self.apply(request, 0);
    }
}

fn visible(dir: &Entry) -> impl Iterator<Item = (&str, &Entry)> {
    dir.iter().filter(|(name, _)| !is_hidden(name))
}

fn member(id: &str, dir: &Entry) -> Result<Member, Malformed> {
    let is_unknown = |name: &&str| !matches!(*name, "attributes" | "raftAttributes");
    if let Some(name) = visible(dir).map(|(name, _)| name).find(is_unknown) {
        return Err(Malformed::new("attributes and raftAttributes of a member", name));
    }

    let raft: RaftAttributes = parse(dir, "raftAttributes")?
        .ok_or_else(|| Malformed::new("raftAttributes of a member", "none"))?;
    let attributes: Attributes = parse(dir, "attributes")?.unwrap_or_default();
    Ok(Member {
        id: parse_id(id)?,
        peer_urls: raft.peer_urls.unwrap_or_default(),
        is_learner: raft.is_learner,
        name: attributes.name.unwrap_or_default(),
        client_urls: attributes.client_urls.unwrap_or_default(),
    })
}

fn parse<T: DeserializeOwned>(dir: &Entry, name: &'static str) -> Result<Option<T>, Malformed> {
    let parsed = dir.child(name).map(|entry| serde_json::from_str(&entry.value));
    parsed.transpose().map_err(|error| Malformed::new(name, error))
}

fn parse_id(id: &str) -> Result<MemberId, Malformed> {
    u64::from_str_radix(id, 16).map(MemberId).map_err(|_| Malformed::new("a member's id", id))
}
