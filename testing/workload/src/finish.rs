//! Finishes a workload: waits until every write has reached every member and watch.

use crate::load::{Load, Recording};
use crate::send::send;
use crate::shared::{Record, Shared};
use anyhow::{Context, Result, bail, ensure};
use checker::{Call, Final, Hash, History, Member, Operation, Outcome};
use proto::etcdserverpb::PutRequest;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// How long members may take to converge.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout of a dial or a read. All members are up, so it only catches a hang.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a lease that is not renewed may outlive its TTL. Elections extend leases.
const LEASE_GRACE: Duration = Duration::from_secs(60);

/// How long short leases may take to expire once faults have stopped.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(60);

/// Implements [`Load::finish`].
pub async fn finish(mut load: Load) -> Result<Recording> {
    load.shared.stop();
    while let Some(joined) = load.clients.join_next().await {
        joined.context("a workload client panicked")?;
    }
    let shared = load.shared;
    let last = last_write(&shared, load.plan.seed).await?;
    wait_for_expiry(&shared, load.plan.lease_ttl).await?;
    // Leases may still expire, so members are polled until they converge.
    let finals = wait_for_convergence(&shared, last).await?;
    let newest = finals.iter().map(|found| found.revision).max().unwrap_or(last);
    shared.target.store(newest, Ordering::Release);
    while let Some(joined) = load.watchers.join_next().await {
        joined.context("a workload watcher panicked")?;
    }
    let hashes = final_hashes(&shared, newest).await?;
    let end = shared.now();
    let record = shared.record(|record| {
        record.hashes.extend(hashes);
        std::mem::take(record)
    });
    ensure!(record.errors.is_empty(), "not recorded: {:?}", record.errors);
    let history = History {
        base: load.plan.base,
        operations: record.operations,
        watches: record.watches,
        starts: record.starts,
        hashes: record.hashes,
        finals,
        end,
        settled: Some(newest),
        lease_grace: Some(LEASE_GRACE),
    };
    let Record { failures, compared, kept_lost, .. } = record;
    Ok(Recording { history, failures, compared, kept_lost })
}

/// Makes a final write after all others. Returns its revision.
async fn last_write(shared: &Shared, seed: u64) -> Result<i64> {
    let start = Instant::now();
    for number in 0_u32.. {
        for (member, endpoint) in shared.members() {
            let Ok(api) = shared.connect(&endpoint, REQUEST_TIMEOUT).await else { continue };
            let value = format!("end of {seed}, {number}");
            let put =
                PutRequest { key: "end".into(), value: value.into(), ..PutRequest::default() };
            let (begin, call) = (shared.now(), Call::Put(put));
            let sent = tokio::time::timeout(CONVERGE_TIMEOUT, send(&api, &call)).await;
            let end = shared.now();
            let outcome = match sent {
                Ok(Ok((header, reply))) => Outcome::Done { end, header, reply },
                Ok(Err(_)) | Err(_) => Outcome::Unknown,
            };
            let revision = match &outcome {
                Outcome::Done { header, .. } => Some(header.revision),
                _ => None,
            };
            let operation = Operation { client: 0, member, begin, call, outcome };
            shared.record(|record| record.operations.push(operation));
            if let Some(revision) = revision {
                return Ok(revision);
            }
        }
        ensure!(start.elapsed() < CONVERGE_TIMEOUT, "no member accepts the final write");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    bail!("no member accepts the final write")
}

/// Waits until all leases with a TTL of at most `ttl_max` have expired. Until then they may
/// legitimately exist long past their deadline, because each new leader resets their TTL.
async fn wait_for_expiry(shared: &Shared, ttl_max: i64) -> Result<()> {
    let of_grant = |operation: &Operation| match &operation.call {
        Call::Grant(grant) if grant.ttl <= ttl_max => Some(grant.id),
        _ => None,
    };
    let short: BTreeSet<i64> =
        shared.record(|record| record.operations.iter().filter_map(of_grant).collect());
    let start = Instant::now();
    loop {
        let mut left = BTreeSet::new();
        for (member, endpoint) in shared.members() {
            let Ok(found) = state(shared, member, &endpoint).await else { continue };
            left.extend(found.kvs.iter().map(|kv| kv.lease).filter(|id| short.contains(id)));
        }
        if left.is_empty() {
            return Ok(());
        }
        ensure!(start.elapsed() < EXPIRY_TIMEOUT, "leases did not expire: {left:x?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Waits until all members are at the same revision, and returns their states.
async fn wait_for_convergence(shared: &Shared, at_least: i64) -> Result<Vec<Final>> {
    let start = Instant::now();
    loop {
        let mut finals = Vec::new();
        let mut unreachable = None;
        for (member, endpoint) in shared.members() {
            match state(shared, member, &endpoint).await {
                Ok(found) => finals.push(found),
                Err(error) => unreachable = Some(error.context(format!("{member} at {endpoint}"))),
            }
        }
        let revisions: Vec<i64> = finals.iter().map(|found| found.revision).collect();
        let equal = revisions.iter().all(|&at| at >= at_least && at == revisions[0]);
        if equal && unreachable.is_none() {
            return Ok(finals);
        }
        if start.elapsed() > CONVERGE_TIMEOUT {
            bail!("members differ: expected {at_least}, found {revisions:?}; {unreachable:?}");
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

async fn state(shared: &Shared, member: Member, endpoint: &str) -> Result<Final> {
    let api = shared.connect(endpoint, REQUEST_TIMEOUT).await?;
    let range =
        tokio::time::timeout(REQUEST_TIMEOUT, api.all()).await.context("the range timed out")??;
    let revision = range.header.context("response without a header")?.revision;
    Ok(Final { member, revision, kvs: range.kvs })
}

async fn final_hashes(shared: &Shared, revision: i64) -> Result<Vec<Hash>> {
    let mut hashes = Vec::new();
    for (member, endpoint) in shared.members() {
        let api = shared.connect(&endpoint, REQUEST_TIMEOUT).await?;
        let hash = crate::compactor::hash(member, &api, revision, 0, REQUEST_TIMEOUT).await;
        hashes.push(hash.with_context(|| format!("{member} returned no hash at {revision}"))?);
    }
    Ok(hashes)
}
