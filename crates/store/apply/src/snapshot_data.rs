//! The data of a raft snapshot: a v2 store, which includes the membership
//! (`docs/dev/formats/v2store.md`).
//!
//! Before 3.6, etcd also wrote members to the database, but neither kept those rows up to date nor
//! read them. Promotions, names and URLs are only in the snapshot data.

use backend::schema::{cluster as rows, storage_version};
use backend::{Backend, Bucket};
use membership::{Attributes, Cluster, Contents, Member};
use proto::version::{self, Version};
use snap::v2store;

use crate::v2::V2;

/// Decodes the membership from snapshot data.
///
/// # Errors
/// If `data` is not a valid v2 store.
pub fn decode(data: &[u8]) -> snap::Result<Cluster> {
    let v2store::Membership { members, removed, version } = v2store::decode(data)?;
    let contents = Contents {
        members: members.into_iter().map(|member| (member.id, from_v2store(member))).collect(),
        removed: removed.into_iter().collect(),
        version: version.and_then(|version| version.parse().ok()),
        downgrade: None,
    };
    Ok(contents.into())
}

/// Whether the membership must come from the snapshot data and the entries after it, rather than
/// from the database.
///
/// A missing storage version is not the only sign: etcd 3.5 keeps a later release's storage version
/// in a restored database, but writes its own cluster version.
///
/// # Errors
/// If the database cannot be read.
pub fn is_authority(backend: &Backend) -> backend::Result<bool> {
    if backend.get(Bucket::Meta, storage_version::KEY)?.is_none() {
        return Ok(true);
    }

    let Some(row) = backend.get(Bucket::Cluster, rows::VERSION)? else { return Ok(false) };
    let Ok(text) = std::str::from_utf8(&row) else { return Ok(false) };
    Ok(text.parse::<Version>().is_ok_and(|version| version.without_patch() <= version::V3_5))
}

/// The membership in snapshot data (empty if `data` is), combined with the downgrade state from the
/// database.
///
/// # Errors
/// See [`decode`].
pub fn cluster(data: &[u8], of_rows: &Cluster) -> snap::Result<Cluster> {
    let mut cluster = if data.is_empty() { Cluster::default() } else { decode(data)? };
    if of_rows.downgrade().is_enabled {
        cluster.set_downgrade(of_rows.downgrade());
    }
    Ok(cluster)
}

/// The v2 store in snapshot data, whose membership is `cluster`. Unreadable data has no v2 keys to
/// keep; where the membership depends on it, [`cluster`] has already failed.
pub fn v2(data: &[u8], cluster: &Cluster) -> V2 {
    let store = v2store::load(data).inspect_err(|error| {
        tracing::warn!(%error, "ignored the unreadable v2 store of a snapshot");
    });
    V2::new(store.unwrap_or_default(), cluster)
}

/// Whether snapshot data holds v2 keys, users or roles.
pub fn has_v2_data(data: &[u8]) -> bool {
    v2store::load(data).is_ok_and(|store| store.has_data())
}

fn from_v2store(member: v2store::Member) -> Member {
    Member {
        id: member.id,
        peer_urls: member.peer_urls,
        is_learner: member.is_learner,
        attributes: Attributes { name: member.name, client_urls: member.client_urls },
    }
}
