//! Finds the destination's keys that the source lacks, before a full copy.
//!
//! No watch reports what was deleted while the mirror was stopped, so the destination would keep
//! those keys for good. But they may also be its own, so only the operator can decide.

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use cli::{Arguments, Flag, errln};
use client::{Client, Error, EtcdError, Pages};
use kv_cli::range::prefix_range;
use proto::etcdserverpb::RangeRequest;
use std::collections::BTreeSet;

use crate::command::retry::retry;

pub const PRUNE: Flag<bool> =
    Flag::new("prune", "delete the destination's keys that the source lacks (oxetcd only)");
pub const KEEP_EXTRA: Flag<bool> =
    Flag::new("keep-extra", "keep the destination's keys that the source lacks (oxetcd only)");

/// The mirrored keys of one cluster.
pub struct Side {
    pub client: Client,
    pub prefix: Bytes,
}

/// Checks `--prune` against the other flags.
///
/// # Errors
/// If it could not take effect, or could delete keys that are not the mirror's.
pub fn check_flags(
    arguments: &Arguments,
    has_copy: bool,
    source_prefix: &[u8],
    destination_prefix: &[u8],
) -> Result<(), Failure> {
    let problem = if !arguments.get(PRUNE) {
        return Ok(());
    } else if arguments.get(KEEP_EXTRA) {
        "set only one of --prune and --keep-extra"
    } else if !has_copy {
        "--prune needs the initial copy, which --rev skips"
    } else if destination_prefix.is_empty() {
        "--prune needs a prefix at the destination; without one, it could delete any key there"
    } else if source_prefix.ends_with(b"/") && !destination_prefix.ends_with(b"/") {
        "--prune needs a slash at the end of --dest-prefix, as --prefix has; without one, it would \
         also delete the keys of longer names"
    } else {
        return Ok(());
    };
    Err(Failure::arguments(problem))
}

/// Returns the destination's keys that the copy deletes unless the source has them, by their names
/// at the source.
///
/// # Errors
/// If there are extra keys and no flag decides on them, or if a read fails.
pub async fn adopt(
    arguments: &Arguments,
    source: &Side,
    destination: &Side,
) -> Result<Vec<Bytes>, Failure> {
    if arguments.get(KEEP_EXTRA) {
        return Ok(Vec::new());
    }

    let prunes = arguments.get(PRUNE);
    let mut suffixes = BTreeSet::new();
    let listed = destination.list(|suffix| _ = suffixes.insert(Bytes::copy_from_slice(suffix)));
    let destination_id = match listed.await {
        Ok(cluster_id) => cluster_id,
        Err(error) if error.known() != Some(EtcdError::PermissionDenied) => {
            return Err(error.into());
        }
        Err(_) if prunes => {
            return Err(Failure::new(ERROR, "--prune needs read permission at the destination"));
        }
        Err(_) => {
            errln!(
                "Warning: the user may not read the destination's keys, so those that the source \
                 has deleted earlier are not found, and stay."
            );
            return Ok(Vec::new());
        }
    };
    if suffixes.is_empty() {
        return Ok(Vec::new());
    }

    let at_source = |suffix: &Bytes| Bytes::from([&source.prefix[..], &suffix[..]].concat());
    let adopted = suffixes.iter().map(at_source).collect();
    let mut is_source_empty = true;
    let listed = source.list(|suffix| {
        is_source_empty = false;
        suffixes.remove(suffix);
    });
    let source_id = listed.await?;
    let finding = suffixes.first().map(|first| {
        let count = display::count(suffixes.len() as u64);
        let example = display::name([&destination.prefix[..], &first[..]].concat());
        format!("the destination has keys ({count}) that the source lacks, such as \"{example}\"")
    });

    if destination.prefix.is_empty() {
        if let Some(finding) = finding {
            errln!("Warning: {finding}. They stay, even if the source has deleted them.");
        }
        return Ok(Vec::new());
    }

    let contains_source = source_id == destination_id
        && source.prefix != destination.prefix
        && source.prefix.starts_with(&destination.prefix);
    match finding {
        Some(_) if contains_source => {
            let message = "the destination's prefix contains the source's own keys";
            Err(Failure::new(ERROR, message).with_hint(Some("Use --keep-extra, and no --prune.")))
        }
        // `--prune` may stay in a unit file, and the destination may now have the only copy.
        Some(finding) if is_source_empty => {
            let message = format!("the source has no key to mirror, and {finding}");
            let hint = "Check --prefix and --endpoints, and whether the source has lost its data. \
                        Then delete the destination's keys with del --prefix, or use --keep-extra \
                        and no --prune.";
            Err(Failure::new(ERROR, message).with_hint(Some(hint)))
        }
        Some(finding) if !prunes => {
            let hint = "Add --prune to delete them, or --keep-extra to keep them.";
            Err(Failure::new(ERROR, finding).with_hint(Some(hint)))
        }
        _ => Ok(adopted),
    }
}

impl Side {
    /// Passes each key to `visit`, without the prefix. Returns the cluster's ID.
    async fn list(&self, mut visit: impl FnMut(&[u8])) -> Result<u64, Error> {
        let (key, range_end) = prefix_range(&self.prefix);
        let mut rest = RangeRequest { key, range_end, keys_only: true, ..RangeRequest::default() };
        let mut pages = Pages::new(self.client.clone(), rest.clone());
        let mut cluster_id = 0;
        loop {
            let page = match retry(&self.client, async || pages.next().await).await {
                Ok(Some(page)) => page,
                Ok(None) => return Ok(cluster_id),
                Err(error) if error.known() == Some(EtcdError::Compacted) => {
                    pages = Pages::new(self.client.clone(), rest.clone());
                    continue;
                }
                Err(error) => return Err(error),
            };

            cluster_id = page.header.unwrap_or_default().cluster_id;
            for kv in &page.kvs {
                visit(kv.key.strip_prefix(&self.prefix[..]).unwrap_or(&kv.key));
            }
            if let Some(last) = page.kvs.last() {
                rest.key = [&last.key[..], b"\0"].concat().into();
            }
        }
    }
}
