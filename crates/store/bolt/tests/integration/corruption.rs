//! Corrupt files: for any bytes, every call returns data or an error, without a panic or hang.

use std::path::Path;

use bolt::{Error, Options, View, Writer};
use bytes::Bytes;
use env::{Rng, SeededRng};
use simenv::SimDisk;

use crate::support::{fill, read_all, scale, scan_all};

const PATH: &str = "/db";
const PAGE: usize = 1024;

fn options() -> Options {
    Options { page_size: PAGE, cache_bytes: 300_000, ..Options::default() }
}

/// A file with three levels, overflow pages, inline buckets and free pages.
fn valid_file() -> Vec<u8> {
    let disk = SimDisk::new();
    disk.set_len_max(1 << 30);
    let (mut writer, _) = bolt::open(&disk, Path::new(PATH), &options()).unwrap();
    let mut rng = SeededRng::new(5);
    for name in [&b"inline"[..], b"key", b"none"] {
        writer.create_bucket(name).unwrap();
    }
    writer.put(b"inline", Bytes::from("a"), Bytes::from("b")).unwrap();
    for round in 0..4 {
        for number in 0..900 {
            let key = Bytes::from(format!("{number:020}"));
            match number % 4 == round {
                true => writer.delete(b"key", key).unwrap(),
                false => {
                    let len = if number % 100 == 7 { 3000 } else { 40 };
                    writer.put(b"key", key, fill(&mut rng, len)).unwrap();
                }
            }
        }
        writer.commit().unwrap();
    }
    let len = writer.view().size_bytes() as usize;
    drop(writer);
    let mut content = disk.content(Path::new(PATH)).unwrap();
    content.truncate(len);
    content
}

/// Whether an error reports corruption.
fn is_corruption(error: &Error) -> bool {
    matches!(error, Error::Corrupted { .. })
}

fn ok_or_corrupt<T>(result: bolt::Result<T>) -> Option<T> {
    match result {
        Ok(value) => Some(value),
        Err(error) => {
            assert!(is_corruption(&error), "{error}");
            None
        }
    }
}

fn backward(view: &View) -> bolt::Result<usize> {
    let mut rows = 0;
    for name in view.bucket_names() {
        let mut cursor = view.cursor(name)?;
        let mut more = cursor.last()?.is_some();
        while more {
            rows += 1;
            more = cursor.prev()?.is_some();
        }
    }
    Ok(rows)
}

fn write_more(writer: &mut Writer) -> bolt::Result<()> {
    for number in (0..1000).step_by(37) {
        let key = Bytes::from(format!("{number:020}"));
        writer.create_bucket(b"key")?;
        match number % 2 {
            0 => writer.put(b"key", key, Bytes::from(vec![1; 100]))?,
            _ => writer.delete(b"key", key)?,
        }
    }
    writer.commit()?;
    for number in 0..900 {
        writer.delete(b"key", Bytes::from(format!("{number:020}")))?;
    }
    writer.commit()?;
    writer.delete_bucket(b"key")?;
    writer.commit()?;
    Ok(())
}

/// Runs every operation; returns whether any of them detected the corruption.
fn use_all(content: Vec<u8>) -> bool {
    let size = content.len();
    let disk = SimDisk::new();
    disk.set_len_max(8 << 20);
    disk.put_file(Path::new(PATH), &content);
    let opened = bolt::open(&disk, Path::new(PATH), &options());
    let Some((mut writer, view)) = ok_or_corrupt(opened) else { return true };
    let problems = bolt::check(&view).unwrap();
    let scan = |name: &bytes::Bytes| view.scan(name, |_, _| Ok::<_, bolt::Error>(()));
    let footprints: bolt::Result<Vec<_>> = view.bucket_names().map(scan).collect();
    if let Some(footprints) = ok_or_corrupt(footprints) {
        let after_scan = bolt::check_after_scan(&view, &footprints).unwrap();
        assert_eq!(after_scan.is_empty(), problems.is_empty(), "{problems:?}");
    }
    let read = ok_or_corrupt(read_all(&view));
    let scanned = ok_or_corrupt(scan_all(&view));
    if let (Some(read), Some(scanned)) = (&read, &scanned) {
        assert_eq!(read, scanned);
        assert_eq!(ok_or_corrupt(backward(&view)), Some(read.values().map(|r| r.len()).sum()));
    }
    for number in (0..1000).step_by(53) {
        ok_or_corrupt(view.get(b"key", format!("{number:020}").as_bytes()));
    }
    let mut image = view.image();
    let mut copy = vec![0; size + PAGE];
    let mut at = 0;
    while let Ok(count @ 1..) = image.read(&mut copy[at..]) {
        at += count;
    }
    let copy_path = Path::new("/copy");
    let compacted = bolt::compact_to(&view, &disk, copy_path, &options());
    if let Some((_, copy)) = ok_or_corrupt(compacted) {
        assert_eq!(Some(read_all(&copy).unwrap()), scanned);
    }
    let found = ok_or_corrupt(writer.find_free_pages()).is_none();
    let written = ok_or_corrupt(write_more(&mut writer)).is_none();
    found || written || !problems.is_empty() || read.is_none()
}

