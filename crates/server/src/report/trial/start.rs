//! The files and addresses that only a start uses. The `tls` crate checks the TLS files.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, UdpSocket};
use std::path::Path;

use auth::TokenProvider;
use config::{Config, LogOutput};
use env::Disk;
use node::Node;
use rustix::fs::{Access, AtFlags, CWD, accessat};

use crate::go_error_text;

/// The configuration of the next start, and the description of its token provider.
///
/// # Errors
/// If the configuration file or a token key is no longer valid.
pub fn reload(config: &Config, disk: &dyn Disk) -> Result<(Config, String), String> {
    let next = match &config.file {
        None => config.clone(),
        Some(file) => {
            let content = crate::read_config_file(disk, file.path())?;
            // The parser's errors quote values, which may be secrets.
            let next = file.parse(&content).filter(|next| crate::check_backup_flags(next).is_ok());
            next.ok_or_else(|| format!("{} is no longer a valid configuration", file.path()))?
        }
    };
    let tokens = TokenProvider::new(&next.auth_token, next.auth_token_ttl, disk);
    Ok((next, tokens.map_err(|error| error.to_string())?.describe()))
}

/// Why a start would fail to open the member's data or its listeners.
pub fn errors(config: &Config, disk: &dyn Disk, node: &Node) -> Vec<String> {
    let paths = config.paths();
    let mut errors = Vec::new();
    for path in [&paths.data, &config.member_dir(), &paths.snap, &paths.wal, &paths.database()] {
        // An embedding program may provide a disk that the OS does not know.
        let access = check_writable(path).err().filter(|it| it.kind() != ErrorKind::NotFound);
        errors.extend(disk.metadata(path).err().or(access).map(|error| describe(path, &error)));
    }
    let version = node.view().cluster.version();
    errors.extend(node::next_start::wal_error(disk, &paths, version));
    let peers = config.listen_peer_urls.iter().chain(&config.listen_metrics_urls);
    for url in peers.chain(&config.listen_client_urls).chain(&config.listen_client_http_urls) {
        if let (false, Ok(address)) = (url.is_unix(), url.hostname().parse::<IpAddr>())
            && UdpSocket::bind((address, 0))
                .is_err_and(|it| it.kind() == ErrorKind::AddrNotAvailable)
        {
            errors.push(format!("cannot listen at {url}: the machine has lost this address"));
        }
    }
    errors
}

/// Why a start would fail to open its log files. With rotation, it creates their directories.
pub fn log_errors(config: &Config) -> impl Iterator<Item = String> {
    let audit = config.audit.as_ref().and_then(|audit| {
        let file = std::path::absolute(audit.file.as_ref()?).ok()?;
        let needed = file.ancestors().find(|path| path.exists())?;
        Some(format!("--audit-log: {}", describe(needed, &check_writable(needed).err()?)))
    });
    let outputs = config.logging.outputs.iter().filter_map(|output| {
        let LogOutput::File(file) = output else { return None };
        let file = std::path::absolute(file).ok()?;
        let needed = if file.exists() { &file } else { file.parent()? };
        Some(format!("--log-outputs: {}", describe(needed, &check_writable(needed).err()?)))
    });
    outputs.chain(audit)
}

fn check_writable(path: &Path) -> io::Result<()> {
    match accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS) {
        // Old kernels and container runtimes refuse the system call that takes the flag.
        Err(_) => Ok(rustix::fs::access(path, Access::WRITE_OK)?),
        Ok(()) => Ok(()),
    }
}

fn describe(path: &Path, error: &io::Error) -> String {
    format!("{}: {}", path.display(), go_error_text(error))
}
