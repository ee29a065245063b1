//! Verification accepts the file that was written, and refuses each change to it.

use backend::Bucket;
use env::RealDisk;
use prost::Message as _;
use proto::mvccpb::KeyValue;
use sha2::{Digest as _, Sha256};
use std::time::Duration;
use types::{RecordKey, Revision};

use crate::database::Database;
use crate::error::Result;
use crate::progress::Progress;
use crate::restore::put;

const PAGE_BYTES: usize = 4096;

type Row = (Vec<u8>, Vec<u8>);

fn record(main: i64, sub: i64, value_bytes: usize) -> Row {
    let value = vec![1; value_bytes].into();
    let kv = KeyValue { key: "key".into(), value, ..KeyValue::default() };
    (RecordKey::revision_bytes(Revision::new(main, sub)).to_vec(), kv.encode_to_vec())
}

/// The pages of a database with these rows in the bucket `key`.
fn database(rows: &[Row]) -> Vec<u8> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("db");
    let (mut writer, _) = bolt::open(&RealDisk, &path, &bolt::Options::default()).unwrap();
    for bucket in [Bucket::Key, Bucket::Meta] {
        writer.create_bucket(bucket.as_bytes()).unwrap();
    }
    for (key, value) in rows {
        put(&mut writer, Bucket::Key, key, value).unwrap();
    }
    let size = writer.commit().unwrap().size_bytes();

    let mut bytes = std::fs::read(path).unwrap();
    bytes.truncate(size as usize);
    bytes
}

/// Returns the last revision of a file that passes.
fn verify(bytes: &[u8]) -> Result<i64> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();

    let database = Database::open(file.path(), Duration::ZERO)?;
    Ok(database.verify(Progress::hidden(), |_, _| {})?.revision)
}

#[test]
fn backup_with_a_changed_byte_or_length_is_refused() {
    // Larger than one read of the digest's check.
    let pages = database(&[record(2, 0, 1), record(3, 0, 300_000)]);
    let backup = [&pages[..], &Sha256::digest(&pages)[..]].concat();
    assert_eq!(verify(&backup).unwrap(), 3);
    assert_eq!(verify(&pages).unwrap(), 3);

    let within_pages = (0..pages.len()).step_by(5 * PAGE_BYTES + 1);
    for offset in within_pages.chain([pages.len() - 1, pages.len() + 1, backup.len() - 1]) {
        let mut changed = backup.clone();
        changed[offset] ^= 1;
        assert!(verify(&changed).is_err(), "changed at {offset}");
        assert!(verify(&backup[..offset]).is_err(), "cut at {offset}");
    }
    assert!(verify(&pages[..pages.len() - PAGE_BYTES]).is_err());
    assert!(verify(&[&backup[..], b"\n"].concat()).is_err());
}

#[test]
fn database_without_a_digest_needs_both_meta_pages() {
    for page in [0, 1] {
        let mut bytes = database(&[record(2, 0, 1)]);
        bytes[page * PAGE_BYTES + 40] ^= 1;
        assert!(verify(&bytes).is_err(), "page {page}");
    }
}

#[test]
fn record_that_a_member_cannot_load_is_refused() {
    let (key, value) = record(2, 0, 1);
    for row in [
        record(-1, 0, 1),
        record(2, -1, 1),
        (b"no revision".to_vec(), value),
        (key, b"\xff\xff".to_vec()),
    ] {
        assert!(verify(&database(std::slice::from_ref(&row))).is_err(), "{row:?}");
    }
}
