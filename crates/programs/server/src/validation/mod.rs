//! The validation of a configuration and its files. A start, `etcd --check-config` and the trial of
//! `etcdctl doctor` all run [`Validation::load`], so a new check belongs there.
//!
//! Invariant: a dry run binds, dials, locks and writes nothing, and reads no pipe. For the files
//! that a start would create, `access` predicts the result. A prediction never stops a real start.

pub mod access;
mod check;
mod dry_disk;
pub mod hazards;
mod stray_characters;

pub use check::{ConfigCheck, check_config};
pub use dry_disk::DryDisk;

use std::io;
use std::sync::Arc;

use auth::TokenProvider;
use config::Config;
use env::Disk;
use membership::Url;

use crate::listen::listeners;
use crate::listen::transport_security::TransportSecurity;
use crate::start::features::FeatureFlags;
use crate::{Error, StartCause, go_error_text};

/// Whether a server starts with what is loaded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Run {
    Real,
    Dry,
}

/// Validates the configuration of a starting member, and returns what it has loaded.
pub fn for_start(
    config: &Config,
    disk: &Arc<dyn Disk>,
) -> Result<(FeatureFlags, TransportSecurity), Error> {
    let mut validation = Validation { disk: Arc::clone(disk), dry: None, errors: Vec::new() };
    let Loaded { features, security, .. } = validation.load(config, None);
    match validation.errors.pop() {
        Some(error) => Err(error),
        None => Ok(features.zip(security).expect("a real run skips no step before an error")),
    }
}

/// The results of the steps that ran and succeeded.
pub struct Loaded {
    features: Option<FeatureFlags>,
    pub security: Option<TransportSecurity>,
    pub tokens: Option<TokenProvider>,
}

/// A real run stops at its first error. A dry run collects one for each step.
pub struct Validation {
    disk: Arc<dyn Disk>,
    /// The same disk, in a dry run.
    dry: Option<Arc<DryDisk>>,
    pub errors: Vec<Error>,
}

impl Validation {
    pub fn dry(disk: &Arc<dyn Disk>) -> Self {
        let dry = Arc::new(DryDisk::new(Arc::clone(disk)));
        Self { disk: dry.clone(), dry: Some(dry), errors: Vec::new() }
    }

    /// Checks a member's settings, and loads their files. A member that is `running` reloads and
    /// reports its TLS files and its quota file anyway, so those count only if their settings
    /// differ.
    pub fn load(&mut self, config: &Config, running: Option<&Config>) -> Loaded {
        self.step(|disk| check_data_dir(config, &**disk));
        self.step(|disk| stray_characters::check(config, &**disk));

        let features = self.step(|disk| FeatureFlags::parse(config, &**disk));
        if running.is_some_and(|it| it.quota_file == config.quota_file) {
            self.errors.retain(|error| {
                !matches!(error, Error::Refused { cause: StartCause::QuotaFile, .. })
            });
        }

        let mut security = None;
        if running.is_none_or(|it| !has_same_tls(it, config)) {
            let run = if self.dry.is_some() { Run::Dry } else { Run::Real };
            security = self.step(|disk| {
                TransportSecurity::check_restrictions(config)
                    .map_err(|it| StartCause::Unenforced.of(it))?;
                TransportSecurity::load(config, disk, run).map_err(|it| StartCause::Tls.of(it))
            });
        }

        self.step(|_| check_ports(listeners::urls(config)));
        let tokens = self.step(|disk| {
            TokenProvider::new(&config.auth_token, config.auth_token_ttl, &**disk).map_err(refusal)
        });
        Loaded { features, security, tokens }
    }

    /// Runs one step, and records its error. In a dry run, a step that needs a pipe has neither a
    /// result nor an error.
    pub fn step<T>(&mut self, step: impl FnOnce(&Arc<dyn Disk>) -> Result<T, Error>) -> Option<T> {
        if self.dry.is_none() && !self.errors.is_empty() {
            return None;
        }

        let pipes_before = self.pipes().len();
        let result = step(&self.disk);
        if self.pipes().len() > pipes_before {
            return None;
        }

        match result {
            Ok(value) => Some(value),
            Err(error) => {
                self.errors.push(error);
                None
            }
        }
    }

    fn pipes(&self) -> Vec<String> {
        self.dry.as_ref().map(|disk| disk.refused_pipes()).unwrap_or_default()
    }
}

/// A failed start with this text.
pub fn refusal(reason: impl ToString) -> Error {
    Error::Start(reason.to_string())
}

fn has_same_tls(one: &Config, other: &Config) -> bool {
    one.peer_tls == other.peer_tls
        && one.client_tls == other.client_tls
        && one.self_signed_cert_validity_years == other.self_signed_cert_validity_years
        && listeners::urls(one).eq(listeners::urls(other))
}

fn check_ports<'a>(urls: impl IntoIterator<Item = &'a Url>) -> Result<(), Error> {
    for url in urls.into_iter().filter(|url| !url.is_unix()) {
        listeners::port(url)?;
    }
    Ok(())
}

/// Refuses a data directory that exists but cannot be listed, and a link to a missing directory,
/// which is what an unmounted disk looks like.
fn check_data_dir(config: &Config, disk: &dyn Disk) -> Result<(), Error> {
    for dir in [&config.data_dir].into_iter().chain(&config.wal_dir) {
        if let (Ok(target), Ok(false)) = (disk.read_link(dir), disk.exists(dir)) {
            let dir = dir.display();
            let target = target.display();
            let reason = format!("{dir} is a symbolic link to {target}, which does not exist");
            return Err(StartCause::DataDir.of(reason));
        }
    }

    match disk.list(&config.data_dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::Fatal(format!(
            "readdirent {}: {}",
            config.data_dir.display(),
            go_error_text(&error)
        ))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod dry_run_test;
#[cfg(test)]
mod restart_test;
