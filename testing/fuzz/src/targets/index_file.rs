//! The index file, `db.index`. A corrupt one is rejected, or yields what a scan yields. One with
//! valid checksums over arbitrary content causes no panic, in the load or in later use of the store.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use backend::index_file::IndexFile;
use backend::{Backend, Committer, Options, Position};
use mvcc::{IndexBuilder, Slice, Store};
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use simenv::SimDisk;
use types::{Index, LeaseId};

use super::side_files::corrupt;
use crate::features::Features;
use crate::input::Input;
use crate::target::{Target, choices};

pub(super) const TARGETS: &[Target] = &[Target::new("index-file", index_file, choices, 3000)];

const DATABASE: &str = "/data/db";
const SUMS: &str = "/data/db.sums";
const INDEX: &str = "/data/db.index";
const HEADER_BYTES: usize = 28;

fn open(disk: &SimDisk) -> (Backend, Committer, IndexFile) {
    let options = Options { checksums: Some(SUMS.into()), ..Options::new(DATABASE) };
    let (backend, committer) = backend::open(Arc::new(disk.clone()), options).expect("intact");
    let file = IndexFile::new(Arc::new(disk.clone()), INDEX.into(), backend.sizes());
    (backend, committer, file)
}

fn commit(backend: &mut Backend, committer: &mut Committer) {
    let index = Index(backend.last_committed().position().index.get() + 1);
    committer.prepare(backend.freeze(Position { index, ..Position::default() })).expect("commit");
    backend.committed(committer.finish().expect("commit"));
}

/// Puts 12 keys, of which the first has a lease, and deletes those with one prefix.
fn write(store: &mut Store, backend: &mut Backend) {
    for number in 0..12 {
        let (key, lease) = (format!("key/{}/{number}", number % 3).into(), i64::from(number == 0));
        let request = PutRequest { key, lease, ..PutRequest::default() };
        store.put(backend, &request, &|_| true).expect("put");
    }
    let (key, range_end) = ("key/1".into(), "key/2".into());
    let request = DeleteRangeRequest { key, range_end, ..DeleteRangeRequest::default() };
    store.delete_range(backend, &request).expect("delete");
}

/// A database, its checksums, and an index file whose journal has appended and removed records.
static FILES: LazyLock<[Vec<u8>; 3]> = LazyLock::new(|| {
    let disk = SimDisk::new();
    disk.put_dir(Path::new("/data"));
    let (mut backend, mut committer, file) = open(&disk);
    let mut store = Store::restore(backend.last_committed()).expect("a new file").store;
    (0..2).for_each(|_| write(&mut store, &mut backend));
    let leases = vec![(&b"key/0/0"[..], LeaseId(1))];
    let draft = store.view(&backend).save_index(&file, leases, 0, &|| false).expect("save");
    commit(&mut backend, &mut committer);
    committer.attach_index(draft).expect("attach");
    write(&mut store, &mut backend);
    let scheduled = store.compact(&mut backend, 20).expect("compact");
    while store.compact_index(&scheduled, 1) == Slice::More {}
    commit(&mut backend, &mut committer);
    store.begin_compaction(scheduled).step(&mut committer, 1000).expect("a step");
    let used = committer.state().size() as usize;
    [DATABASE, SUMS, INDEX].map(|path| {
        let mut content = disk.content(Path::new(path)).expect("it exists");
        content.truncate(used);
        content
    })
});

/// Recomputes the CRCs of the header and of the frames that fit in the file.
fn reseal(file: &mut [u8]) {
    let journal = u64::from_le_bytes(file[12..20].try_into().expect("eight bytes"));
    let (mut at, mut crc) = (HEADER_BYTES, 0);
    while let Some(len) = file[at..].first_chunk().map(|len| u32::from_le_bytes(*len) as usize)
        && at + len + 9 <= file.len()
    {
        crc = crc32c::crc32c_append(crc, &file[at..at + len + 5]);
        at += len + 9;
        file[at - 4..at].copy_from_slice(&crc.to_le_bytes());
        if at as u64 == journal {
            file[20..24].copy_from_slice(&crc.to_le_bytes());
        }
    }
    let crc = crc32c::crc32c(&file[..24]);
    file[24..28].copy_from_slice(&crc.to_le_bytes());
}

fn index_file(input: &[u8]) -> u64 {
    let (mut input, mut features) = (Input::new(input), Features::default());
    let (disk, index) = (SimDisk::new(), Path::new(INDEX));
    for (path, content) in [DATABASE, SUMS, INDEX].into_iter().zip(&*FILES) {
        disk.put_file(Path::new(path), content);
    }
    let is_resealed = input.below(4) != 0;
    let is_changed = corrupt(&disk, &[index], &mut input);
    if is_resealed {
        let mut content = disk.content(index).expect("it exists");
        reseal(&mut content);
        disk.put_file(index, &content);
    }
    let (mut backend, mut committer, file) = open(&disk);
    let (state, mut builder) = (backend.last_committed().clone(), IndexBuilder::default());
    let mut loaded = match Store::load(&state, &file, |batch| builder.add(&batch)) {
        Ok(loaded) => loaded.into_store(builder),
        Err(error) => {
            assert!(is_changed, "an intact file was rejected: {error}");
            features.text(&error.to_string());
            return features.number();
        }
    };
    let (view, scanned) = (loaded.store.view(&backend), Store::restore(&state).expect("intact"));
    let is_same =
        view.has_same_index(&scanned.store.view(&backend)) && loaded.leases == scanned.leases;
    assert!(is_same || is_resealed && is_changed, "a corrupt file was loaded");
    features.note(u64::from(is_same));
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    features.outcome(view.range(&all).map(|response| response.kvs.len()));
    write(&mut loaded.store, &mut backend);
    commit(&mut backend, &mut committer);
    let problems = bolt::check(committer.state().pages()).expect("no disk faults are injected");
    assert_eq!(problems, [], "a commit overwrote pages in use");
    features.number()
}
