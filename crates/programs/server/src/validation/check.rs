//! A dry run of a start, for `etcd --check-config`.
//!
//! Besides `Validation::load`, it makes the checks that the doctor's trial omits because a running
//! member has passed them: those of the process, the role and a first start. A real start calls the
//! same functions, at the places where Go etcd makes these checks.

use std::cell::Cell;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use config::{ClusterState, Config, RestoreFromBackup};
use env::Disk;
use membership::{InitialCluster, Url};
use startup::empty_start::Host as _;

use super::{Run, Validation, access, check_ports, hazards, refusal};
use crate::listen::descriptors;
use crate::proxy::{self, Role};
use crate::start::joining::{GrpcHost, check_keys};
use crate::{Error, memory, options, threads};

/// The result of [`check_config`].
#[derive(Debug)]
pub struct ConfigCheck {
    /// Why a start would fail.
    pub errors: Vec<String>,
    /// The files that were not read because they are pipes.
    pub pipes: Vec<String>,
    /// The harm that a start would do: lost data, an outage, or a closed way back to Go etcd.
    pub hazards: Vec<String>,
    /// Whether there are hazards, and a member runs on the directory.
    pub is_restart_harmful: bool,
}

/// Finds the errors of a start that need no port, peer or data, and its hazards. Logs the warnings.
#[must_use]
pub fn check_config(config: &Config, disk: &Arc<dyn Disk>) -> ConfigCheck {
    let mut validation = Validation::dry(disk);
    let memory_bytes = memory::planned_bytes(config.max_memory_bytes);
    validation.step(|_| threads::client_threads(memory_bytes).map_err(refusal));

    let mut hazards = Vec::new();
    let mut errors = match validation.step(|disk| Role::choose(config, &**disk)) {
        Some(Role::Proxy) => {
            check_proxy(&mut validation, config);
            // A proxy opens no audit log.
            access::log_errors(&Config { audit: None, ..config.clone() })
        }
        _ => {
            hazards = check_member(&mut validation, config);
            access::log_errors(config)
        }
    };
    errors.extend(validation.errors.iter().map(ToString::to_string));

    let mut is_restart_harmful = false;
    // A hazard must not keep a stopped member from starting, so any doubt counts as stopped.
    if !hazards.is_empty() {
        match hazards::is_member_running(config, &*validation.disk) {
            Ok(is_running) => is_restart_harmful = is_running,
            Err(error) => {
                tracing::warn!("cannot find out whether a member runs on the directory: {error}");
            }
        }
    }
    ConfigCheck { errors, pipes: validation.pipes(), hazards, is_restart_harmful }
}

fn check_proxy(validation: &mut Validation, config: &Config) {
    validation.step(|_| crate::check_backup_flags(config).map_err(refusal));
    validation.step(|disk| proxy::load_tls(config, disk, Run::Dry));
    validation.step(|_| check_ports(&config.listen_client_urls));
}

/// Returns the hazards.
fn check_member(validation: &mut Validation, config: &Config) -> Vec<String> {
    let mut hazards = config.hazards.clone();
    if let Some(security) = validation.load(config, None).security {
        for context in &*security.contexts() {
            // Warns of certificates that expire.
            context.refresh();
        }
        for defect in security.peer_defects(config) {
            // Members with self-signed certificates may trust only each other's, in CA files that
            // this check does not see. Any other missing issuer is more likely a wrong file, which
            // the doctor cannot find if a flag or a variable names it.
            if defect.only_lacks_issuer && defect.is_directly_trusted {
                tracing::warn!(
                    "peers may refuse {defect}; check that their CA files have its issuer"
                );
            } else {
                hazards.push(format!("peers may refuse {defect}"));
            }
        }
        hazards.extend(security.expired_files(config));
    }

    validation.step(|_| descriptors::client_connections_max());
    validation.step(|_| check_data_access(config).map_err(refusal));

    // Only a first start needs `--initial-cluster`, and not with discovery or `--join`.
    let is_first_start = options::is_first_start(config, &*validation.disk);
    if is_first_start && config.discovery.is_none() && config.join.is_none() {
        validation.step(|_| Ok(check_initial_cluster(config)?));
        if config.cluster_state == ClusterState::New {
            validation.step(|disk| crate::start::root_password::hash(config, &**disk));
        }
    }
    validation.step(|disk| check_join(config, disk, is_first_start));
    validation.step(|disk| check_restore_keys(config, &**disk));

    hazards.extend(hazards::of_data(config, &*validation.disk));
    hazards
}

fn check_data_access(config: &Config) -> Result<(), String> {
    let paths = config.paths();
    for dir in [&paths.data, &paths.snap, &paths.wal] {
        access::check_directory(dir)?;
    }
    access::check_file(&paths.database(), access::check_directory)
}

/// Accepts URLs that only a name server could compare.
fn check_initial_cluster(config: &Config) -> Result<(), node::Error> {
    let name = config.name.trim();
    let initial: InitialCluster =
        config.initial_cluster.parse().map_err(node::Error::InitialClusterText)?;

    if config.cluster_state == ClusterState::New {
        let needs_lookup = Cell::new(false);
        let resolve = |url: &Url| {
            let address = url.host().parse::<SocketAddr>().inspect_err(|_| needs_lookup.set(true));
            address.map(|it| it.to_string()).map_err(|error| error.to_string())
        };
        let verified = initial.verify_bootstrap(name, &config.advertise_peer_urls, &resolve);
        if !needs_lookup.get() {
            verified?;
        }
    }

    initial.verify_join(name)?;
    initial.members(&config.initial_cluster_token)?;
    Ok(())
}

/// Only a member without data needs the credentials in order to start.
fn check_join(config: &Config, disk: &Arc<dyn Disk>, is_first_start: bool) -> Result<(), Error> {
    let Some(join) = &config.join else { return Ok(()) };
    if let Some(initial) = &join.initial_cluster {
        initial.verify_join(config.name.trim()).map_err(refusal)?;
    }

    for file in [&join.tls.cert_file, &join.tls.key_file, &join.tls.trusted_ca_file] {
        refuse_pipe(&**disk, file.as_ref())?;
    }
    match GrpcHost::new(config, join, disk).read_credentials() {
        Err(error) if is_first_start => return Err(refusal(error)),
        Err(error) => tracing::warn!("this member could not join again: {error}"),
        Ok(()) => {}
    }
    Ok(())
}

fn check_restore_keys(config: &Config, disk: &dyn Disk) -> Result<(), Error> {
    if matches!(config.restore_from_backup, RestoreFromBackup::Auto | RestoreFromBackup::Wait) {
        refuse_pipe(disk, config.backup_identity_file.as_ref())?;
        if let Err(error) = check_keys(config) {
            tracing::warn!("this member could not restore its backup: {}", error.message());
        }
    }
    Ok(())
}

/// For a file whose reader does not use the dry run's disk.
fn refuse_pipe(disk: &dyn Disk, file: Option<&PathBuf>) -> Result<(), Error> {
    if let Some(file) = file {
        disk.read_pipe(file, 0).map_err(refusal)?;
    }
    Ok(())
}
