//! Applies the `AWS_*` variables for connections. `object_store` only collects them, since oxetcd
//! builds the HTTP client.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use object_store::ClientConfigKey as Key;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{ClientBuilder, NoProxy, Proxy};

/// Below the time after which Amazon closes an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The library's units of time, in seconds.
const UNITS: [(&str, f64); 10] = [
    ("ns nsec nanos", 1e-9),
    ("us µs usec", 1e-6),
    ("ms msec millis", 1e-3),
    ("s sec secs second seconds", 1.0),
    ("m min mins minute minutes", 60.0),
    ("h hr hrs hour hours", 3600.0),
    ("d day days", 86_400.0),
    ("w wk wks week weeks", 7.0 * 86_400.0),
    ("M month months", 30.44 * 86_400.0),
    ("y yr yrs year years", 365.25 * 86_400.0),
];

/// Returns a variable's value, or the library's default.
pub struct Variables<'a>(pub &'a dyn Fn(Key) -> Option<String>);

impl Variables<'_> {
    /// The protocols that a TLS handshake offers.
    pub fn alpn_protocols(&self) -> Vec<Vec<u8>> {
        let http1 = b"http/1.1".to_vec();
        let http2 = b"h2".to_vec();
        match (self.is_on(Key::Http1Only), self.is_on(Key::Http2Only)) {
            (_, true) => vec![http2],
            (true, false) => vec![http1],
            (false, false) => vec![http2, http1],
        }
    }

    /// A builder with all settings but those of TLS.
    pub fn builder(&self) -> Result<ClientBuilder, String> {
        let duration = |key| self.parse(key, parse_duration);
        let idle_max = self.parse(Key::PoolMaxIdlePerHost, |it| it.parse().ok())?;
        let mut builder = ClientBuilder::new()
            .user_agent(self.0(Key::UserAgent).unwrap_or_else(|| "oxetcd".to_owned()))
            .dns_resolver(Resolver { shuffles: self.is_on(Key::RandomizeAddresses) })
            .connect_timeout(duration(Key::ConnectTimeout)?.unwrap_or(CONNECT_TIMEOUT))
            .pool_idle_timeout(duration(Key::PoolIdleTimeout)?.unwrap_or(IDLE_TIMEOUT))
            .pool_max_idle_per_host(idle_max.unwrap_or(usize::MAX))
            .http2_keep_alive_interval(duration(Key::Http2KeepAliveInterval)?)
            .http2_keep_alive_while_idle(self.is_on(Key::Http2KeepAliveWhileIdle))
            .http2_max_frame_size(self.parse(Key::Http2MaxFrameSize, |it| it.parse::<u32>().ok())?);
        if let Some(timeout) = duration(Key::Http2KeepAliveTimeout)? {
            builder = builder.http2_keep_alive_timeout(timeout);
        }
        if let Some(timeout) = duration(Key::ReadTimeout)? {
            builder = builder.read_timeout(timeout);
        }

        if self.is_on(Key::Http2Only) {
            builder = builder.http2_prior_knowledge();
        } else if self.is_on(Key::Http1Only) {
            builder = builder.http1_only();
        }

        if let Some(url) = self.0(Key::ProxyUrl) {
            let excluded = self.0(Key::ProxyExcludes).and_then(|it| NoProxy::from_string(&it));
            let proxy = Proxy::all(url).map_err(|_| "AWS_PROXY_URL is not a URL")?;
            builder = builder.proxy(proxy.no_proxy(excluded));
        } else {
            builder = standard_proxies().fold(builder, ClientBuilder::proxy);
        }
        Ok(builder)
    }

    fn is_on(&self, key: Key) -> bool {
        is_true(self.0(key))
    }

    fn parse<T>(&self, key: Key, parse: fn(&str) -> Option<T>) -> Result<Option<T>, String> {
        let invalid = |text: &str| format!("invalid AWS_{}: {text:?}", key.as_ref().to_uppercase());
        self.0(key).map(|text| parse(&text).ok_or_else(|| invalid(&text))).transpose()
    }
}

/// The proxies in the standard variables, in their order of precedence. When `reqwest` reads them
/// itself, it ends the credentials at their first `@`.
fn standard_proxies() -> impl Iterator<Item = Proxy> {
    let read = |name: &str| {
        let values = [name.to_owned(), name.to_lowercase()].map(std::env::var);
        values.into_iter().flatten().find(|value| !value.is_empty())
    };
    let excluded = read("NO_PROXY").and_then(|hosts| NoProxy::from_string(&hosts));
    let proxies = [
        read("HTTPS_PROXY").and_then(|url| Proxy::https(url).ok()),
        read("HTTP_PROXY").and_then(|url| Proxy::http(url).ok()),
        read("ALL_PROXY").and_then(|url| Proxy::all(url).ok()),
    ];
    proxies.into_iter().flatten().map(move |proxy| proxy.no_proxy(excluded.clone()))
}

/// The library's spellings.
pub fn is_true(value: Option<String>) -> bool {
    value.is_some_and(|it| matches!(&*it.to_lowercase(), "1" | "true" | "on" | "yes" | "y"))
}

/// Parses the library's syntax, such as `1min 30 seconds`. Its own parser is private.
fn parse_duration(text: &str) -> Option<Duration> {
    let text: String = text.split_whitespace().collect();
    let mut rest = if text == "0" { "0s" } else { &text };
    let mut seconds = 0.0;
    loop {
        let (number, tail) = rest.split_at(rest.find(char::is_alphabetic)?);
        rest = tail.trim_start_matches(char::is_alphabetic);
        let name = tail.strip_suffix(rest)?;
        let (_, unit) = UNITS.iter().find(|(names, _)| names.split(' ').any(|it| it == name))?;
        seconds = number.parse::<f64>().ok()?.mul_add(*unit, seconds);
        if rest.is_empty() {
            return Duration::try_from_secs_f64(seconds).ok();
        }
    }
}

/// The process's shared resolver, in which a retry gets the result of a slow lookup.
struct Resolver {
    /// Spreads connections over a host's addresses, so that a retry can reach another server.
    shuffles: bool,
}

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let order = self.shuffles.then(RandomState::new);
        Box::pin(async move {
            let mut all = dial::resolve(name.as_str(), 0).await?;
            if let Some(order) = order {
                all.sort_by_key(|address| order.hash_one(address));
            }
            let addresses: Addrs = Box::new(all.into_iter());
            Ok(addresses)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_the_syntax_of_the_library() {
        for (text, ms) in [("0", 0), ("5s", 5000), ("1min 30 seconds", 90_000), ("0.5s20ms", 520)] {
            assert_eq!(parse_duration(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "5", "s", "-1s", "1s2", "1 mile"] {
            let value = |key| (key == Key::ReadTimeout).then(|| text.to_owned());
            let error = Variables(&value).builder().unwrap_err();
            assert_eq!(error, format!("invalid AWS_READ_TIMEOUT: {text:?}"));
        }
    }
}
