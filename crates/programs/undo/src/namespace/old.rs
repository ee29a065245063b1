//! The old objects, in the order of their keys. From a cluster, only each resource's first key and
//! the namespace's own objects are read. A backup passes all objects, since it has read them anyway.

use bytes::Bytes;
use cli::failure::Failure;
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;

use crate::Scope;
use crate::objects::all_with;
use crate::source::Desired;
use crate::source::backup::{Backup, FROM};

pub struct Old<'a> {
    scope: &'a Scope<'a>,
    /// For a cluster, the namespace's objects of one resource.
    pub keys: Desired<'a>,
    /// For a cluster, the keys after that resource.
    rest: RangeRequest,
}

impl<'a> Old<'a> {
    /// For a backup, the revision 0 stands for `--to-time`, or else for the newest.
    pub async fn open(scope: &'a Scope<'a>, revision: i64) -> Result<Self, Failure> {
        let mut old = Self::in_cluster(scope, revision);
        if scope.arguments.changed(FROM) {
            let is_single = false;
            let backup = Backup::open_at(scope.arguments, &old.rest.key, is_single, revision);
            old.keys = Desired::Backup(backup.await?.into());
        }
        Ok(old)
    }

    /// Ignores `--from`.
    pub fn in_cluster(scope: &'a Scope<'a>, revision: i64) -> Self {
        let rest = RangeRequest { revision, keys_only: true, ..all_with(scope.layout.prefix()) };
        let none = scope.cluster.read(RangeRequest { range_end: Bytes::new(), ..rest.clone() });
        Self { scope, keys: Desired::Cluster(none.into()), rest }
    }

    pub async fn next(&mut self) -> Result<Option<KeyValue>, Failure> {
        while self.keys.peek().await?.is_none() && matches!(self.keys, Desired::Cluster(_)) {
            let Some(resource) = self.next_resource().await? else { break };
            self.rest.key = types::prefix_end(&resource);
            let range =
                RangeRequest { revision: self.rest.revision, ..self.scope.range_in(&resource) };
            self.keys = Desired::Cluster(self.scope.cluster.read(range).into());
        }
        self.keys.pop().await
    }

    /// The prefix of the first resource in `rest`.
    async fn next_resource(&self) -> Result<Option<Vec<u8>>, Failure> {
        let layout = &self.scope.layout;
        // The first key is an object, unless another program shares the prefix.
        for limit in [1, 0] {
            let mut keys = self.scope.cluster.read(RangeRequest { limit, ..self.rest.clone() });
            while let Some(KeyValue { key, .. }) = keys.peek().await? {
                let prefix =
                    layout.parse(key).map(|it| layout.resource_prefix(it.group, it.resource));
                if prefix.as_ref().is_some_and(|prefix| key.starts_with(prefix)) {
                    return Ok(prefix);
                }
                keys.pop();
            }
        }
        Ok(None)
    }
}
