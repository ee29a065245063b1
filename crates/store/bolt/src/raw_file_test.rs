//! The choice of a meta page, against the values that were committed.

use bytes::Bytes;
use simenv::SimDisk;

use super::*;
use crate::Options;
use crate::page::{HEADER_BYTES, Txid};

const PATH: &str = "/db";

/// What happened to a meta page.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Damage {
    None,
    Zeroed,
    /// A bit of the byte at this offset is flipped.
    Flipped(usize),
    /// The other meta page was written in its place.
    Misdirected,
    /// Its header says that it is a leaf.
    OtherKind,
}

/// The page ID, the magic number, the page size, the transaction ID and the checksum are flipped.
const DAMAGES: [Damage; 9] = [
    Damage::None,
    Damage::Zeroed,
    Damage::Flipped(0),
    Damage::Flipped(HEADER_BYTES),
    Damage::Flipped(HEADER_BYTES + 9),
    Damage::Flipped(HEADER_BYTES + 49),
    Damage::Flipped(HEADER_BYTES + 56),
    Damage::Misdirected,
    Damage::OtherKind,
];

impl Damage {
    fn apply(self, page: &mut [u8], other: &[u8]) {
        match self {
            Self::None => {}
            Self::Zeroed => page.fill(0),
            Self::Flipped(offset) => page[offset] ^= 1,
            Self::Misdirected => page.copy_from_slice(other),
            Self::OtherKind => page[8] = 0x02,
        }
    }
}

/// A file whose only value is the number of its commits, and the meta page of the last commit.
fn committed(page_size: usize, commits: u8) -> (Vec<u8>, usize) {
    let disk = SimDisk::new();
    let options = Options { page_size, ..Options::default() };
    let (mut writer, _) = crate::open(&disk, Path::new(PATH), &options).unwrap();
    writer.create_bucket(b"bucket").unwrap();
    for commit in 1..=commits {
        writer.put(b"bucket", "commits".into(), vec![commit].into()).unwrap();
        writer.commit().unwrap();
    }

    // A new file has the transactions 0 and 1.
    let newest_page = (1 + usize::from(commits)) % 2;
    let mut file = disk.written(Path::new(PATH)).unwrap();
    file.resize(writer.view().size_bytes() as usize, 0);
    (file, newest_page)
}

/// The value that a start reads; `None` if it reports corruption.
fn stored_commits(file: &[u8]) -> Option<Bytes> {
    let disk = SimDisk::new();
    disk.put_file(Path::new(PATH), file);

    match crate::open_read_only(&disk, Path::new(PATH), &Options::default()) {
        Ok(view) => Some(view.get(b"bucket", b"commits").unwrap().unwrap()),
        Err(Error::Corrupted { .. }) => None,
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn newest_commit_with_an_intact_meta_page_is_opened() {
    for (page_size, commits) in [(1024, 2), (1024, 3), (4096, 2), (4096, 3), (8192, 3)] {
        let (intact, newest_page) = committed(page_size, commits);
        let newest = newest_page * page_size..(newest_page + 1) * page_size;
        let older = (1 - newest_page) * page_size..(2 - newest_page) * page_size;

        for newest_damage in DAMAGES {
            for older_damage in DAMAGES {
                let mut file = intact.clone();
                newest_damage.apply(&mut file[newest.clone()], &intact[older.clone()]);
                older_damage.apply(&mut file[older.clone()], &intact[newest.clone()]);

                let expected = match (newest_damage, older_damage) {
                    (Damage::None, _) => Some(vec![commits].into()),
                    (_, Damage::None) => Some(vec![commits - 1].into()),
                    _ => None,
                };
                let case = (page_size, commits, newest_damage, older_damage);
                assert_eq!(stored_commits(&file), expected, "{case:?}");
            }
        }
    }
}

/// With a wrong page size from the first meta page, the second one would not be found.
#[test]
fn first_meta_page_with_an_impossible_page_size_is_ignored() {
    let (intact, newest_page) = committed(4096, 2);
    assert_eq!(newest_page, 1);
    let older = Meta::parse(&intact).unwrap();

    for page_size in [512, 4095] {
        let page = Meta { page_size, ..older }.page();
        let mut file = intact.clone();
        file[..META_BYTES].copy_from_slice(&page[..META_BYTES]);
        assert_eq!(stored_commits(&file), Some(vec![2].into()), "{page_size}");
    }
}

/// Such a page has a valid checksum, and the highest transaction ID.
#[test]
fn meta_page_that_no_writer_of_this_file_produces_is_ignored() {
    const PAGE_SIZE: usize = 4096;
    let (intact, newest_page) = committed(PAGE_SIZE, 3);
    assert_eq!(newest_page, 0);
    let older = Meta::parse(&intact[PAGE_SIZE..]).unwrap();
    let newer = Meta { txid: Txid(99), ..older };

    for meta in [
        Meta { page_size: 4095, ..newer },
        Meta { page_size: 2048, ..newer },
        Meta { root: PageId(1), ..newer },
        Meta { root: PageId(older.high_water), ..newer },
        Meta { freelist: Some(PageId(older.high_water)), ..newer },
        Meta { high_water: u64::MAX / 2, ..newer },
        Meta { txid: Txid(u64::MAX), ..newer },
    ] {
        let mut file = intact.clone();
        file[PAGE_SIZE..][..META_BYTES].copy_from_slice(&meta.page_at(PageId(1))[..META_BYTES]);
        assert_eq!(stored_commits(&file), Some(vec![3].into()), "{meta:?}");
    }
}
