//! Tests application code against a real member inside the test's process.
//!
//! `cargo test -p oxetcd --features examples --example embedded_test`

use oxetcd::{Client, Compare, Error, Put};

/// The code under test: assigns a job to a worker, and returns false if it already has one.
pub async fn claim(client: &Client, job: &str, worker: &str) -> Result<bool, Error> {
    Ok(client.txn().when(Compare::missing(job)).then(Put::new(job, worker)).await?.succeeded)
}

#[tokio::test]
async fn job_is_claimed_only_once() -> Result<(), Box<dyn std::error::Error>> {
    // Each server has its own ports and temporary data, so tests can run in parallel.
    let server = oxetcd::Server::builder().start().await?;
    let client = server.client();

    assert!(claim(&client, "jobs/1", "ann").await?);
    assert!(!claim(&client, "jobs/1", "bob").await?);
    assert_eq!(client.get("jobs/1").await?.kvs[0].value, "ann");
    Ok(())
}
