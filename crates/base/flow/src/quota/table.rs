//! Finds the quotas of a key in a tree of path segments, so the cost does not grow with their
//! number.

use std::collections::HashMap;

/// The segment that matches any other.
const WILDCARD: &str = "*/";

/// The limits of a quota. `None` is unlimited.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Limits {
    /// Of live records and history together.
    pub bytes: Option<u64>,
    /// Of live keys.
    pub keys: Option<u64>,
    /// Of puts through one member.
    pub writes_per_second: Option<u64>,
}

/// An entry of `--quota-file`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Quota {
    /// May have `*` segments.
    pub prefix: String,
    /// Each match of the prefix has these to itself.
    pub limits: Limits,
}

impl Quota {
    /// Whether every `*` is a whole segment with its `/`.
    #[must_use]
    pub fn is_well_formed(&self) -> bool {
        self.prefix.split_inclusive('/').all(|it| it == WILDCARD || !it.contains('*'))
    }

    /// Whether the quota can apply to a key below `directory`, which ends with a `/`.
    #[must_use]
    pub fn overlaps(&self, directory: &str) -> bool {
        let mut pairs = self.prefix.split_inclusive('/').zip(directory.split_inclusive('/'));
        pairs.all(|(own, other)| own == WILDCARD || other.starts_with(own))
    }
}

/// A set of quotas.
pub struct Table {
    quotas: Vec<Quota>,
    root: Node,
}

#[derive(Default)]
struct Node {
    /// The position of the quota whose prefix ends here.
    quota: Option<usize>,
    /// By segment, with its `/` if it has one.
    children: HashMap<Box<[u8]>, Node>,
    /// The distinct lengths of the segments without a `/`.
    partial_lengths: Vec<usize>,
    wildcard: Option<Box<Node>>,
}

impl Table {
    /// The prefixes must be distinct and well-formed.
    #[must_use]
    pub fn new(mut quotas: Vec<Quota>) -> Self {
        quotas.sort_by(|a, b| a.prefix.cmp(&b.prefix));
        let mut root = Node::default();
        for (position, quota) in quotas.iter().enumerate() {
            let mut node = &mut root;
            for segment in quota.prefix.split_inclusive('/') {
                node = node.child(segment);
            }
            node.quota = Some(position);
        }
        Self { quotas, root }
    }

    /// The quotas, sorted by prefix.
    #[must_use]
    pub fn quotas(&self) -> &[Quota] {
        &self.quotas
    }

    /// The length of each prefix of `key` that has a quota, and that quota. Of two quotas for the
    /// same prefix, the one that first has a name in place of a `*` applies.
    #[must_use]
    pub fn matches(&self, key: &[u8]) -> Vec<(usize, &Quota)> {
        let mut found: Vec<(usize, &Quota)> = Vec::new();
        self.root.visit(key, 0, &mut |length, position| {
            if found.iter().all(|(other, _)| *other != length) {
                found.push((length, &self.quotas[position]));
            }
        });
        found
    }
}

impl Node {
    fn child(&mut self, segment: &str) -> &mut Self {
        if segment == WILDCARD {
            return self.wildcard.get_or_insert_default();
        }
        if !segment.ends_with('/') && !self.partial_lengths.contains(&segment.len()) {
            self.partial_lengths.push(segment.len());
        }
        self.children.entry(segment.as_bytes().into()).or_default()
    }

    /// The path to this node has matched `key[..start]`.
    fn visit(&self, key: &[u8], start: usize, found: &mut dyn FnMut(usize, usize)) {
        if let Some(position) = self.quota {
            found(start, position);
        }

        let rest = &key[start..];
        let slash = rest.iter().position(|byte| *byte == b'/');
        let partial = self.partial_lengths.iter().filter(|it| **it <= slash.unwrap_or(rest.len()));
        let whole = slash.map(|at| at + 1);
        for length in partial.copied().chain(whole) {
            if let Some(child) = self.children.get(&rest[..length]) {
                child.visit(key, start + length, found);
            }
        }

        // The wildcard comes last, because `matches` keeps the first quota for each prefix.
        if let (Some(child), Some(length)) = (&self.wildcard, whole) {
            child.visit(key, start + length, found);
        }
    }
}
