//! Finds the endpoints, checks that none leads back to the gateway, and binds the listener.

use std::net::SocketAddr;
use std::time::Duration;

use dns_srv::{Dns, Record};
use go_format::{UrlParts, go_error_text, quote};
use httpd::{Address, Listener};

/// The flags of `etcd gateway start`.
#[derive(PartialEq, Eq, Debug)]
pub struct Options {
    /// `host:port`.
    pub listen_address: String,
    /// URLs or `host:port` pairs. Used if SRV discovery is off or yields no endpoint.
    pub endpoints: Vec<String>,
    /// Empty if SRV discovery is off.
    pub srv_domain: String,
    pub srv_name: String,
    pub insecure_discovery: bool,
    /// The interval between probes of a dead endpoint; not zero.
    pub retry_delay: Duration,
}

/// Why the gateway cannot start, in Go's words.
#[derive(PartialEq, Eq, Debug)]
pub enum Error {
    /// An address is malformed, does not resolve, or is the gateway's own.
    Address(String),
    /// SRV discovery or binding failed.
    Network(String),
}

/// Returns the bound listener and at least one endpoint.
pub async fn start(dns: &impl Dns, options: &Options) -> Result<(Listener, Vec<Record>), Error> {
    let endpoints = endpoints(dns, options).await?;
    let address = check_addresses(dns, &options.listen_address, &endpoints).await?;
    let listener = Listener::bind(&Address::Tcp(address)).await.map_err(|error| {
        Error::Network(format!("listen tcp {address}: bind: {}", go_error_text(&error)))
    })?;
    Ok((listener, endpoints))
}

/// The endpoints from DNS, or else those of `--endpoints`.
async fn endpoints(dns: &impl Dns, options: &Options) -> Result<Vec<Record>, Error> {
    let Options { srv_domain, srv_name, insecure_discovery, .. } = options;
    if !srv_domain.is_empty() {
        let found =
            dns_srv::discover_endpoints(dns, srv_domain, srv_name, *insecure_discovery).await;
        let found = found.map_err(|error| Error::Network(error.to_string()))?;
        if !found.is_empty() {
            return Ok(found.into_iter().map(|endpoint| endpoint.record).collect());
        }
        tracing::warn!("no SRV endpoint passed validation; falling back to --endpoints");
    }

    if options.endpoints.is_empty() {
        return Err(Error::Address("no endpoints found".to_owned()));
    }
    let record = |endpoint: &String| {
        let address = without_scheme(endpoint);
        let malformed = || Error::Address(format!("error parsing endpoint {}", quote(address)));
        let (host, port) = split_address(address).ok_or_else(malformed)?;
        Ok(Record { target: host.to_owned(), port, priority: 0, weight: 0 })
    };
    options.endpoints.iter().map(record).collect()
}

/// The `host:port` of a URL. Any other text is returned unchanged.
fn without_scheme(endpoint: &str) -> &str {
    let host = UrlParts::of_endpoint(endpoint).host;
    if host.is_empty() { endpoint } else { host }
}

/// Splits `host:port`. An IPv6 host needs brackets, and keeps them.
fn split_address(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    (is_bracketed || !host.contains(':')).then_some((host, port.parse().ok()?))
}

/// Resolves every address and returns the one to listen on: the first IPv4 address, if any.
async fn check_addresses(
    dns: &impl Dns,
    listen: &str,
    endpoints: &[Record],
) -> Result<SocketAddr, Error> {
    let Some((host, _)) = split_address(listen) else {
        return Err(Error::Address(format!("failed to validate listen address: {listen}")));
    };
    let own = dns.resolve(listen).await.unwrap_or_default();
    let Some(chosen) = own.iter().copied().min_by_key(SocketAddr::is_ipv6) else {
        return Err(Error::Address(format!("failed to resolve listen host: {host}")));
    };

    // With itself as an endpoint, the gateway would forward a connection to itself without end.
    for endpoint in endpoints {
        let address = endpoint.address();
        let target = &endpoint.target;
        let unresolved = |_| Error::Address(format!("failed to resolve endpoint host: {target}"));
        let found = dns.resolve(&address).await.map_err(unresolved)?;
        if let Some(found) = found.iter().find(|found| own.iter().any(|own| reaches(found, own))) {
            return Err(Error::Address(format!(
                "SRV or endpoint ({address}->{found}) should not resolve to the gateway listen \
                 addr ({listen})"
            )));
        }
    }
    Ok(chosen)
}

