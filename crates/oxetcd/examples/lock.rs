//! Two workers take turns with a lock.
//!
//! `cargo run -p oxetcd --features examples --example lock`

use std::sync::Arc;

use oxetcd::{Compare, Mutex, Put, SESSION_TTL, Server, Session};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // For an existing cluster, use `Client::connect(endpoints).await?`.
    let server = Server::builder().start().await?;
    let client = Arc::new(server.client());

    // Each worker has a session. If the worker dies, its lease expires and releases its locks.
    let first = Session::new(Arc::clone(&client), SESSION_TTL).await?;
    let second = Session::new(Arc::clone(&client), SESSION_TTL).await?;

    let lock = Mutex::lock(&first, b"locks/report").await?;
    assert!(Mutex::try_lock(&second, b"locks/report").await?.is_none());
    println!("the first worker holds the lock");

    // A stalled worker can lose its lock without noticing, so the write checks for the lock's key.
    let still_held = Compare::exists(lock.key());
    assert!(client.txn().when(still_held).then(Put::new("report", "done")).await?.succeeded);
    lock.unlock().await?;

    let lock = Mutex::lock(&second, b"locks/report").await?;
    println!("the second worker holds the lock");
    lock.unlock().await?;

    first.close().await?;
    second.close().await?;
    Ok(server.shutdown().await?)
}

#[test]
fn runs() {
    main().unwrap();
}
