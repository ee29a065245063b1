//! The size of the file relative to its contents, under etcd's load: records are appended, and
//! compactions delete random ones.

use std::path::PathBuf;

use bolt::{Fill, Options, Sync, Writer};
use bytes::Bytes;
use env::{RealDisk, Rng, SeededRng};

use crate::support::scale;

/// The length of an object's key, and what else its record holds besides the value.
const KEY_BYTES: usize = 43;
const FIELD_BYTES: usize = 15;
/// The ranges of value sizes that are tested.
const VALUE_BYTES: [(usize, usize); 6] =
    [(1000, 1000), (2000, 2000), (3000, 3000), (4096, 4096), (5000, 5000), (100, 10_000)];

struct Store {
    dir: PathBuf,
    writer: Writer,
    rng: SeededRng,
    value_bytes: (usize, usize),
    /// The revision of each object, and the size of its key and value.
    objects: Vec<(u64, usize)>,
    revision: u64,
}

fn options() -> Options {
    Options { sync: Sync::Off, ..Options::default() }
}

fn record_key(revision: u64) -> Bytes {
    [&revision.to_be_bytes()[..], b"_", &[0; 8]].concat().into()
}

impl Store {
    /// A store with 8 MB of values, committed 16 at a time.
    fn filled(name: &str, value_bytes: (usize, usize)) -> Self {
        let dir = std::env::temp_dir().join(format!("bolt-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let (mut writer, _) = bolt::open(&RealDisk, &dir.join("db"), &options()).unwrap();
        writer.create_bucket(b"key").unwrap();
        writer.set_fill(b"key", Fill::SEQUENTIAL);
        let (rng, objects) = (SeededRng::new(1), Vec::new());
        let mut store = Self { dir, writer, rng, value_bytes, objects, revision: 0 };
        for _ in 0..scale() as usize * 16_000_000 / (value_bytes.0 + value_bytes.1) {
            let object = store.append(16);
            store.objects.push(object);
        }
        store.writer.commit().unwrap();
        store
    }

    fn append(&mut self, per_commit: u64) -> (u64, usize) {
        let (min, max) = self.value_bytes;
        let bytes = KEY_BYTES + min + self.rng.below((max - min + 1) as u64) as usize;
        self.revision += 1;
        let record = Bytes::from(vec![7; bytes + FIELD_BYTES]);
        self.writer.put(b"key", record_key(self.revision), record).unwrap();
        if self.revision.is_multiple_of(per_commit) {
            self.writer.commit().unwrap();
        }
        (self.revision, bytes)
    }

    /// Updates a tenth of the objects, and deletes their old records in ten steps.
    fn update_and_compact(&mut self) {
        let mut superseded = Vec::new();
        for _ in 0..self.objects.len() / 10 {
            let (at, object) = (self.rng.below(self.objects.len() as u64), self.append(100));
            superseded.push(std::mem::replace(&mut self.objects[at as usize], object).0);
        }
        self.writer.commit().unwrap();
        superseded.sort_unstable();
        for step in superseded.chunks(superseded.len().div_ceil(10)) {
            for revision in step {
                self.writer.delete(b"key", record_key(*revision)).unwrap();
            }
            self.writer.commit().unwrap();
        }
    }

    /// `bytes` as a multiple of the objects' keys and values.
    fn ratio(&self, bytes: u64) -> f64 {
        bytes as f64 / self.objects.iter().map(|(_, bytes)| bytes).sum::<usize>() as f64
    }

    fn file_ratio(&self) -> f64 {
        self.ratio(self.writer.view().size_bytes())
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.dir).unwrap();
    }
}

#[test]
fn filled_file_is_dense_for_values_of_any_size() {
    for value_bytes in VALUE_BYTES {
        let ratio = Store::filled("filled", value_bytes).file_ratio();
        assert!(ratio < 1.3, "{value_bytes:?}: {ratio}");
    }
}

#[test]
fn file_stays_bounded_under_updates_and_is_dense_after_defragmentation() {
    for value_bytes in VALUE_BYTES {
        let mut store = Store::filled("updated", value_bytes);
        (0..20).for_each(|_| store.update_and_compact());
        let settled = store.file_ratio();
        (0..20 * scale()).for_each(|_| store.update_and_compact());
        let view = store.writer.view();
        let (file, in_use) = (store.file_ratio(), store.ratio(view.size_in_use()));
        assert_eq!(store.writer.check_invariants().unwrap(), []);
        let (_, copy) =
            bolt::compact_to(view, &RealDisk, &store.dir.join("copy"), &options()).unwrap();
        let copy = store.ratio(copy.size_bytes());
        let ratios = format!("{value_bytes:?}: {settled:.2} {file:.2} {in_use:.2} {copy:.2}");
        // The file also holds the tenth that each compaction deletes.
        assert!(file < settled * 1.05 && file < 1.6 && in_use < 1.45 && copy < 1.3, "{ratios}");
    }
}
