//! The discovery flags: how a member without a WAL finds its cluster.

use std::time::Duration;

use crate::Error;
use crate::config::Flags;
use crate::notice::Notice;

/// The source of the initial cluster, if that is not `--initial-cluster`.
#[derive(Clone, PartialEq, Eq)]
pub enum Discovery {
    /// DNS SRV records.
    Srv {
        /// The domain that has the records.
        domain: String,
        /// The suffix of the service label; may be empty.
        service_name: String,
    },
    /// A token in another etcd's v2 store.
    V2 {
        /// The URL of the token's directory. It also seeds the cluster ID and the member IDs.
        url: String,
        /// The HTTP proxy for requests to `url`; empty for none.
        proxy: String,
        /// If the cluster is full, the program runs as a v2 proxy instead of exiting.
        falls_back_to_proxy: bool,
    },
    /// A token in another etcd's v3 store.
    V3(Box<V3Discovery>),
}

/// Omits the URLs, which may have passwords.
impl std::fmt::Debug for Discovery {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Srv { domain, service_name } => formatter
                .debug_struct("Srv")
                .field("domain", domain)
                .field("service_name", service_name)
                .finish(),
            Self::V2 { .. } => formatter.debug_struct("V2").finish_non_exhaustive(),
            Self::V3(settings) => formatter.debug_tuple("V3").field(settings).finish(),
        }
    }
}

/// What a member does if the cluster of `--discovery` is full.
#[derive(Clone, Copy, Default, PartialEq)]
pub enum Fallback {
    Exit,
    #[default]
    Proxy,
}

crate::flag::choices!(Fallback: "exit" => Exit, "proxy" => Proxy);

/// The settings of the v3 discovery service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct V3Discovery {
    /// Names the cluster in the service. It also seeds the cluster ID and the member IDs.
    pub token: String,
    /// The service's gRPC endpoints; at least one.
    pub endpoints: Vec<String>,
    /// The timeout for a connection, and for authentication.
    pub dial_timeout: Duration,
    /// The timeout for one request.
    pub request_timeout: Duration,
    /// The idle time before a keepalive ping.
    pub keepalive_time: Duration,
    /// How long to wait for the response to a ping.
    pub keepalive_timeout: Duration,
    /// Set if a flag enables TLS, which then also applies to endpoints without a scheme.
    pub tls: Option<tls::Options>,
    /// The user to authenticate as; empty for none.
    pub user: String,
    /// The user's password. If it is empty, the member does not authenticate.
    pub password: Password,
}

/// A password that `Debug` does not print.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(pub String);

impl std::fmt::Debug for Password {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(display::REDACTED)
    }
}

impl Discovery {
    pub(crate) fn from_flags(flags: &Flags) -> Option<Self> {
        let url = flags.discovery.clone();
        let domain = flags.discovery_srv.clone();
        if !url.is_empty() {
            let falls_back_to_proxy = falls_back_to_proxy(flags);
            Some(Self::V2 { url, proxy: flags.discovery_proxy.clone(), falls_back_to_proxy })
        } else if !domain.is_empty() {
            Some(Self::Srv { domain, service_name: flags.discovery_srv_name.clone() })
        } else if endpoints(flags).is_empty() {
            None
        } else {
            Some(Self::V3(Box::new(V3Discovery::from_flags(flags))))
        }
    }
}

impl V3Discovery {
    fn from_flags(flags: &Flags) -> Self {
        // As in Go, zero disables a timeout or the pings.
        const NEVER: Duration = Duration::from_hours(24 * 365);

        let options = tls::Options {
            cert_file: flags.discovery_cert.clone(),
            key_file: flags.discovery_key.clone(),
            trusted_ca_file: flags.discovery_cacert.clone(),
            insecure_skip_verify: flags.discovery_insecure_skip_tls_verify,
            ..tls::Options::default()
        };
        let has_tls = options != tls::Options::default() || !flags.discovery_insecure_transport;

        let (user, password) = credentials(flags);
        Self {
            token: flags.discovery_token.clone(),
            endpoints: endpoints(flags),
            dial_timeout: flags.discovery_dial_timeout.unwrap_or(NEVER),
            request_timeout: flags.discovery_request_timeout.unwrap_or(NEVER),
            keepalive_time: flags.discovery_keepalive_time.unwrap_or(NEVER),
            keepalive_timeout: flags.discovery_keepalive_timeout.unwrap_or(NEVER),
            tls: has_tls.then_some(options),
            user,
            password: Password(password),
        }
    }
}

fn endpoints(flags: &Flags) -> Vec<String> {
    if flags.discovery_endpoints == [""] {
        return Vec::new();
    }
    flags.discovery_endpoints.iter().map(|endpoint| endpoint.trim().to_owned()).collect()
}

fn credentials(flags: &Flags) -> (String, String) {
    let user = flags.discovery_user.clone();
    let password = flags.discovery_password.clone();
    match user.split_once(':') {
        Some((name, own)) if password.is_empty() => (name.to_owned(), own.to_owned()),
        _ => (user, password),
    }
}

pub(crate) fn falls_back_to_proxy(flags: &Flags) -> bool {
    !flags.discovery.is_empty() && flags.discovery_fallback == Fallback::Proxy
}

/// `--initial-cluster`. With a discovery flag it has no default, so that a member cannot start a
/// cluster of its own by mistake.
pub(crate) fn initial_cluster(flags: &Flags) -> String {
    let text = flags.initial_cluster.clone();
    let discovers = Discovery::from_flags(flags).is_some() || !flags.discovery_srv_name.is_empty();
    if discovers && text == crate::parse::DEFAULT_INITIAL_CLUSTER { String::new() } else { text }
}

