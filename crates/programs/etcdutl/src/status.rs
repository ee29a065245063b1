//! `snapshot status`.

use backend::Bucket;
use backend::schema::storage_version;
use cli::failure::Failure;
use cli::{Arguments, Spec, Table, human_size};
use offline::database::{Database, Summary};
use offline::error::Result;
use offline::live_keys::{FINGERPRINTS_MAX, LiveKeys};
use offline::member_dir::open_with_checksums;
use offline::progress::Progress;
use offline::restore::wal_tail;

use crate::flags::{TIMEOUT, path_of};
use crate::report::{self, Report};

/// Declares the command.
pub fn spec() -> Spec {
    Spec {
        name: "status",
        arguments: "<filename>",
        summary: "Verifies a backup and shows its status",
        details: "Verifies a backup or a database file, and shows its hash, revision, number of \
                  keys, size and storage version.",
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    let [file] = &arguments.positional[..] else {
        return Err(Failure::arguments("snapshot status requires exactly one argument"));
    };
    report::print(arguments, || {
        status(&open_with_checksums(&path_of(file), arguments.get(TIMEOUT))?)
    })
}

fn status(database: &Database) -> Result<Report> {
    let size = database.state.size();
    let mut keys = LiveKeys::new(FINGERPRINTS_MAX);
    let apply = |keys: &mut LiveKeys<()>, is_delete: bool, key: &[u8]| {
        keys.apply(key, (!is_delete).then_some(()));
    };
    let Summary { hash, revision, .. } = database
        .verify(Progress::new(size), |record, key| apply(&mut keys, record.tombstone, key))?;

    // Further passes happen only if the keys' fingerprints exceed their memory limit.
    let replay = |keys: &mut LiveKeys<()>| {
        let progress = Progress::new(size);
        database.scan(progress, |record, key| apply(keys, record.tombstone, key)).map(drop)
    };
    let keys = keys.fold(0_usize, |count, ()| count + 1, replay)?;
    wal_tail::warn_if_ahead(database);

    let version = database.state.get(Bucket::Meta, storage_version::KEY)?;
    let version = version.and_then(|row| storage_version::decode(&row));
    let version = version.map(|version| version.to_string()).unwrap_or_default();

    let row = vec![
        format!("{hash:x}"),
        revision.to_string(),
        keys.to_string(),
        human_size(size.cast_signed()),
        version.clone(),
    ];
    Ok(Report {
        table: Table {
            head: &["hash", "revision", "total keys", "total size", "version"],
            rows: vec![row],
        },
        json: format!(
            "{{\"hash\":{hash},\"revision\":{revision},\"totalKey\":{keys},\"totalSize\":{size},\
             \"version\":\"{version}\"}}"
        ),
        fields: vec![
            ("Hash", hash.to_string()),
            ("Revision", revision.to_string()),
            ("Keys", keys.to_string()),
            ("Size", size.to_string()),
            ("Version", version),
        ],
    })
}
