//! The command tree, the checks that cobra makes on a command line, and dispatch.

use cli::failure::{ERROR, Failure};
use cli::{Arguments, Parsed, Spec, flags, write_out};
use offline::error::Result;
use std::ffi::OsString;

use crate::flags::{DATA_DIR, TIMEOUT, WRITE_OUT};
use crate::{continuous, create, defrag, export, get, hashkv, migrate, restore, setup, status, v2};

fn root() -> Spec {
    let command = |name, arguments, summary| Spec { name, arguments, summary, ..Spec::default() };
    Spec {
        name: "etcdutl",
        summary: "Works on etcd's backups and data directories.",
        details: concat!(
            "A tool for etcd's backups and data directories, from oxetcd ",
            env!("CARGO_PKG_VERSION"),
            "."
        ),
        inherited: flags![TIMEOUT, WRITE_OUT],
        commands: vec![
            v2::backup::spec(),
            setup::cert::spec(),
            Spec {
                commands: vec![v2::check::spec()],
                ..command("check", "", "Checks properties of a data directory")
            },
            cli::completion::spec(),
            defrag::spec(),
            export::spec(),
            get::spec(),
            hashkv::spec(),
            command("help", "[command]", "Shows the help for a command"),
            setup::init::spec(),
            migrate::spec(),
            crate::recover::spec(),
            Spec {
                commands: vec![
                    create::spec(),
                    continuous::keep::spec(),
                    continuous::list::spec(),
                    restore::spec(),
                    status::spec(),
                    continuous::verify::spec(),
                ],
                ..command("snapshot", "", "Inspects and restores backups")
            },
            command("version", "", "Shows the version of etcdutl"),
        ],
        ..Spec::default()
    }
}

/// Parses and runs a command line.
pub fn run(words: Vec<OsString>) -> Result<()> {
    cli::signals::exit_as_pid_1()?;

    let root = root();
    if let Some(outcome) = cli::completion::handle_callback(&root, &words) {
        return outcome;
    }

    let parsed = cli::parse(&root, words)?;
    let first = parsed.arguments.positional.first();
    if parsed.path == ["snapshot"] && first.is_some_and(|word| word == "save") {
        let message = "In order to download snapshot use: `etcdctl snapshot save ...`";
        return Err(Failure::arguments(message));
    }
    if let Some(outcome) = cli::handle_help(&root, &parsed) {
        return outcome;
    }

    let Parsed { path, spec, mut arguments, .. } = parsed;
    // As in Go, a negative timeout has passed already. It would be read as 0, which waits for ever.
    if go_format::parse_duration(&arguments.display(TIMEOUT)).is_ok_and(|timeout| timeout.0 < 0) {
        arguments.set_if_valid(TIMEOUT.spec(), "1ns".into());
    }

    check(&path, &arguments)
        .map_err(|message| Failure::new(ERROR, message).with_usage(cli::usage(&root, &path)))?;
    // Go's commands ignore surplus arguments, so these only warn. oxetcd's own refuse them.
    if matches!(spec.name, "backup" | "defrag" | "migrate" | "v2store") {
        arguments.warn_of_surplus(0);
    }

    match path.as_slice() {
        ["backup"] => v2::backup::run(&arguments),
        ["cert", which] => setup::cert::run(&arguments, which),
        ["check", "v2store"] => v2::check::run(&arguments),
        ["completion"] => cli::completion::run(&root, &arguments),
        ["defrag"] => defrag::run(&arguments),
        ["export"] => export::run(&arguments),
        ["get"] => get::run(&arguments),
        ["hashkv"] => hashkv::run(&arguments),
        ["init"] => setup::init::run(&arguments),
        ["migrate"] => migrate::run(&arguments),
        ["recover", "plan"] => crate::recover::run(&arguments),
        ["snapshot", "create"] => create::run(&arguments),
        ["snapshot", "keep"] => continuous::keep::run(&arguments),
        ["snapshot", "list"] => continuous::list::run(&arguments),
        ["snapshot", "restore"] => restore::run(&arguments),
        ["snapshot", "status"] => status::run(&arguments),
        ["snapshot", "verify"] => continuous::verify::run(&arguments),
        ["version"] => {
            let version = proto::version::SERVER;
            let api = proto::version::API;
            write_out(format!("etcdutl version: {version}\nAPI version: {api}\n").as_bytes())
        }
        other => unreachable!("{other:?} is declared and not dispatched"),
    }
}

/// Checks for required flags and arguments. The messages are cobra's.
fn check(path: &[&str], arguments: &Arguments) -> Result<(), String> {
    let count = arguments.positional.len();
    let required = match path {
        ["hashkv"] if count != 1 => return Err(format!("accepts 1 arg(s), received {count}")),
        ["backup"] => flags![v2::backup::BACKUP_DIR, DATA_DIR],
        ["defrag"] | ["check", "v2store"] => flags![DATA_DIR],
        ["migrate"] => flags![DATA_DIR, migrate::TARGET_VERSION],
        _ => Vec::new(),
    };

    let missing = required.into_iter().filter(|flag| !arguments.changed(*flag));
    let missing: Vec<String> = missing.map(|flag| format!("\"{}\"", flag.name)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!("required flag(s) {} not set", missing.join(", ")))
}

#[cfg(test)]
mod tests {
    #[test]
    fn own_commands_have_examples_and_own_flags_are_marked() {
        let rows =
            include_str!("../testdata/commands.tsv").lines().map(|row| row.split('\t').skip(1));
        let go: Vec<_> =
            rows.map(|mut row| (row.next().unwrap(), row.next().unwrap_or_default())).collect();
        assert_eq!(cli::help_omissions(&super::root(), &go), Vec::<String>::new());
    }
}
