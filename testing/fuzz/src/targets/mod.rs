//! The registry of fuzz targets.

mod applying;
mod certificates;
mod consensus;
mod decode;
mod files;
mod gateway;
mod http2;
mod index_file;
mod intervals;
mod leases;
mod peer_streams;
mod serving;
mod side_files;
mod store;
mod text;
mod tokens;
mod users;
mod v2;
mod watching;

pub(crate) use peer_streams::raft_message;

use crate::target::Target;

/// Every target.
pub fn all() -> impl Iterator<Item = &'static Target> {
    [
        decode::TARGETS,
        files::TARGETS,
        side_files::TARGETS,
        index_file::TARGETS,
        peer_streams::TARGETS,
        text::TARGETS,
        tokens::TARGETS,
        certificates::TARGETS,
        store::TARGETS,
        consensus::TARGETS,
        leases::TARGETS,
        watching::TARGETS,
        intervals::TARGETS,
        users::TARGETS,
        applying::TARGETS,
        http2::TARGETS,
        serving::TARGETS,
        gateway::TARGETS,
        v2::TARGETS,
    ]
    .into_iter()
    .flatten()
}

/// Looks up a target by name.
#[must_use]
pub fn named(name: &str) -> Option<&'static Target> {
    all().find(|target| target.name == name)
}
