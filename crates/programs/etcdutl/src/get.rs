//! `get`: reads keys from a snapshot, a stopped member or a continuous backup, without a server.
//!
//! A state that exists in no file yet is built in a temporary directory. That directory is removed
//! once its database is open, so a closed pipe leaves nothing behind.

use std::path::{Path, PathBuf};
use std::time::Duration;

use backup::Target;
use cli::failure::{BAD_FEATURE, Failure};
use cli::{Arguments, Format, Spec, flags};
use data_dir::MemberDir;
use env::stdio::Stdout;
use kv_cli::changes::{CASCADE, SINCE};
use kv_cli::{HEX, RangeWriter};
use mvcc::{RangeStream, ReadView, Store};
use offline::continuous::Restore;
use offline::continuous::point::Offer;
use offline::database::Database;
use offline::error::{Result, failure};
use offline::member_dir::open_with_checksums;
use offline::progress::{Progress, catch_interrupts, check_interrupt};
use offline::restore::{Staging, copy_verified, wal_tail};
use proto::etcdserverpb::{RangeRequest, ResponseHeader};
use proto::raw::RangeResponse;

use crate::continuous::arguments::{
    TO_INDEX, TO_REVISION, TO_TIME, catalogs, keep_current, source, target,
};
use crate::flags::{TIMEOUT, WRITE_OUT, path_of};
use crate::{changes, continuous};

/// About how much of a range is read at once.
pub const CHUNK_BYTES: usize = 1 << 20;

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "get",
        arguments: "[options] <file, directory or url> <key> [range_end]",
        summary: "Shows keys of a snapshot, a stopped member or a continuous backup",
        examples: &[
            "etcdutl get backup.db /app/ --prefix --keys-only",
            "etcdutl get file:///var/backups/etcd /app/config --to-time=15m",
        ],
        flags: [
            kv_cli::get::flags(),
            flags![HEX, changes::CHANGES, CASCADE, SINCE],
            continuous::flags(),
        ]
        .concat(),
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    if !(2..=3).contains(&arguments.positional.len()) {
        let message = "get command needs a source, a key and an optional argument as range_end";
        return Err(Failure::arguments(message));
    }

    let mut arguments = arguments.clone();
    let source = arguments.positional.remove(0);
    let request = kv_cli::get::request(&arguments)?;
    if request.key.is_empty() {
        return Err(Failure::arguments("the key is empty; add --prefix to get all keys"));
    }

    if arguments.get(changes::CHANGES) {
        return changes::run(&source, &arguments, request);
    }
    if arguments.changed(SINCE) {
        return Err(Failure::arguments(
            "--since needs --changes; `etcdctl history --from` lists them",
        ));
    }

    let format = match Format::named(&arguments.get(WRITE_OUT)) {
        None => return Err(Failure::new(BAD_FEATURE, "unsupported output format")),
        Some(Format::Table) => return Err(kv_cli::unsupported("table")),
        Some(format) => kv_cli::get::range_format(&arguments, format)?,
    };

    // `etcdctl revert` shows this command's errors, and has the same flag.
    let offer = Offer::Revision(TO_REVISION.spec().name);
    let (_database, view) = open(&source, &mut arguments, request.revision, offer)?;
    let header = ResponseHeader { revision: view.revision(), ..ResponseHeader::default() };
    print(&view, request, RangeWriter::new(Stdout, format, arguments.get(HEX), header)?.on_stdout())
}

/// Opens and verifies a source, which must have the revision `wanted` unless that is 0.
pub fn open(
    source: &[u8],
    arguments: &mut Arguments,
    wanted: i64,
    offer: Offer,
) -> Result<(Database, ReadView)> {
    let database = if continuous::is_url(source) {
        open_url(source, arguments, wanted, offer)?
    } else {
        continuous::refuse_flags(arguments)?;
        open_file(&database_path(path_of(source))?, arguments.get(TIMEOUT))?
    };
    database.verify(Progress::new(database.state.size()), |_, _| {})?;
    let view = Store::restore(&database.state)?.store.view_of(database.state.clone().into());

    let oldest = view.compact_revision().max(1);
    let revision = view.revision();
    if wanted != 0 && !(oldest..=revision).contains(&wanted) {
        note_bump(&view, wanted);
        return Err(failure(format!(
            "the source has no revision {wanted}; it has the revisions {oldest} to {revision}"
        )));
    }
    Ok((database, view))
}

