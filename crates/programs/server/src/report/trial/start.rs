//! Whether a running member's next start would find its configuration, its data and its addresses.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, UdpSocket};
use std::path::Path;
use std::sync::Arc;

use config::{Config, Quota};
use env::Disk;
use membership::Url;
use node::Node;

use crate::listen::listeners;
use crate::options::max_cluster_version;
use crate::validation::access::{check_writable, describe, log_errors};
use crate::validation::hazards::{exceeded_quota, ignores_force_flags};
use crate::validation::{Validation, refusal};

/// What the next start would load.
pub struct NextStart {
    /// The running configuration, if the file is invalid or a pipe.
    pub config: Config,
    /// The description of the token provider, if its keys were loaded.
    pub tokens: Option<String>,
    pub errors: Vec<String>,
}

/// Reads the configuration file again, and validates it as a start would.
pub fn try_next(running: &Config, disk: &Arc<dyn Disk>, node: &Node) -> NextStart {
    let mut validation = Validation::dry(disk);
    let config = validation.step(|disk| reread(running, &**disk).map_err(refusal));
    let config = config.unwrap_or_else(|| running.clone());

    // This process cannot follow paths that are relative to another working directory.
    let with_files = if config.work_dir == running.work_dir { &config } else { running };
    let loaded = validation.load(with_files, Some(running));

    let mut errors = data_errors(running, &**disk, node);
    errors.extend(validation.errors.iter().map(ToString::to_string));
    for defect in loaded.security.iter().flat_map(|it| it.peer_defects(&config)) {
        // The running member's new connections show whether the peers accept the files in use.
        if !defect.only_lacks_issuer || !uses_peer_certificates_of(running, &config) {
            errors.push(defect.to_string());
        }
    }
    errors.extend(log_errors(with_files));
    errors.extend(address_errors(&config));
    errors.extend(version_error(&config, node));
    errors.extend(learner_error(&config, node));

    let errors = errors.iter().map(|error| display::redact_text(error).into_owned()).collect();
    NextStart { config, tokens: loaded.tokens.map(|it| it.describe()), errors }
}

/// The harm that the edits of the configuration file would do. A hazard that the member already
/// runs with does not count: its correction needs a restart, and may be in flags that this process
/// cannot see.
pub fn new_hazards(running: &Config, next: &Config, node: &Node) -> Vec<String> {
    let mut hazards = next.hazards.clone();
    hazards.retain(|hazard| !running.hazards.contains(hazard));

    let bytes = |config: &Config| match config.quota {
        Quota::Bytes(bytes) => bytes,
        Quota::Unlimited => u64::MAX,
    };
    if bytes(next) < bytes(running) {
        hazards.extend(exceeded_quota(next.quota, node.maintenance().sizes().size()));
    }
    hazards
}

/// Whether the next start lacks `--force-new-cluster`, or ignores it.
pub fn keeps_members(next: &Config, disk: &dyn Disk, node: &Node) -> bool {
    if !next.force_new_cluster && !next.has_stale_takeover_flags {
        return true;
    }

    // A sole member forces a cluster again. While the member locks its files, they do not show that it is
    // alone, so this counts the members in its view.
    let has_peers = node.view().cluster.members().count() > 1;
    has_peers && (next.has_stale_takeover_flags || ignores_force_flags(next, disk))
}

/// Whether the `running` member already serves its peers with the certificates and CAs of `next`.
fn uses_peer_certificates_of(running: &Config, next: &Config) -> bool {
    let now = &running.peer_tls.options;
    let next = &next.peer_tls.options;
    running.listen_peer_urls.iter().any(Url::is_tls)
        && now.cert_file == next.cert_file
        && now.client_cert_file == next.client_cert_file
        && now.trusted_ca_file == next.trusted_ca_file
}

fn reread(running: &Config, disk: &dyn Disk) -> Result<Config, String> {
    let Some(file) = &running.file else { return Ok(running.clone()) };
    let path = file.path();
    let content = crate::read_config_file(disk, path)?;
    // The parser's errors quote values, which may be secrets.
    file.parse(&content).ok_or_else(|| {
        format!("{path} is no longer a valid configuration; etcd --check-config shows why")
    })
}

fn version_error(config: &Config, node: &Node) -> Option<String> {
    let cluster = node.view().cluster.version()?;
    let level = max_cluster_version(config).ceiling(Some(cluster));
    membership::versions::is_below_cluster(level, Some(cluster))
        .then(|| node::Error::BelowCluster { level, cluster }.to_string())
}

fn learner_error(config: &Config, node: &Node) -> Option<String> {
    let learners = node.view().cluster.members().filter(|member| member.is_learner).count();
    let limit = config.max_learners;
    (learners > limit).then(|| format!("--max-learners is {limit}, but the cluster has {learners}"))
}

/// Why a start would fail to open the member's data.
fn data_errors(config: &Config, disk: &dyn Disk, node: &Node) -> Vec<String> {
    let paths = config.paths();
    let mut errors = Vec::new();
    for path in [&paths.data, &config.member_dir(), &paths.snap, &paths.wal, &paths.database()] {
        if let Err(error) = check_access(disk, path) {
            errors.push(describe(path, &error));
        }
    }
    let version = node.view().cluster.version();
    errors.extend(startup::next_start::wal_error(disk, &paths, version));
    errors
}

/// Checks that a file or a directory exists and is writable.
fn check_access(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    disk.metadata(path)?;
    match check_writable(path) {
        // An embedding program may provide a disk that the OS does not know.
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        checked => checked,
    }
}

/// Finds the listeners whose IP address the machine has lost. The test binds a free UDP port,
/// because the running member holds its own ports.
fn address_errors(config: &Config) -> Vec<String> {
    let mut errors = Vec::new();
    for url in listeners::urls(config) {
        if !url.is_unix()
            && let Ok(address) = url.hostname().parse::<IpAddr>()
            && let Err(error) = UdpSocket::bind((address, 0))
            && error.kind() == ErrorKind::AddrNotAvailable
        {
            errors.push(format!("cannot listen at {url}: the machine has lost this address"));
        }
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_of_the_os_counts_except_that_it_does_not_know_the_disk() {
        let folder = harness::Folder::new("trial-access").unwrap();
        std::fs::write(folder.path().join("file"), "").unwrap();
        let disk = simenv::SimDisk::new();

        // Unlike a missing permission, a path below a file also stops root.
        for (name, expected) in [("unknown", Ok(())), ("file/dir", Err(ErrorKind::NotADirectory))] {
            let path = folder.path().join(name);
            disk.create_dir_all(&path).unwrap();
            assert_eq!(check_access(&disk, &path).map_err(|error| error.kind()), expected);
        }
    }
}
