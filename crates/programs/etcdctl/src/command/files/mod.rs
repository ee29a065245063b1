//! `export`, `diff` and `import`: keys as files. This module reads the file for the last two.

pub mod diff;
pub mod export;
pub mod import;

use bytes::Bytes;
use cli::failure::Failure;
use cli::{Flag, errln};
use kv_cli::key_file::{Input, Order};
use kv_cli::range::prefix_range;
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;
use undo::source::{Desired, Source};
use undo::{Actions, Cluster, Diff, Leased};

use super::password;
use crate::context::Context;

const FROM_PREFIX: Flag<Bytes> =
    Flag::new("from-prefix", "the prefix that the keys have in the file; <prefix> replaces it");

/// The prefix that every key in the file must have.
fn file_prefix(context: &Context) -> Bytes {
    let arguments = &context.arguments;
    if arguments.changed(FROM_PREFIX) { arguments.get(FROM_PREFIX) } else { context.positional(0) }
}

/// Checks the arguments and the whole file, and gives its keys the cluster's prefix.
fn read(context: &Context, command: &str) -> Result<Input, Failure> {
    let [prefix, path] = &context.arguments.positional[..] else {
        let message = "command needs a prefix and a file, or - for standard input";
        return Err(Failure::arguments(format!("{command} {message}")));
    };
    // An unsupported format must fail before the file is read.
    context.is_json()?;

    let from = file_prefix(context);
    if &path[..] == b"-" {
        password::reserve_stdin();
    }

    let input = Input::open(path, &|_, kv| rename(kv, &from, prefix))?;
    if input.seems_encoded {
        errln!(
            "Warning: all keys and values look like base64, but are taken as text. To decode them, \
             name the fields \"key_base64\" and \"value_base64\"."
        );
    }
    Ok(input)
}

fn rename(kv: &mut KeyValue, from: &[u8], to: &[u8]) -> Result<(), String> {
    let Some(rest) = kv.key.strip_prefix(from) else {
        let advice = if from == to { "; to rename keys, add --from-prefix" } else { "" };
        return Err(format!("is outside the prefix \"{}\"{advice}", display::name(from)));
    };
    if from == to {
        return Ok(());
    }

    if kubernetes::Encryption::parse(&kv.value).is_some() {
        return Err("cannot be renamed: Kubernetes binds an encrypted value to its key".into());
    }
    if to.is_empty() && rest.is_empty() {
        return Err("would be empty without its prefix".into());
    }
    kv.key = [to, rest].concat().into();
    Ok(())
}

/// The cluster's keys with the prefix, once their revision is known. 0 selects the newest.
async fn cluster_keys<'a>(
    context: &Context,
    cluster: &Cluster<'a>,
    revision: i64,
) -> Result<Source<'a>, Failure> {
    let (key, range_end) = prefix_range(&context.positional(0));
    let range = RangeRequest { key, range_end, revision, ..RangeRequest::default() };
    let mut source = cluster.read(range);
    // The first page fixes the revision.
    source.peek().await?;
    Ok(source)
}

/// Starts to compare the file with the cluster.
async fn compare<'a>(
    context: &Context,
    cluster: &Cluster<'a>,
    input: Input,
    actions: Actions,
) -> Result<Diff<'a>, Failure> {
    let current = cluster_keys(context, cluster, 0).await?;
    let desired = Desired::File(input.keys(Order::Key, "Processed")?.into());
    Ok(Diff { desired, current, actions, leased: Leased::Skipped })
}
