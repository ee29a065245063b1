//! Loads the certificates that the TLS flags name, for the peer side and the client side.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use config::{Config, Tls, Unenforced};
use env::{Disk, RealClock};
use membership::Url;
use node::{JobSpec, Jobs};
use telemetry::{Registry, json_strings};
use tls::{Acceptor, Context, Denials, ListenerKind, Options};

use crate::Error;
use crate::validation::Run;

/// How often the files are checked for changes and expiry while no handshake reads them.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// The TLS state of a server.
pub struct TransportSecurity {
    /// Present also without certificates: a member may dial `https` peers without having one.
    peer: Arc<Context>,
    /// Present if a client or metrics listener uses TLS. As in Go, the files are ignored otherwise.
    client: Option<Arc<Context>>,
    common_names_are_users: bool,
    /// Gets the certificates that client listeners refuse.
    pub denials: Option<Arc<dyn Denials>>,
}

impl TransportSecurity {
    /// The check that precedes [`Self::load`].
    ///
    /// # Errors
    /// If a TLS listener cannot restrict its callers as the settings demand, or
    /// `--client-cert-auth` has no TLS listener.
    pub fn check_restrictions(config: &Config) -> Result<(), Error> {
        let Unenforced { clients, peers, .. } = &config.unenforced;
        check_enforced(peers.as_deref(), &config.listen_peer_urls)?;
        check_enforced(clients.as_deref(), &config.listen_client_urls)?;
        check_enforced(clients.as_deref(), &config.listen_client_http_urls)?;
        check_enforced(clients.as_deref(), &config.listen_metrics_urls)?;
        check_client_cert_auth(config)
    }

    /// Loads the certificates. A real run first generates those of auto-TLS.
    ///
    /// # Errors
    /// If a file is unusable, or a listener needs a certificate and has none.
    pub fn load(config: &Config, disk: &Arc<dyn Disk>, run: Run) -> Result<Self, Error> {
        let load = |mut options: Options, side, settings: &Tls, urls: &[Url]| {
            let is_auto = settings.auto && !has_certificate(&settings.options);
            // A dry run generates no certificate, so it must not require one that a start would
            // create.
            if is_auto && run == Run::Dry && !pair_exists(&options, &**disk) {
                options.cert_file = None;
                options.key_file = None;
            }
            let context = Context::load(options, Arc::clone(disk), Arc::new(RealClock::new()))?;
            if is_auto && run == Run::Real {
                let (dir, hosts, years) = auto_tls_settings(config, side, urls);
                context.renew_on_expiry(dir, hosts, years);
            }
            Ok::<_, Error>(context)
        };

        let suites = &config.peer_tls.options.cipher_suites;
        if let Some(name) = suites.iter().find(|name| !tls::is_cipher_suite(name)) {
            return Err(Error::Start(format!(
                "unexpected TLS cipher suite {name:?}; got {name:?}, expected one of Go's \
                 names, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
            )));
        }

        let peer_urls = &config.listen_peer_urls;
        let mut peer =
            effective_options(config, &**disk, run, "peer", &config.peer_tls, peer_urls)?;
        // Only a first start takes its peers from DNS.
        peer.server_name = discovery::peer_server_name(config)
            .filter(|_| crate::options::is_first_start(config, &**disk));
        check_peer_urls(&peer, peer_urls)?;
        log_settings("peer", &peer, run);
        let peer = load(peer, "peer", &config.peer_tls, peer_urls)?;

        let client_urls = [&*config.listen_client_urls, &config.listen_client_http_urls].concat();
        let client =
            effective_options(config, &**disk, run, "client", &config.client_tls, &client_urls)?;
        check_client_urls(&client, &client_urls)?;
        log_settings("client", &client, run);
        let common_names_are_users = client.client_cert_auth;
        let is_used = client_urls.iter().chain(&config.listen_metrics_urls).any(Url::is_tls);
        let client = match is_used {
            true => Some(load(client, "client", &config.client_tls, &client_urls)?),
            false => None,
        };
        Ok(Self { peer, client, common_names_are_users, denials: None })
    }

    /// The acceptor for a listener at `url`; `None` if the URL is plain text.
    ///
    /// # Errors
    /// If the settings cannot serve TLS.
    pub fn acceptor(&self, kind: ListenerKind, url: &Url) -> Result<Option<Acceptor>, Error> {
        let context = match kind {
            ListenerKind::Peer => Some(&self.peer),
            ListenerKind::Client | ListenerKind::Metrics => self.client.as_ref(),
        };
        let Some(context) = context else { return Ok(None) };
        if !url.is_tls() {
            return Ok(None);
        }

        let denials = if kind == ListenerKind::Client { self.denials.clone() } else { None };
        Ok(Some(Acceptor::new(context, kind)?.with_denials(denials)))
    }

