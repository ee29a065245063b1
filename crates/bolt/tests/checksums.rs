//! Checksums beside a file: damage to pages that are still well-formed is noticed, and nothing else is
//! taken for damage, whatever a power loss or another program has left.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod support;

use std::path::{Path, PathBuf};

use bolt::{Checksums, Error, Options, View, Writer};
use bytes::Bytes;
use env::{Rng, SeededRng};
use simenv::SimDisk;
use support::{fill, read_all, scale, scan_all};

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

/// A disk with a file of some commits, and what is in it.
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

/// Every byte of the newest state is read back as it was written, or not at all.
#[test]
fn a_flipped_bit_is_never_given_out() {
    let (disk, model) = filled(1);
    let content = disk.content(Path::new(PATH)).unwrap();
    let mut noticed = 0;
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
            // Nothing reaches most of the pages.
            Ok(read) => assert_eq!(read, model, "byte {at}"),
            Err(Error::Corrupted { offset, .. }) => {
                assert_eq!(offset / PAGE, at / PAGE, "byte {at} was said to be at {offset}");
                noticed += 1;
            }
            Err(error) => panic!("byte {at}: {error}"),
        }
    }
    assert!(noticed >= 50, "{noticed}");
}

#[test]
fn a_file_with_a_damaged_page_answers_nothing_any_more() {
    let (disk, _) = filled(3);
    let mut writer = open(&disk).unwrap();
    writer.find_free_pages().unwrap();
    let view = writer.view().clone();
    assert!(view.get(b"key", b"100").is_ok());
    let content = disk.content(Path::new(PATH)).unwrap();
    let value = content.windows(3).rposition(|bytes| bytes == b"299").unwrap_or(5000) as u64;
    disk.damage(Path::new(PATH), value + 9, &[content[value as usize + 9] ^ 1]);
    if read_image(&view).is_err() {
        assert!(matches!(view.get(b"key", b"100"), Err(Error::Corrupted { .. })));
    }
}

