//! Leases that are granted and never used. No quota on a prefix limits them.

use std::time::Duration;

use display::{count, duration, size};
use proto::oxetcd::v1::LeaseUse;

use crate::{Facts, Finding, Observation, Severity};

/// Leases without keys are a leak from this number, or from this share of the quota. A few are
/// normal: each idle session of a lock or an election has one.
const LEAK_COUNT: u64 = 10_000;
const LEAK_QUOTA_PERCENT: u64 = 5;

fn leak(observation: &Observation) -> Option<&LeaseUse> {
    let bytes_max = observation.quota.map_or(u64::MAX, |quota| quota / 100 * LEAK_QUOTA_PERCENT);
    let leases = observation.check.leases.as_ref();
    leases.filter(|it| it.keyless_count >= LEAK_COUNT || it.keyless_bytes > bytes_max)
}

pub fn lease_leak(facts: &Facts) -> Finding {
    let mut evidence = Vec::new();
    // Leases are replicated, so one member's count stands for the cluster.
    if let Some(leases) = facts.observed().find_map(|(_, observation)| leak(observation)) {
        let keyless = count(leases.keyless_count);
        let all = count(leases.count);
        let bytes = size(leases.keyless_bytes);
        evidence.push(format!("{keyless} of {all} leases have no key, and take {bytes}"));
    }

    // Each member knows only the clients to which it has granted leases.
    let mut clients = Vec::new();
    for (member, observation) in facts.observed() {
        if let Some(leases) = leak(observation) {
            clients.extend(leases.clients.iter().map(|client| (member, client)));
        }
    }
    clients.sort_by_key(|(_, client)| std::cmp::Reverse(client.count));
    let most = clients.first().map_or(0, |(_, client)| client.count);
    // Clients with a few idle sessions are not suspects.
    for (member, client) in clients.iter().filter(|(_, it)| it.count >= (most / 10).max(10)) {
        evidence.push(format!(
            "{}: {} was granted at least {} of them, last {:016x} with a TTL of {}",
            member.label(),
            display::name(&client.name),
            count(client.count),
            client.latest_id,
            duration(Duration::from_secs(client.latest_ttl.unsigned_abs()))
        ));
    }

    if evidence.len() == 1 {
        evidence.push(
            "the client is unknown: only the oxetcd member that grants a lease knows it, until it \
             restarts"
                .to_owned(),
        );
    }

    Finding {
        name: "lease-leak",
        severity: Severity::Warning,
        summary: "Many leases have no key, and no quota on a prefix limits them.".to_owned(),
        evidence,
        advice: "Make the client reuse or revoke its leases, or delete its user. A lease that is \
                 not renewed expires after its TTL, and etcdctl lease revoke removes it at once.",
        command: facts.etcdctl("lease list"),
        last_resort: None,
    }
}
