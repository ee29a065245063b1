//! The ways to an endpoint: directly, or through the HTTP proxy that the environment names.
//!
//! Invariant: a proxy that fails or hangs only delays the direct attempt.

use std::io;
use std::net::IpAddr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dial::http1::Io;
use futures_util::future::{BoxFuture, Either, select};
use go_format::UrlParts;
use http::uri::{Scheme, Uri};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::target::Target;

/// The longest time for which only the proxy is tried.
const HEAD_START_MAX: Duration = Duration::from_millis(500);

static VARIABLES: OnceLock<Variables> = OnceLock::new();
static DIALS: AtomicU64 = AtomicU64::new(0);

/// How often the clients of this process have dialed. This is internal to `etcdctl`.
#[doc(hidden)]
pub fn dial_count() -> u64 {
    DIALS.load(Ordering::Relaxed)
}

/// Makes all clients of this process follow `HTTPS_PROXY` and `NO_PROXY`, or their lower-case
/// forms, as Go's client does. They apply with and without TLS, but not to loopback addresses.
/// If a member does not respond through the proxy within 0.5 s, it is also dialed directly.
pub fn use_proxy_variables() {
    let read = |names: [&str; 2]| {
        names.iter().flat_map(std::env::var).find(|value| !value.is_empty()).unwrap_or_default()
    };
    VARIABLES.get_or_init(|| Variables {
        proxy: read(["HTTPS_PROXY", "https_proxy"]),
        excluded: read(["NO_PROXY", "no_proxy"]),
    });
}

struct Variables {
    proxy: String,
    excluded: String,
}

impl Variables {
    /// `host` has brackets if it is an IPv6 address.
    fn proxy_for(&self, host: &str, port: u16) -> Option<Intercept> {
        let is_local = |ip: IpAddr| ip.to_canonical().is_loopback() || ip.is_unspecified();
        let mut excluded = self.excluded.split(',').map(str::trim);

        // The library lacks Go's forms `host:port` and `*.domain`, and `*` for IP addresses.
        let port = format!(":{port}");
        let hosts = excluded.clone().map(|entry| entry.strip_suffix(&port).unwrap_or(entry));
        let hosts: Vec<_> = hosts.map(|entry| entry.trim_matches(['*', '[', ']'])).collect();

        if host.eq_ignore_ascii_case("localhost")
            || host.trim_matches(['[', ']']).parse().is_ok_and(is_local)
            || excluded.any(|entry| entry == "*")
        {
            return None;
        }

        let matcher = Matcher::builder().https(proxy_url(&self.proxy)?).no(hosts.join(",")).build();
        matcher.intercept(&format!("https://{host}").parse().ok()?)
    }
}

/// Rewrites the value of `HTTPS_PROXY` so that the library reads it as Go does. `None` if its scheme
/// is not that of an HTTP proxy.
fn proxy_url(value: &str) -> Option<String> {
    let UrlParts { scheme, user, host, .. } = UrlParts::of_endpoint(value);
    let scheme = scheme.unwrap_or("http").to_ascii_lowercase();
    if !matches!(&*scheme, "http" | "https") {
        return None;
    }

    // In Go the last `@` ends the credentials, and in the library the first.
    Some(match user {
        Some(user) => format!("{scheme}://{}@{host}", user.replace('@', "%40")),
        None => format!("{scheme}://{host}"),
    })
}

/// Go's gRPC client never uses TLS with the proxy, so the scheme selects only the default port.
fn proxy_port(proxy: &Uri) -> u16 {
    proxy.port_u16().unwrap_or(if proxy.scheme() == Some(&Scheme::HTTPS) { 443 } else { 80 })
}

/// One way to an endpoint.
#[derive(Clone)]
pub(crate) struct Route {
    pub target: Target,
    port: u16,
    proxy: Option<Intercept>,
}

/// Why no route works.
pub(crate) struct Failures<E> {
    pub direct: E,
    /// `None` if no proxy applies.
    pub proxied: Option<E>,
}

