//! The optional features of a server, by the step of the start at which each has work to do.
//!
//! | step | method | features |
//! |---|---|---|
//! | `validate` | [`FeatureFlags::parse`], [`FeatureFlags::open_outputs`] | backup, quotas, tracing, audit log |
//! | `start_member` | [`FeatureFlags::attach`], then `reports`, `start_quotas` and `handlers` of [`Features`] | backup, audit log, quotas, v2 API, console |
//! | `serve_clients` | [`Features::finish_start`] | promotion after `--join`, the alarms of a restore, the root password, the defragmentation at bootstrap |

use std::sync::Arc;

use config::Config;
use env::Disk;
use exporters::Tracer;
use node::{Jobs, Member, Node};
use peer::Transport;
use peer_api::Network;
use startup::empty_start::Joiner;
use telemetry::Registry;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::bootstrap_defrag;
use super::joining::{Rehearsal, promote};
use super::root_password::enable_auth;
use crate::Error;
use crate::audit_log::AuditLog;
use crate::backup::continuous_backup::{self, BackupFlags};
use crate::backup::restored_alarms::disarm_when_ready;
use crate::backup::unrestored::Unrestored;
use crate::listen::router::OptionalHandlers;
use crate::listen::transport_security::TransportSecurity;
use crate::options::api_settings;
use crate::quota_file::QuotaFile;
use crate::report::console_source::console;
use crate::report::deployment::FeatureReports;

/// The features before there is a member. Each is `None` without its flag.
pub struct FeatureFlags {
    backup: Option<BackupFlags>,
    quota_file: Option<QuotaFile>,
    tracer: Option<Tracer>,
    audit: Option<Arc<AuditLog>>,
}

impl FeatureFlags {
    /// Checks the backup's flags, the quota file and the address for traces. Creates nothing.
    pub fn parse(config: &Config, disk: &dyn Disk) -> Result<Self, Error> {
        let backup = BackupFlags::parse(config)?.inspect(BackupFlags::warn_of_ignored_profile);
        let quota_file = QuotaFile::load(config, disk)?;
        if let Some(tracing) = &config.diagnostics.tracing {
            Tracer::check(tracing).map_err(Error::Start)?;
        }
        Ok(Self { backup, quota_file, tracer: None, audit: None })
    }

    /// Starts the exporter of traces, and opens the audit log.
    pub fn open_outputs(
        &mut self,
        config: &Config,
        registry: &Registry,
        security: &mut TransportSecurity,
        jobs: &Jobs,
    ) -> Result<(), Error> {
        if let Some(tracing) = &config.diagnostics.tracing {
            self.tracer = Some(Tracer::start(tracing).map_err(Error::Start)?);
        }
        self.audit = AuditLog::open(config, registry, security, jobs)?;
        Ok(())
    }

    /// Starts the backup of a member that has just opened, and connects its audit log. A failure
    /// stops the member.
    pub fn attach(
        self,
        member: Member,
        config: &Config,
        disk: &Arc<dyn Disk>,
        registry: &Registry,
        joiner: Option<Arc<Joiner>>,
        is_first_start: bool,
    ) -> Result<(Member, Features), Error> {
        let Self { backup, quota_file, tracer, audit } = self;
        let (member, backup) = continuous_backup::start(backup, config, member, disk, registry)?;
        let unrestored =
            Unrestored::new(config, disk, backup.as_ref(), is_first_start, joiner.as_deref());

        if let Some(audit) = &audit {
            member.node().audit_to(&audit.log);
        }

        let disk = Arc::clone(disk);
        Ok((member, Features { disk, backup, unrestored, joiner, quota_file, tracer, audit }))
    }
}

/// The features of a running member.
pub struct Features {
    disk: Arc<dyn Disk>,
    pub backup: Option<uploader::Service>,
    unrestored: Option<Arc<Unrestored>>,
    joiner: Option<Arc<Joiner>>,
    /// Until [`start_quotas`](Self::start_quotas).
    quota_file: Option<QuotaFile>,
    tracer: Option<Tracer>,
    audit: Option<Arc<AuditLog>>,
}

impl Features {
    /// What the features add to the member's reports.
    pub fn reports(
        &self,
        config: &Config,
        network: Arc<dyn Network>,
        node: &Node,
    ) -> FeatureReports {
        FeatureReports {
            backup: self.backup.as_ref().map(uploader::Service::monitor),
            rehearsal: Rehearsal::new(config, self.joiner.clone(), network, node),
            unrestored: self.unrestored.clone(),
            audit_log: self.audit.clone(),
        }
    }

    /// Starts to count the prefix quotas.
    pub fn start_quotas(&mut self, node: &Node, registry: &Registry) -> Option<Arc<api::Quotas>> {
        let file = self.quota_file.take()?;
        Some(file.start(&self.disk, node, registry))
    }

    /// What the client listeners serve besides the v3 API.
    pub fn handlers(
        &self,
        config: &Config,
        node: &Node,
        api: &Arc<api::Server>,
        transport: &Transport,
        registry: &Registry,
    ) -> OptionalHandlers {
        OptionalHandlers {
            v2: v2_api(config, node, api, transport, registry),
            console: console(config, node, api),
            tracer: self.tracer.clone(),
        }
    }

    /// Spawns the work that needs the cluster. The result resolves once the member is ready, and
    /// has done what must precede its clients.
    pub fn finish_start(
        &self,
        config: &Config,
        node: &Node,
        stop: &watch::Receiver<bool>,
        tasks: &mut JoinSet<()>,
    ) -> impl Future<Output = ()> + use<> {
        let promoted = promote(config, self.joiner.clone(), node, stop, tasks);
        if let Some(unrestored) = self.unrestored.clone() {
            unrestored.spawn(node);
        }

        let disarmed = disarm_when_ready(node.clone(), Arc::clone(&self.disk), config.member_dir());
        let variable = config.root_password_variable;
        let disk = Arc::clone(&self.disk);
        let member_dir = config.member_dir();
        let defrag_threshold = config.bootstrap_defrag;
        let node = node.clone();
        async move {
            disarmed.await;
            if let Some(threshold) = defrag_threshold {
                bootstrap_defrag::run(&node, threshold).await;
            }
            promoted.await;
            if let Some(variable) = variable {
                Box::pin(enable_auth(variable, &node, disk, member_dir)).await;
            }
        }
    }

    /// Stops the backup gracefully. Blocks, as do the following methods.
    pub fn stop_backup(&self) {
        if let Some(backup) = &self.backup {
            backup.stop();
        }
    }

    pub fn abort_backup(&self) {
        if let Some(backup) = &self.backup {
            backup.abort();
        }
    }

    /// Must follow the member's stop, which completes the last calls.
    pub fn close_audit_log(&self) {
        if let Some(audit) = &self.audit {
            audit.close();
        }
    }

    pub fn stop_tracer(&self) {
        if let Some(tracer) = &self.tracer {
            tracer.shut_down();
        }
    }
}

/// The v2 API, with `--enable-v2`.
fn v2_api(
    config: &Config,
    node: &Node,
    v3: &Arc<api::Server>,
    transport: &Transport,
    registry: &Registry,
) -> Option<v2http::V2Api<api::Server>> {
    config.enable_v2.then(|| {
        let options = v2http::Options {
            name: config.name.clone(),
            bcrypt_cost: api_settings(config).bcrypt_cost,
            statistics: transport.statistics(),
        };
        v2http::V2Api::new(node.clone(), Arc::clone(v3), options, registry)
    })
}
