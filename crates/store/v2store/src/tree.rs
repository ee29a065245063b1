//! The tree of keys and directories: lookups, traversal and listings. All paths are clean.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::Code;
use crate::event::Node;
use crate::path;

const SECOND: i64 = 1_000_000_000;
/// About the JSON of a node without its value.
const NODE_BYTES: usize = 128;

/// A key or a directory.
#[derive(Default)]
pub(crate) struct Entry {
    pub(crate) created: u64,
    pub(crate) modified: u64,
    pub(crate) expiration: Option<i64>,
    pub(crate) value: Arc<str>,
    /// `None` for a key.
    pub(crate) children: Option<BTreeMap<String, Entry>>,
}

/// A step of a depth-first traversal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Visit {
    /// Before the entry's children.
    Enter,
    /// After them.
    Leave,
}

/// A failed lookup: the error code and the path that caused it.
pub(crate) type Miss<'a> = (Code, &'a str);

impl Entry {
    pub(crate) fn new(index: u64, is_dir: bool) -> Self {
        let children = is_dir.then(BTreeMap::new);
        Self { created: index, modified: index, expiration: None, value: Arc::default(), children }
    }

    /// An empty directory that is created at `index`.
    pub(crate) fn directory(index: u64) -> Self {
        let is_dir = true;
        Self::new(index, is_dir)
    }

    pub(crate) const fn is_dir(&self) -> bool {
        self.children.is_some()
    }

    pub(crate) fn child(&self, name: &str) -> Option<&Self> {
        self.children.as_ref()?.get(name)
    }

    /// All children, sorted by name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Self)> {
        self.children.iter().flatten().map(|(name, child)| (name.as_str(), child))
    }

    /// Looks up the entry at `path` below this one.
    pub(crate) fn find<'a>(&self, path: &'a str) -> Result<&Self, Miss<'a>> {
        let mut entry = self;
        let mut at = "/";
        for (name, next) in path::steps(path) {
            let children = entry.children.as_ref().ok_or((Code::NotDir, at))?;
            entry = children.get(name).ok_or((Code::KeyNotFound, next))?;
            at = next;
        }
        Ok(entry)
    }

    pub(crate) fn find_mut(&mut self, path: &str) -> Option<&mut Self> {
        path::components(path).try_fold(self, |entry, name| entry.children.as_mut()?.get_mut(name))
    }

    /// Stores `entry` at `path`, creating missing directories at the entry's index. No ancestor may
    /// be a key.
    pub(crate) fn insert(&mut self, path: &str, entry: Self) {
        let (dir, name) = path::split(path);
        let parent = path::components(dir).fold(self, |parent, name| {
            let children = parent.children.get_or_insert_default();
            children.entry(name.to_owned()).or_insert_with(|| Self::directory(entry.created))
        });
        parent.children.get_or_insert_default().insert(name.to_owned(), entry);
    }

    pub(crate) fn remove(&mut self, path: &str) -> Option<Self> {
        let (dir, name) = path::split(path);
        self.find_mut(dir)?.children.as_mut()?.remove(name)
    }

    /// Visits this entry, which is at `path`, and its descendants in depth-first order. A child is
    /// skipped with its subtree unless `include` accepts its depth (from 1) and name.
    pub(crate) fn walk(
        &self,
        path: &str,
        include: impl Fn(usize, &str) -> bool,
        mut visit: impl FnMut(Visit, &str, &Self),
    ) {
        let mut path = path.to_owned();
        visit(Visit::Enter, &path, self);

        // An explicit stack, because a tree can be too deep for recursion. It holds each open
        // entry, its remaining children, and the length of its path.
        let mut open = vec![(self, self.iter(), path.len())];
        loop {
            let depth = open.len();
            let Some((entry, children, length)) = open.last_mut() else {
                return;
            };
            path.truncate(*length);
            if let Some((name, child)) = children.find(|(name, _)| include(depth, name)) {
                if path != "/" {
                    path.push('/');
                }
                path.push_str(name);
                visit(Visit::Enter, &path, child);
                open.push((child, child.iter(), path.len()));
            } else {
                visit(Visit::Leave, &path, entry);
                open.pop();
            }
        }
    }

    /// The entry as clients see it, without children.
    pub(crate) fn node(&self, path: &str, now: i64) -> Node {
        let left = self.expiration.map_or(0, |expiration| expiration.saturating_sub(now));
        Node {
            key: path.to_owned(),
            value: (!self.is_dir()).then(|| Arc::clone(&self.value)),
            dir: self.is_dir(),
            expiration: self.expiration,
            ttl: left / SECOND + i64::from(left % SECOND > 0),
            nodes: Vec::new(),
            modified_index: self.modified,
            created_index: self.created,
        }
    }

    /// The entry with its children, or with all its descendants, except for hidden ones.
    pub(crate) fn listing(&self, path: &str, recursive: bool, now: i64) -> Node {
        let include = |depth, name: &str| (recursive || depth == 1) && !path::is_hidden(name);
        let mut open: Vec<Node> = Vec::new();
        self.walk(path, include, |visit, path, entry| match (visit, open.as_mut_slice()) {
            (Visit::Enter, _) => open.push(entry.node(path, now)),
            (Visit::Leave, [.., parent, child]) => {
                parent.nodes.push(std::mem::take(child));
                open.pop();
            }
            (Visit::Leave, _) => {}
        });
        open.pop().unwrap_or_default()
    }

    /// Whether the JSON of the entry's listing may exceed about `bytes_max`. Stops at that size.
    pub(crate) fn listing_exceeds(&self, recursive: bool, bytes_max: usize) -> bool {
        let mut bytes = self.value.len();
        let mut open = vec![self.iter()];
        while bytes <= bytes_max {
            let Some(children) = open.last_mut() else { return false };
            let Some((name, child)) = children.next() else {
                open.pop();
                continue;
            };

            bytes += NODE_BYTES + name.len() + child.value.len();
            if recursive {
                open.push(child.iter());
            }
        }
        true
    }
}

/// Frees a deep tree without recursion.
impl Drop for Entry {
    fn drop(&mut self) {
        let mut pending: Vec<_> = self.children.take().into_iter().collect();
        while let Some(children) = pending.pop() {
            pending.extend(children.into_values().filter_map(|mut child| child.children.take()));
        }
    }
}