impl Route {
    /// Runs `attempt` on the routes to `target`, and returns the first success. The proxy's head
    /// start is a part of `dial_timeout`; the caller enforces the timeout itself.
    pub(crate) async fn try_each<'a, T, E>(
        target: Target,
        has_tls: bool,
        dial_timeout: Duration,
        attempt: impl Fn(Self) -> BoxFuture<'a, Result<T, E>>,
    ) -> Result<T, Failures<E>> {
        let (port, proxy) = match &target {
            Target::Tcp { uri, zone } => {
                let port = uri.port_u16().unwrap_or(if has_tls { 443 } else { 80 });
                // A zone names an interface of this host, which no proxy has.
                let variables = VARIABLES.get().filter(|_| zone.is_none());
                (port, variables.and_then(|it| it.proxy_for(uri.host()?, port)))
            }
            Target::Unix(_) => (0, None),
        };

        let direct = attempt(Self { target: target.clone(), port, proxy: None });
        if proxy.is_none() {
            return direct.await.map_err(|direct| Failures { direct, proxied: None });
        }

        // The direct attempt starts only when it is first polled, after the proxy's head start.
        let mut proxied = attempt(Self { target, port, proxy });
        let first = match timeout(HEAD_START_MAX.min(dial_timeout / 4), &mut proxied).await {
            Ok(result) => Either::Left((result, direct)),
            Err(_) => select(proxied, direct).await,
        };

        match first {
            Either::Left((Ok(done), _)) | Either::Right((Ok(done), _)) => Ok(done),
            Either::Left((Err(error), direct)) => {
                direct.await.map_err(|direct| Failures { direct, proxied: Some(error) })
            }
            Either::Right((Err(direct), proxied)) => {
                proxied.await.map_err(|error| Failures { direct, proxied: Some(error) })
            }
        }
    }

    pub(crate) const fn has_proxy(&self) -> bool {
        self.proxy.is_some()
    }

    /// Opens a connection. `dial_timeout` starts after the lookup, which the resolver limits.
    pub(crate) async fn open(&self, dial_timeout: Duration) -> io::Result<Box<dyn Io>> {
        DIALS.fetch_add(1, Ordering::Relaxed);
        let host = match &self.target {
            Target::Unix(path) => return Ok(Box::new(UnixStream::connect(path).await?)),
            Target::Tcp { uri, .. } => uri.host().unwrap_or_default(),
        };
        let direct_host = self.target.host_with_zone();
        let (first_host, first_port) = match self.proxy.as_ref().map(Intercept::uri) {
            Some(proxy) => (proxy.host().unwrap_or_default(), proxy_port(proxy)),
            None => (direct_host.as_str(), self.port),
        };
        let addresses = dial::resolve(first_host, first_port).await?;

        let connect = Box::pin(async {
            let stream: Box<dyn Io> = Box::new(dial::race(addresses, None).await?);
            let Some(proxy) = &self.proxy else { return Ok(stream) };
            let address = format!("{host}:{}", self.port);
            dial::http1::tunnel(stream, &address, proxy.basic_auth().cloned())
                .await
                .map_err(io::Error::other)
        });
        timeout(dial_timeout, connect).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_and_excluded_hosts_have_no_proxy() {
        for (host, excluded, has_proxy) in [
            ("m1.test", "", true),
            ("localhost", "", false),
            ("127.0.0.2", "", false),
            ("[::1]", "", false),
            ("10.0.0.1", "*", false),
            ("10.0.0.1", "other, 10.0.0.0/8", false),
            ("m1.test", "*.test", false),
            ("m1.test", "m1.test:2379", false),
            ("m1.test", "m1.test:2380", true),
            ("[fd00::1]", "[fd00::1]:2379", false),
        ] {
            let variables = Variables { proxy: "proxy:3128".into(), excluded: excluded.into() };
            assert_eq!(variables.proxy_for(host, 2379).is_some(), has_proxy, "{host} {excluded}");
        }
    }

    #[test]
    fn scheme_of_the_proxy_selects_its_default_port() {
        for (value, expected) in [
            ("proxy", Some(80)),
            ("proxy:3128/", Some(3128)),
            ("HTTP://proxy", Some(80)),
            ("https://proxy", Some(443)),
            ("https://u:p@[fd00::1]:3128", Some(3128)),
            ("socks5://proxy:1080", None),
            ("", None),
        ] {
            let variables = Variables { proxy: value.into(), excluded: String::new() };
            let proxy = variables.proxy_for("m1.test", 2379);
            assert_eq!(proxy.map(|proxy| proxy_port(proxy.uri())), expected, "{value}");
        }
    }
}