/// Names the restore whose compaction has removed the revision `wanted`, if one has.
pub fn note_bump(view: &ReadView, wanted: i64) {
    if let Some(bumped) = view.bumped_compact_revision()
        && (1..bumped).contains(&wanted)
    {
        kv_cli::restored::print_note(bumped);
    }
}

/// Restores a point of a continuous backup. `revision` is that of `--rev`, or 0.
fn open_url(
    url: &[u8],
    arguments: &mut Arguments,
    revision: i64,
    offer: Offer,
) -> Result<Database> {
    let has_point = flags![TO_REVISION, TO_TIME, TO_INDEX].iter().any(|it| arguments.changed(*it));
    // The newest point may have compacted the revision.
    if revision > 0 && !has_point {
        arguments.set_if_valid(TO_REVISION.spec(), revision.to_string().into());
    }

    let target = target(arguments)?;
    let source = source(url, arguments)?;
    let mut catalogs = catalogs(&source, arguments)?;
    if target == Target::Newest {
        keep_current(&source, &mut catalogs)?;
    }

    let mut restore = Restore::new(source, catalogs, target)?;
    restore.offer = offer;
    build(|member| restore.build(&member.database()).map(drop))
}

/// The database of a data directory or of its `member`; any other path as it is.
fn database_path(path: PathBuf) -> Result<PathBuf> {
    let Some(directory) = path.canonicalize().ok().filter(|it| it.is_dir()) else {
        return Ok(path);
    };
    let databases = [MemberDir::inside(&path), MemberDir(path)].map(|member| member.database());
    // Opening the file reports any other error.
    databases.into_iter().find(|database| database.try_exists().unwrap_or(true)).ok_or_else(|| {
        let directory = directory.display();
        failure(format!(
            "{directory} has no member/snap/db; if it holds a continuous backup, give \
             file://{directory}"
        ))
    })
}

/// Opens a file. For a member's database, adds the writes that are only in its WAL.
fn open_file(path: &Path, timeout: Duration) -> Result<Database> {
    let source = open_with_checksums(path, timeout)?;
    let Some(member) = MemberDir::of_database(path) else { return Ok(source) };
    match wal_tail::usable_entries(&member, &source.state) {
        Ok(entries) if entries.iter().all(|entry| entry.data.is_empty()) => Ok(source),
        Ok(entries) => build(|copy| {
            let checks_digest = true;
            copy_verified(&source, copy, checks_digest)?;
            wal_tail::apply_all(copy, &entries)
        }),
        Err(problem) => {
            tracing::warn!(
                error = problem.message(),
                "reading without the WAL; if the member crashed, its last writes are missing"
            );
            Ok(source)
        }
    }
}

/// Opens the database that `write` makes in a temporary directory.
fn build(write: impl FnOnce(&MemberDir) -> Result<()>) -> Result<Database> {
    catch_interrupts()?;
    let staging = Staging::temporary("get")?;
    write(&staging.member)?;
    Database::open(&staging.member.database(), Duration::ZERO)
}

/// Prints a range: in chunks, unless it is sorted or filtered, which a stream cannot do.
fn print(view: &ReadView, request: RangeRequest, mut writer: RangeWriter<Stdout>) -> Result<()> {
    // Returns the response's `more` and `count`. Those of the last response finish the output.
    let mut write = |response: RangeResponse| -> Result<(bool, i64)> {
        check_interrupt()?;
        let kvs = response.kvs.into_iter().map(proto::decode).collect::<Result<Vec<_>, _>>()?;
        writer.keys(&kvs)?;
        Ok((response.more, response.count))
    };

    let RangeRequest { key, range_end, limit, revision, keys_only, .. } = request.clone();
    let plain = RangeRequest { key, range_end, limit, revision, keys_only, ..Default::default() };
    let mut more = false;
    let mut count = 0;
    if request == plain {
        let mut stream = RangeStream::new(request, CHUNK_BYTES);
        while let Some(chunk) = stream.next(view)? {
            (more, count) = write(chunk)?;
        }
    } else {
        (more, count) = write(view.range(&request)?)?;
    }
    writer.finish(more, count)
}
