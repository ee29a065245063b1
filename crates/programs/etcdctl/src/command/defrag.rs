//! `defrag`.

use cli::failure::{ERROR, Failure};
use cli::{Spec, errln, flags, write_out};
use client::Safety;
use proto::etcdserverpb::DefragmentRequest;
use std::time::Instant;

use super::endpoint::{CLUSTER, endpoints, took};
use super::offline::DEFRAG_DATA_DIR;
use crate::context::Context;

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "defrag",
        summary: "Defragments the members' databases to release free space",
        flags: flags![CLUSTER, DEFRAG_DATA_DIR],
        ..Spec::default()
    }
}

/// Defragments the endpoints one at a time.
///
/// # Errors
/// If any endpoint failed. The remaining endpoints are still defragmented.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let mut failed = false;
    for endpoint in endpoints(context).await? {
        let client = context.client_of(vec![endpoint.clone()]).await?;
        let start = Instant::now();
        let request = DefragmentRequest {};
        // The member first finishes a running compaction, so even a small database can take long.
        let outcome = context.timed_transfer(&client, client.send(Safety::Write, &request)).await;
        let took = took(start.elapsed());

        match outcome {
            Ok(_) => {
                let shown = display::redact_setting("endpoints", &endpoint);
                let line = format!("Finished defragmenting etcd member[{shown}]. took {took}\n");
                write_out(line.as_bytes())?;
            }
            Err(error) => {
                failed = true;
                context.note_failure(&endpoint, &error);
                errln!("Failed to defragment etcd member[{endpoint}]. took {took}. ({error})");
            }
        }
    }
    if failed { Err(Failure::silent(ERROR)) } else { Ok(()) }
}
