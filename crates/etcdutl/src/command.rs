//! The command tree, the checks that cobra makes on a command line, and dispatch.

use cli::failure::{ERROR, Failure};
use cli::{Arguments, Flag, Kind, Parsed, Spec, text_flag, write_out};
use std::ffi::OsString;

use crate::error::Result;
use crate::{defrag, hashkv, migrate, restore, status, v2};

fn root() -> Spec {
    let timeout = "how long to wait for a database that is in use; 0 waits forever";
    let format = "output format: fields, json, simple or table";
    let command = |name, arguments, summary| Spec { name, arguments, summary, ..Spec::default() };
    Spec {
        name: "etcdutl",
        summary: "Works on etcd's backups and data directories.",
        inherited: vec![
            Flag { kind: Kind::Duration, ..text_flag("timeout", "10s", timeout) },
            Flag {
                short: Some('w'),
                choices: &["fields", "json", "simple", "table"],
                ..text_flag("write-out", "simple", format)
            },
        ],
        commands: vec![
            v2::backup::spec(),
            Spec {
                commands: vec![v2::check::spec()],
                ..command("check", "", "Checks properties of a data directory")
            },
            cli::completion::spec(),
            defrag::spec(),
            hashkv::spec(),
            command("help", "[command]", "Shows the help for a command"),
            migrate::spec(),
            Spec {
                commands: vec![restore::spec(), status::spec()],
                ..command("snapshot", "", "Inspects and restores backups")
            },
            command("version", "", "Shows the version of etcdutl"),
        ],
        ..Spec::default()
    }
}

/// Parses and runs a command line.
pub fn run(words: Vec<OsString>) -> Result<()> {
    let root = root();
    let parsed = cli::parse(&root, words)?;
    let first = parsed.arguments.positional.first();
    if parsed.path == ["snapshot"] && first.is_some_and(|word| word == "save") {
        let message = "In order to download snapshot use: `etcdctl snapshot save ...`";
        return Err(Failure::arguments(message));
    }
    if let Some(outcome) = cli::handle_help(&root, &parsed) {
        return outcome;
    }
    let Parsed { path, arguments, .. } = parsed;
    check(&path, &arguments)
        .map_err(|message| Failure::new(ERROR, message).with_usage(cli::usage(&root, &path)))?;
    match path.as_slice() {
        ["backup"] => v2::backup::run(&arguments),
        ["check", "v2store"] => v2::check::run(&arguments),
        ["completion"] => cli::completion::run(&root, &arguments),
        ["defrag"] => defrag::run(&arguments),
        ["hashkv"] => hashkv::run(&arguments),
        ["migrate"] => migrate::run(&arguments),
        ["snapshot", "restore"] => restore::run(&arguments),
        ["snapshot", "status"] => status::run(&arguments),
        ["version"] => {
            let (version, api) = (proto::version::SERVER, proto::version::API);
            write_out(format!("etcdutl version: {version}\nAPI version: {api}\n").as_bytes())
        }
        other => unreachable!("{other:?} is declared and not dispatched"),
    }
}

/// Checks for required flags and arguments. The messages are cobra's.
fn check(path: &[&str], arguments: &Arguments) -> Result<(), String> {
    let count = arguments.positional.len();
    let required: &[&str] = match path {
        ["hashkv"] if count != 1 => return Err(format!("accepts 1 arg(s), received {count}")),
        ["backup"] => &["backup-dir", "data-dir"],
        ["defrag"] | ["check", "v2store"] => &["data-dir"],
        ["migrate"] => &["data-dir", "target-version"],
        _ => &[],
    };
    let missing = required.iter().filter(|name| !arguments.changed(name));
    let missing: Vec<String> = missing.map(|name| format!("\"{name}\"")).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!("required flag(s) {} not set", missing.join(", ")))
}
