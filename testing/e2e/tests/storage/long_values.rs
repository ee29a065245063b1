//! A corrupt page inside a long value, which a member finds only after it has sent part of a list.

use std::os::unix::fs::FileExt as _;

use client::Keys;
use e2e::bad_input::raw::{Raw, send};
use e2e::gateway_client::put;
use harness::{Cluster, oxetcd};
use prost::Message as _;
use proto::etcdserverpb::RangeRequest;

const VALUES: usize = 20;
/// Values of this size are read in parts while they are sent.
const VALUE_BYTES: usize = 100_000;
/// Many values precede it in the list. The start does not read it, unlike the last one.
const CORRUPT_VALUE: usize = 15;
/// The member with the corrupt page.
const VICTIM: usize = 2;

fn value(number: usize) -> String {
    format!("value {number:03};").repeat(VALUE_BYTES / 10)
}

/// Three members, of which one has a corrupt page in the middle of a value.
fn cluster_with_corrupt_value() -> Cluster {
    let mut cluster = e2e::clusters::started(vec![oxetcd().unwrap().join("etcd"); 3], &[]);
    let member = cluster.member(VICTIM);
    for number in 0..VALUES {
        put(&member.endpoint(), &format!("key {number:03}"), &value(number));
    }

    // The restart commits the values to the file and empties the cache.
    member.terminate().unwrap();
    member.start().unwrap();

    let path = member.options.data_dir.join("member/snap/db");
    let content = std::fs::read(&path).unwrap();
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    let value = value(CORRUPT_VALUE);
    // Free pages can hold further copies.
    for (start, window) in content.windows(VALUE_BYTES).enumerate() {
        if window == value.as_bytes() {
            file.write_all_at(b"#", (start + VALUE_BYTES / 2) as u64).unwrap();
        }
    }
    cluster
}

fn assert_was_repaired(cluster: &Cluster) {
    let log = cluster.members()[VICTIM].log();
    assert!(log.iter().any(|line| line.message.starts_with("repaired corrupt data")));
}

/// The client has only that member, so that it is sure to meet the page. It repeats the list until the
/// member is repaired.
#[test]
fn gos_client_repeats_the_list() {
    let cluster = cluster_with_corrupt_value();
    let mut list = harness::go_etcdctl_at(&cluster.members()[VICTIM].endpoint());
    let listed = harness::succeed(list.args(["get", "--prefix", "key", "--print-value-only"]));

    assert!(listed.out().lines().eq((0..VALUES).map(value)));
    assert!(listed.err().contains("code = Unavailable"), "{}", listed.err());
    assert_was_repaired(&cluster);
}

#[tokio::test]
async fn oxetcds_client_repeats_the_list() {
    let cluster = cluster_with_corrupt_value();
    let client = e2e::connect(vec![cluster.members()[VICTIM].endpoint()]).await;
    let listed = client.get(Keys::all()).await.unwrap();

    assert!(listed.kvs.iter().map(|kv| &kv.value).eq(&Vec::from_iter((0..VALUES).map(value))));
    assert_was_repaired(&cluster);
}

/// Behind nginx, a closed connection would reach these clients as `Internal`.
#[tokio::test]
async fn other_clients_get_the_status() {
    let cluster = cluster_with_corrupt_value();
    let list = RangeRequest { key: "k".into(), range_end: "l".into(), ..RangeRequest::default() };
    let call = Raw::call("/etcdserverpb.KV/Range", &list.encode_to_vec());

    let status = send(&cluster.members()[VICTIM].endpoint(), &call).await;
    assert!(status.starts_with("14: ") && status.contains("is corrupted"), "{status}");
}
