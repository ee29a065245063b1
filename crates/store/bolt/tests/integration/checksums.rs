//! Page checksums detect corruption of well-formed pages, and give no false alarm after a power
//! loss or writes by another program.

use std::path::{Path, PathBuf};

use bolt::{Checksums, Error, Options, View, Writer};
use bytes::Bytes;
use env::{Rng, SeededRng};
use simenv::SimDisk;

use crate::support::{self, fill, read_all, scale, scan_all};

const PATH: &str = "/snap/db";
const SUMS: &str = "/db.sums";
const PAGE: u64 = 1024;

fn options(checksums: Checksums) -> Options {
    Options { page_size: PAGE as usize, cache_bytes: 100_000, checksums, ..Options::default() }
}

fn open(disk: &SimDisk) -> bolt::Result<Writer> {
    let options = options(Checksums::At(PathBuf::from(SUMS)));
    bolt::open(disk, Path::new(PATH), &options).map(|(writer, _)| writer)
}

fn new_disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.put_dir(Path::new("/snap"));
    disk.set_len_max(8 << 20);
    disk
}

fn change(writer: &mut Writer, rng: &mut SeededRng) -> View {
    writer.create_bucket(b"key").unwrap();
    for _ in 0..30 {
        let key = Bytes::from(format!("{:03}", rng.below(300)));
        let len = if rng.below(20) == 0 { 3000 } else { 50 };
        match rng.below(3) {
            0 => writer.delete(b"key", key).unwrap(),
            _ => writer.put(b"key", key, fill(rng, len)).unwrap(),
        }
    }
    writer.commit().unwrap()
}

/// A disk with a file of several commits, and the file's contents.
fn filled(seed: u64) -> (SimDisk, support::Model) {
    let (disk, mut rng) = (new_disk(), SeededRng::new(seed));
    let mut writer = open(&disk).unwrap();
    let views: Vec<View> = (0..12).map(|_| change(&mut writer, &mut rng)).collect();
    let model = read_all(views.last().unwrap()).unwrap();
    (disk, model)
}

fn read_image(view: &View) -> bolt::Result<Vec<u8>> {
    let (mut image, mut bytes) = (view.image(), Vec::new());
    let mut piece = [0; 777];
    loop {
        match image.read(&mut piece)? {
            0 => return Ok(bytes),
            count => bytes.extend_from_slice(&piece[..count]),
        }
    }
}

/// Every byte of the newest state is read back as written, or the read fails.
#[test]
fn bit_flip_is_never_returned_as_data() {
    let (disk, model) = filled(1);
    let content = disk.content(Path::new(PATH)).unwrap();
    let mut detected = 0;
    let mut rng = SeededRng::new(2);
    for _ in 0..400 * scale() {
        let disk = disk.killed(disk.operations());
        let end = open(&disk).unwrap().view().size_bytes();
        let at = rng.below(end);
        disk.damage(Path::new(PATH), at, &[content[at as usize] ^ (1 << rng.below(8))]);
        let read = open(&disk).and_then(|writer| {
            let read = read_all(writer.view())?;
            assert_eq!(scan_all(writer.view())?, read);
            Ok(read)
        });
        match read {
            // Most pages are unreachable.
            Ok(read) => assert_eq!(read, model, "byte {at}"),
            Err(Error::Corrupted { offset, .. }) => {
                assert_eq!(offset / PAGE, at / PAGE, "byte {at} was reported at {offset}");
                detected += 1;
            }
            Err(error) => panic!("byte {at}: {error}"),
        }
    }
    assert!(detected >= 50, "{detected}");
}

#[test]
fn reads_fail_after_a_checksum_mismatch() {
    let (disk, _) = filled(3);
    let mut writer = open(&disk).unwrap();
    // Written once, so that no free page has a copy. Its leaf is far from that of the key `100`.
    let marker = b"a value in a page that is in use";
    writer.put(b"key", Bytes::from("999"), Bytes::from_static(marker)).unwrap();
    let view = writer.commit().unwrap();
    assert!(view.get(b"key", b"100").is_ok());

    let content = disk.content(Path::new(PATH)).unwrap();
    let at = content.windows(marker.len()).position(|bytes| bytes == marker).unwrap();
    disk.damage(Path::new(PATH), at as u64, &[content[at] ^ 1]);
    assert!(view.get(b"key", b"100").is_ok());

    assert!(matches!(read_image(&view), Err(Error::Corrupted { .. })));
    assert!(matches!(view.get(b"key", b"100"), Err(Error::Corrupted { .. })));
}

