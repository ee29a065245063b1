//! The loaded files of one set of [`Options`], shared by its listeners and dials.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use env::{Clock, Disk};
use rustls::sign::CertifiedKey;

use crate::authorities::Clients;
use crate::reload::{Content, Reloading};
use crate::reload_queue::ReloadQueue;
use crate::revocation::Connections;
use crate::suites::Protocols;
use crate::x509::{Certificate, RevocationList, format_serial};
use crate::{Error, Options, Pem, expiry, pem_file};

/// Certificates, keys, trusted roots and the revocation list, kept current with their files.
pub struct Context {
    pub(crate) options: Options,
    pub(crate) protocols: Protocols,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) identity: Option<Reloading<Identity, 2>>,
    pub(crate) client_identity: Option<Reloading<Identity, 2>>,
    pub(crate) roots: Option<Reloading<Vec<Certificate>, 1>>,
    pub(crate) crl: Option<Reloading<RevocationList, 1>>,
    pub(crate) clients: Clients,
    pub(crate) connections: Connections,
    listener_reloads: ReloadQueue,
    dial_reloads: ReloadQueue,
    /// Loaded at first use and never reloaded, as in Go.
    system_roots: OnceLock<Arc<Vec<Certificate>>>,
    /// Replaces an expired certificate. Set for auto-TLS.
    pub(crate) renewal: OnceLock<Renew>,
    pub(crate) disk: Arc<dyn Disk>,
}

type Renew = Box<dyn Fn(&Context) + Send + Sync>;

/// A certificate chain and its private key.
pub(crate) struct Identity {
    key: Arc<CertifiedKey>,
    /// The leaf and those of the other certificates that parse.
    pub certificates: Vec<Certificate>,
}

impl Context {
    /// Loads and checks every file that `options` names.
    ///
    /// # Errors
    /// If the options are inconsistent, or a file is missing, unreadable or unusable.
    pub fn load(
        options: Options,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
    ) -> Result<Arc<Self>, Error> {
        Self::load_with_pem(options, Pem::default(), disk, clock)
    }

    /// As [`load`](Self::load), but the content of `pem` takes precedence over the CA file and the
    /// certificate that dials present.
    ///
    /// # Errors
    /// As [`load`](Self::load), or if a part of `pem` is unusable.
    pub fn load_with_pem(
        options: Options,
        pem: Pem,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
    ) -> Result<Arc<Self>, Error> {
        let Options { allowed_common_names: names, allowed_hostnames: hosts, .. } = &options;
        if !names.is_empty() && !hosts.is_empty() {
            return Err(Error::Options(format!(
                "AllowedCNs and AllowedHostnames are mutually exclusive (cns={names:?}, hostnames={hosts:?})"
            )));
        }

        let identity =
            load_identity(&*disk, "KeyFile and CertFile", &options.cert_file, &options.key_file)?;
        let client_identity = match pem.identity {
            Some((chain, key)) => {
                let contents = [(Path::new("<certificate>"), chain), (Path::new("<key>"), key)];
                Some(Reloading::fixed(contents, parse_identity)?)
            }
            None => load_identity(
                &*disk,
                "ClientKeyFile and ClientCertFile",
                &options.client_cert_file,
                &options.client_key_file,
            )?,
        };

        let roots = match pem.roots {
            Some(roots) => {
                Some(Reloading::fixed([(Path::new("<trusted CA>"), roots)], parse_roots))
            }
            None => options
                .trusted_ca_file
                .clone()
                .map(|path| Reloading::load(&*disk, [path], parse_roots)),
        };
        let crl = options.crl_file.clone().map(|path| {
            Reloading::load(&*disk, [path], |[(path, file)]| {
                pem_file::revocation_list(&file).map_err(|why| Error::content(path, why))
            })
        });

        Ok(Arc::new(Self {
            protocols: Protocols::new(&options)?,
            options,
            clock,
            identity,
            client_identity,
            roots: roots.transpose()?,
            crl: crl.transpose()?,
            clients: Clients::default(),
            connections: Connections::new(),
            listener_reloads: ReloadQueue::default(),
            dial_reloads: ReloadQueue::default(),
            system_roots: OnceLock::new(),
            renewal: OnceLock::new(),
            disk,
        }))
    }

    fn renew_if_expired(&self) {
        if let (Some(renewal), Some(identity)) = (self.renewal.get(), &self.identity)
            && let Some(leaf) = identity.cached().certificates.first()
            && leaf.not_after() < self.now()
        {
            renewal(self);
        }
    }

    /// Reloads changed files, and warns of expiring certificates and an outdated revocation list,
    /// once a day for each file. Handshakes see new files without this call; metrics need it.
    pub fn refresh(&self) {
        self.renew_if_expired();
        for identity in self.identity.iter().chain(&self.client_identity) {
            let (current, _) = identity.reload(&*self.disk);
            expiry::warn_of_expiry(self, identity, &current.certificates);
        }
        if let Some(roots) = &self.roots {
            expiry::warn_of_expiry(self, roots, &roots.reload(&*self.disk).0);
        }
        if let Some(crl) = &self.crl {
            expiry::warn_of_outdated_crl(self, crl, &crl.reload(&*self.disk).0);
        }
    }

    /// The common name of the certificate that dials present; `None` without a certificate.
    #[must_use]
    pub fn common_name(&self) -> Option<String> {
        let identity = self.dial_identity()?.cached();
        Some(identity.certificates.first()?.common_name().to_owned())
    }

