//! `import`: gives the keys of a prefix the values in a file.

use cli::failure::{Failure, INVALID_INPUT};
use cli::{Flag, Spec, errln, flags};
use kv_cli::key_file::export::first_line;
use kv_cli::key_file::{END_LINE, Input};
use undo::Actions;

use super::{FROM_PREFIX, compare, file_prefix, read};
use crate::command::reconcile::{self, DELETE_FIRST, MAX_DELETES, YES};
use crate::context::Context;

const PRUNE: Flag<bool> = Flag::new("prune", "also delete the prefix's keys that the file lacks");

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "import",
        arguments: "[options] <prefix> <file>",
        summary: "Writes the keys of a file",
        details: r#"Creates and updates the keys that differ from the file. Without --yes it only lists the changes.

The file is the output of `export` or `get -w json`, or has lines such as {"key":"a","value":"1"}.
The name - stands for standard input. The whole file is checked before the first write.

A key is skipped if it has a lease, or if another client writes it while the command runs. The
command is not atomic; after an interruption, run it again. --prune deletes last, and deletes
nothing if a put is refused. If the keys to delete fill a quota, add --delete-first."#,
        examples: &[
            "etcdctl import /app/ keys.jsonl",
            "etcdctl import /app/ keys.jsonl --prune --max-deletes=10 --yes",
            "etcdctl import /staging/ keys.jsonl --from-prefix=/app/ --yes",
        ],
        flags: flags![FROM_PREFIX, PRUNE, MAX_DELETES, DELETE_FIRST, YES],
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments or the file are invalid, or as [`reconcile::run`].
pub async fn run(context: &Context) -> Result<(), Failure> {
    let input = read(context, "import")?;
    let mut suspects_slip = false;
    let actions = if context.arguments.get(PRUNE) {
        let from = file_prefix(context);
        check_complete(&input, &from)?;
        for warning in prune_warnings(&input, &from, &context.positional(0)) {
            errln!("Warning: {warning}.");
            suspects_slip = true;
        }
        Actions::All
    } else {
        Actions::CreateAndUpdate
    };

    let client = context.connect(context.dialer_for_batches()?).await?;
    let cluster = context.cluster(client);
    let diff = compare(context, &cluster, input, actions).await?;
    let plan = Box::pin(diff.plan(reconcile::mode(context))).await?;
    reconcile::run(context, "import", &cluster, plan, suspects_slip).await
}

/// The signs of a slip with which `--prune` deletes far more keys than was meant. The keys have the
/// prefix `from` in the file, and `to` in the cluster.
fn prune_warnings(input: &Input, from: &[u8], to: &[u8]) -> Vec<String> {
    let from_name = display::name(from);
    let to_name = display::name(to);
    let mut warnings = Vec::new();
    if input.count == 0 {
        warnings
            .push(format!("the file has no keys, so --prune removes all keys of \"{to_name}\""));
    }

    let has_slash = |prefix: &[u8]| prefix.ends_with(b"/");
    // Keys may have another separator than the slash.
    let ends_in_name = |prefix: &[u8]| prefix.last().is_some_and(u8::is_ascii_alphanumeric);
    if to.is_empty() {
        warnings.push("the prefix is empty, so --prune applies to all keys of the cluster".into());
    } else if from != to && !has_slash(to) && (has_slash(from) || ends_in_name(to)) {
        warnings.push(format!(
            "\"{to_name}\" does not end with a slash, so --prune also applies to keys such as \
             \"{to_name}-other/a\""
        ));
    } else if has_slash(to) && ends_in_name(from) {
        warnings.push(format!(
            "--from-prefix does not end with a slash, so \"{from_name}/a\" becomes \"{to_name}/a\", \
             and --prune removes \"{to_name}a\""
        ));
    }
    warnings
}

/// Checks that the file says that it has every key with `prefix`.
fn check_complete(input: &Input, prefix: &[u8]) -> Result<(), Failure> {
    let problem = match &input.header {
        _ if !input.has_end => {
            format!("--prune needs the last line {END_LINE}, which shows that the file is complete")
        }
        // An export that has lost its start, as after `tail`, still has its last line.
        None => format!(
            "--prune needs the first line of an export, so this file may be cut; if it has all \
             keys, begin it with {}",
            first_line(prefix)
        ),
        Some(header) if !prefix.starts_with(&header.prefix) => format!(
            "--prune needs all keys of \"{}\", but the file is an export of \"{}\"",
            display::name(prefix),
            display::name(&header.prefix)
        ),
        Some(_) => return Ok(()),
    };
    Err(Failure::new(INVALID_INPUT, problem))
}
