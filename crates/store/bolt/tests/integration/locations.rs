//! Values that are read at their locations, through commits and in old views.

use std::collections::BTreeMap;
use std::path::Path;

use bolt::{Checksums, Fill, Locating, LocationLimits, Options, View, Writer};
use bytes::Bytes;
use env::{Rng, SeededRng};
use simenv::{Operation, SimDisk};

use crate::support::fill;

const PATH: &str = "/data/db";
const BUCKET: &[u8] = b"key";

fn options(memory_bytes: usize) -> Options {
    let limits = LocationLimits { memory_bytes, file_bytes_min: 0, ..LocationLimits::default() };
    let name = |key: &[u8]| Some(u64::from_be_bytes(key.try_into().ok()?));
    Options {
        cache_bytes: 0,
        locating: Some(Locating { bucket: BUCKET, name, limits }),
        checksums: Checksums::At("/data/db.sums".into()),
        ..Options::default()
    }
}

fn open(disk: &SimDisk, options: &Options) -> Writer {
    disk.put_dir(Path::new("/data"));
    let (mut writer, _) = bolt::open(disk, Path::new(PATH), options).unwrap();
    writer.create_bucket(BUCKET).unwrap();
    writer.set_fill(BUCKET, Fill::SEQUENTIAL);
    writer
}

fn key(name: u64) -> Bytes {
    name.to_be_bytes().to_vec().into()
}

fn value(name: u64) -> Bytes {
    key(name).repeat(256).into()
}

fn put_all(writer: &mut Writer, names: impl IntoIterator<Item = u64>) -> View {
    names.into_iter().for_each(|name| writer.put(BUCKET, key(name), value(name)).unwrap());
    writer.commit().unwrap()
}

/// A file with the values from 0 to `count`, and its writer after a restart.
fn restarted(count: u64) -> (SimDisk, Writer) {
    let disk = SimDisk::new();
    put_all(&mut open(&disk, &options(1 << 20)), 0..count);
    let writer = open(&disk, &options(1 << 20));
    (disk, writer)
}

/// Reads those of `names` that have locations, with one call.
fn read(view: &View, names: impl IntoIterator<Item = u64>) -> bolt::Result<BTreeMap<u64, Bytes>> {
    let mut reads = Vec::new();
    let mut ranges = Vec::new();
    let mut len = 0;
    for (name, location) in names.into_iter().filter_map(|name| Some((name, view.locate(name)?))) {
        reads.push((location, len));
        ranges.push((name, len..len + location.value_len()));
        len += location.value_len();
    }

    let mut out = vec![0; len];
    view.read_located(&mut reads, &mut out, true)?;
    let out = Bytes::from(out);
    Ok(ranges.into_iter().map(|(name, range)| (name, out.slice(range))).collect())
}

/// Reads a value through its leaf, as a list does that finds no location.
fn read_leaf(view: &View, bucket: &[u8], name: u64) {
    view.cursor(bucket).unwrap().scattered().adding_locations().seek(&key(name)).unwrap();
}

#[test]
fn every_view_reads_its_own_values_through_random_commits() {
    for seed in 0..20 {
        let rng = &mut SeededRng::new(seed);
        let disk = SimDisk::new();
        let mut writer = open(&disk, &options(1 << 20));
        let mut model = BTreeMap::new();
        let mut views = Vec::new();
        let mut located = 0;

        for round in 0..40 {
            if round == 20 {
                views.clear();
                drop(writer);
                writer = open(&disk, &options(1 << 20));
            }
            for name in (0..rng.below(20)).map(|_| rng.below(100)).collect::<Vec<_>>() {
                if rng.below(3) == 0 {
                    writer.delete(BUCKET, key(name)).unwrap();
                    model.remove(&name);
                } else {
                    let len = [10, 1024, 2000, 2000, 20_000, 70_000][rng.below(6) as usize];
                    model.insert(name, fill(rng, len));
                    writer.put(BUCKET, key(name), model[&name].clone()).unwrap();
                }
            }
            views.retain(|_| rng.below(4) > 0);
            views.push((writer.commit().unwrap(), model.clone()));

            for (view, model) in &views {
                read_leaf(view, BUCKET, rng.below(100));
                for (name, value) in read(view, 0..100).unwrap() {
                    assert!(model.get(&name) == Some(&value), "seed {seed}, round {round}: {name}");
                    located += 1;
                }
            }
        }
        assert!(located > 500, "seed {seed}: {located}");
    }
}

#[test]
fn view_ignores_the_locations_of_later_commits() {
    let mut writer = open(&SimDisk::new(), &options(1 << 20));
    let earlier = put_all(&mut writer, 0..100);
    let later = put_all(&mut writer, [100]);

    // The commit has rewritten the last leaf.
    assert!(earlier.locate(0).is_some() && earlier.locate(99).is_none());
    assert_eq!(read(&later, 0..=100).unwrap().len(), 101);
}

