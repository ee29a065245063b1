//! `snapshot create`: builds a snapshot from an export, with its revisions, versions and leases
//! (`docs/dev/formats/keys.md`). The file gets its name only when it is complete and durable.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use backend::schema::{compact_revision, lease};
use backend::{BATCH_BYTES, BATCH_OPERATIONS, Bucket};
use bolt::{Fill, Writer};
use cli::failure::{Failure, INVALID_INPUT};
use cli::{Arguments, Spec, write_out};
use env::{Disk as _, RealDisk};
use kv_cli::key_file::{Header, Input, Keys, Order};
use offline::error::{IoContext as _, Result, failure};
use offline::progress::{catch_interrupts, check_interrupt};
use prost::Message as _;
use proto::leasepb::Lease;
use proto::mvccpb::KeyValue;
use sha2::{Digest as _, Sha256};
use types::{LeaseId, RecordKey, Revision};

use crate::flags::path_of;

/// Rows are appended, so few pages are read again.
const CACHE_BYTES: usize = 1 << 20;
const HASH_BUFFER_BYTES: usize = 256 << 10;
/// Leaves room for 2^62 further writes.
const REVISION_MAX: i64 = 1 << 62;

const NEEDS_EXPORT: &str = "a snapshot needs the output of `etcdctl export` without --values-only; \
                            use `etcdctl import` for other files";