#[test]
fn flipped_bytes_never_panic() {
    let valid = valid_file();
    assert!(!use_all(valid.clone()));
    let pages = (valid.len() / PAGE) as u64;
    let mut detected = 0;
    let rounds = 200 * scale();
    let started = harness::thread_cpu_time();
    for seed in 0..rounds {
        let mut rng = SeededRng::new(seed);
        let mut content = valid.clone();
        for _ in 0..=rng.below(4) {
            let page = rng.below(pages) as usize * PAGE;
            // Corruption matters most in the headers and elements.
            let bound = if rng.below(4) == 0 { PAGE } else { 80 };
            let at = page + rng.below(bound as u64) as usize;
            content[at] = match rng.below(3) {
                0 => content[at] ^ (1 << rng.below(8)),
                1 => rng.below(4) as u8,
                _ => rng.next_u64() as u8,
            };
        }
        println!("seed {seed}");
        detected += u64::from(use_all(content));
    }
    assert!(detected > rounds / 4, "{detected} of {rounds}");
    let used = harness::thread_cpu_time() - started;
    assert!(used.as_secs() < 60 * scale(), "corruption caused a reader to loop");
}

#[test]
fn misdirected_pages_never_panic() {
    let valid = valid_file();
    let pages = (valid.len() / PAGE) as u64;
    for seed in 0..100 * scale() {
        let mut rng = SeededRng::new(seed);
        let mut content = valid.clone();
        for _ in 0..=rng.below(3) {
            let from = rng.below(pages) as usize * PAGE;
            let to = (2 + rng.below(pages - 2)) as usize;
            match rng.below(3) {
                0 => content[to * PAGE..(to + 1) * PAGE].fill(0),
                kind => {
                    content.copy_within(from..from + PAGE, to * PAGE);
                    if kind == 1 {
                        content[to * PAGE..to * PAGE + 8].copy_from_slice(&to.to_le_bytes());
                    }
                }
            }
        }
        println!("seed {seed}");
        use_all(content);
    }
}

/// Points children of branches at other pages: cycles, pages with two parents.
#[test]
fn corrupt_child_pointers_never_cause_an_infinite_loop() {
    let valid = valid_file();
    let pages = (valid.len() / PAGE) as u64;
    let branches: Vec<usize> = (2..pages as usize)
        .filter(|page| valid[page * PAGE + 8..page * PAGE + 10] == [1, 0])
        .collect();
    assert!(branches.len() > 3);
    for seed in 0..150 * scale() {
        let mut rng = SeededRng::new(seed);
        let mut content = valid.clone();
        for _ in 0..=rng.below(3) {
            let branch = branches[rng.below(branches.len() as u64) as usize];
            let count = u64::from(content[branch * PAGE + 10]);
            let child = branch * PAGE + 16 + 16 * rng.below(count) as usize + 8;
            let target = match rng.below(2) {
                0 => branches[rng.below(branches.len() as u64) as usize] as u64,
                _ => rng.below(pages),
            };
            content[child..child + 8].copy_from_slice(&target.to_le_bytes());
        }
        println!("seed {seed}");
        use_all(content);
    }
}

