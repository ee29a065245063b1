//! Locks that do not wait.

use std::path::Path;
use std::sync::Arc;

use client::{Keys, Mutex, Session};

use crate::support::start;

on_both_servers!(failed_try_lock_leaves_the_queue);

async fn failed_try_lock_leaves_the_queue(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let first = Session::new(Arc::new(client.clone()), 600).await.unwrap();
    let second = Session::new(Arc::new(client.clone()), 600).await.unwrap();
    let held = Mutex::try_lock(&first, b"lock").await.unwrap().unwrap();
    assert!(Mutex::try_lock(&second, b"lock").await.unwrap().is_none());
    let queue = client.get(Keys::all()).await.unwrap().kvs;
    assert_eq!((queue.len(), &queue[0].key), (1, held.key()));
    assert!(Mutex::try_lock(&first, b"lock").await.unwrap().is_some());
    held.unlock().await.unwrap();
    assert!(Mutex::try_lock(&second, b"lock").await.unwrap().is_some());
}
