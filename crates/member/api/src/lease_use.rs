//! Measures the leases, and names the clients that leak them. The database does not record which
//! client granted a lease, so each member remembers its own latest grants.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Mutex;

use ::lease::{Lease, View};
use prost::Message;
use proto::leasepb;
use proto::oxetcd::v1::{LeaseClient, LeaseUse};
use types::{LeaseId, locked};

use crate::authorize::Principal;

/// At this many grants, at least half of them are forgotten.
const GRANTS_MAX: usize = 4096;
const CLIENTS_MAX: usize = 3;
const NAME_CHARS_MAX: usize = 128;
/// What a page holds for each lease besides its value: the ID and a leaf element.
const RECORD_OVERHEAD: usize = 8 + 16;

/// The latest grants with the names of their clients, oldest first.
#[derive(Default)]
pub(crate) struct Grants(Mutex<Vec<(LeaseId, String)>>);

impl Grants {
    pub(crate) fn record(&self, id: LeaseId, principal: &Principal<'_>, leases: &View) {
        let name = client_name(principal);
        let mut grants = locked(&self.0);
        if grants.len() >= GRANTS_MAX {
            grants.retain(|(id, _)| keyless(leases, *id).is_some());
            let oldest = grants.len().saturating_sub(GRANTS_MAX / 2);
            grants.drain(..oldest);
        }
        grants.push((id, name));
    }

    /// Visits every lease.
    pub(crate) fn report(&self, leases: &View) -> LeaseUse {
        let mut report = LeaseUse::default();
        for Lease { id, ttl, remaining_ttl } in leases.iter() {
            let record = leasepb::Lease { id: id.get(), ttl, remaining_ttl };
            let bytes = (record.encoded_len() + RECORD_OVERHEAD) as u64;
            report.count += 1;
            report.bytes += bytes;
            if leases.keys(id).next().is_none() {
                report.keyless_count += 1;
                report.keyless_bytes += bytes;
            }
        }
        report.clients = self.clients(leases);
        report
    }

    /// The clients with the most leases without keys, among the remembered grants.
    fn clients(&self, leases: &View) -> Vec<LeaseClient> {
        let grants = locked(&self.0).clone();

        // A client that chooses its IDs can be granted the same one again.
        let mut seen = std::collections::BTreeSet::new();
        let mut clients = BTreeMap::new();
        for (id, name) in grants.into_iter().rev() {
            if !seen.insert(id) {
                continue;
            }
            let Some(lease) = keyless(leases, id) else { continue };
            let client = clients.entry(name).or_insert_with_key(|name| LeaseClient {
                name: name.clone(),
                count: 0,
                latest_id: id.get(),
                latest_ttl: lease.ttl,
            });
            client.count += 1;
        }

        let mut clients = Vec::from_iter(clients.into_values());
        clients.sort_by_key(|client| Reverse(client.count));
        clients.truncate(CLIENTS_MAX);
        clients
    }
}

/// The lease, if it exists and has no keys.
fn keyless(leases: &View, id: LeaseId) -> Option<Lease> {
    leases.lookup(id).filter(|_| leases.keys(id).next().is_none())
}

/// Leaves the port out, so that a client that reconnects for each grant has one name.
fn client_name(principal: &Principal<'_>) -> String {
    let source = principal.caller.source.as_deref();
    let (address, certificate) = source.map_or(("", ""), |it| (it.address(), it.certificate()));
    let (kind, name) = match (&*principal.identity.user, certificate) {
        ("", "") => ("a client", ""),
        ("", certificate) => ("certificate ", certificate),
        (user, _) => ("user ", user),
    };
    let host = address.rsplit_once(':').map_or("the member's host", |(host, _)| host);
    format!("{kind}{} from {host}", display::line(name, NAME_CHARS_MAX))
}
