//! A persistent ordered map: cloning is O(1), and a later change copies one path from the root.
//! `lease` and `auth` keep their buckets' decoded rows in it, so that views share them.
//!
//! It is a weight-balanced tree (Adams 1993) with the parameters (3, 2), which Hirai and Yamamoto
//! (2011) prove correct.
//!
//! Invariants: keys ascend from left to right; for every node, with `weight = size + 1`, neither
//! subtree's weight is more than 3 times the other's.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

/// The maximum weight ratio between sibling subtrees.
const DELTA: usize = 3;
/// The weight ratio of the inner to the outer grandchild at which a double rotation is needed.
const GAMMA: usize = 2;

type Link<K, V> = Option<Arc<Node<K, V>>>;

#[derive(Clone)]
struct Node<K, V> {
    key: K,
    value: V,
    /// The number of entries in this subtree, including this node's.
    size: usize,
    left: Link<K, V>,
    right: Link<K, V>,
}

/// An ordered map whose clones share their nodes.
#[derive(Clone)]
pub struct Map<K, V> {
    root: Link<K, V>,
}

impl<K, V> Default for Map<K, V> {
    fn default() -> Self {
        Self { root: None }
    }
}

impl<K, V> Map<K, V> {
    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        size(&self.root)
    }

    /// Whether there are no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    /// Iterates from the first key for which `reached` is true. `reached` must then be true for all
    /// greater keys.
    pub fn iter_from(&self, reached: impl Fn(&K) -> bool) -> Iter<'_, K, V> {
        let mut path = Vec::new();
        let mut link = &self.root;
        while let Some(node) = link {
            if reached(&node.key) {
                path.push(&**node);
                link = &node.left;
            } else {
                link = &node.right;
            }
        }
        Iter { path }
    }

    /// All entries in order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.iter_from(|_| true)
    }
}

impl<K: Ord, V> Map<K, V> {
    /// The value at a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let mut link = &self.root;
        while let Some(node) = link {
            link = match key.cmp(node.key.borrow()) {
                Ordering::Less => &node.left,
                Ordering::Greater => &node.right,
                Ordering::Equal => return Some(&node.value),
            };
        }
        None
    }
}

impl<K: Ord + Clone, V: Clone> Map<K, V> {
    /// Sets a key's value.
    pub fn insert(&mut self, key: K, value: V) {
        insert(&mut self.root, key, value);
    }

    /// Removes a key, if present.
    pub fn remove(&mut self, key: &K) {
        // The descent copies shared nodes, so check first that the key exists.
        if self.get(key).is_some() {
            remove(&mut self.root, key);
        }
    }
}

/// An in-order iterator over a map's entries.
pub struct Iter<'a, K, V> {
    /// A stack of the nodes still to visit. Each node's right subtree is also unvisited.
    path: Vec<&'a Node<K, V>>,
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.path.pop()?;
        let mut link = &next.right;
        while let Some(node) = link {
            self.path.push(node);
            link = &node.left;
        }
        Some((&next.key, &next.value))
    }
}

fn size<K, V>(link: &Link<K, V>) -> usize {
    link.as_ref().map_or(0, |node| node.size)
}

fn weight<K, V>(link: &Link<K, V>) -> usize {
    size(link) + 1
}

fn insert<K: Ord + Clone, V: Clone>(link: &mut Link<K, V>, key: K, value: V) {
    let Some(shared) = link else {
        *link = Some(Arc::new(Node { key, value, size: 1, left: None, right: None }));
        return;
    };

    let node = Arc::make_mut(shared);
    match key.cmp(&node.key) {
        Ordering::Less => insert(&mut node.left, key, value),
        Ordering::Greater => insert(&mut node.right, key, value),
        Ordering::Equal => {
            node.value = value;
            return;
        }
    }
    node.balance();
}

/// Removes a key that is known to exist.
fn remove<K: Ord + Clone, V: Clone>(link: &mut Link<K, V>, key: &K) {
    let Some(shared) = link else { return };
    let node = Arc::make_mut(shared);
    match key.cmp(&node.key) {
        Ordering::Less => remove(&mut node.left, key),
        Ordering::Greater => remove(&mut node.right, key),
        Ordering::Equal => match (&node.left, &node.right) {
            (None, _) => {
                *link = node.right.take();
                return;
            }
            (_, None) => {
                *link = node.left.take();
                return;
            }
            _ => {
                // With two subtrees, the next entry takes the place of the removed one.
                let (key, value) = pop_first(&mut node.right).expect("the right subtree has nodes");
                node.key = key;
                node.value = value;
            }
        },
    }
    node.balance();
}