/// After any power loss, all pages verify and the file can be read and written again.
#[test]
fn power_loss_causes_no_checksum_mismatch() {
    for seed in 0..4 * scale() {
        let (disk, _) = filled(seed);
        let mut rng = SeededRng::new(seed);
        for (at, crash) in disk.crashes().enumerate() {
            if !crash.nothing().files().iter().any(|file| file == Path::new(PATH)) {
                continue;
            }
            let left = crash.sampled(&mut rng);
            left.set_len_max(8 << 20);
            let mut writer = open(&left).unwrap_or_else(|error| panic!("{seed} {at}: {error}"));
            let found = read_all(writer.view()).unwrap();
            writer.find_free_pages().unwrap();
            read_image(writer.view()).unwrap_or_else(|error| panic!("{seed} {at}: {error}"));
            let next = change(&mut writer, &mut rng);
            read_image(&next).unwrap_or_else(|error| panic!("{seed} {at}: {error}"));
            drop((writer, found, next));
            let writer = open(&left.crash(left.operations()).nothing()).unwrap();
            read_all(writer.view()).unwrap_or_else(|error| panic!("{seed} {at}: {error}"));
        }
    }
}

/// A program that is unaware of the checksums may write between two starts of oxetcd.
#[test]
fn foreign_writes_are_accepted_and_then_checksummed() {
    let (disk, _) = filled(4);
    let mut rng = SeededRng::new(4);
    for commits in 1..4 {
        let (mut other, _) = bolt::open(&disk, Path::new(PATH), &options(Checksums::Off)).unwrap();
        let views: Vec<View> = (0..commits).map(|_| change(&mut other, &mut rng)).collect();
        let theirs = read_all(views.last().unwrap()).unwrap();
        drop((other, views));
        let writer = open(&disk).unwrap();
        assert_eq!(read_all(writer.view()).unwrap(), theirs);
        drop(writer);
        let damaged = disk.killed(disk.operations());
        let content = disk.content(Path::new(PATH)).unwrap();
        let at = content.windows(3).position(|bytes| bytes == b"299").unwrap_or(5000);
        damaged.damage(Path::new(PATH), at as u64, b"298");
        let read = open(&damaged).and_then(|writer| read_all(writer.view()));
        assert!(read.is_err() || read.unwrap() == theirs);
    }
}

/// Old checksums must not be mistaken for those of the current pages.
#[test]
fn power_loss_while_recomputing_checksums_causes_no_mismatch() {
    let (disk, _) = filled(7);
    let mut rng = SeededRng::new(7);
    let (mut other, _) = bolt::open(&disk, Path::new(PATH), &options(Checksums::Off)).unwrap();
    let views: Vec<View> = (0..5).map(|_| change(&mut other, &mut rng)).collect();
    let theirs = read_all(views.last().unwrap()).unwrap();
    drop((other, views));
    let disk = disk.crash(disk.operations()).everything();
    drop(open(&disk).unwrap());
    for (at, crash) in disk.crashes().enumerate() {
        for _ in 0..20 {
            let left = crash.sampled(&mut rng);
            let read = open(&left).and_then(|writer| read_all(writer.view()));
            assert_eq!(read.unwrap_or_else(|error| panic!("{at}: {error}")), theirs);
        }
    }
}

/// Simulates a lost write: one that the disk acknowledged but did not perform.
#[test]
fn lost_writes_are_detected() {
    let (disk, model) = filled(5);
    let (mut detected, mut rng) = (0, SeededRng::new(5));
    let sectors = disk.content(Path::new(PATH)).unwrap().len() as u64 / 512;
    for sector in (0..sectors).step_by(2) {
        let earlier = disk.sector_history(Path::new(PATH), sector);
        let Some(stale) = earlier.get(rng.below(earlier.len().max(1) as u64) as usize) else {
            continue;
        };
        let disk = disk.killed(disk.operations());
        disk.damage(Path::new(PATH), sector * 512, stale);
        match open(&disk).and_then(|writer| read_all(writer.view())) {
            Ok(read) if sector >= 4 => assert_eq!(read, model, "sector {sector}"),
            // The state before the last commit is consistent, and the later entries are in the WAL.
            Ok(_) => {}
            Err(Error::Corrupted { .. }) => detected += 1,
            Err(error) => panic!("sector {sector}: {error}"),
        }
    }
    assert!(detected > 20, "{detected}");
}

/// Whether a bit flip at offset `at` is detected.
fn is_detected(disk: &SimDisk, at: u64) -> bool {
    let disk = disk.killed(disk.operations());
    let byte = disk.content(Path::new(PATH)).unwrap()[at as usize];
    disk.damage(Path::new(PATH), at, &[byte ^ 1]);
    let read = open(&disk).and_then(|writer| read_all(writer.view()));
    matches!(read, Err(Error::Corrupted { .. }))
}