#[test]
fn branch_that_is_its_own_child_is_an_error() {
    let valid = valid_file();
    let mut detected = 0;
    for page in 2..valid.len() / PAGE {
        if valid[page * PAGE + 8] != 1 {
            continue;
        }
        // Make the branch its own only child, so that its keys are in range at every level.
        let mut content = valid.clone();
        content[page * PAGE + 10..page * PAGE + 12].copy_from_slice(&1u16.to_le_bytes());
        let child = page * PAGE + 24;
        content[child..child + 8].copy_from_slice(&(page as u64).to_le_bytes());
        detected += usize::from(use_all(content));
    }
    assert!(detected > 3);
}

/// A page with too low an element count, or too short a last value, hides stored data: a branch
/// that loses its last child loses all of the newest rows.
#[test]
fn wrong_element_count_or_length_is_detected() {
    let valid = valid_file();
    let (mut counts, mut lengths) = (0, 0);
    for page in 2..valid.len() / PAGE {
        let at = page * PAGE;
        let count = u16::from_le_bytes([valid[at + 10], valid[at + 11]]);
        let mut content = valid.clone();
        // Corrupt the page ID to find out whether the page is in use.
        content[at] ^= 1;
        if count < 2 || !use_all(content) {
            continue;
        }
        let mut content = valid.clone();
        content[at + 10..at + 12].copy_from_slice(&(count - 1).to_le_bytes());
        assert!(use_all(content), "page {page} with one element less");
        counts += 1;
        if valid[at + 8] == 2 {
            let mut content = valid.clone();
            // The length of the first value.
            content[at + 28] ^= 1;
            assert!(use_all(content), "page {page} with another length");
            lengths += 1;
        }
    }
    assert!(counts > 20 && lengths > 20 && counts > lengths, "{counts} counts, {lengths} lengths");
}

#[test]
fn every_truncation_is_detected() {
    let valid = valid_file();
    for len in (0..valid.len()).step_by(509) {
        let mut content = valid.clone();
        content.truncate(len);
        let disk = SimDisk::new();
        disk.set_len_max(8 << 20);
        disk.put_file(Path::new(PATH), &content);
        let opened = bolt::open(&disk, Path::new(PATH), &options());
        match opened {
            Ok((_, view)) => assert!(len == 0 && view.bucket_names().next().is_none(), "{len}"),
            Err(error) => assert!(is_corruption(&error), "{len}: {error}"),
        }
    }
}

#[test]
fn corruption_error_names_the_file_and_offset() {
    let mut content = valid_file();
    for page in content.chunks_mut(PAGE).skip(4) {
        if page[8] == 2 && page[10] > 3 {
            page[16] = 9;
        }
    }
    let disk = SimDisk::new();
    disk.put_file(Path::new(PATH), &content);
    let named = Options { reported_path: Some("/data/member/snap/db".into()), ..options() };
    let view = bolt::open_read_only(&disk, Path::new(PATH), &named).unwrap();
    let problems = bolt::check(&view).unwrap();
    assert!(problems.len() > 10);
    for problem in problems {
        let offset = problem.page.0 * PAGE as u64 + 16;
        let place = format!("/data/member/snap/db is corrupted at offset {offset}: expected ");
        assert!(problem.text.starts_with(&place), "{problem}");
    }
}

#[test]
fn corrupt_meta_page_falls_back_to_the_other() {
    let valid = valid_file();
    let newest = (0..2).max_by_key(|page| valid[page * PAGE + 64]).unwrap();
    for (page, txid) in [(newest, 4), (1 - newest, 5)] {
        let mut content = valid.clone();
        content[page * PAGE + 40] ^= 1;
        let disk = SimDisk::new();
        disk.put_file(Path::new(PATH), &content);
        let view = bolt::open_read_only(&disk, Path::new(PATH), &options()).unwrap();
        assert_eq!(view.txid().0, txid);
    }
    let mut content = valid;
    content[40] ^= 1;
    content[PAGE + 40] ^= 1;
    let disk = SimDisk::new();
    disk.put_file(Path::new(PATH), &content);
    let opened = bolt::open_read_only(&disk, Path::new(PATH), &options());
    assert!(opened.is_err_and(|error| is_corruption(&error)));
}
