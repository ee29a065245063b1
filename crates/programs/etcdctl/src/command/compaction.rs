//! `compaction`.

use cli::failure::{ERROR, Failure};
use cli::{Flag, Spec, flags, write_out};
use client::{EtcdError, Safety};
use go_format::strconv::parse_int;
use proto::etcdserverpb::CompactionRequest;

use crate::context::Context;
use crate::restored;

const PHYSICAL: Flag<bool> =
    Flag::new("physical", "wait until old revisions are physically removed");

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "compaction",
        arguments: "[options] <revision>",
        summary: "Compacts the key history up to a revision",
        flags: flags![PHYSICAL],
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments are invalid or a request fails.
pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() != 1 {
        return Err(Failure::arguments("compaction command needs 1 argument"));
    }
    let revision = parse_int(&context.arguments.argument(0), 10);
    let revision = revision.map_err(|why| Failure::new(ERROR, why))?;
    let physical = context.arguments.get(PHYSICAL);

    let client = context.client().await?;
    let request = CompactionRequest { revision, physical };
    if let Err(error) = context.timed(context.send_kv(&client, Safety::Write, &request)).await {
        // A script that compacts at the current revision succeeds after Go's restore, and must here.
        let is_done = error.known() == Some(EtcdError::Compacted)
            && restored::compact_revision(context, &client).await == Some(revision);
        if !is_done {
            return Err(error.into());
        }
        kv_cli::restored::print_note(revision);
    }
    write_out(format!("compacted revision {revision}\n").as_bytes())
}