/// After any power loss all pages are sound, and the file can be read and written again.
#[test]
fn a_power_loss_is_no_damage() {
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

/// A program that knows nothing of the checksums may write between two of our starts.
#[test]
fn what_others_wrote_is_believed_and_guarded_from_then_on() {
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

/// What was known of the pages before must not be taken for what is known of them now.
#[test]
fn a_power_loss_while_what_others_wrote_is_first_believed_is_no_damage() {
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

/// A write that the disk said it had made, and had not.
#[test]
fn pages_as_they_were_earlier_are_damage() {
    let (disk, model) = filled(5);
    let (mut noticed, mut rng) = (0, SeededRng::new(5));
    let sectors = disk.content(Path::new(PATH)).unwrap().len() as u64 / 512;
    for sector in (0..sectors).step_by(2) {
        let earlier = disk.earlier(Path::new(PATH), sector);
        let Some(stale) = earlier.get(rng.below(earlier.len().max(1) as u64) as usize) else {
            continue;
        };
        let disk = disk.killed(disk.operations());
        disk.damage(Path::new(PATH), sector * 512, stale);
        match open(&disk).and_then(|writer| read_all(writer.view())) {
            Ok(read) if sector >= 4 => assert_eq!(read, model, "sector {sector}"),
            // The state before the last commit is a whole one, and what followed is in the log.
            Ok(_) => {}
            Err(Error::Corrupted { .. }) => noticed += 1,
            Err(error) => panic!("sector {sector}: {error}"),
        }
    }
    assert!(noticed > 20, "{noticed}");
}

/// Whether a flipped bit is.
fn is_noticed(disk: &SimDisk, at: u64) -> bool {
    let disk = disk.killed(disk.operations());
    let byte = disk.content(Path::new(PATH)).unwrap()[at as usize];
    disk.damage(Path::new(PATH), at, &[byte ^ 1]);
    let read = open(&disk).and_then(|writer| read_all(writer.view()));
    matches!(read, Err(Error::Corrupted { .. }))
}

/// The last byte of a page in use: only its checksum tells when that changes.
fn byte_in_use(disk: &SimDisk) -> u64 {
    (3..100).map(|page| page * PAGE - 1).find(|at| is_noticed(disk, *at)).unwrap()
}

#[test]
fn a_flipped_bit_in_each_sector_of_the_checksums_loses_nothing() {
    let (disk, model) = filled(6);
    let (at, sums) = (byte_in_use(&disk), disk.content(Path::new(SUMS)).unwrap());
    for byte in [20, 512 + 40, 1024 + at / PAGE * 4] {
        disk.damage(Path::new(SUMS), byte, &[sums[byte as usize] ^ 4]);
    }
    assert!(is_noticed(&disk, at));
    assert_eq!(read_all(open(&disk).unwrap().view()).unwrap(), model);
}

#[test]
fn a_torn_sector_of_the_checksums_still_guards_its_pages() {
    let (disk, model) = filled(6);
    let (at, earlier) = (byte_in_use(&disk), disk.earlier(Path::new(SUMS), 2));
    disk.damage(Path::new(SUMS), 1024 + 500, &earlier.last().unwrap()[500..]);
    assert!(is_noticed(&disk, at));
    assert_eq!(read_all(open(&disk).unwrap().view()).unwrap(), model);
}

/// Without the head of the checksums nothing would guard the pages.
#[test]
fn either_copy_of_the_head_is_enough() {
    let (disk, _) = filled(6);
    let at = byte_in_use(&disk);
    let lose = |disk: &SimDisk, copy: u64| disk.damage(Path::new(SUMS), copy * 512, &[0; 512]);
    for copy in [0, 1_u64] {
        let disk = disk.killed(disk.operations());
        lose(&disk, copy);
        assert!(is_noticed(&disk, at), "without copy {copy}");
        // With the start the copy is there again.
        drop(open(&disk).unwrap());
        lose(&disk, 1 - copy);
        assert!(is_noticed(&disk, at), "without copy {copy}, then without the other");
    }
}

#[test]
fn checksums_that_are_lost_are_told_once() {
    for (sectors, is_lost) in [(0..1, false), (0..2, true), (2..3, true)] {
        let (disk, _) = filled(6);
        sectors.for_each(|sector| disk.damage(Path::new(SUMS), sector * 512, &[0; 512]));
        let told = [(); 2].map(|()| open(&disk).unwrap().view().had_lost_checksums());
        assert_eq!(told, [is_lost, false]);
    }
}

#[test]
fn checksums_with_stale_heads_are_told_to_be_lost() {
    let (disk, _) = filled(6);
    let stale = disk.content(Path::new(SUMS)).unwrap();
    change(&mut open(&disk).unwrap(), &mut SeededRng::new(1));
    disk.damage(Path::new(SUMS), 0, &stale[..1024]);
    assert!(open(&disk).unwrap().view().had_lost_checksums());
}

#[test]
fn a_file_that_another_program_has_defragmented_twice_is_not_taken_for_damaged() {
    let write = |mut writer: Writer, value: u8, commits: u8| {
        writer.create_bucket(b"key").unwrap();
        for commit in 0..commits {
            writer.put(b"key", "k".into(), vec![value, commit].into()).unwrap();
            writer.commit().unwrap();
        }
    };
    for (ours, theirs) in (1..5).flat_map(|ours| (1..5).map(move |theirs| (ours, theirs))) {
        let disk = new_disk();
        let other = || bolt::open(&disk, Path::new(PATH), &options(Checksums::Off)).unwrap().0;
        write(other(), 1, 1);
        write(open(&disk).unwrap(), 2, ours);
        env::Disk::remove_file(&disk, Path::new(PATH)).unwrap();
        write(other(), 3, theirs);
        assert_eq!(open(&disk).unwrap().view().get(b"key", b"k").unwrap().unwrap()[0], 3);
    }
}

#[test]
fn another_programs_file_stays_guarded_wherever_the_first_commits_are_cut_short() {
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
fn a_stale_meta_page_beside_a_damaged_one_is_not_taken_for_another_programs_work() {
    let (disk, _) = filled(8);
    let stale = disk.earlier(Path::new(PATH), 0);
    disk.damage(Path::new(PATH), 0, &stale[stale.len() - 2]);
    disk.damage(Path::new(PATH), PAGE, &[0xff; 512]);
    assert!(matches!(open(&disk), Err(Error::Corrupted { .. })));
}

/// A commit that was cut short has written over the state that the older meta page shows.
#[test]
fn pages_that_were_used_anew_are_not_taken_for_those_of_the_state_before() {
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
        let Some(newest @ 3..) = crash.mark() else { continue };
        for image in [crash.everything(), crash.sampled(&mut rng), crash.sampled(&mut rng)] {
            image.damage(Path::new(PATH), newest % 2 * PAGE, &[0xff; 512]);
            let Ok(writer) = open(&image) else { continue };
            let Ok(value) = writer.view().get(b"key", b"txid") else { continue };
            assert_eq!(value.unwrap()[0], writer.view().txid().0 as u8);
        }
    }
}
