//! `snapshot restore`: makes the data directory of one member of a new cluster from a backup
//! (`docs/formats/snapshot.md`).
//!
//! `cluster` derives the members from the flags, `contents` writes the database, `raft_state` the
//! WAL and the raft snapshot, and `staging` keeps them out of sight until all are durable.
//! `wal_tail` adds the writes that a member's own database lacks. `backup` builds its directory
//! with the same parts.

mod cluster;
mod contents;
mod raft_state;
mod staging;
mod wal_tail;

use bytes::Bytes;
use cli::failure::Failure;
use cli::{Arguments, Flag, Spec, flags};

use self::cluster::NewCluster;
pub use self::contents::{copy_verified, open_copy, put, replace_members};
pub use self::raft_state::{add_entry, v2_member};
pub use self::staging::{Destination, Staging};
use crate::data_dir::{MemberDir, path_flag, path_of};
use crate::database::Database;
use crate::error::{Result, failure};
use crate::flags::TIMEOUT;
use crate::progress::{catch_interrupts, check_interrupt};
use crate::{digest, v2};

const DATA_DIR: Flag<Bytes> =
    Flag::new("data-dir", "a missing or empty directory; <name>.etcd if not given");
const WAL_DIR: Flag<Bytes> = Flag::new("wal-dir", "a separate WAL directory, which must not exist");
const NAME: Flag<String> = Flag::new("name", "the name of this member").default("default");
const INITIAL_ADVERTISE_PEER_URLS: Flag<String> =
    Flag::new("initial-advertise-peer-urls", "its peer URLs").default("http://localhost:2380");
const INITIAL_CLUSTER: Flag<String> =
    Flag::new("initial-cluster", "all members").default("default=http://localhost:2380");
const INITIAL_CLUSTER_TOKEN: Flag<String> =
    Flag::new("initial-cluster-token", "determines the new IDs").default("etcd-cluster");
const SKIP_HASH_CHECK: Flag<bool> =
    Flag::new("skip-hash-check", "ignore the digest; a copied database file has none");
const BUMP_REVISION: Flag<u64> =
    Flag::new("bump-revision", "add this to the revision; requires --mark-compacted");
const MARK_COMPACTED: Flag<bool> =
    Flag::new("mark-compacted", "compact at the new revision; requires --bump-revision");
const INITIAL_MEMORY_MAP_SIZE: Flag<u64> =
    Flag::new("initial-memory-map-size", "no effect: oxetcd maps no files").default("10737418240");

/// A member's v2 data is not in its database.
const V2_WARNING: &str =
    "this member has v2 data, which a restore leaves out; `etcdutl backup` keeps it";

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "restore",
        arguments: "<filename> --data-dir {output dir} [options]",
        summary: "Makes the data directory of a new cluster's member from a backup",
        flags: flags![
            DATA_DIR,
            WAL_DIR,
            NAME,
            INITIAL_ADVERTISE_PEER_URLS,
            INITIAL_CLUSTER,
            INITIAL_CLUSTER_TOKEN,
            SKIP_HASH_CHECK,
            BUMP_REVISION,
            MARK_COMPACTED,
            INITIAL_MEMORY_MAP_SIZE,
        ],
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    let [file] = &arguments.positional[..] else {
        return Err(Failure::arguments("snapshot restore requires exactly one argument"));
    };
    let bump = arguments.get(BUMP_REVISION);
    if (bump > 0) != arguments.get(MARK_COMPACTED) {
        return Err(Failure::arguments("--mark-compacted required if --revision-bump > 0"));
    }
    let cluster = NewCluster::of(arguments)?;
    let default = || format!("{}.etcd", arguments.get(NAME)).into();
    let destination = Destination::new(
        (DATA_DIR.name(), path_flag(arguments, DATA_DIR).unwrap_or_else(default)),
        (WAL_DIR.name(), path_flag(arguments, WAL_DIR)),
    )?;
    let path = path_of(file);
    let log = |message: &str| {
        tracing::info!(
            path = %path.display(),
            "wal-dir" = %destination.wal.display(),
            "data-dir" = %destination.data.display(),
            "snap-dir" = %destination.member.snap().display(),
            "initial-memory-map-size" = arguments.get(INITIAL_MEMORY_MAP_SIZE),
            "{message}"
        );
    };
    let source = Database::open(&path, arguments.get(TIMEOUT))?;
    let checks_digest = !arguments.get(SKIP_HASH_CHECK);
    if checks_digest && !digest::is_present(source.len) {
        return Err(failure(format!(
            "snapshot missing hash but --skip-hash-check=false: {} is truncated, or is a copy of \
             a database file",
            path.display()
        )));
    }
    if !checks_digest && let Err(problem) = source.verify_meta_pages() {
        // This file may be all that is left of the cluster.
        tracing::warn!(error = problem.message(), "restoring from the remaining meta page");
    }
    let member = MemberDir::of_database(&path);
    member.iter().for_each(|member| v2::check::warn_of_data(member, V2_WARNING));
    catch_interrupts()?;
    let staging = Staging::create(&destination)?;
    log("restoring snapshot");
    let mut summary = contents::copy_verified(&source, &staging.member, checks_digest)?;
    if let Some(member) = &member {
        contents::verify_pages(member, &staging.member)?;
        summary = wal_tail::recover(member, &source, &staging.member, &cluster)?.unwrap_or(summary);
    }
    contents::rewrite(&staging.member, summary, &cluster, bump)?;
    raft_state::write(&cluster, &staging.wal, &staging.member.snap())?;
    check_interrupt()?;
    staging.publish()?;
    // Scripts wait for these lines, so they follow the rename.
    cluster.log_members();
    log("restored snapshot");
    Ok(())
}
