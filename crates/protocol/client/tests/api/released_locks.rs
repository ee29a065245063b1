//! `Mutex` and `Leadership`, as programs for release 0.2.0 use them.

#![allow(deprecated)]

use std::path::Path;
use std::sync::Arc;

use client::{Error, Keys, Leadership, Mutex, Session};
use futures_util::FutureExt;

use crate::support::start;
use crate::waits::{pending_until, queued, session, soon};

harness::on_both_servers!(
    async failed_try_lock_leaves_the_queue,
    async abandoned_waits_leave_the_queue,
    async dropped_handles_keep_their_key,
    async holder_learns_of_a_revocation,
    async revoked_candidate_does_not_lead,
    async guards_and_mutexes_of_a_session_exclude_each_other
);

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

async fn abandoned_waits_leave_the_queue(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let (first, second) = (session(&client).await, session(&client).await);
    let held = Mutex::lock(&first, b"q").await.unwrap();
    pending_until(soon(Mutex::lock(&second, b"q")), queued(&client, 2)).await;
    queued(&client, 1).await;
    pending_until(soon(Leadership::campaign(&second, b"q", b"")), queued(&client, 2)).await;
    queued(&client, 1).await;

    // The key stays while another wait uses it.
    let mut patient = Box::pin(Mutex::lock(&second, b"q"));
    pending_until(&mut patient, queued(&client, 2)).await;
    pending_until(soon(Mutex::lock(&second, b"q")), queued(&client, 2)).await;
    assert!(Mutex::try_lock(&second, b"q").await.unwrap().is_none());
    held.unlock().await.unwrap();
    soon(patient).await.unwrap();
}

async fn dropped_handles_keep_their_key(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let first = session(&client).await;
    drop(Mutex::lock(&first, b"q").await.unwrap());
    drop(Leadership::campaign(&first, b"vote", b"me").await.unwrap());
    pending_until(soon(Mutex::lock(&first, b"q")), async {}).await;
    let second = session(&client).await;
    assert!(Mutex::try_lock(&second, b"q").await.unwrap().is_none());

    let _lock = Mutex::lock(&first, b"q").await.unwrap();
    let leadership = Leadership::campaign(&first, b"vote", b"again").await.unwrap();
    leadership.proclaim(b"new").await.unwrap();
    assert_eq!(client.get(leadership.key()).await.unwrap().kvs[0].value, "new");
    let kvs = client.get(Keys::all()).await.unwrap().kvs;
    assert_eq!(kvs.iter().map(|kv| kv.create_revision).collect::<Vec<_>>(), [2, 3]);
    // This compiles only while the handles, which borrow the session, do not implement `Drop`.
    first.close().await.unwrap();
}

async fn holder_learns_of_a_revocation(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let holder = session(&client).await;
    let _held = Mutex::lock(&holder, b"q").await.unwrap();
    client.lease_revoke(holder.lease()).await.unwrap();
    soon(holder.lost()).await;
}

async fn revoked_candidate_does_not_lead(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let (first, second) = (session(&client).await, session(&client).await);
    let leader = Leadership::campaign(&first, b"q", b"").await.unwrap();
    let mut campaign = Box::pin(Leadership::campaign(&second, b"q", b""));
    pending_until(&mut campaign, queued(&client, 2)).await;
    client.lease_revoke(second.lease()).await.unwrap();
    leader.resign().await.unwrap();
    assert!(matches!(campaign.await, Err(Error::SessionExpired)));
}

async fn guards_and_mutexes_of_a_session_exclude_each_other(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let shared = session(&client).await;
    let _outlasts_its_key = Mutex::lock(&shared, b"q").boxed().await.unwrap();
    assert!(shared.try_lock("q").await.unwrap().is_none());
    let mut wait = Box::pin(shared.lock("q"));
    pending_until(&mut wait, queued(&client, 1)).await;
    Mutex::lock(&shared, b"q").await.unwrap().unlock().await.unwrap();
    let guard = soon(wait).await.unwrap();
    assert!(Mutex::try_lock(&shared, b"q").boxed().await.unwrap().is_none());
    drop(guard);
    queued(&client, 0).await;
}
