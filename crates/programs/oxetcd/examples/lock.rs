//! Two workers take turns with a lock, and elect a leader.
//!
//! `cargo run -p oxetcd --features examples --example lock`

use std::sync::Arc;

use oxetcd::{Put, SESSION_TTL, Server, Session};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // For an existing cluster, use `Client::connect(endpoints).await?`.
    let server = Server::builder().start().await?;
    let client = Arc::new(server.client());

    // Each worker has a session. If the worker dies, its lease expires and releases its locks.
    let first = Session::new(Arc::clone(&client), SESSION_TTL).await?;
    let second = Session::new(Arc::clone(&client), SESSION_TTL).await?;

    let lock = first.lock("locks/report").await?;
    assert!(second.try_lock("locks/report").await?.is_none());
    println!("the first worker holds the lock");

    // A stalled worker can lose its lock without noticing, so the write checks for ownership.
    assert!(client.txn().when(lock.is_owner()).then(Put::new("report", "done")).await?.succeeded);
    // An early return or a panic would release the lock too.
    drop(lock);

    let lock = second.lock("locks/report").await?;
    println!("the second worker holds the lock");
    lock.unlock().await?;

    let leadership = first.campaign("scheduler", "first").await?;
    assert_eq!(client.election_leader("scheduler").await?.ok_or("no leader")?.value, "first");
    leadership.resign().await?;

    // A change of a single key needs no lock.
    client.update("report", |old| Some([&old?.value[..], b", checked"].concat())).await?;
    assert_eq!(client.get("report").await?.kvs[0].value, "done, checked");

    first.close().await?;
    second.close().await?;
    Ok(server.shutdown().await?)
}

#[test]
fn runs() {
    main().unwrap();
}
