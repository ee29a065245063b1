//! Whether `--restore-from-backup=auto` would bring the cluster back, for `etcdctl doctor`.

use std::sync::Arc;

use config::{Config, RestoreFromBackup};
use node::Node;
use peer_api::Network;
use startup::empty_start::Joiner;

use super::restore::check_keys;
use crate::backup::continuous_backup::on_store_thread;

/// What a member with `auto` would decide with.
pub struct Rehearsal {
    config: Arc<Config>,
    joiner: Option<Arc<Joiner>>,
    network: Arc<dyn Network>,
    node: Node,
}

impl Rehearsal {
    /// `None` without `auto`.
    pub fn new(
        config: &Config,
        joiner: Option<Arc<Joiner>>,
        network: Arc<dyn Network>,
        node: &Node,
    ) -> Option<Self> {
        (config.restore_from_backup == RestoreFromBackup::Auto).then(|| Self {
            config: Arc::new(config.clone()),
            joiner,
            network,
            node: node.clone(),
        })
    }

    /// The first obstacle among the members' flags, the store's timelines and the keys.
    pub async fn obstacle(&self, backup: &uploader::Monitor) -> Option<String> {
        let Some(joiner) = &self.joiner else {
            return Some("it would exit, since it has no --join and cannot bootstrap".to_owned());
        };

        let members = self.node.view().cluster.members().cloned().collect();
        let of_flags = joiner.rehearse(self.node.member_id(), members, &*self.network).await;
        let obstacle = of_flags.or_else(|| backup.restore_obstacle());
        let only_joins = self.config.join.as_ref().is_some_and(|it| it.initial_cluster.is_none());
        if obstacle.is_some() || only_joins {
            return obstacle;
        }

        let config = Arc::clone(&self.config);
        on_store_thread(move |_| check_keys(&config)).await.err()
    }
}
