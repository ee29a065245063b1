//! Refuses a directory that was restored for another member.
//!
//! Hosts often share the path of the data directory, so one member's restore command also succeeds
//! on the others. The local member would then run under a peer's URL, at which no member reaches
//! it.
//!
//! Invariant: a directory that has seen an election since its restore is never refused.

use std::path::Path;

use data_dir::Paths;
use env::Disk;
use member_base::Error::{self, CannotJoin};
use membership::{Member, Url};
use prost::Message as _;
use proto::etcdserverpb::Metadata;
use proto::raftpb::{ConfChange, Entry};
use proto::walpb;
use wal::Kind;

use crate::empty_start::decide::Flags;

/// The term of the entries with which a restore adds the members.
const RESTORED_TERM: u64 = 1;

/// Fails if `paths` hold a new restore for a peer. `join` is the value of `--join`.
pub fn check(disk: &dyn Disk, paths: &Paths, local: &Flags, join: &[Url]) -> Result<(), Error> {
    let Some(owner) = owner(disk, &paths.wal) else { return Ok(()) };
    if !is_peer(&owner, local, join) {
        return Ok(());
    }

    let mut restored = paths.member().display().to_string();
    if paths.has_separate_wal() {
        restored += &format!(" and the files in {}", paths.wal.display());
    }
    Err(CannotJoin(format!(
        "the data directory was restored for member {:?} at {}, but this is {:?} at {}: remove \
         {restored}, and run the restore command with this member's --name and \
         --initial-advertise-peer-urls",
        owner.attributes.name,
        owner.peer_urls.join(","),
        local.name,
        local.peer_urls.join(",")
    )))
}

/// Whether the flags show that `owner` is another member. A restore with default or temporary
/// values names no member, and `etcdctl member update` can correct it later.
pub fn is_peer(owner: &Member, local: &Flags, join: &[Url]) -> bool {
    if local.shares_url(owner) {
        return false;
    }
    let initial = local.initial.iter().flat_map(|initial| &initial.others);
    if initial.flat_map(|other| &other.peer_urls).any(|url| owner.peer_urls.contains(url)) {
        return true;
    }

    // Only `--join` lists a member that was added later, and by its client URL.
    let local_urls = Url::parse_all(&local.peer_urls).unwrap_or_default();
    let owner_urls = Url::parse_all(&owner.peer_urls).unwrap_or_default();
    let has_host = |urls: &[Url], url: &Url| urls.iter().any(|it| it.hostname() == url.hostname());
    owner.attributes.name != local.name
        && owner_urls.iter().any(|url| has_host(join, url) && !has_host(&local_urls, url))
}

/// The member for which the WAL was restored, if it holds nothing but that restore. An unreadable
/// WAL is left to the start.
fn owner(disk: &dyn Disk, wal_dir: &Path) -> Option<Member> {
    let mut records = wal::records(disk, wal_dir).ok()?;
    let mut id = None;
    let mut owner = None;
    // A bootstrap writes the same entries, but no snapshot that covers them.
    let mut has_snapshot = false;

    while let Some(record) = records.next().ok()? {
        match record.kind {
            Kind::Metadata => id = Metadata::decode(record.data).ok()?.node_id,
            Kind::Snapshot => has_snapshot = walpb::Snapshot::decode(record.data).ok()?.index > 0,
            Kind::Entry => {
                let entry = Entry::decode(record.data).ok()?;
                // A later term shows an election.
                if entry.term != RESTORED_TERM {
                    return None;
                }
                let change = ConfChange::decode(entry.data).ok()?;
                if id == Some(change.node_id) {
                    owner = Member::from_json(&change.context).ok();
                }
            }
            Kind::State | Kind::Crc => {}
        }
    }
    if has_snapshot { owner } else { None }
}
