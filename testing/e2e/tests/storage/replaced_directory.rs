//! A running member whose data directory is replaced by a slow copy, or removed.

use std::fs;
use std::net::TcpStream;

use e2e::{Member, runtime, server_under_test};
use harness::http_get;
use harness::poll::{DEADLINE, until, until_async};

/// Waits until the log has `reason`, and checks that the member serves only liveness probes.
fn assert_waits(member: &Member, reason: &str) {
    until(reason, || member.server().log().contains(reason));
    assert_eq!(http_get(member.client_port(), "/livez").unwrap().status, 200);
    assert_eq!(http_get(member.client_port(), "/readyz").unwrap().status, 503);
    let metrics = http_get(member.client_port(), "/metrics").unwrap().body;
    assert!(metrics.contains("etcd_server_has_leader 0"), "{metrics}");
    until("the peer port closes", || {
        TcpStream::connect(("127.0.0.1", member.peer_port())).is_err()
    });
}

#[test]
#[ignore = "waits 10 s for further changes"]
fn member_exits_only_after_the_copy() {
    let mut member = Member::started("slow-copy", server_under_test(), &[]);
    runtime().block_on(async { member.api().await.put(b"key", b"value").await.unwrap() });
    let new = member.options.data_dir.join("member");
    let old = member.folder().join("old");
    fs::rename(&new, &old).unwrap();
    for dir in ["snap", "wal"] {
        fs::create_dir_all(new.join(dir)).unwrap();
    }
    assert_waits(&member, "there is no database");

    for dir in ["snap", "wal"] {
        fs::rename(old.join(dir), new.join(dir)).unwrap();
    }
    assert_eq!(member.wait(DEADLINE), 1);
    member.start();
    let found = runtime().block_on(async { member.api().await.all_at(0).await.unwrap() });
    assert_eq!(found.kvs.len(), 1);
}

#[test]
fn member_that_fails_without_its_directory_waits_for_a_signal() {
    let mut member = Member::started("removed", server_under_test(), &["--snapshot-count=2"]);
    let clean_exit = member.terminate();
    member.start();
    runtime().block_on(async {
        let api = member.api().await;
        fs::rename(&member.options.data_dir, member.folder().join("old")).unwrap();
        // The next snapshot file cannot be written.
        until_async("a put fails", async || api.put(b"key", b"value").await.is_err()).await;
    });
    assert_waits(&member, "waiting for the new data directory");

    assert_eq!(member.terminate(), clean_exit);
    assert!(!member.options.data_dir.exists());
}

#[test]
#[ignore = "needs root, and waits for a minute"]
fn member_exits_if_the_source_of_its_mount_is_deleted() {
    let mut member = Member::new("deleted-volume", server_under_test(), &["--snapshot-count=2"]);
    let source = member.folder().join("source");
    for dir in [&source, &member.options.data_dir] {
        fs::create_dir(dir).unwrap();
    }
    let script = format!(
        "#!/bin/sh\nexec unshare --mount sh -ec 'mount --bind {} {}; exec {} \"$@\"' sh \"$@\"\n",
        source.display(),
        member.options.data_dir.display(),
        member.options.program.display()
    );
    member.options.program = e2e::script(&member.folder().join("container"), &script);
    member.start();

    runtime().block_on(async {
        let api = member.api().await;
        until_async("the source is deleted", async || fs::remove_dir_all(&source).is_ok()).await;
        until_async("a put fails", async || api.put(b"key", b"value").await.is_err()).await;
    });
    assert_waits(&member, "no copy can reach it");
    assert_eq!(member.wait(2 * DEADLINE), 1);
}