/// Declares the command.
pub fn spec() -> Spec {
    Spec {
        name: "create",
        arguments: "<export> <filename>",
        summary: "Makes a snapshot of exported keys",
        details: "\
Makes a snapshot from the output of `etcdctl export`, or from standard input for -. The keys keep
their revisions, versions and leases. The snapshot has no history, users or roles.",
        examples: &["etcdutl snapshot create keys.jsonl out.db"],
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    let [export, out] = &arguments.positional[..] else {
        return Err(Failure::arguments("snapshot create needs an export and a file to create"));
    };
    let out = path_of(out);
    refuse_existing(&out)?;

    let input = Input::open(export, &|header, kv| check(header, kv))?;
    let header = input.header.as_ref().filter(|it| (1..=REVISION_MAX).contains(&it.revision));
    let header = header.ok_or_else(|| Failure::new(INVALID_INPUT, NEEDS_EXPORT))?;
    let keys = input.keys(Order::Revision, "Wrote")?;

    catch_interrupts()?;
    let absolute = std::path::absolute(&out).context("resolve", &out)?;
    let parent = absolute.parent().unwrap_or(&absolute);
    let staging = tempfile::TempDir::with_prefix_in("etcdutl-create-", parent);
    let staging = staging.context("create", &out)?;
    let staged = staging.path().join("db");
    let size = write_database(&staged, header, keys)?;
    append_digest(&staged, size).context("write", &staged)?;

    check_interrupt()?;
    // The file may have appeared since the first check, and the rename would replace it.
    refuse_existing(&out)?;
    fs::rename(&staged, &out).context("rename to", &out)?;
    RealDisk.sync_dir_if_permitted(parent).context("sync", parent)?;

    let [keys, leases] = [input.count, header.leases.len() as u64].map(display::count);
    let out = out.display();
    let revision = header.revision;
    let created = format!("Created {out} at revision {revision} (keys: {keys}, leases: {leases}).");
    write_out(format!("{created}\n").as_bytes())
}

fn refuse_existing(path: &Path) -> Result<()> {
    match fs::symlink_metadata(path) {
        Ok(_) => Err(failure(format!("{} exists", path.display()))),
        Err(_) => Ok(()),
    }
}

/// Refuses a key that the exported store cannot have had.
fn check(header: Option<&Header>, kv: &KeyValue) -> Result<(), String> {
    let Some(Header { prefix, revision, leases }) = header.filter(|_| kv.mod_revision > 0) else {
        return Err(format!("has no exported revision: {NEEDS_EXPORT}"));
    };
    if !kv.key.starts_with(prefix) {
        Err(format!("is outside the export's prefix \"{}\"", display::name(prefix)))
    } else if ![1, kv.create_revision, kv.mod_revision, *revision].is_sorted() {
        Err(format!("needs 1 <= create_revision <= mod_revision <= {revision}"))
    } else if !(1..=REVISION_MAX).contains(&kv.version) {
        Err(format!("needs a version from 1 to {REVISION_MAX}"))
    } else if kv.lease != 0 && leases.binary_search_by_key(&kv.lease, |lease| lease.0).is_err() {
        Err("has a lease that the first line does not list".into())
    } else {
        Ok(())
    }
}

/// Returns the size of the database.
fn write_database(path: &Path, header: &Header, mut keys: Keys) -> Result<u64> {
    let mut rows = Rows::create(path)?;
    let mut last = Revision::new(0, 0);
    while let Some(kv) = keys.pop()? {
        let sub = if kv.mod_revision == last.main { last.sub + 1 } else { 0 };
        last = Revision::new(kv.mod_revision, sub);
        rows.put(Bucket::Key, &RecordKey::revision_bytes(last), &kv.encode_to_vec())?;
    }

    // `snapshot status` and Go's `--bump-revision` take the revision from the last record.
    if last.main < header.revision {
        rows.put(Bucket::Key, &RecordKey::revision_bytes(Revision::new(header.revision, 0)), b"")?;
    }
    for key in [compact_revision::SCHEDULED, compact_revision::FINISHED] {
        rows.put(Bucket::Meta, key, &compact_revision::encode(header.revision))?;
    }

    for &(id, ttl) in &header.leases {
        // A server raises the TTL 0 to its minimum. Without the row, the keys would never expire.
        let row = lease::encode(&Lease { id, ttl, remaining_ttl: 0 });
        rows.put(Bucket::Lease, &lease::key(LeaseId(id)), &row)?;
    }
    Ok(rows.writer.commit()?.size_bytes())
}

/// Writes a new database in transactions of bounded size, without syncing it.
struct Rows {
    writer: Writer,
    pending_rows: usize,
    pending_bytes: usize,
}

impl Rows {
    fn create(path: &Path) -> Result<Self> {
        let sync = bolt::Sync::Off;
        let cache_bytes = CACHE_BYTES;
        let options = bolt::Options { sync, cache_bytes, ..bolt::Options::default() };
        let (mut writer, _) = bolt::open(&RealDisk, path, &options)?;
        Bucket::ALL.iter().try_for_each(|bucket| writer.create_bucket(bucket.as_bytes()))?;
        writer.set_fill(Bucket::Key.as_bytes(), Fill::SEQUENTIAL);
        Ok(Self { writer, pending_rows: 0, pending_bytes: 0 })
    }

    fn put(&mut self, bucket: Bucket, key: &[u8], value: &[u8]) -> Result<()> {
        offline::restore::put(&mut self.writer, bucket, key, value)?;
        self.pending_rows += 1;
        self.pending_bytes += value.len();
        if self.pending_rows >= BATCH_OPERATIONS || self.pending_bytes >= BATCH_BYTES {
            check_interrupt()?;
            self.writer.commit()?;
            self.pending_rows = 0;
            self.pending_bytes = 0;
        }
        Ok(())
    }
}

/// Cuts the file to the database's `size`, appends its SHA-256, and syncs it.
fn append_digest(path: &Path, size: u64) -> io::Result<()> {
    let mut file = File::options().read(true).write(true).open(path)?;
    file.set_len(size)?;
    let mut hasher = Sha256::new();
    let mut buffer = vec![0; HASH_BUFFER_BYTES];
    while let len @ 1.. = file.read(&mut buffer)? {
        hasher.update(&buffer[..len]);
    }
    file.write_all(&hasher.finalize())?;
    file.sync_all()
}
