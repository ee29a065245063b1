//! Scattered cursors on a file that is much larger than the page cache.

use std::path::Path;

use bolt::{Fill, Options, View};
use bytes::Bytes;
use simenv::{Operation, SimDisk};

const KEYS: u64 = 4000;

/// Most values share a leaf of three pages, and a few need a longer one.
fn value(key: u64) -> Bytes {
    let words = if key.is_multiple_of(97) { 3000 } else { 260 };
    key.to_be_bytes().repeat(words).into()
}

fn database() -> (SimDisk, View) {
    let disk = SimDisk::new();
    disk.put_dir(Path::new("/data"));
    let options = Options { cache_bytes: 1 << 20, ..Options::default() };
    let (mut writer, _) = bolt::open(&disk, Path::new("/data/db"), &options).unwrap();
    writer.create_bucket(b"key").unwrap();
    writer.set_fill(b"key", Fill::SEQUENTIAL);
    for key in 0..KEYS {
        writer.put(b"key", key.to_be_bytes().to_vec().into(), value(key)).unwrap();
    }
    (disk, writer.commit().unwrap())
}

/// Reads keys with one cursor, and then checks their values. Returns the number of file reads.
fn list(disk: &SimDisk, view: &View, keys: impl IntoIterator<Item = u64>) -> u64 {
    let reads_before = disk.counts().of(Operation::Read);
    let mut cursor = view.cursor(b"key").unwrap().scattered();
    let mut values = Vec::new();
    for key in keys {
        let entry = cursor.seek(&key.to_be_bytes()).unwrap().unwrap();
        // A slice of the buffer must survive the following reads too.
        if key.is_multiple_of(3) {
            values.push((key, entry.shared_value()));
        }
        values.push((key, cursor.owned_value().unwrap()));
    }
    for (key, found) in values {
        assert!(found == value(key), "{key}");
    }
    disk.counts().of(Operation::Read) - reads_before
}

#[test]
fn long_list_leaves_most_cached_pages_in_place() {
    let (disk, view) = database();
    let first_reads = list(&disk, &view, 0..200);
    assert_eq!(list(&disk, &view, 0..200), 0, "a cache with room admits every leaf");

    list(&disk, &view, 200..1200);
    let reads = list(&disk, &view, 0..200);
    assert!(reads < first_reads / 2, "{reads} of {first_reads}");
}

#[test]
fn repeated_list_ends_up_in_a_full_cache() {
    let (disk, view) = database();
    list(&disk, &view, 1000..KEYS);
    let reads: Vec<_> = (0..100).map(|_| list(&disk, &view, (0..1000).step_by(30))).collect();
    assert_eq!(reads.last(), Some(&0), "{reads:?}");
}

#[test]
fn leaf_that_is_missed_twice_in_a_row_is_cached() {
    let (disk, view) = database();
    list(&disk, &view, 1000..KEYS);
    list(&disk, &view, [10]);
    list(&disk, &view, [10]);
    assert_eq!(list(&disk, &view, [10]), 0);
}

#[test]
fn file_is_cold_from_the_first_read_that_needs_the_device() {
    let (disk, view) = database();
    list(&disk, &view, 100..KEYS);
    assert!(!view.is_cold());

    disk.evict();
    let mut cursor = view.cursor(b"key").unwrap().scattered().non_blocking();
    assert!(cursor.first().is_err_and(|error| error.would_block()));
    assert!(view.is_cold());

    list(&disk, &view, 0..KEYS);
    assert!(view.is_cold());

    view.image().read(&mut vec![0; view.size_bytes() as usize]).unwrap();
    list(&disk, &view, (0..KEYS).chain(0..KEYS));
    assert!(!view.is_cold());
}

#[test]
fn file_stays_cold_if_its_file_system_hides_cache_misses() {
    let (disk, view) = database();
    disk.hide_cache_misses();
    list(&disk, &view, 0..KEYS);
    assert!(view.is_cold());
}

#[test]
fn only_a_cached_leaf_is_shareable() {
    let (_disk, view) = database();
    let mut cursor = view.cursor(b"key").unwrap().scattered();
    let mut shareable = Vec::new();
    for key in 0..KEYS {
        let value = cursor.seek(&key.to_be_bytes()).unwrap().unwrap().value().as_ptr();
        let leaf = cursor.shareable_leaf();
        assert!(leaf.is_none_or(|leaf| leaf.as_ptr_range().contains(&value)), "{key}");
        shareable.push(leaf.is_some());
    }

    // The first leaves fill the cache, and most others stay in the cursor's buffer.
    let count = shareable.iter().filter(|it| **it).count();
    assert!(shareable[0] && count < shareable.len() / 2, "{count}");
}
