//! The conditions of transactions.

use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use types::LeaseId;

use crate::keys::{Keys, copy};
use crate::messages::CompareResult;

/// A condition for [`Txn::when`](crate::Txn::when). On a range it must hold for every key.
///
/// The version, revisions and lease of a missing key are 0. Any comparison of its value is false.
#[derive(Clone, Debug)]
#[must_use]
pub struct Compare(pub(super) proto::etcdserverpb::Compare);

impl Compare {
    /// The key, or a key of the range, exists.
    pub fn exists(keys: impl Into<Keys>) -> Self {
        Self::version(keys, CompareResult::Greater, 0)
    }

    /// The key does not exist, or the range is empty.
    pub fn missing(keys: impl Into<Keys>) -> Self {
        Self::version(keys, CompareResult::Equal, 0)
    }

    /// Compares the value, byte by byte.
    pub fn value(keys: impl Into<Keys>, is: CompareResult, value: impl AsRef<[u8]>) -> Self {
        Self::new(keys.into(), is, CompareTarget::Value, TargetUnion::Value(copy(value)))
    }

    /// Compares the number of writes since the key was created.
    pub fn version(keys: impl Into<Keys>, is: CompareResult, version: i64) -> Self {
        Self::new(keys.into(), is, CompareTarget::Version, TargetUnion::Version(version))
    }

    /// Compares the revision at which the key was created.
    pub fn create_revision(keys: impl Into<Keys>, is: CompareResult, revision: i64) -> Self {
        Self::new(keys.into(), is, CompareTarget::Create, TargetUnion::CreateRevision(revision))
    }

    /// Compares the revision at which the key was last modified.
    pub fn mod_revision(keys: impl Into<Keys>, is: CompareResult, revision: i64) -> Self {
        Self::new(keys.into(), is, CompareTarget::Mod, TargetUnion::ModRevision(revision))
    }

    /// Compares the ID of the key's lease.
    pub fn lease(keys: impl Into<Keys>, is: CompareResult, lease: impl Into<LeaseId>) -> Self {
        Self::new(keys.into(), is, CompareTarget::Lease, TargetUnion::Lease(lease.into().0))
    }

    fn new(keys: Keys, is: CompareResult, target: CompareTarget, operand: TargetUnion) -> Self {
        Self(proto::etcdserverpb::Compare {
            result: is.into(),
            target: target.into(),
            key: keys.key,
            range_end: keys.range_end,
            target_union: Some(operand),
        })
    }
}
