//! The command tree, and dispatch to the module that implements each command.

mod alarm;
mod auth;
mod auth_password_file;
mod auth_root;
mod backup;
mod check;
mod compaction;
mod defrag;
mod del;
mod doctor;
mod downgrade;
mod elect;
mod endpoint;
mod files;
mod get;
mod history;
mod input;
mod job;
mod keeper;
mod lease;
mod lock;
mod make_mirror;
mod member;
mod move_leader;
mod offline;
pub mod password;
mod process_table;
mod put;
mod queue;
mod range_end;
mod reconcile;
#[cfg(test)]
mod reference_test;
mod resync;
mod retry;
mod revert;
mod role;
mod signal;
mod snapshot;
mod snapshot_consistency;
mod space;
mod status;
mod top;
mod txn;
mod txn_advice;
mod user;
mod version;
mod watch;

use cli::failure::Failure;
use cli::{FlagSpec, Parsed, Spec, completion, handle_help, options, parse, write_out};
use std::ffi::OsString;
use std::sync::Arc;

use crate::context::Context;
use crate::global::Globals;
use crate::restored;
use crate::waiting;

/// The root of the command tree. The abbreviations are those that Go's `etcdctl` accepts and that
/// oxetcd's additional commands would make ambiguous.
pub fn root() -> Spec {
    Spec {
        name: "etcdctl",
        summary: "A command-line client for etcd.",
        details: concat!(
            "A command-line client for etcd, from oxetcd ",
            env!("CARGO_PKG_VERSION"),
            ".

It connects to 127.0.0.1:2379, or to --endpoints=HOST:PORT,HOST:PORT,...
For TLS, add --cacert, --cert and --key. To log in, add --user.
Each of these flags also has a variable, such as ETCDCTL_ENDPOINTS."
        ),
        inherited: Globals::flags(),
        elsewhere: &[
            ("cert", "etcdutl cert"),
            ("health", "etcdctl endpoint health"),
            ("init", "etcdutl init"),
            ("ls", "etcdctl get --prefix --keys-only PREFIX"),
            ("restore", "etcdutl snapshot restore"),
            ("set", "etcdctl put"),
        ],
        headings: &[
            ("Keys", &["get", "put", "del", "txn", "watch", "history", "revert"]),
            ("Copies of Keys", &["export", "diff", "import", "make-mirror"]),
            ("Leases and Locks", &["lease", "lock", "elect"]),
            ("Diagnosis", &["status", "doctor", "top", "endpoint", "check"]),
            ("Members", &["member", "move-leader", "downgrade"]),
            ("Backup", &["backup", "snapshot"]),
            ("Space", &["space", "compaction", "defrag", "alarm"]),
            ("Access", &["auth", "user", "role"]),
        ],
        commands: vec![
            alarm::spec(),
            auth::spec(),
            backup::spec(),
            check::spec(),
            compaction::spec(),
            completion::spec(),
            defrag::spec(),
            del::spec(),
            files::diff::spec(),
            doctor::spec(),
            Spec { abbreviations: &["do"], ..downgrade::spec() },
            elect::spec(),
            endpoint::spec(),
            files::export::spec(),
            get::spec(),
            Spec {
                name: "help",
                abbreviations: &["h"],
                arguments: "[command]",
                summary: "Shows the help for a command",
                ..Spec::default()
            },
            history::spec(),
            files::import::spec(),
            lease::spec(),
            lock::spec(),
            make_mirror::spec(),
            member::spec(),
            move_leader::spec(),
            Spec { name: "options", summary: "Lists the global flags", ..Spec::default() },
            put::spec(),
            revert::spec(),
            Spec { abbreviations: &["r"], ..role::spec() },
            Spec { abbreviations: &["s"], ..snapshot::spec() },
            space::spec(),
            status::spec(),
            top::spec(),
            Spec { abbreviations: &["t"], ..txn::spec() },
            user::spec(),
            version::spec(),
            watch::spec(),
        ],
        ..Spec::default()
    }
}

