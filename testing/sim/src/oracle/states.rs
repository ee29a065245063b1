//! State machine safety: members that applied the same entries have the same state. Compared at
//! each index that two members publish, at each revision, and in full at quiescence.

use std::collections::BTreeMap;

use apply::View;
use auth::View as AuthView;
use lease::View as LeaseView;
use membership::Cluster;
use mvcc::ReadView;
use proto::etcdserverpb::AlarmType;

use crate::kernel::Kernel;
use crate::oracle::Compared;
use crate::trace::{mix, mix_bytes};

/// The digest of the first member to reach an index or revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct First {
    member: usize,
    digest: u64,
}

#[derive(Default)]
pub(crate) struct States {
    by_index: BTreeMap<u64, First>,
    by_revision: BTreeMap<i64, First>,
    whole: BTreeMap<(i64, i64), First>,
    /// The index and revision up to which each running member has been checked.
    seen: BTreeMap<usize, (u64, i64)>,
}

impl States {
    /// A copy with only the per-revision digests, for a new simulation of the same history.
    pub(crate) fn known(&self) -> Self {
        Self { by_revision: self.by_revision.clone(), ..Self::default() }
    }

    pub(crate) fn forget(&mut self, number: usize) {
        self.seen.remove(&number);
    }

    pub(crate) fn observe(
        &mut self,
        kernel: &Kernel,
        number: usize,
        view: &View,
        compared: &mut Compared,
    ) -> Result<(), String> {
        let (index, revision) = self.seen.get(&number).copied().unwrap_or_default();
        let now = (view.index.get(), view.read.revision());
        if now.0 == index {
            return Ok(());
        }
        self.seen.insert(number, now);
        if now.0 < index || now.1 < revision {
            return Err(format!(
                "m{} goes back from index {index}, revision {revision} to {now:?}",
                number + 1
            ));
        }
        if view.alarms.is_active(AlarmType::Corrupt) {
            return Err(format!("m{} is under the CORRUPT alarm", number + 1));
        }
        let digest = digest(view);
        kernel.hash_numbers([30 + number as u64, now.0, digest]);
        let first = first_at(&mut self.by_index, now.0, number, digest, &mut compared.states);
        check_equal("index", now.0 as i64, first, number, digest)?;
        self.changes(number, &view.read, revision, compared)
    }

    /// Compares the changes of each revision after `seen`.
    fn changes(
        &mut self,
        number: usize,
        read: &ReadView,
        seen: i64,
        compared: &mut Compared,
    ) -> Result<(), String> {
        let from = (seen + 1).max(read.compact_revision() + 1);
        let mut current = (0, 0);
        for event in read.all_events(from, read.revision()) {
            let event = event.map_err(|error| format!("m{} cannot read: {error}", number + 1))?;
            if event.revision.main != current.0 {
                self.change(number, current, compared)?;
                current = (event.revision.main, 0);
            }
            let start = mix(current.1, event.created.into());
            current.1 = mix_bytes(start, &event.kv);
        }
        self.change(number, current, compared)
    }

    fn change(
        &mut self,
        number: usize,
        (revision, digest): (i64, u64),
        compared: &mut Compared,
    ) -> Result<(), String> {
        if revision == 0 {
            return Ok(());
        }
        let first =
            first_at(&mut self.by_revision, revision, number, digest, &mut compared.revisions);
        check_equal("revision", revision, first, number, digest)
    }

    pub(crate) fn compare_whole(
        &mut self,
        number: usize,
        view: &View,
        compared: &mut Compared,
    ) -> Result<(), String> {
        let hash = view.read.hash(0);
        let hash = hash.map_err(|error| format!("m{} cannot read: {error}", number + 1))?;
        let at = (hash.revision, hash.compact_revision);
        let digest = u64::from(hash.hash);
        let first = first_at(&mut self.whole, at, number, digest, &mut compared.hashes);
        check_equal("final revision", hash.revision, first, number, digest)
    }
}

fn first_at<K: Ord>(
    all: &mut BTreeMap<K, First>,
    at: K,
    member: usize,
    digest: u64,
    compared: &mut u64,
) -> First {
    let mine = First { member, digest };
    let first = *all.entry(at).or_insert(mine);
    *compared += u64::from(first.member != member);
    first
}

fn check_equal(
    scope: &str,
    at: i64,
    first: First,
    number: usize,
    digest: u64,
) -> Result<(), String> {
    if first.digest == digest {
        return Ok(());
    }
    let (one, other) = (first.member + 1, number + 1);
    Err(format!("m{one} and m{other} differ at {scope} {at}: {:x}, {digest:x}", first.digest))
}

/// A digest of all replicated state except the key-value contents, which are compared separately.
fn digest(view: &View) -> u64 {
    let mut hash = mix(view.index.get(), view.term.get());
    hash = mix(hash, view.read.revision() as u64);
    hash = mix(hash, view.read.compact_revision() as u64);
    hash = mix(hash, view.read.live_keys() as u64);
    for kind in [AlarmType::Nospace, AlarmType::Corrupt] {
        let raised = view.alarms.of_kind(kind.into());
        hash = raised.iter().fold(hash, |hash, alarm| mix(hash, alarm.member_id));
    }
    members(leases(users(hash, &view.auth), &view.leases), &view.cluster)
}

/// Mixes in the users with their roles, and the roles with their permissions.
fn users(hash: u64, auth: &AuthView) -> u64 {
    let mut hash = mix(hash, auth.revision() << 1 | u64::from(auth.is_enabled()));
    for user in auth.user_list() {
        hash = mix_bytes(hash, user.as_bytes());
        let roles = auth.user_get(&user).unwrap_or_default();
        hash = roles.iter().fold(hash, |hash, role| mix_bytes(hash, role.as_bytes()));
    }
    for role in auth.role_list() {
        hash = mix_bytes(hash, role.as_bytes());
        for permission in auth.role_get(&role).unwrap_or_default() {
            hash = mix(hash, permission.perm_type as u64);
            hash = mix_bytes(mix_bytes(hash, &permission.key), &permission.range_end);
        }
    }
    hash
}

/// Mixes in the leases with their keys.
fn leases(hash: u64, leases: &LeaseView) -> u64 {
    leases.iter().fold(hash, |hash, lease| {
        let hash = mix(hash, lease.id.get() as u64);
        let hash = mix(hash, (lease.ttl << 32 | lease.remaining_ttl) as u64);
        leases.keys(lease.id).fold(hash, |hash, key| mix_bytes(hash, key))
    })
}

/// Mixes in the members and the cluster version.
fn members(hash: u64, cluster: &Cluster) -> u64 {
    let mut hash = hash;
    for member in cluster.members() {
        hash = mix(hash, member.id.get() << 1 | u64::from(member.is_learner));
        hash = member.peer_urls.iter().fold(hash, |hash, url| mix_bytes(hash, url.as_bytes()));
        // Until an initial member publishes its attributes, its name is not stored everywhere:
        // snapshot data omits it.
        let is_published = !member.attributes.client_urls.is_empty();
        hash = mix(hash, u64::from(is_published) * member.attributes.name.len() as u64);
    }
    let version = cluster.version().map(|version| version.to_string()).unwrap_or_default();
    mix_bytes(mix_bytes(hash, version.as_bytes()), cluster.downgrade().target.as_bytes())
}
