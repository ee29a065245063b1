//! The settings of the v2 proxy.

use std::time::Duration;

use crate::config::Flags;

/// The value of `--proxy`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ProxyMode {
    /// Runs a proxy only in a proxy's data directory, or as the fallback of v2 discovery.
    #[default]
    Off,
    /// Forwards only `GET` requests.
    Readonly,
    /// Forwards all requests.
    On,
}

crate::flag::choices!(ProxyMode: "off" => Off, "readonly" => Readonly, "on" => On);

/// `--proxy` and `--proxy-*`. A timeout of zero is disabled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Proxy {
    /// Whether an empty data directory becomes a proxy's, and which requests a proxy forwards.
    pub mode: ProxyMode,
    /// How long an endpoint is skipped after it failed.
    pub failure_wait: Duration,
    /// The interval between requests for the member list.
    pub refresh_interval: Duration,
    /// The timeout for connecting to a member.
    pub dial_timeout: Duration,
    /// The timeout of each read from a member.
    pub read_timeout: Duration,
    /// The timeout of each write to a member.
    pub write_timeout: Duration,
}

impl Proxy {
    pub(crate) fn from_flags(flags: &Flags) -> Self {
        Self {
            mode: flags.proxy,
            failure_wait: flags.proxy_failure_wait,
            refresh_interval: flags.proxy_refresh_interval,
            dial_timeout: flags.proxy_dial_timeout,
            read_timeout: flags.proxy_read_timeout,
            write_timeout: flags.proxy_write_timeout,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Error, Notice, Outcome, ParseContext, from_flags, parse};

    #[test]
    fn a_proxy_needs_no_advertised_urls() {
        let error = |flags: &[&str]| {
            from_flags([&["--listen-client-urls=http://127.0.0.1:1"], flags].concat()).err()
        };
        assert_eq!(error(&["--proxy=readonly"]), None);
        assert_eq!(error(&["--proxy=off"]), Some(Error::AdvertiseClientUrlsMissing));
    }

    #[test]
    fn proxy_keys_of_a_file_apply_without_a_warning() {
        let content = "proxy: 'on'\nproxy-failure-wait: 1\nproxy-refresh-interval: 2\n\
                       proxy-dial-timeout: 3\nproxy-read-timeout: 4\nproxy-write-timeout: 5\n\
                       discovery-fallback: 'proxy'\n";
        let read_file = &|_: &str| Ok(content.into());
        let context = ParseContext { variables: Vec::new(), default_host: None, read_file };
        let outcome = parse(&["etcd", "--config-file=f"].map(str::to_owned), &context);
        let Outcome::Start { config, notices } = outcome else { panic!("{outcome:?}") };
        let expected = Proxy {
            mode: ProxyMode::On,
            failure_wait: Duration::from_millis(1),
            refresh_interval: Duration::from_millis(2),
            dial_timeout: Duration::from_millis(3),
            read_timeout: Duration::from_millis(4),
            write_timeout: Duration::from_millis(5),
        };
        assert_eq!(config.proxy, expected);
        let is_ignored = |it: &Notice| matches!(it, Notice::UnknownKey { .. });
        assert!(!notices.iter().any(is_ignored), "{notices:?}");
    }
}