/// The last byte of a page in use, where only the checksum can detect a change.
fn byte_in_use(disk: &SimDisk) -> u64 {
    (3..100).map(|page| page * PAGE - 1).find(|at| is_detected(disk, *at)).unwrap()
}

#[test]
fn single_bit_flips_in_checksum_sectors_are_corrected() {
    let (disk, model) = filled(6);
    let (at, sums) = (byte_in_use(&disk), disk.content(Path::new(SUMS)).unwrap());
    for byte in [20, 512 + 40, 1024 + at / PAGE * 4] {
        disk.damage(Path::new(SUMS), byte, &[sums[byte as usize] ^ 4]);
    }
    assert!(is_detected(&disk, at));
    assert_eq!(read_all(open(&disk).unwrap().view()).unwrap(), model);
}

#[test]
fn torn_checksum_sector_still_protects_its_pages() {
    let (disk, model) = filled(6);
    let (at, earlier) = (byte_in_use(&disk), disk.sector_history(Path::new(SUMS), 2));
    disk.damage(Path::new(SUMS), 1024 + 500, &earlier.last().unwrap()[500..]);
    assert!(is_detected(&disk, at));
    assert_eq!(read_all(open(&disk).unwrap().view()).unwrap(), model);
}

/// Losing both header copies would leave the pages unprotected.
#[test]
fn either_header_copy_is_sufficient() {
    let (disk, _) = filled(6);
    let at = byte_in_use(&disk);
    let lose = |disk: &SimDisk, copy: u64| disk.damage(Path::new(SUMS), copy * 512, &[0; 512]);
    for copy in [0, 1_u64] {
        let disk = disk.killed(disk.operations());
        lose(&disk, copy);
        assert!(is_detected(&disk, at), "without copy {copy}");
        // Opening the file restores the lost copy.
        drop(open(&disk).unwrap());
        lose(&disk, 1 - copy);
        assert!(is_detected(&disk, at), "without copy {copy}, then without the other");
    }
}

#[test]
fn lost_checksums_are_reported_once() {
    for (sectors, is_lost) in [(0..1, false), (0..2, true), (2..3, true)] {
        let (disk, _) = filled(6);
        sectors.for_each(|sector| disk.damage(Path::new(SUMS), sector * 512, &[0; 512]));
        let reported = [(); 2].map(|()| open(&disk).unwrap().view().had_lost_checksums());
        assert_eq!(reported, [is_lost, false]);
    }
}

#[test]
fn checksums_with_stale_headers_are_reported_as_lost() {
    let (disk, _) = filled(6);
    let stale = disk.content(Path::new(SUMS)).unwrap();
    change(&mut open(&disk).unwrap(), &mut SeededRng::new(1));
    disk.damage(Path::new(SUMS), 0, &stale[..1024]);
    assert!(open(&disk).unwrap().view().had_lost_checksums());
}

#[test]
fn file_recreated_by_another_program_is_not_reported_corrupt() {
    let write = |mut writer: Writer, value: u8, commits: u8| {
        writer.create_bucket(b"key").unwrap();
        for commit in 0..commits {
            writer.put(b"key", "k".into(), vec![value, commit].into()).unwrap();
            writer.commit().unwrap();
        }
    };
    for (own_commits, theirs) in
        (1..5).flat_map(|own_commits| (1..5).map(move |theirs| (own_commits, theirs)))
    {
        let disk = new_disk();
        let other = || bolt::open(&disk, Path::new(PATH), &options(Checksums::Off)).unwrap().0;
        write(other(), 1, 1);
        write(open(&disk).unwrap(), 2, own_commits);
        env::Disk::remove_file(&disk, Path::new(PATH)).unwrap();
        write(other(), 3, theirs);
        assert_eq!(open(&disk).unwrap().view().get(b"key", b"k").unwrap().unwrap()[0], 3);
    }
}

