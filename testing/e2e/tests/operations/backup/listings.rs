//! A restore leaves alone the old logs that it does not need.

use backup::layout::{Link, Object};
use harness::Folder;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use super::mock::{Fault, MockS3};
use super::{Access, back_up_now, back_up_put};

/// Uploads two full snapshots, each with a log after it. Returns the last revision.
fn record(access: &Access) -> i64 {
    let member = access.member(&[]);
    back_up_put(&member.endpoint());
    back_up_now(&member.endpoint());
    back_up_put(&member.endpoint())
}

/// The name of a log that precedes all full snapshots.
fn old_log(digest: u64) -> String {
    let link = Link { index: 1, digest };
    Object { link, time_ms: 1, revision: 1, after: Some(Link::default()), encrypted: false }
        .to_string()
}

#[test]
fn old_logs_are_skipped_unless_the_bucket_ignores_or_refuses_start_after() {
    let store = MockS3::start();
    let revision = record(&store.access);
    let head = store.keys("/head").remove(0);
    for number in 0..2000 {
        store.insert(head.replace("head", &old_log(number)));
    }

    let further_pages = |fault: fn() -> Option<Fault>| {
        let pages = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&pages);
        store.hook(move |request| {
            counted.fetch_add(request.field("continuation-token").is_some().into(), SeqCst);
            request.field("start-after").and_then(|_| fault())
        });
        // The default bump would list every timeline once more.
        store.access.assert_restores(&["--bump-revision=0"], revision);
        pages.load(SeqCst)
    };
    assert_eq!(further_pages(|| None), 0);
    assert_eq!(further_pages(|| Some(Fault::IgnoreRange)), 2);
    assert_eq!(further_pages(|| Some(Fault::Refuse(501, "NotImplemented", ""))), 2);
}

#[test]
fn attributes_of_old_logs_are_not_read() {
    let folder = Folder::new("old-logs").unwrap();
    let access =
        Access { url: format!("file://{}", folder.path().display()), variables: Vec::new() };
    let revision = record(&access);

    // `stat` fails on a link to itself.
    let timeline = folder.path().join("v1").read_dir().unwrap().next().unwrap().unwrap();
    let path = timeline.path().join(old_log(0));
    std::os::unix::fs::symlink(&path, &path).unwrap();

    access.assert_restores(&[], revision);
    access.assert_restores(&[&format!("--to-revision={}", revision - 1)], revision - 1);
}