    /// Seconds since 1970.
    pub(crate) fn now(&self) -> i64 {
        i64::try_from(self.clock.wall().unix_seconds()).unwrap_or(i64::MAX)
    }

    /// Whether a listener needs a trusted client certificate.
    pub(crate) fn requires_certificate(&self) -> bool {
        self.options.client_cert_auth || self.options.trusted_ca_file.is_some()
    }

    pub(crate) fn dial_identity(&self) -> Option<&Reloading<Identity, 2>> {
        self.client_identity.as_ref().or(self.identity.as_ref())
    }

    /// Reloads the files that a listener's handshake uses.
    pub(crate) async fn reload_for_listener(self: &Arc<Self>) {
        let context = Arc::clone(self);
        let reload = move || {
            context.renew_if_expired();
            context.reload(context.identity.as_ref(), context.requires_certificate());
        };
        self.listener_reloads.run(reload).await;
    }

    /// Reloads the files that a dial's handshake uses.
    pub(crate) async fn reload_for_dial(self: &Arc<Self>) {
        let context = Arc::clone(self);
        let verifies = !self.options.insecure_skip_verify;
        self.dial_reloads.run(move || context.reload(context.dial_identity(), verifies)).await;
    }

    fn reload(&self, identity: Option<&Reloading<Identity, 2>>, verifies: bool) {
        if let Some(identity) = identity {
            identity.reload(&*self.disk);
        }
        if verifies {
            self.reload_roots();
        }
        if let Some(crl) = &self.crl {
            crl.reload(&*self.disk);
        }
    }

    /// Blocks on the file system.
    pub(crate) fn reload_roots(&self) -> Arc<Vec<Certificate>> {
        match &self.roots {
            Some(roots) => roots.reload(&*self.disk).0,
            None => self.system_roots.get_or_init(|| pem_file::system_roots().into()).clone(),
        }
    }

    /// The listeners' key, as last loaded.
    pub(crate) fn server_key(&self) -> Option<Arc<CertifiedKey>> {
        Some(self.identity.as_ref()?.cached().key.clone())
    }

    /// The dials' key, as last loaded.
    pub(crate) fn client_key(&self) -> Option<Arc<CertifiedKey>> {
        Some(self.dial_identity()?.cached().key.clone())
    }

    /// The roots as last loaded. The system's are missing before the first reload.
    pub(crate) fn trusted_roots(&self) -> Arc<Vec<Certificate>> {
        match &self.roots {
            Some(roots) => roots.cached(),
            None => self.system_roots.get().cloned().unwrap_or_default(),
        }
    }

    /// Fails if any of `presented` is in the last valid list.
    pub(crate) fn check_revocation(&self, presented: &[Certificate]) -> Result<(), String> {
        let Some(crl) = &self.crl else { return Ok(()) };
        let list = crl.cached();
        match presented.iter().find(|certificate| list.contains(certificate)) {
            Some(revoked) => Err(format!(
                "transport: certificate serial {} revoked",
                format_serial(revoked.serial())
            )),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Context").field("options", &self.options).finish_non_exhaustive()
    }
}

fn load_identity(
    disk: &dyn Disk,
    names: &str,
    cert: &Option<PathBuf>,
    key: &Option<PathBuf>,
) -> Result<Option<Reloading<Identity, 2>>, Error> {
    match (cert.clone(), key.clone()) {
        (None, None) => Ok(None),
        (Some(cert), Some(key)) => Reloading::load(disk, [cert, key], parse_identity).map(Some),
        (cert, key) => Err(Error::Options(format!(
            "{names} must both be present[key: {}, cert: {}]",
            key.unwrap_or_default().display(),
            cert.unwrap_or_default().display()
        ))),
    }
}

fn parse_roots([(path, file)]: [Content<'_>; 1]) -> Result<Vec<Certificate>, Error> {
    let (roots, unusable) = pem_file::roots(&file).map_err(|why| Error::content(path, why))?;
    for error in unusable {
        tracing::warn!(path = %path.display(), error, "skipped an unusable CA certificate");
    }
    warn_of_unused(path, pem_file::skipped(&file));
    Ok(roots)
}

fn warn_of_unused(path: &Path, reason: Option<String>) {
    if let Some(reason) = reason {
        tracing::warn!(path = %path.display(), reason, "ignored a part of a TLS file");
    }
}

fn parse_identity(
    [(cert_path, cert), (key_path, key)]: [Content<'_>; 2],
) -> Result<Identity, Error> {
    let (leaf, chain) = pem_file::chain(&cert).map_err(|why| Error::content(cert_path, why))?;
    warn_of_unused(cert_path, pem_file::unused_in_chain(&cert));
    warn_of_unused(key_path, pem_file::unused_in_key(&key));
    let key = pem_file::private_key(&key).map_err(|why| Error::content(key_path, why))?;
    // rustls's own comparison parses the certificate with webpki, which refuses version 1.
    if key.public_key().is_none_or(|spki| *spki != *leaf.key().spki) {
        let why = format!("tls: private key does not match public key of {}", cert_path.display());
        return Err(Error::content(key_path, why));
    }
    let certificates = chain.iter().filter_map(|der| Certificate::parse(der).ok()).collect();
    Ok(Identity { key: Arc::new(CertifiedKey::new(chain, key)), certificates })
}
