//! The listeners, certificates, disks and backup, for the member's reports.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use config::Config;
use data_dir::Paths;
use env::Disk;
use httpd::Security;
use membership::Url;
use offline::restore::note;
use proto::oxetcd::v1::listener::Kind;
use proto::oxetcd::v1::{
    Author, Backup, Certificate, Dial, Listener, SelfCheckResponse, TlsDefect, Validity, Volume,
};
use service::stream::Boxed;

use crate::audit_log::AuditLog;
use crate::backup::unrestored::Unrestored;
use crate::listen::listeners::{Bound, ClientListeners, Listeners};
use crate::listen::peers::PeerConnections;
use crate::listen::transport_security::TransportSecurity;
use crate::report::trial::Trials;
use crate::start::joining::Rehearsal;

/// The sockets as they were bound, and the TLS files as they are reloaded.
pub struct Deployment {
    listeners: Vec<Listener>,
    /// The clients' context, if a listener uses it, and then the peers'.
    contexts: Arc<[Arc<tls::Context>]>,
    peer_connections: PeerConnections,
    trials: Trials,
    features: FeatureReports,
    disk: Arc<dyn Disk>,
    paths: Paths,
    force_new_cluster: bool,
    config_file: String,
    unsafe_no_fsync: bool,
    allow_empty_start: bool,
    join_as_learner: bool,
    ignored_settings: Vec<String>,
}

/// The parts of a running server that a [`Deployment`] reports on.
pub struct Sources {
    /// From [`describe_listeners`].
    pub listeners: Vec<Listener>,
    pub peer_connections: PeerConnections,
    pub trials: Trials,
    pub features: FeatureReports,
}

/// The parts that exist only with their flags.
pub struct FeatureReports {
    pub backup: Option<uploader::Monitor>,
    pub rehearsal: Option<Rehearsal>,
    pub unrestored: Option<Arc<Unrestored>>,
    pub audit_log: Option<Arc<AuditLog>>,
}

impl Deployment {
    pub fn new(
        config: &Config,
        disk: &Arc<dyn Disk>,
        security: &TransportSecurity,
        sources: Sources,
    ) -> Self {
        let Sources { listeners, peer_connections, trials, features } = sources;
        Self {
            listeners,
            contexts: security.contexts(),
            peer_connections,
            trials,
            features,
            disk: Arc::clone(disk),
            paths: config.paths(),
            force_new_cluster: config.force_new_cluster || config.has_stale_takeover_flags,
            config_file: config.file.as_ref().map(|it| it.path().to_owned()).unwrap_or_default(),
            unsafe_no_fsync: config.unsafe_no_fsync,
            allow_empty_start: config.allow_empty_start,
            join_as_learner: config.join.as_ref().is_some_and(|join| join.as_learner),
            ignored_settings: config.file.iter().flat_map(|it| it.ignored().to_vec()).collect(),
        }
    }

    fn volume(&self, directory: &Path) -> Volume {
        let (available_bytes, error) = match self.disk.available(directory) {
            Ok(bytes) => ((bytes < u64::MAX).then_some(bytes), String::new()),
            Err(error) => (None, crate::go_error_text(&error)),
        };
        Volume { directory: absolute(directory), available_bytes, error }
    }

    /// A set, because the client side and the peer side often share files.
    fn expiries(&self) -> BTreeSet<tls::Expiry> {
        self.contexts.iter().flat_map(|it| it.expiries()).collect()
    }

    fn tls_defects(&self, dials: &[Dial]) -> Vec<TlsDefect> {
        let Some((peer, others)) = self.contexts.split_last() else { return Vec::new() };
        let peers_share_cas = self.listeners.iter().any(|it| it.kind() == Kind::Peer && it.tls);
        let clients_share_cas = false;
        let defects = others.iter().flat_map(|context| context.defects(clients_share_cas));
        let mut defects: BTreeSet<_> = defects.chain(peer.defects(peers_share_cas)).collect();

        // The members need not trust the same CAs. The dials show any other peer that refuses.
        let is_tls = |dial: &Dial| dial.url.parse().is_ok_and(|url: Url| url.is_tls());
        if dials.iter().any(|dial| dial.error.is_empty() && is_tls(dial)) {
            defects.retain(|defect| !defect.only_lacks_issuer);
        }

        let to_wire = |tls::Defect { file, reason, fails_handshakes, .. }| TlsDefect {
            file: absolute(Path::new(&file)),
            reason,
            fails_handshakes,
        };
        defects.into_iter().map(to_wire).collect()
    }
}

/// A path that is valid in any working directory.
fn absolute(path: &Path) -> String {
    std::path::absolute(path).as_deref().unwrap_or(path).display().to_string()
}

