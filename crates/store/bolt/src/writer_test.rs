//! Writer behaviour that is visible only in the structure of the file.

use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use env::{Disk, RealDisk};

use super::*;
use crate::bucket::Root;
use crate::options::{Checksums, Options};
use crate::page::PageId;

/// A temporary directory, removed on drop.
struct Folder(PathBuf);

impl Folder {
    fn new(name: &str) -> Self {
        let folder = std::env::temp_dir().join(format!("bolt-{name}-{}", std::process::id()));
        RealDisk.create_dir_all(&folder).unwrap();
        Self(folder)
    }

    fn open(&self) -> (Writer, View) {
        crate::open(&RealDisk, &self.0.join("db"), &Options::default()).unwrap()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = RealDisk.remove_dir_all(&self.0);
    }
}

fn is_inline(view: &View) -> bool {
    matches!(view.buckets()[&b"key"[..]].root, Root::Inline(_))
}

fn key(number: u32) -> Bytes {
    Bytes::from(format!("{number:04}"))
}

#[test]
fn bucket_switches_between_inline_and_paged_storage() {
    let folder = Folder::new("inline");
    let (mut writer, _) = folder.open();
    writer.create_bucket_at(b"key", 77).unwrap();
    // 16 + n * (16 + 4 + 30) bytes: twenty rows fit a quarter of a page, twenty-one do not.
    for number in 0..20 {
        writer.put(b"key", key(number), Bytes::from(vec![1; 30])).unwrap();
    }
    assert!(is_inline(&writer.commit().unwrap()));
    writer.put(b"key", key(20), Bytes::from(vec![1; 30])).unwrap();
    let view = writer.commit().unwrap();
    assert!(!is_inline(&view));
    let known = view.scan(b"key", |_, _| Ok::<(), Error>(())).unwrap();
    drop((writer, view));

    let (mut writer, view) = folder.open();
    assert_eq!(view.buckets()[&b"key"[..]].sequence, 77);
    writer.learn(known);
    writer.delete(b"key", key(7)).unwrap();
    let view = writer.commit().unwrap();
    assert!(is_inline(&view));
    assert_eq!(view.buckets()[&b"key"[..]].sequence, 77);
    assert_eq!(view.get(b"key", &key(7)).unwrap(), None);
    assert_eq!(view.get(b"key", &key(8)).unwrap().unwrap(), vec![1; 30]);
    assert_eq!(writer.check_invariants().unwrap(), []);
}

#[test]
fn dropping_the_last_clone_unregisters_a_view() {
    let folder = Folder::new("live");
    let (mut writer, first) = folder.open();
    writer.create_bucket(b"key").unwrap();
    let second = writer.commit().unwrap();
    let again = first.clone();
    assert_eq!(writer.file.live().len(), 2);
    drop(first);
    assert_eq!(writer.file.live().len(), 2);
    drop(again);
    assert_eq!(writer.file.live().iter().copied().collect::<Vec<_>>(), [second.txid()]);
}

#[test]
fn corruption_of_free_pages_is_ignored() {
    let folder = Folder::new("unreached");
    let path = folder.0.join("db");
    let checksums = Checksums::InMemory;
    let options = Options { checksums, ..Options::default() };
    let (mut writer, _) = crate::open(&RealDisk, &path, &options).unwrap();
    writer.create_bucket(b"key").unwrap();
    for round in 0..4 {
        for number in 0..100 {
            writer.put(b"key", key(number), Bytes::from(vec![round; 300])).unwrap();
        }
        writer.commit().unwrap();
    }
    // This commit reuses only a few of the pages that the previous one freed.
    writer.put(b"key", key(0), Bytes::new()).unwrap();
    writer.commit().unwrap();
    let freelist = writer.freelist.as_ref().unwrap();
    // Free pages are listed before those held for a view.
    let free = freelist.unreachable().into_iter().flatten().take(freelist.free_pages() as usize);
    let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
    let corrupted =
        free.map(|page| file.write_all_at(b"damage", page * 4096 + 100).unwrap()).count();
    assert!(corrupted > 5, "{corrupted} pages are free");
    let view = writer.view();
    assert_eq!(view.scrub(PageId(0), u64::from(u32::MAX)).unwrap(), None);
    let mut image = view.image();
    let mut piece = vec![0; 1 << 20];
    while image.read(&mut piece).unwrap() > 0 {}
}

#[test]
fn a_footprint_of_another_state_is_not_used() {
    let folder = Folder::new("footprint");
    let (mut writer, _) = folder.open();
    writer.create_bucket(b"key").unwrap();
    for number in 0..100 {
        writer.put(b"key", key(number), Bytes::from(vec![1; 300])).unwrap();
    }
    let view = writer.commit().unwrap();
    let stale = view.scan(b"key", |_, _| Ok::<(), Error>(())).unwrap();
    drop(view);
    writer.put(b"key", key(500), Bytes::from(vec![1; 300])).unwrap();
    writer.commit().unwrap();
    drop(writer);
    let (mut writer, _) = folder.open();
    writer.learn(stale);
    assert!(writer.footprints.is_empty());
    writer.find_free_pages().unwrap();
    assert_eq!(writer.check_invariants().unwrap(), []);
}

#[test]
fn put_all_keeps_the_last_value_of_each_key_or_refuses_all_rows() {
    let folder = Folder::new("put-all");
    let (mut writer, _) = folder.open();
    writer.create_bucket(b"key").unwrap();
    writer.put(b"key", key(1), "kept".into()).unwrap();
    writer.put(b"key", key(2), "replaced".into()).unwrap();

    let rows = vec![(key(3), "first".into()), (key(2), "new".into()), (key(3), "last".into())];
    writer.put_all(b"key", rows).unwrap();
    let refused = vec![(key(4), "valid".into()), (Bytes::new(), "no key".into())];
    assert!(matches!(writer.put_all(b"key", refused), Err(Error::KeySize(0))));

    let view = writer.commit().unwrap();
    let values = [1, 2, 3, 4].map(|number| view.get(b"key", &key(number)).unwrap());
    assert_eq!(values, [Some("kept".into()), Some("new".into()), Some("last".into()), None]);
}
