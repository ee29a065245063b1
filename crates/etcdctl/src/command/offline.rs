//! `snapshot status`, `snapshot restore` and `defrag --data-dir`, which Go moved to `etcdutl` in
//! 3.6. They need the storage engine, so `etcdctl` replaces itself with `etcdutl` to run them.

use cli::failure::{ERROR, Failure};
use cli::{Arguments, Flag, Kind, Spec, bool_flag, errln, text_flag};
use std::ffi::{OsStr, OsString};
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

const ETCDUTL: &str = "etcdutl";

/// The flag that makes `defrag` work on a data directory.
pub const DEFRAG_DATA_DIR: Flag =
    text_flag("data-dir", "", "defragment a stopped member's directory (deprecated; runs etcdutl)");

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
    let uint = |name, default, help| Flag { kind: Kind::Uint, ..text_flag(name, default, help) };
    Spec {
        name: "restore",
        arguments: "<filename> [options]",
        summary: "Creates a data directory from a snapshot (deprecated; runs etcdutl)",
        flags: vec![
            text_flag("data-dir", "", "data directory to create; <name>.etcd if empty"),
            text_flag("wal-dir", "", "WAL directory to create; inside --data-dir if empty"),
            text_flag("name", "default", "name of the member"),
            text_flag("initial-cluster", "default=http://localhost:2380", "members of the cluster"),
            text_flag("initial-cluster-token", "etcd-cluster", "token of the new cluster"),
            text_flag("initial-advertise-peer-urls", "http://localhost:2380", "member's peer URLs"),
            bool_flag("skip-hash-check", "accept a file without a hash, such as a member's db"),
            uint("bump-revision", "", "amount to add to the revision; needs --mark-compacted"),
            bool_flag("mark-compacted", "compact at the new revision; needs --bump-revision"),
            uint("initial-memory-map-size", "10737418240", "size of the memory map, in Go only"),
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
    let given = |name: &str| arguments.changed(name).then(|| flag(name, &arguments.bytes(name)));
    let mut words: Vec<OsString> = path.iter().map(OsString::from).collect();
    match path {
        ["defrag"] if !arguments.bytes("data-dir").is_empty() => {
            // The spelling is Go's.
            let notice = "The --data-dir is going to be decomissioned in v3.6.";
            errln!("Use `etcdutl defrag` instead. {notice}\n");
            words.extend(given("data-dir"));
            return Err(exec(&words));
        }
        ["snapshot", "status"] => words.extend(given("write-out")),
        ["snapshot", "restore"] => {
            words.extend(spec.flags.iter().filter_map(|flag| given(flag.name)));
            // Go's `etcdutl` 3.5 requires the flag.
            if !arguments.changed("data-dir") {
                words.push(flag("data-dir", &[&arguments.bytes("name")[..], b".etcd"].concat()));
            }
        }
        _ => return Ok(()),
    }
    errln!("Deprecated: Use `etcdutl {}` instead.\n", path.join(" "));
    words.push("--".into());
    words.extend(arguments.positional.iter().map(|word| OsStr::from_bytes(word).to_owned()));
    Err(exec(&words))
}

fn flag(name: &str, value: &[u8]) -> OsString {
    let mut word = OsString::from(format!("--{name}="));
    word.push(OsStr::from_bytes(value));
    word
}

/// Executes the `etcdutl` in this program's directory, or else the one in `PATH`. Returns only if
/// that fails.
fn exec(words: &[OsString]) -> Failure {
    let sibling = std::env::current_exe().map(|own| own.with_file_name(ETCDUTL));
    let sibling = sibling.ok().filter(|sibling| sibling.is_file());
    let program = sibling.clone().unwrap_or_else(|| ETCDUTL.into());
    let error = Command::new(&program).args(words).exec();
    if sibling.is_none() && error.kind() == ErrorKind::NotFound {
        let message = "this command needs etcdutl, which is neither in etcdctl's directory nor in \
                       PATH";
        return Failure::new(ERROR, message);
    }
    Failure::new(ERROR, format_args!("cannot run {}: {error}", program.display()))
}
