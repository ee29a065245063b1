//! `snapshot restore`: makes the data directory of one member of a new cluster from a backup
//! (`docs/formats/snapshot.md`).
//!
//! `cluster` derives the members from the flags, `contents` writes the database, `raft_state` the
//! WAL and the raft snapshot, and `staging` keeps them out of sight until all are durable.
//! `backup` builds its directory with the same parts.

mod cluster;
mod contents;
mod raft_state;
mod staging;

use cli::failure::Failure;
use cli::{Arguments, Flag, Kind, Spec, bool_flag, text_flag};

use self::cluster::NewCluster;
pub use self::contents::{copy_verified, open_copy, put, replace_members};
pub use self::raft_state::{add_entry, v2_member};
pub use self::staging::{Destination, Staging};
use crate::data_dir::{MemberDir, path_flag, path_of};
use crate::database::Database;
use crate::error::{Result, failure};
use crate::progress::{catch_interrupts, check_interrupt};
use crate::{digest, v2};

/// A member's v2 data is not in its database.
const V2_WARNING: &str =
    "this member has v2 data, which a restore leaves out; `etcdutl backup` keeps it";

/// Declares the command and its flags.
pub fn spec() -> Spec {
    let uint = |name, default, help| Flag { kind: Kind::Uint, ..text_flag(name, default, help) };
    Spec {
        name: "restore",
        arguments: "<filename> --data-dir {output dir} [options]",
        summary: "Makes the data directory of a new cluster's member from a backup",
        flags: vec![
            text_flag("data-dir", "", "a missing or empty directory; <name>.etcd if not given"),
            text_flag("wal-dir", "", "a separate WAL directory, which must not exist"),
            text_flag("name", "default", "the name of this member"),
            text_flag("initial-advertise-peer-urls", "http://localhost:2380", "its peer URLs"),
            text_flag("initial-cluster", "default=http://localhost:2380", "all members"),
            text_flag("initial-cluster-token", "etcd-cluster", "determines the new IDs"),
            bool_flag("skip-hash-check", "ignore the digest; a copied database file has none"),
            uint("bump-revision", "", "add this to the revision; requires --mark-compacted"),
            bool_flag("mark-compacted", "compact at the new revision; requires --bump-revision"),
            uint("initial-memory-map-size", "10737418240", "no effect: oxetcd maps no files"),
        ],
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    let [file] = &arguments.positional[..] else {
        return Err(Failure::arguments("snapshot restore requires exactly one argument"));
    };
    let bump = arguments.uint("bump-revision");
    if (bump > 0) != arguments.is_set("mark-compacted") {
        return Err(Failure::arguments("--mark-compacted required if --revision-bump > 0"));
    }
    let cluster = NewCluster::of(arguments)?;
    let default = || format!("{}.etcd", arguments.text("name")).into();
    let destination = Destination::new(
        ("data-dir", path_flag(arguments, "data-dir").unwrap_or_else(default)),
        ("wal-dir", path_flag(arguments, "wal-dir")),
    )?;
    let path = path_of(file);
    let log = |message: &str| {
        tracing::info!(
            path = %path.display(),
            "wal-dir" = %destination.wal.display(),
            "data-dir" = %destination.data.display(),
            "snap-dir" = %destination.member.snap().display(),
            "initial-memory-map-size" = arguments.uint("initial-memory-map-size"),
            "{message}"
        );
    };
    let source = Database::open(&path, arguments.duration("timeout"))?;
    let checks_digest = !arguments.is_set("skip-hash-check");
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
    let summary = contents::copy_verified(&source, &staging.member, checks_digest)?;
    member.map_or(Ok(()), |member| contents::verify_pages(&member, &staging.member))?;
    contents::rewrite(&staging.member, summary, &cluster, bump)?;
    raft_state::write(&cluster, &staging.wal, &staging.member.snap())?;
    check_interrupt()?;
    staging.publish()?;
    // Scripts wait for these lines, so they follow the rename.
    cluster.log_members();
    log("restored snapshot");
    Ok(())
}
