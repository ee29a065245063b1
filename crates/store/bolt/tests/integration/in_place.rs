//! Freeing disk space without a copy of the file.

use std::os::unix::fs::MetadataExt;

use bolt::{Checksums, Fill, Options, PageId, View};
use bytes::Bytes;
use env::RealDisk;

const KEYS: u32 = 6000;

fn key(number: u32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn value(number: u32) -> Bytes {
    format!("{number:0300}").into()
}

fn assert_has(view: &View, is_kept: fn(&u32) -> bool) {
    assert_eq!(view.scrub(PageId(0), u64::MAX).unwrap(), None);
    for number in 0..KEYS {
        let found = view.get(b"key", &key(number)).unwrap();
        assert_eq!(found, is_kept(&number).then(|| value(number)));
    }
}

#[test]
fn repacking_and_releasing_free_disk_space_and_change_no_view() {
    let dir = std::env::temp_dir().join(format!("bolt-in-place-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    let path = dir.join("db");
    let options = Options { checksums: Checksums::At(dir.join("sums")), ..Options::default() };
    let on_disk = || std::fs::metadata(&path).unwrap().blocks() * 512;
    let has_holes = !env::os::IS_PORTABLE;
    let is_kept = |number: &u32| !number.is_multiple_of(3);
    let (mut writer, _) = bolt::open(&RealDisk, &path, &options).unwrap();
    writer.create_bucket(b"key").unwrap();
    writer.set_fill(b"key", Fill::SEQUENTIAL);
    (0..KEYS).for_each(|number| writer.put(b"key", key(number), value(number)).unwrap());
    let (full, before) = (writer.commit().unwrap(), on_disk());
    (0..KEYS).step_by(3).for_each(|number| writer.delete(b"key", key(number)).unwrap());
    writer.commit().unwrap();
    for step in (0..KEYS).filter(is_kept).collect::<Vec<_>>().chunks(700) {
        step.iter().for_each(|number| writer.put(b"key", key(*number), value(*number)).unwrap());
        writer.repack_edited(b"key").unwrap();
        writer.commit().unwrap();
    }
    if has_holes {
        writer.release_free_pages().unwrap();
    }
    assert_has(&full, |_| true);
    drop(full);
    assert_eq!(writer.release_free_pages().is_ok(), has_holes);
    assert_eq!(on_disk() < before / 4 * 3, has_holes, "{} of {before}", on_disk());
    drop(writer);

    let (mut writer, view) = bolt::open(&RealDisk, &path, &options).unwrap();
    writer.find_free_pages().unwrap();
    assert_has(&view, is_kept);
    assert!(bolt::check(&view).unwrap().is_empty());
    std::fs::remove_dir_all(&dir).unwrap();
}
