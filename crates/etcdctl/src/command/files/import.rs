//! `import`: gives the keys of a prefix the values in a file.

use cli::failure::{Failure, INVALID_INPUT};
use cli::{Flag, Spec, flags};
use key_file::export::first_line;
use key_file::{END_LINE, Input};

use super::{FROM_PREFIX, compare, file_prefix, read};
use crate::command::reconcile::diff::Scope;
use crate::command::reconcile::{self, YES};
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
command is not atomic; after an interruption, run it again."#,
        examples: &[
            "etcdctl import /app/ keys.jsonl",
            "etcdctl import /app/ keys.jsonl --prune --yes",
            "etcdctl import /staging/ keys.jsonl --from-prefix=/app/ --yes",
        ],
        flags: flags![FROM_PREFIX, PRUNE, YES],
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments or the file are invalid, or as [`reconcile::run`].
pub async fn run(context: &Context) -> Result<(), Failure> {
    let input = read(context, "import")?;
    let scope = if context.arguments.get(PRUNE) {
        check_complete(&input, &file_prefix(context))?;
        Scope::All
    } else {
        Scope::CreateAndUpdate
    };
    let client = context.connected_client().await?;
    let diff = compare(context, &client, input, scope).await?;
    reconcile::run(context, "import", &client, diff).await
}

/// Checks that the file claims to have every key with `prefix`.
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
