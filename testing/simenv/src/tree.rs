//! A snapshot of all files and directories, and the changes that can be applied to it.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use crate::content::Content;

/// Identifies a file or directory independently of its name, like an inode number.
pub(crate) type Id = u64;

/// The directory `/`.
pub(crate) const ROOT: Id = 0;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Node {
    File(Arc<Content>),
    Dir(Arc<BTreeMap<String, Id>>),
}

/// The type of a new directory entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    File,
    Dir,
}

/// A change to a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    Write {
        offset: u64,
        bytes: Arc<[u8]>,
        /// The write makes the file longer.
        extends: bool,
    },
    SetLen(u64),
    Reserve(u64),
}

/// A change to a directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum DirChange {
    Create(String, Id, Kind),
    Remove(String),
    Rename(String, String),
}

impl Change {
    pub(crate) fn apply(&self, content: &mut Content) {
        match self {
            Self::Write { offset, bytes, .. } => content.write(*offset, bytes),
            Self::SetLen(len) => content.set_len(*len),
            Self::Reserve(len) => content.reserve(*len),
        }
    }
}

/// All files and directories. Unlinked nodes stay until [`Tree::forget_unnamed`], because they may
/// be open.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Tree {
    nodes: BTreeMap<Id, Node>,
}

impl Tree {
    /// Creates a tree with an empty `/`.
    pub(crate) fn new() -> Self {
        Self { nodes: BTreeMap::from([(ROOT, Node::Dir(Arc::default()))]) }
    }

    /// Creates an unlinked node, unless the id exists.
    pub(crate) fn insert_node(&mut self, id: Id, kind: Kind) {
        self.nodes.entry(id).or_insert_with(|| match kind {
            Kind::File => Node::File(Arc::default()),
            Kind::Dir => Node::Dir(Arc::default()),
        });
    }

    pub(crate) fn change(&mut self, id: Id, change: &Change) {
        if let Some(Node::File(content)) = self.nodes.get_mut(&id) {
            change.apply(Arc::make_mut(content));
        }
    }

    /// Applies a directory change. Renaming or removing an entry whose creation was lost has no
    /// effect.
    pub(crate) fn name(&mut self, dir: Id, dir_change: &DirChange) {
        if let DirChange::Create(_, id, kind) = dir_change {
            self.insert_node(*id, *kind);
        }
        let Some(Node::Dir(names)) = self.nodes.get_mut(&dir) else { return };
        let names = Arc::make_mut(names);
        match dir_change {
            DirChange::Create(name, id, _) => {
                names.insert(name.clone(), *id);
            }
            DirChange::Remove(name) => {
                names.remove(name);
            }
            DirChange::Rename(from, to) => {
                if let Some(id) = names.remove(from) {
                    names.insert(to.clone(), id);
                }
            }
        }
    }

    pub(crate) fn file(&self, id: Id) -> io::Result<&Content> {
        match self.nodes.get(&id) {
            Some(Node::File(content)) => Ok(content),
            Some(Node::Dir(_)) => Err(ErrorKind::IsADirectory.into()),
            None => Err(ErrorKind::NotFound.into()),
        }
    }

    pub(crate) fn file_mut(&mut self, id: Id) -> Option<&mut Content> {
        match self.nodes.get_mut(&id) {
            Some(Node::File(content)) => Some(Arc::make_mut(content)),
            _ => None,
        }
    }

    pub(crate) fn dir(&self, id: Id) -> io::Result<&BTreeMap<String, Id>> {
        match self.nodes.get(&id) {
            Some(Node::Dir(names)) => Ok(names),
            Some(Node::File(_)) => Err(ErrorKind::NotADirectory.into()),
            None => Err(ErrorKind::NotFound.into()),
        }
    }

    pub(crate) fn is_dir(&self, id: Id) -> bool {
        matches!(self.nodes.get(&id), Some(Node::Dir(_)))
    }

    pub(crate) fn find(&self, path: &Path) -> io::Result<Id> {
        let mut id = ROOT;
        for part in path.components() {
            if let Component::Normal(name) = part {
                let name = name.to_str().ok_or(ErrorKind::InvalidFilename)?;
                id = *self.dir(id)?.get(name).ok_or(ErrorKind::NotFound)?;
            }
        }
        Ok(id)
    }

    /// Splits a path into its parent directory and its file name.
    pub(crate) fn parent_and_name(&self, path: &Path) -> io::Result<(Id, String)> {
        let name = path.file_name().ok_or(ErrorKind::InvalidFilename)?;
        let name = name.to_str().ok_or(ErrorKind::InvalidFilename)?;
        let parent = self.find(path.parent().unwrap_or(Path::new("/")))?;
        self.dir(parent)?;
        Ok((parent, name.to_owned()))
    }

    /// The paths of all files.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        let mut files = Vec::new();
        self.collect(ROOT, Path::new("/"), &mut files);
        files
    }

    fn collect(&self, dir: Id, path: &Path, files: &mut Vec<PathBuf>) {
        let Ok(names) = self.dir(dir) else { return };
        for (name, id) in names {
            let path = path.join(name);
            if self.is_dir(*id) {
                self.collect(*id, &path, files);
            } else {
                files.push(path);
            }
        }
    }

    /// The highest id in use.
    pub(crate) fn last_id(&self) -> Id {
        self.nodes.last_key_value().map_or(ROOT, |(id, _)| *id)
    }

    /// Disk space used by all files, in bytes.
    pub(crate) fn used(&self) -> u64 {
        let used = |node: &Node| match node {
            Node::File(content) => content.used(),
            Node::Dir(_) => 0,
        };
        self.nodes.values().map(used).sum()
    }

    /// Removes the nodes that are unreachable from the root.
    pub(crate) fn forget_unnamed(&mut self) {
        let mut named = vec![ROOT];
        let mut at = 0;
        while at < named.len() {
            if let Ok(names) = self.dir(named[at]) {
                named.extend(names.values());
            }
            at += 1;
        }
        self.nodes.retain(|id, _| named.contains(id));
    }
}
