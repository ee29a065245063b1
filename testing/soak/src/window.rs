//! One window: clients run before, during and after a fault, and their history is checked.
//!
//! Each window has a history of its own, so that the soak's memory does not grow with its length.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use checker::{Base, Counts};
use client::{EtcdError, Keys};
use workload::{Load, Plan};

use crate::faults::Fault;
use crate::site::{Site, TIMEOUT, retry};

/// The successful calls before the fault, and again after it.
const STEADY_CALLS: u64 = 1000;
/// With one TTL for all leases, the workload finishes only after the last leased key has expired.
const LEASE_TTL: i64 = 5;

/// Returns how much the checker has covered.
pub async fn run(site: &mut Site, fault: Fault, seed: u64) -> Result<Counts> {
    let base = retry("an empty store", async || clear(site).await).await?;
    let mut load = Load::start(Plan {
        base,
        tls: Some(site.tls.clone()),
        clients: 6,
        lease_clients: 3,
        lease_ttl: LEASE_TTL,
        kept_ttl: LEASE_TTL,
        pause: Duration::from_millis(25),
        ..Plan::new(seed, site.endpoints())
    });

    wait_for_calls(&load, STEADY_CALLS).await?;
    Box::pin(fault.inject(site, &mut load)).await?;
    site.wait_ready()?;
    wait_for_calls(&load, STEADY_CALLS).await?;

    let report = checker::check(&load.finish().await?.history);
    ensure!(report.is_clean(), "{report}");
    Ok(report.counts)
}

/// Fails only if the clients make no progress at all.
async fn wait_for_calls(load: &Load, calls: u64) -> Result<()> {
    let target = load.completed() + calls;
    while load.completed() < target {
        let before = load.completed();
        harness::poll::within_async(TIMEOUT, "a successful call", async || {
            load.completed() > before
        })
        .await?;
    }
    Ok(())
}

/// Removes the previous window's leases, keys and history, since the next one reuses IDs and values.
async fn clear(site: &Site) -> Result<Base> {
    for lease in site.admin.lease_list().await?.leases {
        site.admin.lease_revoke(lease.id).await?;
    }
    let deleted = site.admin.delete(Keys::all()).await?;
    let revision = deleted.header.context("a response has no header")?.revision;
    if let Err(error) = site.admin.compact(revision).await {
        ensure!(error.known() == Some(EtcdError::Compacted), error);
    }

    // After a linearizable read, no member serves an earlier state.
    for endpoint in site.endpoints() {
        let left = site.read_all(&endpoint).await?.count;
        ensure!(left == 0, "{endpoint} still has {left} keys");
    }
    Ok(Base { revision, compact_revision: revision, kvs: Vec::new() })
}
