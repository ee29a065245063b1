//! The data of a raft snapshot: the members as etcd 3.5 and 3.6 want them (spec/snap.md 4.2).
//!
//! Until 3.6 etcd wrote the members to the database as well, but not all that became of them, and did
//! not read them: promotions, names and URLs are in the document alone.

use backend::schema::{cluster as rows, storage_version};
use backend::{Backend, Bucket};
use bytes::Bytes;
use membership::{Attributes, Cluster, Contents, Member};
use proto::version::{self, Version};
use snap::v2store;

/// The document of a cluster.
#[must_use]
pub fn encode(cluster: &Cluster) -> Bytes {
    let contents = cluster.contents();
    v2store::encode(&v2store::Membership {
        members: contents.members.values().map(to_document).collect(),
        removed: contents.removed.iter().copied().collect(),
        version: contents.version.map(|version| version.to_string()),
    })
}

/// The cluster of a document.
///
/// # Errors
/// When the bytes are no such document.
pub fn decode(data: &[u8]) -> snap::Result<Cluster> {
    let v2store::Membership { members, removed, version } = v2store::decode(data)?.membership;
    let contents = Contents {
        members: members.into_iter().map(|member| (member.id, from_document(member))).collect(),
        removed: removed.into_iter().collect(),
        version: version.and_then(|version| version.parse().ok()),
        downgrade: None,
    };
    Ok(contents.into())
}

/// Whether the members of a database are those of the document of its snapshot and of the log behind
/// that, and not those of its rows.
///
/// That there is no storage version is not all that tells: etcd 3.5 leaves the one of a later etcd in a
/// database that was restored, but writes its own cluster version.
///
/// # Errors
/// When the database cannot be read.
pub fn is_authority(backend: &Backend) -> backend::Result<bool> {
    if backend.get(Bucket::Meta, storage_version::KEY)?.is_none() {
        return Ok(true);
    }
    let row = backend.get(Bucket::Cluster, rows::VERSION)?;
    let version = row.and_then(|row| std::str::from_utf8(&row).ok()?.parse::<Version>().ok());
    Ok(version.is_some_and(|version| version.without_patch() <= version::V3_5))
}

/// The cluster of a snapshot's document, none if that is empty; with the downgrade that the database
/// knows of.
///
/// # Errors
/// As [`decode`].
pub fn cluster(data: &[u8], of_rows: &Cluster) -> snap::Result<Cluster> {
    let mut cluster = if data.is_empty() { Cluster::default() } else { decode(data)? };
    if of_rows.downgrade().is_enabled {
        cluster.set_downgrade(of_rows.downgrade());
    }
    Ok(cluster)
}

fn to_document(member: &Member) -> v2store::Member {
    v2store::Member {
        id: member.id,
        peer_urls: member.peer_urls.clone(),
        is_learner: member.is_learner,
        name: member.attributes.name.clone(),
        client_urls: member.attributes.client_urls.clone(),
    }
}

fn from_document(member: v2store::Member) -> Member {
    Member {
        id: member.id,
        peer_urls: member.peer_urls,
        is_learner: member.is_learner,
        attributes: Attributes { name: member.name, client_urls: member.client_urls },
    }
}