impl api::Deployment for Deployment {
    fn listeners(&self) -> Vec<Listener> {
        self.listeners.clone()
    }

    fn unconnected_peers(&self) -> Vec<String> {
        self.peer_connections.missing()
    }

    fn certificates(&self) -> Vec<Certificate> {
        let certificates = self.expiries().into_iter().map(|expiry| Certificate {
            file: expiry.file,
            subject: expiry.subject,
            not_after_unix: expiry.not_after,
            trusted_ca: expiry.is_trusted_ca,
        });
        certificates.collect()
    }

    fn dial_peers(&self) -> Boxed<'_, Vec<Dial>> {
        Box::pin(self.trials.dial_peers())
    }

    fn check(&self, check: &mut SelfCheckResponse) {
        check.validities.extend(self.expiries().into_iter().map(|expiry| Validity {
            subject: expiry.subject,
            not_before_unix: expiry.not_before,
            not_after_unix: expiry.not_after,
        }));
        check.unrestored_timelines =
            self.features.unrestored.as_ref().map(|it| it.timelines().clone()).unwrap_or_default();

        self.trials.check(check);
        let trial = check.trial.get_or_insert_default();
        // The peers' context is the last. That of the clients is missing without a TLS listener.
        let mut lists =
            self.contexts.iter().map(|context| crate::report::trial::revocations(context));
        trial.peer_revocations = lists.next_back();
        trial.client_revocations = lists.next();
        let mut sides =
            self.contexts.iter().map(|context| crate::report::trial::authorities(context));
        trial.peer_authorities = sides.next_back();
        trial.client_authorities = sides.next();
        check.tls_defects = self.tls_defects(&trial.dials);

        check.audit_log = self.features.audit_log.as_deref().map(AuditLog::report);
        check.restored = note::load(&*self.disk, self.paths.member()).unwrap_or_default();
        check.data_dir = absolute(&self.paths.data);
        check.database_volume = Some(self.volume(&self.paths.snap));
        check.wal_volume = Some(self.volume(&self.paths.wal));
        check.force_new_cluster = self.force_new_cluster;
        check.config_file.clone_from(&self.config_file);
        check.unsafe_no_fsync = self.unsafe_no_fsync;
        check.allow_empty_start = self.allow_empty_start;
        check.join_as_learner = self.join_as_learner;
        check.ignored_settings.extend_from_slice(&self.ignored_settings);
        check.unoptimized = crate::start::startup_log::IS_UNOPTIMIZED;
        (check.open_files, check.open_files_max) =
            crate::report::metrics::open_files().unwrap_or_default();
    }

    fn authors(&self, revisions: Vec<i64>) -> Boxed<'_, Result<Vec<Author>, String>> {
        match self.features.audit_log.clone() {
            Some(audit_log) => Box::pin(audit_log.authors(revisions)),
            None => Box::pin(async { Ok(Vec::new()) }),
        }
    }

    fn backup(&self) -> Option<Backup> {
        self.features.backup.as_ref().map(uploader::Monitor::status)
    }

    fn fresh_backup(&self) -> Boxed<'_, Option<Backup>> {
        Box::pin(async { Some(self.features.backup.as_ref()?.fresh_status().await) })
    }

    fn rehearse_restore(&self) -> Option<Boxed<'_, Option<String>>> {
        Some(Box::pin(self.features.rehearsal.as_ref()?.obstacle(self.features.backup.as_ref()?)))
    }

    fn backup_now(&self) -> Option<Boxed<'_, Result<(), String>>> {
        Some(Box::pin(self.features.backup.as_ref()?.upload_full()))
    }
}

/// Describes the sockets while they are at hand: serving them consumes them.
pub fn describe_listeners(
    clients: &ClientListeners,
    peers: &Listeners,
    metrics: &Listeners,
) -> Vec<Listener> {
    let clients = clients.sockets().flat_map(|bound| describe(Kind::Client, bound));
    let peers = peers.0.iter().flat_map(|bound| describe(Kind::Peer, bound));
    let metrics = metrics.0.iter().flat_map(|bound| describe(Kind::Metrics, bound));
    clients.chain(peers).chain(metrics).collect()
}

/// One listener for each URL of a socket.
fn describe(kind: Kind, bound: &Bound) -> impl Iterator<Item = Listener> {
    let loopback = bound.is_local();
    let requires_certificate = match &bound.security {
        Security::Plain => false,
        Security::Tls(acceptor) | Security::PlainOrTls(acceptor) => acceptor.requires_certificate(),
    };
    bound.urls.iter().map(move |url| Listener {
        kind: kind.into(),
        url: url.to_string(),
        tls: url.is_tls(),
        loopback,
        client_cert_auth: url.is_tls() && requires_certificate,
    })
}