#[test]
fn outdated_view_adds_no_location() {
    let (_disk, mut writer) = restarted(100);
    let outdated = writer.view().clone();
    writer.delete(BUCKET, key(50)).unwrap();
    let newest = writer.commit().unwrap();

    read_leaf(&outdated, BUCKET, 50);
    assert!(newest.locate(50).is_none());

    assert!(newest.locate(10).is_none());
    read_leaf(&newest, BUCKET, 10);
    assert_eq!(read(&newest, [10]).unwrap()[&10], value(10));
}

#[test]
fn reader_locates_the_rest_of_a_leaf_only_while_the_file_is_warm() {
    let (disk, writer) = restarted(5000);
    let view = writer.view();
    let located = |names| read(view, names).unwrap().len();
    (0..1000).for_each(|name| read_leaf(view, BUCKET, name));

    read_leaf(view, BUCKET, 2000);
    assert!(located(1990..2010) > 1);

    disk.evict();
    read_leaf(view, BUCKET, 3000);
    assert_eq!(located(2990..3010), 1);
}

#[test]
fn other_bucket_gets_no_locations() {
    let mut writer = open(&SimDisk::new(), &options(1 << 20));
    put_all(&mut writer, 100..200);
    writer.create_bucket(b"other").unwrap();
    (0..100).for_each(|name| writer.put(b"other", key(name), value(name)).unwrap());
    let view = writer.commit().unwrap();

    read_leaf(&view, b"other", 50);
    assert_eq!(read(&view, 0..200).unwrap().len(), 100);
}

#[test]
fn copy_starts_without_locations_and_a_replaced_file_frees_its_table() {
    let disk = SimDisk::new();
    let old = put_all(&mut open(&disk, &options(1 << 20)), 0..100);
    let copy = bolt::compact_to(&old, &disk, Path::new("/data/copy"), &options(1 << 20));
    let (mut writer, copy) = copy.unwrap();
    assert!(copy.location_bytes() == 0 && old.location_bytes() > 0);

    old.retire_file();
    read_leaf(&old, BUCKET, 50);
    assert_eq!(old.location_bytes(), 0);
    assert!(put_all(&mut writer, [100]).locate(100).is_some());
}

#[test]
fn table_stays_within_its_memory_while_values_come_and_go() {
    const MEMORY_BYTES: usize = 140_000;
    let mut writer = open(&SimDisk::new(), &options(MEMORY_BYTES));
    let full = put_all(&mut writer, 0..3500);
    assert!((3000..3500).contains(&read(&full, 0..3500).unwrap().len()));
    drop(full);

    for start in (0..8000).step_by(500) {
        (start..start + 500).for_each(|name| writer.delete(BUCKET, key(name)).unwrap());
        let view = put_all(&mut writer, start + 3500..start + 4000);
        assert!((MEMORY_BYTES / 2..=MEMORY_BYTES).contains(&view.location_bytes()));
        let located = read(&view, start..start + 4000).unwrap().len();
        assert!(located >= 3000, "{located}");
    }
}

#[test]
fn neighbors_share_a_read_and_cold_values_are_read_ahead() {
    let disk = SimDisk::new();
    let view = put_all(&mut open(&disk, &options(1 << 20)), 0..1000);
    let reads = || disk.counts().of(Operation::Read);
    let before = reads();
    assert_eq!(read(&view, 0..100).unwrap().len(), 100);
    assert!(reads() - before <= 5, "{}", reads() - before);

    disk.evict();
    let location = view.locate(7).unwrap();
    assert!(!view.is_in_os_cache(location));
    let refused = view.read_located(&mut [(location, 0)], &mut [0; 2048], false);
    assert!(refused.unwrap_err().would_block());
    assert_eq!(read(&view, (7..1000).step_by(20)).unwrap().len(), 50);
    assert!(disk.waits() == 0 && view.is_in_os_cache(location));
}

#[test]
fn flipped_bit_fails_the_read_with_and_without_page_checksums() {
    for has_checksums in [true, false] {
        let mut options = options(1 << 20);
        if !has_checksums {
            options.checksums = Checksums::Off;
        }
        let disk = SimDisk::new();
        let view = put_all(&mut open(&disk, &options), 0..100);
        let file = disk.content(Path::new(PATH)).unwrap();
        let start = file.windows(2048).position(|bytes| bytes == value(50)).unwrap();
        disk.damage(Path::new(PATH), start as u64 + 1000, &[file[start + 1000] ^ 1]);

        for names in [50..51, 45..55] {
            let error = read(&view, names).unwrap_err().to_string();
            assert!(error.contains("checksum"), "{error}");
        }
        // A member repairs a file that is marked so, and serves nothing more from it.
        assert_eq!(view.is_damaged(), has_checksums);
        assert_eq!(read(&view, [0]).is_err(), has_checksums);
    }
}