/// Checks that the flags name one source of the initial cluster, and name it completely.
pub(crate) fn check(flags: &Flags, notices: &mut Vec<Notice>) -> Result<(), Error> {
    let invalid = |text: &str| Err(Error::Invalid(text.to_owned()));
    let has = |text: &str| !text.is_empty();
    let endpoints = endpoints(flags);

    let is_static = !initial_cluster(flags).is_empty();
    let sources =
        [is_static, has(&flags.discovery), has(&flags.discovery_srv), !endpoints.is_empty()];
    if sources.into_iter().filter(|is_given| *is_given).count() > 1 {
        return invalid(
            "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \
             \"discovery\", \"discovery-endpoints\" or \"discovery-srv\"",
        );
    }
    if has(&flags.discovery_proxy) && !endpoints.is_empty() {
        return invalid(
            "both v2 discovery settings (discovery, discovery-proxy) and v3 discovery settings \
             (discovery-token, discovery-endpoints, discovery-cert, discovery-key, \
             discovery-cacert, discovery-user, discovery-password) are set",
        );
    }

    let has_endpoints = !endpoints.is_empty();
    if has(&flags.discovery_token) != has_endpoints {
        return invalid("both --discovery-token and --discovery-endpoints must be set");
    }
    if endpoints.iter().any(String::is_empty) {
        return invalid("--discovery-endpoints must not contain empty endpoints");
    }

    let (user, password) = credentials(flags);
    if user.is_empty() != password.is_empty() {
        let text = "v3 discovery authenticates only with both --discovery-user and a password";
        notices.push(Notice::Warning(text.to_owned()));
    }
    Ok(())
}

/// A URL, or `host:port`, without the password in it.
#[must_use]
pub fn redact_url(url: &str) -> String {
    display::redact_setting("", url)
}

#[cfg(test)]
mod tests {
    use display::{REDACTED, redact_setting};

    use super::*;
    use crate::from_flags;

    const V3: [&str; 2] = ["--discovery-token=t", "--discovery-endpoints=b:1,a:1"];

    fn v3(flags: &[&str]) -> V3Discovery {
        match from_flags([&V3, flags].concat()).unwrap().discovery {
            Some(Discovery::V3(settings)) => *settings,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn incomplete_and_conflicting_sources_are_refused() {
        let cases: [(&[&str], &str); 7] = [
            (&["--discovery=http://a/t", "--initial-cluster=a=http://a:1"], "multiple discovery"),
            (&["--discovery=http://a/t", "--discovery-srv=a"], "multiple discovery"),
            (&[V3[0], V3[1], "--discovery-srv=a"], "multiple discovery"),
            (&[V3[0], V3[1], "--discovery-proxy=a:1"], "both v2 discovery settings"),
            (&[V3[0]], "both --discovery-token and --discovery-endpoints"),
            (&[V3[1]], "both --discovery-token and --discovery-endpoints"),
            (&[V3[0], "--discovery-endpoints=a:1, "], "--discovery-endpoints must not contain"),
        ];
        for (flags, expected) in cases {
            let error = from_flags(flags.to_vec()).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{flags:?}: {error}");
        }
    }

    #[test]
    fn a_discovery_flag_removes_the_default_initial_cluster() {
        for flag in ["--discovery=http://a/t", "--discovery-srv=a", "--discovery-srv-name=a"] {
            assert_eq!(from_flags(["--name=m", flag]).unwrap().initial_cluster, "", "{flag}");
        }
    }

    #[test]
    fn only_a_possible_proxy_needs_no_advertised_client_urls() {
        let flags = ["--listen-client-urls=http://127.0.0.1:1", "--discovery=http://a/t"];
        assert!(from_flags(flags).is_ok());
        let exits = from_flags([flags[0], flags[1], "--discovery-fallback=exit"]);
        assert_eq!(exits.unwrap_err(), Error::AdvertiseClientUrlsMissing);
    }

    #[test]
    fn any_tls_flag_enables_tls() {
        assert_eq!(v3(&[]).tls, None);
        assert!(v3(&["--discovery-insecure-transport=false"]).tls.is_some());
        assert!(v3(&["--discovery-insecure-skip-tls-verify"]).tls.unwrap().insecure_skip_verify);
        assert_eq!(v3(&["--discovery-cacert=ca"]).tls.unwrap().trusted_ca_file, Some("ca".into()));
    }

    #[test]
    fn the_password_comes_from_either_flag_and_is_not_printed() {
        let apart = v3(&["--discovery-user=u", "--discovery-password=se:cret"]);
        assert_eq!((apart.user.as_str(), apart.password.0.as_str()), ("u", "se:cret"));
        assert_eq!(v3(&["--discovery-user=u:se:cret"]), apart);
        assert!(!format!("{apart:?}").contains("cret"));
    }

    #[test]
    fn passwords_are_redacted_in_every_form() {
        let given = "etcd --discovery-password=a -discovery-password b=c --discovery-user u:d \
                     --discovery-user=u --discovery-proxy=http://u:e@f@h:1 --name discovery-password x";
        let expected = "etcd --discovery-password=# -discovery-password # --discovery-user u:# \
                        --discovery-user=u --discovery-proxy=http://u:#@h:1 --name discovery-password x";
        let words: Vec<String> = given.split(' ').map(str::to_owned).collect();
        assert_eq!(crate::redact_arguments(&words).join(" "), expected.replace('#', REDACTED));
        assert_eq!(redact_url("http://h:1/t"), "http://h:1/t");
        assert_eq!(redact_setting("backup-url", "s3://id:key@bucket"), REDACTED);
        assert_eq!(redact_setting("backup-recipient", "AGE-SECRET-KEY-1"), REDACTED);
    }
}
