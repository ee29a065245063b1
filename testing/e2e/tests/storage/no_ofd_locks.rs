//! A member in a sandbox without open-file-description locks, which `no_ofd_locks.c` imitates.

use std::fs::{File, TryLockError};

use e2e::{Member, preload_library, runtime, server_under_test};

#[test]
#[ignore = "needs a C compiler"]
fn wal_is_locked_with_flock_instead() {
    let mut member = Member::new("no-ofd-locks", server_under_test(), &[]);
    let library = member.folder().join("no_ofd_locks.so");
    member.options.variables.push(preload_library(include_str!("no_ofd_locks.c"), &library));
    member.start();
    runtime().block_on(async { member.api().await.put(b"key", b"value").await.unwrap() });
    member.terminate();

    member.start();
    let found = runtime().block_on(async { member.api().await.all_at(0).await.unwrap() });
    assert_eq!(found.kvs.len(), 1);
    let segment = member.options.data_dir.join("member/wal/0000000000000000-0000000000000000.wal");
    let locked = File::open(segment).unwrap().try_lock();
    assert!(matches!(locked, Err(TryLockError::WouldBlock)), "{locked:?}");
}
