//! Events: the results of requests, which watchers also receive.

use std::sync::Arc;

use serde::Deserialize;

/// What an event did.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Action {
    /// Read a node.
    Get,
    /// Created a node that did not exist.
    Create,
    /// Created or replaced a node.
    Set,
    /// Changed an existing key.
    Update,
    /// Removed a node.
    Delete,
    /// Changed a key whose value or index matched.
    CompareAndSwap,
    /// Removed a key whose value or index matched.
    CompareAndDelete,
    /// Removed a node whose TTL had elapsed.
    Expire,
}

impl Action {
    /// The name in JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Create => "create",
            Self::Set => "set",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::CompareAndSwap => "compareAndSwap",
            Self::CompareAndDelete => "compareAndDelete",
            Self::Expire => "expire",
        }
    }
}

/// The result of a successful request, or an expiry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    /// What happened.
    pub action: Action,
    /// The node afterwards.
    pub node: Node,
    /// The node before, if it was replaced, changed or removed.
    pub prev_node: Option<Node>,
    /// The store's index, for the `X-Etcd-Index` header.
    pub etcd_index: u64,
    /// Only the TTL was renewed, so watchers are not notified.
    pub refresh: bool,
}

impl Event {
    /// Whether the event added a node that did not exist.
    #[must_use]
    pub fn is_created(&self) -> bool {
        self.action == Action::Create || (self.action == Action::Set && self.prev_node.is_none())
    }

    pub(crate) const fn index(&self) -> u64 {
        self.node.modified_index
    }
}

/// A key or directory as clients see it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Node {
    /// The full path.
    pub key: String,
    /// `None` for a directory and for a removed key. Shared with the store, so that a listing
    /// copies no value while the store is locked.
    pub value: Option<Arc<str>>,
    /// Whether the node is a directory.
    pub dir: bool,
    /// When the node expires, if it has a TTL.
    pub expiration: Option<i64>,
    /// The seconds until then, rounded up.
    pub ttl: i64,
    /// The listed children, sorted by key.
    pub nodes: Vec<Node>,
    /// The index of the last change.
    pub modified_index: u64,
    /// The index of the node's creation.
    pub created_index: u64,
}

/// Frees a deep listing without recursion.
impl Drop for Node {
    fn drop(&mut self) {
        while let Some(mut child) = self.nodes.pop() {
            self.nodes.append(&mut child.nodes);
        }
    }
}
