//! Files whose pages are valid one by one, but do not fit together. Random corruption misses these.

use std::path::Path;

use bolt::{Buffers, Options, View};
use simenv::SimDisk;

const PAGE: usize = 1024;
const VALUE: u32 = 0;
const BUCKET: u32 = 1;

/// A page without its first field, the ID.
fn page(flags: u16, count: u16, body: &[u8]) -> Vec<u8> {
    [&flags.to_le_bytes()[..], &count.to_le_bytes(), &[0; 4], body].concat()
}

/// A branch with the one key `k`.
fn branch(child: u64) -> Vec<u8> {
    let element = [16, 1].map(u32::to_le_bytes).concat();
    page(0x01, 1, &[&element[..], &child.to_le_bytes(), b"k"].concat())
}

/// A leaf with the one key `k`.
fn leaf(flags: u32, value: &[u8]) -> Vec<u8> {
    let element = [flags, 16, 1, value.len() as u32].map(u32::to_le_bytes).concat();
    page(0x02, 1, &[&element[..], b"k", value].concat())
}

fn freelist(ids: &[u64]) -> Vec<u8> {
    let body: Vec<u8> = ids.iter().flat_map(|id| id.to_le_bytes()).collect();
    page(0x10, ids.len() as u16, &body)
}

/// A meta page with the freelist at page 2 and the root at page 3.
fn meta(txid: u64, high_water: u64) -> Vec<u8> {
    let mut body = [0xED0C_DAED, 2, PAGE as u32, 0].map(u32::to_le_bytes).concat();
    body.extend([3, 0, 2, high_water, txid].map(u64::to_le_bytes).concat());
    let fnv = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    let checksum = body.iter().fold(0xcbf2_9ce4_8422_2325, fnv);
    body.extend(checksum.to_le_bytes());
    page(0x04, 0, &body)
}

/// Opens a file with the bucket `k`, whose `tree` starts at page 4.
fn open(freelist: Vec<u8>, tree: Vec<Vec<u8>>) -> View {
    let high_water = 4 + tree.len() as u64;
    let root = leaf(BUCKET, &[4, 0].map(u64::to_le_bytes).concat());
    let start = [meta(0, high_water), meta(1, high_water), freelist, root];
    let mut content = Vec::new();
    for (id, page) in (0_u64..).zip(start.into_iter().chain(tree)) {
        content.extend(id.to_le_bytes());
        content.extend(page);
        content.resize(content.len().next_multiple_of(PAGE), 0);
    }

    let disk = SimDisk::new();
    disk.put_file(Path::new("/db"), &content);
    bolt::open(&disk, Path::new("/db"), &Options::default()).unwrap().1
}

fn problems(view: &View) -> String {
    bolt::check(view).unwrap().iter().map(ToString::to_string).collect()
}

/// Go etcd would allocate from such a list, and overwrite data.
#[test]
fn check_reports_a_wrong_freelist() {
    let check = |list| problems(&open(list, vec![leaf(VALUE, b"used"), leaf(VALUE, b"free")]));
    assert_eq!(check(freelist(&[5])), "");

    let mut missed = vec![
        (freelist(&[4, 5]), "page 4: reachable freed"),
        (freelist(&[5, 5]), "page 5: freed twice"),
        (freelist(&[5, 6]), "page 6: freed twice or not below the high-water mark"),
        (freelist(&[]), "page 5: unreachable unfreed"),
        (leaf(VALUE, b""), "expected a freelist page"),
    ];
    missed.retain(|(list, expected)| !check(list.clone()).contains(expected));
    assert!(missed.is_empty(), "{missed:?}");
}

/// The same bound stops a cycle.
#[test]
fn reads_descend_through_uncached_branches_to_a_bounded_depth() {
    let with_branches = |count: u64| {
        let tree = (5..5 + count).map(branch).chain([leaf(VALUE, b"value")]);
        open(freelist(&[]), tree.collect())
    };
    let part =
        |view: &View| view.cursor(b"k").unwrap().value_part(b"k", 1..3, &mut Buffers::default());
    assert_eq!(part(&with_branches(3)).unwrap().unwrap().bytes, "al");

    let view = with_branches(60);
    let outcomes = [
        format!("part: {:?}", part(&view)),
        format!("get: {:?}", view.get(b"k", b"k")),
        format!("cursor: {:?}", view.cursor(b"k").unwrap().first().map(drop)),
        format!("scan: {:?}", crate::support::scan_all(&view)),
        format!("check: {}", problems(&view)),
    ];
    assert!(outcomes.iter().all(|text| text.contains("at most 48 levels")), "{outcomes:#?}");
}

#[test]
fn nested_bucket_is_not_returned_as_a_value() {
    let view = open(freelist(&[]), vec![branch(5), leaf(BUCKET, &[0; 32])]);
    assert!(
        view.cursor(b"k")
            .unwrap()
            .value_part(b"k", 0..8, &mut Buffers::default())
            .unwrap()
            .is_none()
    );

    let error = view.get(b"k", b"k").unwrap_err();
    assert!(error.to_string().contains("a bucket inside a bucket"), "{error}");
}
