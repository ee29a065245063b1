//! `export`: prints the keys of a prefix as JSON lines. `etcdutl export` does the work of `--from`.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

use cli::failure::Failure;
use cli::{Arguments, Spec, flags};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kv_cli::etcdutl::flag;
use kv_cli::key_file::export::{Export, REV, VALUES_ONLY, revision};
use undo::source::backup::{FROM, check_flags, url_flags};

use super::cluster_keys;
use crate::command::offline::exec;
use crate::context::Context;

/// The number of concurrent requests for the TTLs of leases.
const LEASE_REQUESTS_MAX: usize = 32;

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "export",
        arguments: "[options] <prefix>",
        summary: "Prints the keys of a prefix as JSON lines",
        details: "\
Prints the keys of a prefix at one revision, one sorted JSON line for each. The prefix \"\" selects all
keys. `diff`, `import` and `etcdutl snapshot create` read the output.",
        examples: &[
            "etcdctl export /app/",
            "etcdctl export /app/ --values-only",
            "etcdctl export /app/ --from=backup.db",
        ],
        flags: [flags![REV, VALUES_ONLY, FROM], url_flags()].concat(),
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments are invalid, or the keys cannot be read or printed.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let arguments = &context.arguments;
    let [prefix] = &arguments.positional[..] else {
        let message = "export command needs one argument as prefix, and writes to standard output";
        return Err(Failure::arguments(message));
    };
    let revision = revision(arguments)?;
    check_flags(arguments)?;
    // The output is always JSON lines. This only rejects an unsupported format.
    context.is_json()?;

    if arguments.changed(FROM) {
        return Err(exec(&etcdutl_words(arguments, prefix)));
    }

    let cluster = context.cluster(context.connected_client().await?);
    let client = &cluster.client;
    let mut keys = cluster_keys(context, &cluster, revision).await?;
    let mut export = Export::new(arguments.get(VALUES_ONLY));
    while let Some(kv) = keys.peek().await? {
        export.push(kv)?;
        keys.pop();
    }

    // A key has only the ID of its lease, and the file also records the TTL.
    let requests = stream::iter(&mut export.leases).map(|(id, ttl)| async move {
        let lease = context.timed(client.lease_time_to_live(*id)).await;
        lease.map(|lease| *ttl = lease.granted_ttl)
    });
    requests.buffer_unordered(LEASE_REQUESTS_MAX).try_collect::<()>().await?;
    export.finish(prefix, keys.revision(), &mut env::stdio::Stdout)
}

fn etcdutl_words(arguments: &Arguments, prefix: &[u8]) -> Vec<OsString> {
    let flags = [flags![REV, VALUES_ONLY], url_flags()].concat();
    let given = flags.into_iter().filter(|it| arguments.changed(*it));
    let mut words = vec![OsString::from("export")];
    words.extend(given.map(|it| flag(it.name, &arguments.raw(it))));
    words.extend([b"--", &arguments.get(FROM)[..], prefix].map(|it| OsStr::from_bytes(it).into()));
    words
}
