//! Queries the name servers of `/etc/resolv.conf` one at a time and in order, as Go's resolver does.
//!
//! The library's own pool races two servers, so one that does not know a private zone can win. It
//! also takes a refusal as final, and has one timeout for all servers. So each gets its own pool.
//!
//! Invariant: nothing is cached between lookups, because a pod's names change when it becomes ready.

use std::net::Ipv4Addr;
use std::pin::Pin;
use std::time::Duration;

use hickory_resolver::Resolver;
use hickory_resolver::config::{NameServerConfig, ResolverConfig, ResolverOpts};
use hickory_resolver::net::{DnsError, NetError};
use hickory_resolver::proto::op::ResponseCode;
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use hickory_resolver::system_conf::read_system_conf;

use crate::sockets::ConnectedSockets;

const TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// The records of a name, which are none if it does not exist, or the cause of the failure.
type Found = Result<Vec<RData>, String>;

/// Looks up a name, with the search domains unless it is fully qualified.
///
/// Boxed, so that the resolver is compiled once and not in every crate that awaits a query.
pub(crate) fn lookup(name: Name, kind: RecordType) -> Pin<Box<dyn Future<Output = Found> + Send>> {
    Box::pin(async move {
        let loaded = tokio::task::spawn_blocking(NameServers::load).await;
        let servers = loaded.map_err(|error| error.to_string())??;

        // A name that could not be checked is not reported as missing.
        let mut found = Ok(Vec::new());
        for name in servers.candidates(name) {
            match servers.query(&name, kind).await {
                Ok(records) if records.is_empty() => {}
                Ok(records) => return Ok(records),
                Err(cause) => found = found.and(Err(cause)),
            }
        }
        found
    })
}

struct NameServers {
    /// One for each server, in the order of the file.
    resolvers: Vec<Resolver<ConnectedSockets>>,
    search: Vec<Name>,
    /// The dots from which a name is tried as it is before the search domains.
    ndots: usize,
    /// The rounds over all servers.
    attempts: usize,
    /// Precedes the cause of a failure. Empty if the file is in use.
    config_error: String,
}

impl NameServers {
    /// Reads `/etc/resolv.conf` and `/etc/hosts`. Blocks.
    fn load() -> Result<Self, String> {
        // Go and the C library fall back on the local name server too.
        let mut config_error = String::new();
        let (config, mut options) = read_system_conf().unwrap_or_else(|error| {
            config_error = format!("cannot use /etc/resolv.conf: {error}; ");
            let local = NameServerConfig::udp_and_tcp(Ipv4Addr::LOCALHOST.into());
            (ResolverConfig::from_name_servers(vec![local]), ResolverOpts::default())
        });
        let (host_domain, mut search, servers) = config.into_parts();
        if search.is_empty() {
            search.extend(host_domain);
        }

        // The library would repeat a query at the same server.
        let attempts = std::mem::take(&mut options.attempts).max(1);
        options.timeout = options.timeout.max(TIMEOUT_MIN);
        // Without EDNS, more than 512 bytes of records need TCP, which firewalls often block.
        options.edns0 = true;

        let mut resolvers = Vec::new();
        for server in servers {
            let config = ResolverConfig::from_name_servers(vec![server]);
            let builder = Resolver::builder_with_config(config, ConnectedSockets::default());
            let resolver = builder.with_options(options.clone()).build();
            resolvers.push(resolver.map_err(|error| error.to_string())?);
        }
        Ok(Self { resolvers, search, ndots: options.ndots, attempts, config_error })
    }

    /// The fully qualified names to try for `name`, in order.
    fn candidates(&self, mut name: Name) -> Vec<Name> {
        if name.is_fqdn() {
            return vec![name];
        }

        let in_domain = |domain| name.clone().append_domain(domain).ok();
        let mut names: Vec<Name> = self.search.iter().filter_map(in_domain).collect();
        let has_ndots = usize::from(name.num_labels()) > self.ndots;
        name.set_fqdn(true);
        names.insert(if has_ndots { 0 } else { names.len() }, name);
        names
    }

    /// The response of the first server that knows the records, or that there are none.
    async fn query(&self, name: &Name, kind: RecordType) -> Found {
        let mut failure = String::new();
        for _ in 0..self.attempts {
            for resolver in &self.resolvers {
                match resolver.lookup(name.clone(), kind).await {
                    Ok(lookup) => {
                        return Ok(lookup.answers().iter().map(|it| it.data.clone()).collect());
                    }
                    Err(error) if is_denial(&error) => return Ok(Vec::new()),
                    Err(error) => failure = format!("{}{error}", self.config_error),
                }
            }
        }
        Err(failure)
    }
}

/// Whether a server states that there are no such records. One that does not recurse only refers
/// to other servers, which says nothing about them.
fn is_denial(error: &NetError) -> bool {
    let NetError::Dns(DnsError::NoRecordsFound(empty)) = error else { return false };
    empty.response_code == ResponseCode::NXDomain || empty.soa.is_some() || empty.ns.is_none()
}
