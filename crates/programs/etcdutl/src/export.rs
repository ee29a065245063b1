//! `export`: prints the keys of a prefix as JSON lines, from any source of `get`.

use backend::Bucket;
use backend::schema::lease;
use cli::failure::Failure;
use cli::{Arguments, Spec, flags};
use kv_cli::key_file::export::{Export, REV, VALUES_ONLY, revision};
use kv_cli::range::prefix_range;
use mvcc::RangeStream;
use offline::continuous::point::Offer;
use offline::error::Result;
use offline::progress::check_interrupt;
use proto::etcdserverpb::RangeRequest;
use types::LeaseId;

use crate::continuous;
use crate::get::{CHUNK_BYTES, open};

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "export",
        arguments: "[options] <file, directory or url> <prefix>",
        summary: "Prints keys of a snapshot, a stopped member or a continuous backup as JSON lines",
        examples: &["etcdutl export backup.db /app/"],
        flags: [flags![REV, VALUES_ONLY], continuous::flags()].concat(),
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    let [source, prefix] = &arguments.positional[..] else {
        return Err(Failure::arguments("export command needs a source and a prefix"));
    };
    let revision = revision(arguments)?;

    // `etcdctl export` shows this command's errors, and has the same flag.
    let offer = Offer::Revision(REV.spec().name);
    let (database, view) = open(source, &mut arguments.clone(), revision, offer)?;
    let revision = if revision == 0 { view.revision() } else { revision };

    let (key, range_end) = prefix_range(prefix);
    let range = RangeRequest { key, range_end, revision, ..RangeRequest::default() };
    let mut stream = RangeStream::new(range, CHUNK_BYTES);
    let mut export = Export::new(arguments.get(VALUES_ONLY));
    while let Some(chunk) = stream.next(&view)? {
        check_interrupt()?;
        for kv in chunk.kvs {
            export.push(&proto::decode(kv)?)?;
        }
    }

    // A lease that no longer exists keeps the TTL 0.
    for (id, ttl) in &mut export.leases {
        let key = lease::key(LeaseId(*id));
        if let Some(row) = database.state.get(Bucket::Lease, &key)? {
            *ttl = lease::decode(&key, &row)?.ttl;
        }
    }

    export.finish(prefix, revision, &mut env::stdio::Stdout)
}