/// Removes and returns the first entry.
fn pop_first<K: Clone, V: Clone>(link: &mut Link<K, V>) -> Option<(K, V)> {
    let node = Arc::make_mut(link.as_mut()?);
    let first = pop_first(&mut node.left);
    if first.is_some() {
        node.balance();
        return first;
    }
    let entry = (node.key.clone(), node.value.clone());
    *link = node.right.take();
    Some(entry)
}

impl<K: Clone, V: Clone> Node<K, V> {
    /// Restores size and balance after one insertion into or removal from a subtree.
    fn balance(&mut self) {
        let left = weight(&self.left);
        let right = weight(&self.right);
        if right > DELTA * left {
            self.rebalance_left();
        } else if left > DELTA * right {
            self.rebalance_right();
        } else {
            self.count();
        }
    }

    /// Recomputes `size` from the subtrees.
    fn count(&mut self) {
        self.size = size(&self.left) + size(&self.right) + 1;
    }

    fn rebalance_left(&mut self) {
        let right = Arc::make_mut(self.right.as_mut().expect("the heavier subtree has nodes"));
        if weight(&right.left) >= GAMMA * weight(&right.right) {
            right.rotate_right();
        }
        self.rotate_left();
    }

    fn rebalance_right(&mut self) {
        let left = Arc::make_mut(self.left.as_mut().expect("the heavier subtree has nodes"));
        if weight(&left.right) >= GAMMA * weight(&left.left) {
            left.rotate_left();
        }
        self.rotate_right();
    }

    /// Makes the right child the root of this subtree.
    fn rotate_left(&mut self) {
        let mut child = self.right.take().expect("the heavier subtree has nodes");
        let lower = Arc::make_mut(&mut child);
        std::mem::swap(self, lower);
        lower.right = self.left.take();
        lower.count();
        self.left = Some(child);
        self.count();
    }

    /// Makes the left child the root of this subtree.
    fn rotate_right(&mut self) {
        let mut child = self.left.take().expect("the heavier subtree has nodes");
        let lower = Arc::make_mut(&mut child);
        std::mem::swap(self, lower);
        lower.left = self.right.take();
        lower.count();
        self.right = Some(child);
        self.count();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use env::{Rng, SeededRng};
    use std::collections::BTreeMap;

    fn check<K: Ord, V>(link: &Link<K, V>) {
        let Some(node) = link else { return };
        let left = weight(&node.left);
        let right = weight(&node.right);
        assert!(left <= DELTA * right && right <= DELTA * left, "{left} beside {right}");
        assert_eq!(node.size, size(&node.left) + size(&node.right) + 1);
        check(&node.left);
        check(&node.right);
    }

    fn entries(map: &Map<u64, u64>) -> Vec<(u64, u64)> {
        map.iter().map(|(key, value)| (*key, *value)).collect()
    }

    #[test]
    fn matches_btree_map_and_leaves_clones_unchanged() {
        for seed in 0..20 {
            let mut rng = SeededRng::new(seed);
            let mut map = Map::default();
            let mut model = BTreeMap::new();
            let mut copies = Vec::new();
            for step in 0..600 {
                let key = rng.below(150);
                if rng.below(5) < 3 {
                    map.insert(key, step);
                    model.insert(key, step);
                } else {
                    map.remove(&key);
                    model.remove(&key);
                }
                assert_eq!(map.get(&key), model.get(&key), "seed {seed}");
                assert_eq!(map.len(), model.len(), "seed {seed}");
                let from = rng.below(160);
                let first = map.iter_from(|key| *key >= from).next();
                assert_eq!(first, model.range(from..).next(), "seed {seed}");
                if step % 50 == 0 {
                    check(&map.root);
                    copies.push((map.clone(), model.clone()));
                }
            }
            for (map, model) in copies {
                assert_eq!(entries(&map), model.into_iter().collect::<Vec<_>>(), "seed {seed}");
            }
        }
    }

    #[test]
    fn ascending_keys_leave_a_shallow_tree() {
        fn depth<K, V>(link: &Link<K, V>) -> usize {
            link.as_ref().map_or(0, |node| 1 + depth(&node.left).max(depth(&node.right)))
        }
        let mut map = Map::default();
        for key in 0..10_000_u64 {
            map.insert(key, 0_u64);
        }
        check(&map.root);
        assert!(depth(&map.root) <= 24, "{}", depth(&map.root));
        for key in 0..9_990 {
            map.remove(&key);
        }
        check(&map.root);
        assert_eq!(entries(&map).len(), 10);
    }
}
