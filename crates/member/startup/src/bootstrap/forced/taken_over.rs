//! The record of a finished forced start, by which a later start recognizes flags that were left in
//! a unit file (`docs/dev/formats/side-files.md`). Unlike `running_quorum`, it needs no network.
//!
//! Invariant: the recorded flags force a cluster again only if the files show that the member is alone.

use data_dir::state_file::StateFile;
use env::Disk;
use member_base::{Error, Options};
use membership::Url;

use super::running_quorum::ip_address;
use crate::bootstrap::files::leftovers::is_unused_restore;
use crate::bootstrap::files::stored_members;
use crate::empty_start::is_first_start;

/// Records that the forced start which `options` request, if any, has finished.
pub(crate) fn record_forced_start(disk: &dyn Disk, options: &Options) -> Result<(), Error> {
    if options.force_new_cluster {
        let amount = options.force_new_cluster_bump.unwrap_or(0);
        let text = format!("{amount:020}\n{}\n", peer_address(options));
        options.paths.state_files(disk).write(StateFile::TakenOver, &text)?;
    }
    Ok(())
}

/// Whether `options` request a forced start that has finished, and would now remove the members
/// that have joined since. Changes no file.
///
/// # Errors
/// If the record cannot be read.
pub fn has_stale_takeover_flags(disk: &dyn Disk, options: &Options) -> Result<bool, Error> {
    if !options.force_new_cluster {
        return Ok(false);
    }

    let paths = &options.paths;
    let record = match paths.state_files(disk).parse(StateFile::TakenOver, parse) {
        Err(error) if error.is_dir_inaccessible() => None,
        record => record?,
    };
    let Some((amount, address)) = record else { return Ok(false) };

    // Only a new amount requests another forced start. Dropping the amount does not.
    let has_new_amount = options.is_takeover() && options.force_new_cluster_bump != Some(amount);
    if has_new_amount || address != peer_address(options) {
        return Ok(false);
    }

    // The record can outlast the data that it describes.
    if is_first_start(disk, paths) || is_unused_restore(disk, paths) == Some(true) {
        return Ok(false);
    }
    Ok(!stored_members::is_known_to_be_alone(disk, options))
}

fn parse(text: &str) -> Option<(u64, String)> {
    let (amount, address) = text.strip_suffix('\n')?.split_once('\n')?;
    Some((amount.parse().ok()?, address.to_owned()))
}

/// The URLs that distinguish the member from a copy of it in a drill.
///
/// A pod can listen on another IP address after each restart, so a listener counts only on
/// loopback, or if the member advertises the default `localhost`.
fn peer_address(options: &Options) -> String {
    let advertises_localhost = options.peer_urls.iter().any(|url| url.hostname() == "localhost");
    let counts =
        |url: &&Url| advertises_localhost || ip_address(url).is_some_and(|ip| ip.is_loopback());
    let listeners = options.listen_peer_urls.iter().filter(counts);

    let mut urls = Vec::from_iter(options.peer_urls.iter().chain(listeners).map(Url::to_string));
    urls.sort();
    urls.dedup();
    urls.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(advertised: &str, listener: &str) -> String {
        let urls = |host| Url::parse_list(&format!("http://{host}:2380")).unwrap();
        peer_address(&Options {
            peer_urls: urls(advertised),
            listen_peer_urls: urls(listener),
            ..Options::default()
        })
    }

    #[test]
    fn new_pod_has_the_same_address_and_a_copy_has_another() {
        assert_eq!(address("etcd-0", "10.0.0.1"), address("etcd-0", "10.0.0.2"));
        assert_ne!(address("etcd-0", "0.0.0.0"), address("drill", "0.0.0.0"));
        assert_ne!(address("etcd-0", "0.0.0.0"), address("etcd-0", "127.0.0.1"));
        assert_ne!(address("localhost", "10.0.0.1"), address("localhost", "10.0.0.2"));
    }
}
