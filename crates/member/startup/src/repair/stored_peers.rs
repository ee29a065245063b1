//! The other members, as far as the flags and the readable files of a corrupt member show them.

use std::collections::BTreeSet;

use apply::snapshot_data;
use membership::{InitialCluster, Store as Members};
use types::MemberId;

use crate::bootstrap::{BootContext, decode_metadata};
use crate::database;

/// The candidates for the source of a repair.
pub(super) struct StoredPeers {
    /// The flags and the snapshot may be outdated, so a URL can lead to a removed member.
    pub(super) urls: BTreeSet<String>,
    pub(super) removed: BTreeSet<MemberId>,
}

impl StoredPeers {
    /// Combines the flags, the newest snapshot and the database.
    pub(super) async fn read(boot: &BootContext<'_>) -> Self {
        let options = boot.options;
        let mut urls = BTreeSet::new();
        if let Ok(initial) = options.initial_cluster.parse::<InitialCluster>() {
            let others = initial.urls.iter().filter(|(name, _)| **name != options.name.trim());
            urls.extend(others.flat_map(|(_, urls)| urls).map(ToString::to_string));
        }

        let metadata = wal::find_metadata(&*boot.env.disk, &options.paths.wal).ok().flatten();
        let ids = metadata.and_then(|metadata| decode_metadata(&metadata).ok());
        let me = ids.map(|(_, member)| member);
        let newest = boot.snapshots.load_newest().ok().and_then(|found| found.snapshot);
        let of_snapshot = newest.and_then(|found| snapshot_data::decode(&found.data).ok());
        // The member rows may be intact even if other pages are corrupt.
        let database = database::open(boot.env, options).await;
        let of_database = database.ok().and_then(|(backend, _)| Members::open(&backend).ok());

        let mut removed = BTreeSet::new();
        for cluster in of_snapshot.iter().chain(of_database.as_ref().map(Members::cluster)) {
            // Skip this member's own old URL, which another process may be using by now.
            let is_alone = cluster.members().nth(1).is_none();
            let others = cluster.members().filter(|member| !is_alone && Some(member.id) != me);
            urls.extend(others.flat_map(|member| member.peer_urls.clone()));
            removed.extend(&cluster.contents().removed);
        }

        for own in &options.peer_urls {
            urls.remove(&own.to_string());
        }
        Self { urls, removed }
    }
}
