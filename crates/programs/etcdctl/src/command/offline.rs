//! `snapshot status`, `snapshot restore` and `defrag --data-dir`, which Go moved to `etcdutl` in
//! 3.6. They need the storage engine, so `etcdctl` replaces itself with `etcdutl` to run them.

use bytes::Bytes;
use cli::failure::Failure;
use cli::{Arguments, Flag, FlagSpec, Spec, errln, flags};
use kv_cli::etcdutl::{etcdutl, flag, start_failure};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::global::WRITE_OUT;

const DATA_DIR: Flag<Bytes> =
    Flag::new("data-dir", "data directory to create; <name>.etcd if empty");
const WAL_DIR: Flag<Bytes> =
    Flag::new("wal-dir", "WAL directory to create; inside --data-dir if empty");
const NAME: Flag<Bytes> = Flag::new("name", "name of the member").default("default");
const INITIAL_CLUSTER: Flag<String> =
    Flag::new("initial-cluster", "members of the cluster").default("default=http://localhost:2380");
const INITIAL_CLUSTER_TOKEN: Flag<String> =
    Flag::new("initial-cluster-token", "token of the new cluster").default("etcd-cluster");
const INITIAL_ADVERTISE_PEER_URLS: Flag<String> =
    Flag::new("initial-advertise-peer-urls", "member's peer URLs").default("http://localhost:2380");
const SKIP_HASH_CHECK: Flag<bool> =
    Flag::new("skip-hash-check", "accept a file without a hash, such as a member's db");
const BUMP_REVISION: Flag<u64> = Flag::new(
    "bump-revision",
    "add this instead of 1000000000 or more; above 0, needs --mark-compacted",
);
const MARK_COMPACTED: Flag<bool> =
    Flag::new("mark-compacted", "compact at the new revision; needs --bump-revision");
const INITIAL_MEMORY_MAP_SIZE: Flag<u64> =
    Flag::new("initial-memory-map-size", "size of the memory map, in Go only")
        .default("10737418240");

/// The flag that makes `defrag` work on a data directory.
pub const DEFRAG_DATA_DIR: Flag<Bytes> =
    Flag::new("data-dir", "defragment a stopped member's directory (deprecated; runs etcdutl)");

/// Declares `snapshot status`.
pub fn status_spec() -> Spec {
    Spec {
        name: "status",
        arguments: "<filename>",
        summary: "Shows a snapshot's hash, revision, keys and size (deprecated; runs etcdutl)",
        ..Spec::default()
    }
}

/// Declares `snapshot restore` and its flags.
pub fn restore_spec() -> Spec {
    Spec {
        name: "restore",
        arguments: "<filename> [options]",
        summary: "Creates a data directory from a snapshot (deprecated; runs etcdutl)",
        flags: flags![
            DATA_DIR,
            WAL_DIR,
            NAME,
            INITIAL_CLUSTER,
            INITIAL_CLUSTER_TOKEN,
            INITIAL_ADVERTISE_PEER_URLS,
            SKIP_HASH_CHECK,
            BUMP_REVISION,
            MARK_COMPACTED,
            INITIAL_MEMORY_MAP_SIZE,
        ],
        ..Spec::default()
    }
}

/// Replaces the process with `etcdutl` if the command at `path` belongs to it, and otherwise
/// returns. As in Go, these commands ignore the connection flags and the `ETCDCTL_*` variables.
///
/// # Errors
/// If `etcdutl` cannot be run.
pub fn exec_if_offline(path: &[&str], spec: &Spec, arguments: &Arguments) -> Result<(), Failure> {
    let given = |it: FlagSpec| arguments.changed(it).then(|| flag(it.name, &arguments.raw(it)));
    let mut words: Vec<OsString> = path.iter().map(OsString::from).collect();
    match path {
        ["defrag"] if !arguments.get(DEFRAG_DATA_DIR).is_empty() => {
            // The spelling is Go's.
            let notice = "The --data-dir is going to be decomissioned in v3.6.";
            errln!("Use `etcdutl defrag` instead. {notice}\n");
            words.extend(given(DEFRAG_DATA_DIR.spec()));
            return Err(exec(&words));
        }
        ["snapshot", "status"] => words.extend(given(WRITE_OUT.spec())),
        ["snapshot", "restore"] => {
            words.extend(spec.flags.iter().copied().filter_map(given));
            // Go's `etcdutl` 3.5 requires the flag.
            if !arguments.changed(DATA_DIR) {
                words.push(flag(DATA_DIR.name(), &[&arguments.get(NAME)[..], b".etcd"].concat()));
            }
        }
        _ => return Ok(()),
    }

    errln!("Deprecated: Use `etcdutl {}` instead.\n", path.join(" "));
    words.push("--".into());
    words.extend(arguments.positional.iter().map(|word| OsStr::from_bytes(word).to_owned()));
    Err(exec(&words))
}

/// Executes `etcdutl`. Returns only if that fails.
pub fn exec(words: &[OsString]) -> Failure {
    start_failure(&Command::new(etcdutl()).args(words).exec())
}