    /// Dials peers.
    pub fn peer_connector(&self, config: &Config) -> peer::Secure {
        peer::Secure::new(&self.peer).with_source(crate::listen::peers::local_address(config))
    }

    /// Why peers that trust the same CAs would refuse the certificates, although they load.
    pub fn peer_defects(&self, config: &Config) -> Vec<tls::Defect> {
        if !config.listen_peer_urls.iter().any(Url::is_tls) {
            return Vec::new();
        }
        let is_mutual = true;
        self.peer.defects(is_mutual)
    }

    /// One sentence for each file in use whose expiry fails all new connections.
    pub fn expired_files(&self, config: &Config) -> Vec<String> {
        // A start renews the certificates of auto-TLS.
        let is_given = |settings: &Tls| has_certificate(&settings.options);

        let mut files = BTreeSet::new();
        if is_given(&config.peer_tls) && config.listen_peer_urls.iter().any(Url::is_tls) {
            files.extend(self.peer.expired_files());
        }
        if is_given(&config.client_tls)
            && let Some(client) = &self.client
        {
            files.extend(client.expired_files());
        }
        let describe =
            |file: &Path| format!("{} has expired, so new connections fail", file.display());
        files.into_iter().map(describe).collect()
    }

    /// Whether the common name of a client's certificate identifies a user.
    pub const fn common_names_are_users(&self) -> bool {
        self.common_names_are_users
    }

    /// The loaded files of each side, the peers' last.
    pub fn contexts(&self) -> Arc<[Arc<Context>]> {
        self.client.iter().chain([&self.peer]).cloned().collect()
    }

    /// Exports the expiry metrics, and refreshes the files until the runtime shuts down.
    pub fn monitor(&self, registry: &Registry, jobs: &Jobs) {
        let contexts = self.contexts();
        tls::register_metrics(registry, &contexts);
        let job = jobs.get(JobSpec::periodic("tls-reload"));
        let refresh_all = move || {
            for context in &*contexts {
                context.refresh();
            }
        };

        // Returns the pause before the next refresh. After a panic, the last good files stay in
        // use.
        let refresh = move || match job.attempt_blocking(&refresh_all) {
            Ok(()) => {
                job.succeeded();
                REFRESH_INTERVAL
            }
            Err(panic) => panic.pause.max(REFRESH_INTERVAL),
        };
        tokio::spawn(async move {
            while let Ok(pause) = tokio::task::spawn_blocking(refresh.clone()).await {
                tokio::time::sleep(pause).await;
            }
        });
    }
}

/// Whether a certificate or a key is configured.
pub const fn has_certificate(options: &Options) -> bool {
    options.cert_file.is_some() || options.key_file.is_some()
}

/// Whether the certificate and the key exist. A file that cannot be checked counts as existing.
fn pair_exists(options: &Options, disk: &dyn Disk) -> bool {
    options.cert_file.iter().chain(&options.key_file).all(|it| disk.exists(it).unwrap_or(true))
}

/// Applies auto-TLS. As in Go, it replaces all settings of its side but versions and ciphers.
fn effective_options(
    config: &Config,
    disk: &dyn Disk,
    run: Run,
    side: &str,
    settings: &Tls,
    urls: &[Url],
) -> Result<Options, Error> {
    let given = &settings.options;
    if !settings.auto {
        return Ok(given.clone());
    }
    if has_certificate(given) {
        tracing::warn!("ignoring {side} auto TLS since certs given");
        return Ok(given.clone());
    }

    let cipher_settings = Options {
        cipher_suites: given.cipher_suites.clone(),
        min_version: given.min_version,
        max_version: given.max_version,
        ..Options::default()
    };
    if *given != cipher_settings {
        tracing::warn!(
            "{side} auto TLS does not verify certificates; ignoring client cert auth, the trusted \
             CA file, the CRL and the allowed names"
        );
    }

    let (dir, hosts, years) = auto_tls_settings(config, side, urls);
    let Options { cert_file, key_file, insecure_skip_verify, .. } = match run {
        Run::Real => tls::self_signed(disk, &RealClock::new(), &dir, &hosts, years)?,
        Run::Dry => tls::self_signed_options(&dir, years)?,
    };
    Ok(Options { cert_file, key_file, insecure_skip_verify, ..cipher_settings })
}

