//! `hashkv`.

use cli::{Arguments, Flag, Spec, Table, flags};
use mvcc::{KvHash, Store};
use offline::database::Database;
use offline::error::Result;
use offline::member_dir::open_with_checksums;
use offline::progress::Progress;
use offline::restore::wal_tail;

use crate::flags::{TIMEOUT, path_of};
use crate::report::{self, Report};

const REV: Flag<i64> = Flag::new("rev", "highest revision to hash; 0 means the latest");

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "hashkv",
        arguments: "<filename>",
        summary: "Shows the hash of the key history in a backup or database file",
        flags: flags![REV],
        ..Spec::default()
    }
}

/// Runs the command, which has exactly one argument.
pub fn run(arguments: &Arguments) -> Result<()> {
    report::print(arguments, || {
        let path = path_of(&arguments.positional[0]);
        hash(&open_with_checksums(&path, arguments.get(TIMEOUT))?, arguments.get(REV))
    })
}

fn hash(database: &Database, revision: i64) -> Result<Report> {
    let progress = Progress::new(database.state.size());
    database.verify(progress, |_, _| {})?;
    wal_tail::warn_if_ahead(database);

    let store = Store::restore(&database.state)?.store;
    let view = store.view_of(database.state.clone().into());
    crate::get::note_bump(&view, revision);
    let KvHash { hash, revision, compact_revision } = view.hash(revision)?;

    let row = vec![hash.to_string(), revision.to_string(), compact_revision.to_string()];
    Ok(Report {
        json: format!(
            "{{\"hash\":{hash},\"hashRevision\":{revision},\"compactRevision\":{compact_revision}}}"
        ),
        fields: ["Hash", "Hash revision", "Compact revision"]
            .into_iter()
            .zip(row.clone())
            .collect(),
        table: Table { head: &["hash", "hash revision", "compact revision"], rows: vec![row] },
    })
}