#[test]
fn foreign_file_keeps_its_checksums_if_the_first_commits_are_interrupted() {
    for (commits, is_image) in [(1, false), (2, false), (2, true), (3, true)] {
        let (disk, mut rng) = (new_disk(), SeededRng::new(commits));
        let (mut other, _) = bolt::open(&disk, Path::new(PATH), &options(Checksums::Off)).unwrap();
        (0..commits).for_each(|_| drop(change(&mut other, &mut rng)));
        let mut models = vec![read_all(other.view()).unwrap()];
        let image = read_image(other.view()).unwrap();
        let file = if is_image { image } else { disk.content(Path::new(PATH)).unwrap() };
        let disk = new_disk();
        disk.put_file(Path::new(PATH), &file);
        let mut writer = open(&disk).unwrap();
        let opened = disk.operations();
        models.extend((0..2).map(|_| read_all(&change(&mut writer, &mut rng)).unwrap()));
        for crash in (opened..=disk.operations()).map(|moment| disk.crash(moment)) {
            for left in [crash.nothing(), crash.everything(), crash.sampled(&mut rng)] {
                let mut writer = open(&left).unwrap();
                assert!(!writer.view().had_lost_checksums());
                assert!(models.contains(&read_all(writer.view()).unwrap()));
                change(&mut writer, &mut rng);
            }
        }
    }
}

#[test]
fn stale_and_corrupt_meta_pages_are_not_mistaken_for_foreign_writes() {
    let (disk, _) = filled(8);
    let stale = disk.sector_history(Path::new(PATH), 0);
    disk.damage(Path::new(PATH), 0, &stale[stale.len() - 2]);
    disk.damage(Path::new(PATH), PAGE, &[0xff; 512]);
    assert!(matches!(open(&disk), Err(Error::Corrupted { .. })));
}

/// An interrupted commit has overwritten pages of the state in the older meta page.
#[test]
fn reused_pages_are_not_read_as_the_previous_state() {
    let (disk, mut rng) = (new_disk(), SeededRng::new(9));
    let mut writer = open(&disk).unwrap();
    writer.create_bucket(b"key").unwrap();
    for _ in 0..6 {
        let next = writer.view().txid().0 + 1;
        writer.put(b"key", "txid".into(), vec![next as u8; 500].into()).unwrap();
        writer.commit().unwrap();
        disk.mark(next);
    }
    for crash in disk.crashes() {
        let Some(newest @ 3..) = crash.marker() else { continue };
        for image in [crash.everything(), crash.sampled(&mut rng), crash.sampled(&mut rng)] {
            image.damage(Path::new(PATH), newest % 2 * PAGE, &[0xff; 512]);
            let Ok(writer) = open(&image) else { continue };
            let Ok(value) = writer.view().get(b"key", b"txid") else { continue };
            assert_eq!(value.unwrap()[0], writer.view().txid().0 as u8);
        }
    }
}

/// Commits, and then restores the previous meta pages, as if the disk had lost the write.
fn lose_a_commit(disk: &SimDisk, writer: &mut Writer) {
    let before = disk.content(Path::new(PATH)).unwrap();
    change(writer, &mut SeededRng::new(1));
    disk.damage(Path::new(PATH), 0, &before[..2 * PAGE as usize]);
}

#[test]
fn file_that_lost_its_last_commit_cannot_replace_the_database() {
    let (disk, _) = filled(10);
    let mut writer = open(&disk).unwrap();
    lose_a_commit(&disk, &mut writer);

    let staged = writer.stage_checksums(&disk, Path::new("/other.sums"));
    assert!(matches!(staged, Err(Error::Corrupted { .. })), "{staged:?}");
}

#[test]
fn verified_open_refuses_a_file_that_was_rolled_back() {
    let (disk, _) = filled(10);
    let old = disk.content(Path::new(PATH)).unwrap();
    for seed in 0..2 {
        change(&mut open(&disk).unwrap(), &mut SeededRng::new(seed));
    }
    disk.put_file(Path::new(PATH), &old);

    let error = bolt::open_verified(&disk, Path::new(PATH), Path::new(SUMS)).unwrap_err();
    assert!(error.to_string().contains("the meta page of transaction"), "{error}");
}

#[test]
fn verified_open_reads_the_successor_after_an_interrupted_swap() {
    // The two files have equal meta pages.
    let [disk, successor] = ["old", "new"].map(|value| {
        let disk = new_disk();
        let mut writer = open(&disk).unwrap();
        writer.create_bucket(b"key").unwrap();
        writer.put(b"key", "k".into(), value.into()).unwrap();
        writer.commit().unwrap();
        disk
    });
    disk.put_file(Path::new(PATH), &successor.content(Path::new(PATH)).unwrap());
    let open_verified = || bolt::open_verified(&disk, Path::new(PATH), Path::new(SUMS));
    assert!(matches!(open_verified(), Err(Error::Corrupted { .. })));

    bolt::stage_checksums(&disk, Path::new(PATH), Path::new(SUMS)).unwrap();
    assert_eq!(open_verified().unwrap().get(b"key", b"k").unwrap().unwrap(), "new");
}