/// Whether dialing `endpoint` is certain to reach a listener bound to `listen`.
fn reaches(endpoint: &SocketAddr, listen: &SocketAddr) -> bool {
    let is_local = endpoint.ip().is_loopback() || endpoint.ip().is_unspecified();
    endpoint.port() == listen.port()
        && (endpoint.ip() == listen.ip() || (listen.ip().is_unspecified() && is_local))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Publishes one plain endpoint under `cluster.test`, and resolves only IP addresses.
    struct Zone;

    fn published() -> Record {
        Record { target: "m1.cluster.test.".to_owned(), port: 7, priority: 3, weight: 9 }
    }

    impl Dns for Zone {
        async fn srv(&self, name: &str) -> Result<Vec<Record>, String> {
            Ok(Vec::from_iter((name == "_etcd-client._tcp.cluster.test").then(published)))
        }

        async fn resolve(&self, host: &str) -> Result<Vec<SocketAddr>, String> {
            host.parse().map(|address| vec![address]).map_err(|_| "no such host".to_owned())
        }
    }

    fn options(listen: &str, endpoints: &[&str]) -> Options {
        Options {
            listen_address: listen.to_owned(),
            endpoints: endpoints.iter().map(ToString::to_string).collect(),
            srv_domain: String::new(),
            srv_name: String::new(),
            insecure_discovery: false,
            retry_delay: Duration::from_secs(1),
        }
    }

    #[tokio::test]
    async fn endpoints_are_urls_or_addresses() {
        let options = options("", &["https://u:p@a:1/path", "b:2", "http://[::1]:3"]);
        let found = endpoints(&Zone, &options).await.unwrap();
        assert_eq!(
            found.iter().map(Record::address).collect::<Vec<_>>(),
            ["a:1", "b:2", "[::1]:3"]
        );
    }

    #[tokio::test]
    async fn plain_srv_records_need_insecure_discovery() {
        let mut options =
            Options { srv_domain: "cluster.test".to_owned(), ..options("", &["a:1"]) };
        assert_eq!(endpoints(&Zone, &options).await.unwrap()[0].address(), "a:1");
        options.insecure_discovery = true;
        assert_eq!(endpoints(&Zone, &options).await.unwrap(), [published()]);
        options.srv_domain = "other.test".to_owned();
        let missing = endpoints(&Zone, &options).await;
        assert!(matches!(missing, Err(Error::Network(text)) if text.contains("no such host")));
    }

    #[tokio::test]
    async fn bad_addresses_have_go_messages() {
        let own = "SRV or endpoint (127.0.0.1:1->127.0.0.1:1) should not resolve to the gateway \
                   listen addr";
        let cases: [(&str, &[&str], &str); 9] = [
            ("127.0.0.1:0", &[], "no endpoints found"),
            ("127.0.0.1:0", &["http://a"], "error parsing endpoint \"a\""),
            ("127.0.0.1:0", &["a:70000"], "error parsing endpoint \"a:70000\""),
            ("127.0.0.1:0", &["::1:2"], "error parsing endpoint \"::1:2\""),
            ("127.0.0.1:0", &["a:1"], "failed to resolve endpoint host: a"),
            ("nowhere", &["a:1"], "failed to validate listen address: nowhere"),
            ("b:0", &["a:1"], "failed to resolve listen host: b"),
            ("127.0.0.1:1", &["127.0.0.1:1"], &format!("{own} (127.0.0.1:1)")),
            ("0.0.0.0:1", &["127.0.0.1:1"], &format!("{own} (0.0.0.0:1)")),
        ];
        for (listen, endpoints, expected) in cases {
            let error = start(&Zone, &options(listen, endpoints)).await.unwrap_err();
            assert_eq!(error, Error::Address(expected.to_owned()));
        }
    }
}