/// Parses and runs a command line.
///
/// # Errors
/// If parsing or the command fails.
pub async fn run(words: Vec<OsString>) -> Result<(), Failure> {
    if let [first, program, arguments @ ..] = words.as_slice()
        && first == keeper::COMMAND
    {
        return Box::pin(keeper::run(program, arguments)).await;
    }

    cli::signals::exit_as_pid_1()?;
    let root = root();
    if let Some(outcome) = completion::handle_callback(&root, &words) {
        return outcome;
    }
    let parsed = parse(&root, words.clone())?;
    if let Some(outcome) = handle_help(&root, &parsed) {
        return outcome;
    }

    // These commands need no connection, and ignore the `ETCDCTL_*` variables.
    let Parsed { path, spec, mut arguments, .. } = parsed;
    match path.as_slice() {
        ["completion"] => return completion::run(&root, &arguments),
        ["options"] => return write_out(options(&root).as_bytes()),
        ["version"] => return version::run(),
        path => offline::exec_if_offline(path, spec, &arguments)?,
    }

    let inherited = inherited(&root, &path);
    let mut globals = Globals::read(&mut arguments, &inherited)?;
    Box::pin(crate::discovery::apply(&mut globals, &arguments)).await?;
    let context = Arc::new(Context::new(globals, arguments));

    // These show each member's state themselves.
    let reports_waits = !matches!(path.as_slice(), ["doctor" | "top"]);
    let outcome = tokio::select! {
        biased;
        outcome = dispatch(&path, &context, &words) => outcome,
        never = Box::pin(waiting::report(&context)), if reports_waits => match never {},
    };
    if let Err(failure) = outcome {
        if restored::is_compacted(&failure)
            && let Ok(client) = Box::pin(context.client()).await
        {
            restored::note_compaction(&context, &client).await;
        }
        let hint = context.explain(&failure).await;
        return Err(failure.with_hint(hint));
    }

    // Go ignores surplus arguments, so they are only warned of. `put` and `del` refuse them.
    match path.as_slice() {
        ["get"] => context.arguments.warn_of_surplus(2),
        _ if spec.arguments.is_empty() => context.arguments.warn_of_surplus(0),
        _ => {}
    }
    Ok(())
}

/// The flags that a command inherits from its ancestors.
fn inherited(root: &Spec, path: &[&str]) -> Vec<FlagSpec> {
    let mut flags = root.inherited.clone();
    let mut spec = root;
    for name in &path[..path.len() - 1] {
        spec = spec.command(name).expect("the path leads through declared commands");
        flags.extend(&spec.inherited);
    }
    flags
}

async fn dispatch(
    path: &[&'static str],
    context: &Arc<Context>,
    words: &[OsString],
) -> Result<(), Failure> {
    match path {
        ["alarm", which] => alarm::run(context, which).await,
        ["auth", which] => auth::run(context, which).await,
        ["backup", which] => Box::pin(backup::run(context, which)).await,
        ["check", which] => check::run(context, which).await,
        ["compaction"] => compaction::run(context).await,
        ["defrag"] => defrag::run(context).await,
        ["del"] => del::run(context).await,
        ["diff"] => Box::pin(files::diff::run(context)).await,
        ["doctor"] => Box::pin(doctor::run(context)).await,
        ["downgrade", which] => downgrade::run(context, which).await,
        ["elect"] => Box::pin(elect::run(context)).await,
        ["endpoint", which] => endpoint::run(context, which).await,
        ["export"] => Box::pin(files::export::run(context)).await,
        ["get"] => get::run(context).await,
        ["history"] => Box::pin(history::run(context)).await,
        ["import"] => Box::pin(files::import::run(context)).await,
        ["lease", which] => lease::run(context, which).await,
        ["lock"] => Box::pin(lock::run(context)).await,
        ["make-mirror"] => Box::pin(make_mirror::run(context)).await,
        ["member", which] => member::run(context, which).await,
        ["move-leader"] => move_leader::run(context).await,
        ["put"] => put::run(context).await,
        ["revert"] => Box::pin(revert::run(context)).await,
        ["role", which] => role::run(context, which).await,
        ["snapshot", "save"] => snapshot::run(context).await,
        ["space"] => Box::pin(space::run(context)).await,
        ["space", "reclaim"] => Box::pin(space::reclaim::run(context)).await,
        ["status"] => Box::pin(status::run(context)).await,
        ["top"] => Box::pin(top::run(context)).await,
        ["txn"] => txn::run(context).await,
        ["user", which] => user::run(context, which).await,
        ["watch"] => watch::run(context, words).await,
        other => unreachable!("{other:?} is declared and not dispatched"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn own_commands_have_examples_and_own_flags_are_marked() {
        let rows = include_str!("../../testdata/commands.tsv").lines().map(|row| row.split('\t'));
        let mut go: Vec<_> =
            rows.map(|mut row| (row.next().unwrap(), row.next().unwrap_or_default())).collect();
        // Go's v2 command of that name is unrelated.
        go.retain(|row| row.0 != "backup");
        assert_eq!(cli::help_omissions(&super::root(), &go), Vec::<String>::new());
    }
}
