//! The DNS queries, and the order of their records.

use std::net::{IpAddr, SocketAddr};

use env::{RealRng, Rng};
use hickory_resolver::proto::rr::{Name, RData, RecordType};

use crate::resolver::lookup;

/// One SRV record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The host name, with its trailing dot.
    pub target: String,
    /// The TCP port.
    pub port: u16,
    /// Clients use the reachable targets with the lowest priority.
    pub priority: u16,
    /// The target's share of the connections among targets of equal priority.
    pub weight: u16,
}

impl Record {
    /// `target:port`, with the target's trailing dot, so that no search domain applies.
    pub fn address(&self) -> String {
        format!("{}:{}", self.target, self.port)
    }
}

/// A name service. An error is the bare cause, such as `no such host`.
pub trait Dns: Sync {
    /// The SRV records of `name`, in any order.
    fn srv(&self, name: &str) -> impl Future<Output = Result<Vec<Record>, String>> + Send;

    /// The socket addresses of `host:port`.
    fn resolve(&self, host: &str) -> impl Future<Output = Result<Vec<SocketAddr>, String>> + Send;
}

/// The name servers of `/etc/resolv.conf` for SRV records, and the C library for addresses, which
/// is what later connections use.
#[derive(Clone, Copy, Debug)]
pub struct SystemDns;

/// Go's text for a name without records.
const NO_SUCH_HOST: &str = "no such host";

impl Dns for SystemDns {
    async fn srv(&self, name: &str) -> Result<Vec<Record>, String> {
        let name = Name::from_str_relaxed(name).map_err(|error| error.to_string())?;
        let found = lookup(name, RecordType::SRV).await?;
        let records = found.into_iter().filter_map(|data| match data {
            RData::SRV(srv) => Some(Record {
                target: srv.target.to_ascii(),
                port: srv.port,
                priority: srv.priority,
                weight: srv.weight,
            }),
            _ => None,
        });
        Ok(records.collect())
    }

    async fn resolve(&self, host: &str) -> Result<Vec<SocketAddr>, String> {
        // The C library does not match `name.` with `name` in /etc/hosts; Go's resolver does.
        let found = match dial::resolve_host_port(host).await {
            Err(_) if host.contains(".:") => {
                dial::resolve_host_port(&host.replace(".:", ":")).await
            }
            found => found,
        };
        found.map_err(|error| error.to_string())
    }
}

/// All names of an address, with their trailing dots: those in `/etc/hosts`, or else its PTR records.
///
/// # Errors
/// If no name server gives a usable response.
pub async fn reverse_names(address: IpAddr) -> Result<Vec<String>, String> {
    let found = lookup(Name::from(address), RecordType::PTR).await?;
    let names = found.into_iter().filter_map(|data| match data {
        RData::PTR(name) => Some(name.0.to_ascii()),
        _ => None,
    });
    Ok(names.collect())
}

/// The usable records of `_service._tcp.domain`, at least one, in the order to try them.
pub(crate) async fn records(
    dns: &impl Dns,
    service: &str,
    domain: &str,
) -> Result<Vec<Record>, String> {
    let name = format!("_{service}._tcp.{domain}");
    let mut records = dns.srv(&name).await.map_err(|cause| format!("lookup {name}: {cause}"))?;
    records.retain(|record| is_host_name(&record.target));
    if records.is_empty() {
        return Err(format!("lookup {name}: {NO_SUCH_HOST}"));
    }
    order(&mut records, &mut RealRng);
    Ok(records)
}

/// False for `.`, which means that the service is not offered, and for a target whose characters
/// would change the meaning of a URL or of a member list.
fn is_host_name(target: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    target.len() > 1 && target.bytes().all(allowed)
}

/// Sorts by priority. Within a priority, each position is drawn in proportion to the weights.
pub(crate) fn order(records: &mut [Record], rng: &mut impl Rng) {
    records.sort_by_key(|record| record.priority);
    for group in records.chunk_by_mut(|one, other| one.priority == other.priority) {
        for next in 0..group.len() {
            let rest = &mut group[next..];
            let draw = rng.below(rest.iter().map(|record| u64::from(record.weight)).sum());
            let mut sum = 0;
            let chosen = rest.iter().position(|record| {
                sum += u64::from(record.weight);
                sum > draw
            });
            rest.swap(0, chosen.unwrap_or(0));
        }
    }
}

/// The one address that identifies `host:port`: the first IPv4 address, or else the first address.
pub(crate) async fn address(dns: &impl Dns, host: &str) -> Result<SocketAddr, String> {
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    let all = dns.resolve(host).await.map_err(|cause| format!("lookup {name}: {cause}"))?;
    let first = all.iter().find(|address| address.is_ipv4()).or(all.first());
    first.copied().ok_or_else(|| format!("lookup {name}: {NO_SUCH_HOST}"))
}