/// The directory, the hosts and the validity in years of one side's self-signed certificate.
fn auto_tls_settings(config: &Config, side: &str, urls: &[Url]) -> (PathBuf, Vec<String>, u64) {
    let hosts = urls.iter().map(|url| url.hostname().to_owned()).collect();
    (data_dir::auto_tls_dir(&config.data_dir, side), hosts, config.self_signed_cert_validity_years)
}

/// Refuses a TLS listener that would admit callers which its settings exclude. A plain URL promises
/// no protection, and often serves local probes beside a TLS one.
fn check_enforced(unenforced: Option<&str>, urls: &[Url]) -> Result<(), Error> {
    match (unenforced, urls.iter().find(|url| url.is_tls())) {
        (Some(reason), Some(url)) => {
            Err(Error::Start(format!("cannot restrict the callers of {url}: {reason}")))
        }
        _ => Ok(()),
    }
}

/// Refuses `--client-cert-auth` if it restricts no client, because the member would be open to all.
fn check_client_cert_auth(config: &Config) -> Result<(), Error> {
    let mut urls =
        config.listen_client_urls.iter().chain(&config.listen_client_http_urls).peekable();
    let Some(&first) = urls.peek() else { return Ok(()) };
    if !config.client_tls.options.client_cert_auth || urls.any(Url::is_tls) {
        return Ok(());
    }
    Err(Error::Start(format!(
        "cannot restrict the callers of {first}: --client-cert-auth is set, but no client URL has \
         TLS; use https in --listen-client-urls, or remove --client-cert-auth"
    )))
}

fn check_peer_urls(options: &Options, urls: &[Url]) -> Result<(), Error> {
    for url in urls {
        if url.is_tls() && !has_certificate(options) {
            let address = url.socket_path().unwrap_or_else(|| url.host().to_owned());
            return Err(Error::Start(format!(
                "cannot listen on TLS for {address}: KeyFile and CertFile are not presented"
            )));
        }
        if !url.is_tls() && has_certificate(options) {
            tracing::warn!("peer-url" = %url,
                "scheme is HTTP while key and cert files are present; ignoring key and cert files");
        }
        if !url.is_tls() && options.client_cert_auth {
            tracing::warn!("peer-url" = %url, "scheme is HTTP while --peer-client-cert-auth is \
                enabled; ignoring client cert auth for this URL");
        }
    }
    Ok(())
}

fn check_client_urls(options: &Options, urls: &[Url]) -> Result<(), Error> {
    for url in urls {
        if url.is_tls() && !has_certificate(options) {
            return Err(Error::Start(format!(
                "TLS key/cert (--cert-file, --key-file) must be provided for client url {url} \
                 with HTTPS scheme"
            )));
        }
        if !url.is_tls() && has_certificate(options) {
            tracing::warn!("client-url" = %url, "scheme is http or unix while key and cert files \
                are present; ignoring key and cert files");
        }
        if !url.is_tls() && options.client_cert_auth {
            tracing::warn!("client-url" = %url, "scheme is http or unix while --client-cert-auth \
                is enabled; ignoring client cert auth for this URL");
        }
    }
    Ok(())
}

/// Logs the files of one side in the format of Go's `TLSInfo.String`.
fn log_settings(side: &str, options: &Options, run: Run) {
    if run == Run::Dry || !has_certificate(options) {
        return;
    }

    let path = |path: &Option<PathBuf>| {
        path.as_ref().map(|path| path.display().to_string()).unwrap_or_default()
    };
    let info = format!(
        "cert = {}, key = {}, client-cert={}, client-key={}, trusted-ca = {}, \
         client-cert-auth = {}, crl-file = {}",
        path(&options.cert_file),
        path(&options.key_file),
        path(&options.client_cert_file),
        path(&options.client_key_file),
        path(&options.trusted_ca_file),
        options.client_cert_auth,
        path(&options.crl_file),
    );

    let suites = json_strings(options.cipher_suites.iter().cloned());
    tracing::info!("tls-info" = info, "cipher-suites[]" = suites, "starting with {side} TLS");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auto_tls_does_not_disable_the_verification_of_a_side_that_has_a_certificate() {
        let flags = "--auto-tls --cert-file=a --key-file=b --trusted-ca-file=c --client-cert-auth";
        let config = config::from_flags(flags.split(' ')).unwrap();
        let given = &config.client_tls;
        let options = effective_options(&config, &env::RealDisk, Run::Dry, "client", given, &[]);
        assert_eq!(options.unwrap(), given.options);
    }
}
