//! The Kubernetes objects that an undo selects from, and the cluster that they return to.

use bytes::Bytes;
use cli::Arguments;
use kubernetes::{Layout, ObjectKey};
use proto::etcdserverpb::RangeRequest;

use crate::{Cluster, Mode};

/// The settings of an undo of Kubernetes objects.
pub struct Scope<'a> {
    /// Has the live objects, and unless `--from` is given, their history.
    pub cluster: Cluster<'a>,
    /// For `--from` and the flags of its URL.
    pub arguments: &'a Arguments,
    /// The API server's prefix.
    pub layout: Layout,
    /// `None` for all namespaces, and the objects that have none.
    pub namespace: Option<String>,
    /// Whether to write objects although no live value shows that the API server decrypts them.
    pub assumes_readable: bool,
    /// That of the plan.
    pub mode: Mode,
}

impl Scope<'_> {
    /// The parts of `key`, if it is that of an object in the scope.
    pub(crate) fn object<'k>(&self, key: &'k [u8]) -> Option<ObjectKey<'k>> {
        let object = self.layout.parse(key)?;
        let name = self.namespace.as_deref();
        (name.is_none() || object.home_namespace() == name).then_some(object)
    }

    /// The scope's keys in the resource that has this prefix.
    pub(crate) fn range_in(&self, resource: &[u8]) -> RangeRequest {
        let Some(name) = &self.namespace else { return all_with(resource) };
        let own = self.layout.namespace_key(name);
        match own.starts_with(resource) {
            true => RangeRequest { key: own.into(), ..RangeRequest::default() },
            false => all_with(&[resource, name.as_bytes(), b"/"].concat()),
        }
    }
}

pub fn all_with(prefix: &[u8]) -> RangeRequest {
    let range_end = types::prefix_end(prefix);
    RangeRequest { key: Bytes::copy_from_slice(prefix), range_end, ..RangeRequest::default() }
}
