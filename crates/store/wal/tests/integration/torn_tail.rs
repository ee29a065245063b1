//! Torn or corrupt: the reader's verdict against the fault that the test injected.
//!
//! Each test moves the last records through every alignment within a sector.

use std::path::Path;
use std::sync::Arc;

use proto::raftpb::Entry;
use proto::walpb::Snapshot;
use simenv::SimDisk;
use wal::{Error, Kind, Options, Sync, Wal};

use crate::support::test_dir::{self, entry, put};

const DIR: &str = "/wal";
const SEGMENT: &str = "/wal/0000000000000000-0000000000000000.wal";
const SECTOR_BYTES: usize = 512;
const FRAME_BYTES: usize = 8;

fn options() -> Options {
    Options { segment_bytes: 2048, ..test_dir::options() }
}

/// A segment with one synced entry, followed by a write of two more.
struct Written {
    disk: SimDisk,
    wal: Wal,
    entries: [Entry; 3],
    bytes: Vec<u8>,
    /// The offset of each entry's record, and the end of the last one.
    bounds: Vec<usize>,
}

impl Written {
    fn new(first_entry_bytes: usize) -> Self {
        let disk = SimDisk::new();
        let mut wal =
            Wal::create(Arc::new(disk.clone()), Path::new(DIR), b"meta", options()).unwrap();
        let entries = [entry(1, 1, first_entry_bytes), entry(2, 1, 700), entry(3, 1, 41)];
        put(&mut wal, entries[0].clone());
        wal.append(None, &entries[1..]).unwrap();
        let last_write = wal.flush(Sync::Required).unwrap();

        let mut records = wal::records(&disk, Path::new(DIR)).unwrap();
        let mut bounds = Vec::new();
        while let Some(record) = records.next().unwrap() {
            if record.kind == Kind::Entry {
                bounds.push(record.position.offset as usize);
            }
        }
        bounds.push(bounds[1] + last_write.bytes as usize);

        let bytes = disk.content(Path::new(SEGMENT)).unwrap();
        Self { disk, wal, entries, bytes, bounds }
    }

    fn at_each_alignment() -> impl Iterator<Item = Self> {
        (0..SECTOR_BYTES).step_by(FRAME_BYTES).map(|shift| Self::new(130 + shift))
    }

    /// Every state in which a power loss can leave the last write: any of its sectors may be
    /// missing, and so may the end of the file.
    fn torn_images(&self) -> Vec<Vec<u8>> {
        let start = self.bounds[1];
        let end = self.bounds[3];
        let sectors = start / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES);

        let mut images = Vec::new();
        for lost in 1..1 << sectors.len() {
            let mut image = self.bytes.clone();
            for (bit, sector) in sectors.clone().enumerate() {
                if lost >> bit & 1 == 1 {
                    image[start.max(sector * SECTOR_BYTES)..(sector + 1) * SECTOR_BYTES].fill(0);
                }
            }
            images.push(image);
        }

        for len in [start + 3, start + FRAME_BYTES, start + 100, self.bounds[2], end - 1] {
            images.push(self.bytes[..len].to_vec());
        }
        images
    }

    /// The entries before the first one whose record differs in `image`.
    fn intact_entries(&self, image: &[u8]) -> &[Entry] {
        let is_intact = |end: &&usize| image.get(..**end) == Some(&self.bytes[..**end]);
        &self.entries[..self.bounds[1..].iter().take_while(is_intact).count()]
    }
}

/// The entries that a start finds in a WAL whose only segment is `image`.
fn recover(image: &[u8]) -> wal::Result<Vec<Entry>> {
    let disk = SimDisk::new();
    disk.put_file(Path::new(SEGMENT), image);

    let (_, contents, _) =
        Wal::recover(Arc::new(disk), Path::new(DIR), &Snapshot::default(), options())?;
    Ok(contents.entries)
}

#[test]
fn torn_write_loses_only_the_records_from_its_first_missing_byte() {
    for written in Written::at_each_alignment() {
        for (number, image) in written.torn_images().iter().enumerate() {
            let case = format!("records at {:?}, image {number}", written.bounds);
            let entries = recover(image).unwrap_or_else(|error| panic!("{case}: {error}"));
            assert_eq!(entries, written.intact_entries(image), "{case}");
        }
    }
}

/// A segment is synced before its successor gets a name, so it cannot be torn.
#[test]
fn same_loss_in_a_finished_segment_is_corruption() {
    for mut written in Written::at_each_alignment() {
        written.wal.cut_early().unwrap();

        for (number, image) in written.torn_images().iter().enumerate() {
            written.disk.put_file(Path::new(SEGMENT), image);
            let read = wal::read_only(&written.disk, Path::new(DIR), &Snapshot::default());
            let case = format!("records at {:?}, image {number}", written.bounds);
            assert!(matches!(read, Err(Error::Corrupted { .. })), "{case}: {read:?}");
        }
    }
}

#[test]
fn damage_that_no_power_loss_causes_is_corruption() {
    for (alignment, written) in Written::at_each_alignment().enumerate() {
        for start in [written.bounds[1], written.bounds[2]] {
            let assert_corrupt = |image: &[u8], damage: &str| {
                let recovered = recover(image);
                let is_reported = matches!(recovered, Err(Error::Corrupted { offset, .. })
                    if offset == start as u64);
                assert!(is_reported, "{damage} in the record at {start}: {recovered:?}");
            };

            // The length field, the type, a byte of the CRC, and the entry's data.
            for byte in [0, 1, 7, 9, 12, 40] {
                let mut image = written.bytes.clone();
                image[start + byte] ^= 1 << (alignment % 8);
                assert_corrupt(&image, &format!("a flipped bit of byte {byte}"));
            }

            let mut image = written.bytes.clone();
            image[start..start + 32].fill(0xff);
            assert_corrupt(&image, "garbage");

            // At the end of a sector, this is also the result of a torn write.
            if !(start + FRAME_BYTES).is_multiple_of(SECTOR_BYTES) {
                let mut image = written.bytes.clone();
                image[start..start + FRAME_BYTES].fill(0);
                assert_corrupt(&image, "a zero length field");
            }
        }
    }
}

/// No byte follows the record, so its data ends exactly at the end of the file.
#[test]
fn wrong_length_of_the_files_last_record_is_corruption() {
    let written = Written::new(130);
    let start = written.bounds[2];
    let record_len = usize::from(written.bytes[start]);

    let mut image = written.bytes[..start + FRAME_BYTES + record_len].to_vec();
    image[start + 1] = 1;
    assert!(matches!(recover(&image), Err(Error::Corrupted { .. })));
}

/// Taking the first record for torn would discard the whole segment. A reader checks that record
/// against the previous segment's CRC, or accepts it if it has not read that segment.
#[test]
fn wrong_length_of_a_later_segments_first_record_is_corruption() {
    let Written { disk, mut wal, .. } = Written::new(130);
    let second = wal.cut_early().unwrap().new_segment.unwrap();
    put(&mut wal, entry(4, 1, 10));
    drop(wal);

    for length in [0_u64, 1 << 20] {
        disk.damage(&second, 0, &length.to_le_bytes());

        let from_the_start = wal::read_only(&disk, Path::new(DIR), &Snapshot::default());
        assert!(matches!(from_the_start, Err(Error::Corrupted { .. })), "{from_the_start:?}");
        let last_segment_only = wal::repair(&disk, Path::new(DIR));
        assert!(matches!(last_segment_only, Err(Error::Corrupted { .. })), "{last_segment_only:?}");
    }
}
