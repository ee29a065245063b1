//! One member's decisions: which peers to query, whose raft messages pass, and what to remember.
//!
//! Suppose that `a` and `b` are restored from a snapshot with their original IDs, and start again
//! at term 1. Then `c` returns with its old directory, at term 40. Raft takes them for one cluster,
//! and the log of `c` for the newest. So `c` would win an election, and overwrite the restored data
//! and all writes since.
//!
//! Or suppose that there is no restore, but `a` and `b` start on old copies of their directories.
//! They elect a leader, and commit new entries at indexes where `c` has committed others. That
//! leader's snapshot would erase the writes that only `c` still has.
//!
//! # Terms
//!
//! A *history* is one line of committed entries. Each scenario has two, under one cluster ID. A
//! [`History`] is a member's *report* on its own: which restore it stems from, which members have
//! run in it, and the raft terms of its committed entries. A query carries the sender's report, and
//! the response carries the peer's.
//!
//! - `directory` is a random number that a restored data directory draws when it starts. It is 0
//!   for any other directory.
//! - A restored directory is *pending* until it has entries of a leader, or knows which restore it
//!   belongs to. It learns that from a peer, or when a quorum of the voters is pending. Their
//!   numbers then identify the restore, in the field `restore`.
//! - A history is *original* once all its members have reported that they know of no restore.
//! - A member is *confirmed* once it has stored its restore, or that its history is original, and a
//!   quorum holds the same data.
//! - Two reports *differ* if they show that a restore lies between the two directories, as in the
//!   first scenario. They *conflict* if they show different committed entries and no restore
//!   explains that, as in the second. They are *apart* if they differ or conflict.
//! - A *side* is a group of members that are not apart from each other.
//! - A peer is *admitted* if raft messages to and from it pass, and *shut out* if they are dropped
//!   because of its history.
//! - A member is *superseded* if a quorum of the voters is confirmed in a history that differs from
//!   its own.
//!
//! # The rule
//!
//! A member that starts with data admits none of the peers in its member list until it has that
//! peer's report. It shuts the peer out for as long as their reports are apart. It leaves service,
//! and keeps its files, if it is superseded or conflicts with a quorum. So in both scenarios `a`
//! and `b` serve, and `c` leaves service.
//!
//! # Why that suffices
//!
//! One member's entries, snapshots and votes reach another only in raft messages. A member drops
//! them in both directions, so it is enough that one of the two notices. A directory is only
//! swapped while its member is stopped, and admissions are not stored. So the member with the
//! swapped directory checks all its peers anew, even if they still admit it.
//!
//! In the second scenario, there is no conflict at the start: `a` and `b` merely seem to lag, and
//! admit `c`. The conflict begins when they commit the first entries of a new term. A member
//! compares those entries with its peers' last reports before it applies them. So the leader shuts
//! `c` out before it can make a snapshot that contains them.
//!
//! # Peers that pass without that check
//!
//! - A member that starts empty has nothing to protect, and admits all peers from the start.
//! - A member that is added later has a new ID, which no old directory has. It is admitted at once.
//! - A sender outside the member list may be a leader whose addition this member has yet to apply,
//!   so it is admitted at once. Only a restored member of a cluster with several voters first holds
//!   it back for `GRACE_ELECTIONS`, since it may be a member of the old cluster.
//! - A pending peer is always admitted, because it decides for itself. It shuts out the members
//!   that differ from it, unless they have a quorum. Then it gives way, and takes their data.
//!
//! In the first three cases, a later report is judged like any other.
//!
//! # When it does not suffice
//!
//! Some peers cannot be checked, and must not block raft. That has a price in safety:
//!
//! - A peer that runs Go etcd or an older release cannot report, and is admitted at once. Its
//!   earlier report is forgotten, even one that had shut it out. If `c` returns under Go etcd in
//!   the first scenario, it can still overwrite the restored data. One defense remains: a member
//!   refuses such a peer's snapshot, and then shuts it out, while another voter's report conflicts
//!   with its own.
//! - A peer that sends raft messages, but has never reported and cannot be queried, is admitted
//!   after `GRACE_ELECTIONS`. If neither of two members can query the other, nothing separates
//!   them.
//! - A conflict shows only if the peer's last report has the entries in question. A member that has
//!   a leader and knows of no conflict does not query a peer again once their reports fit. If `a`
//!   leads with no report from `c`, or one that predates those entries, it sends its snapshot. Then
//!   `c` refuses that only if it has a recent enough report from `a` or `b`.
//!
//! # Removals
//!
//! A restored member may share its ID with one that the old cluster has removed. So when a peer
//! says that this member was removed, a restored member only leaves service at first. It exits
//! after `GRACE_ELECTIONS`, unless that peer proves to have another history.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::Monotonic;
use proto::raftpb::Entry;
use types::{Index, MemberId, Term};

use super::{History, Record, Terms, are_apart, conflict, differ, lists, share_restore};
use crate::Cluster;

/// For how many election timeouts the messages of a peer that cannot be queried are dropped. Raft
/// also works if only one side can dial. A reported removal stays in doubt for as long.
const GRACE_ELECTIONS: u32 = 3;
/// For how many election timeouts a peer of another history is reported after its last response.
const REPORT_ELECTIONS: u32 = 10;
/// How many queries of a connected peer follow each other without an election timeout between them.
const QUICK_QUERIES: u32 = 20;
/// Senders outside the member list are tracked up to this number of peers.
const PEERS_MAX: usize = 256;

/// The raft log with which the member started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Start {
    /// It has no data.
    #[default]
    Empty,
    /// It is as a restore wrote it. The number is a new `directory`: random, and not 0.
    Restored(u64),
    /// It has entries of a leader.
    Used,
}

/// The member's current state.
#[derive(Clone, Copy)]
pub struct Local<'a> {
    /// The monotonic time.
    pub now: Monotonic,
    /// The applied membership.
    pub cluster: &'a Cluster,
    /// The raft log has entries of a leader.
    pub has_entries: bool,
    /// `cluster` may be older than before the restart.
    pub is_replaying: bool,
    /// The member knows a leader.
    pub has_leader: bool,
    /// The member has caught up with a quorum since its start.
    pub is_ready: bool,
    /// The member does not wait for a quorum to confirm its data.
    pub is_confirmed: bool,
}

/// What follows from the peers' reports that this member was removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Removal {
    /// The sender may belong to the cluster from before a restore, which had removed the same ID.
    InDoubt,
    /// The member must exit.
    Accepted,
}

/// The outcome of a query.
pub enum Response {
    /// The peer's history.
    History(Box<History>),
    /// The peer runs Go etcd or an older release.
    Unsupported,
    /// There was no valid response.
    Failed,
}

#[derive(Default)]
struct Peer {
    /// The peer's last report.
    history: Option<History>,
    reported_at: Monotonic,
    /// The peer runs Go etcd or an older release, and cannot report.
    is_unsupported: bool,
    /// Raft messages to and from the peer pass.
    is_admitted: bool,
    /// When the first raft message of this unchecked peer was dropped.
    held_since: Option<Monotonic>,
    /// When the last query began.
    queried_at: Option<Monotonic>,
    /// How many of the [`QUICK_QUERIES`] are used up.
    queries: u32,
    is_in_flight: bool,
    /// A query has finished, perhaps with an error.
    was_queried: bool,
    /// Its snapshot was refused, and the reason still holds.
    is_refused: bool,
}

/// Decides which peers share this member's raft history; see the [module](super). The default
/// admits every peer.
#[derive(Default)]
pub struct Fence {
    start: Start,
    election: Duration,
    own: History,
    /// `own` has a copy from the last step.
    terms: Terms,
    /// The record that is durable.
    stored: Record,
    voters: BTreeSet<MemberId>,
    peers: BTreeMap<MemberId, Peer>,
    /// The peers whose report of this member's removal is in doubt, and when each was first queried.
    removed_by: BTreeMap<MemberId, Option<Monotonic>>,
    is_removed: bool,
    /// [`Record::is_used`].
    is_used: bool,
}

impl Fence {
    /// `own` has the member's ID, name, client URLs and start time, and `terms` are those of its raft
    /// log. Call [`step`](Self::step) next.
    #[must_use]
    pub fn new(
        mut own: History,
        start: Start,
        mut terms: Terms,
        stored: Record,
        cluster: &Cluster,
        election: Duration,
    ) -> Self {
        // A record that does not fit the log was left behind when the other files were replaced.
        let record = match start {
            Start::Empty => Record::default(),
            Start::Restored(directory) if stored.directory == 0 || stored.is_original => {
                let members = cluster.members().map(|member| member.id.0).collect();
                Record { directory, members, ..Record::default() }
            }
            Start::Restored(_) | Start::Used => stored.clone(),
        };

        terms.prepend(&record.terms);
        own.directory = record.directory;
        own.restore = record.restore;
        own.restored_members = record.members;
        own.is_original = record.is_original;
        own.is_superseded = record.is_superseded;

        // An empty member has no history to protect, so its peers need no check.
        let unchecked =
            cluster.members().filter(|it| start != Start::Empty && it.id.0 != own.member);
        let peers = unchecked.map(|member| (member.id, Peer::default())).collect();
        let is_used = record.is_used;
        Self { start, election, own, terms, stored, peers, is_used, ..Self::default() }
    }

    /// What this member reports.
    #[must_use]
    pub const fn own(&self) -> &History {
        &self.own
    }

    /// Whether raft messages may be sent to `id`.
    #[must_use]
    pub fn sends_to(&self, id: MemberId) -> bool {
        self.peers.get(&id).is_none_or(|peer| peer.is_admitted)
    }

    /// Whether `id` is known to have another history.
    #[must_use]
    pub fn is_apart(&self, id: MemberId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.history.is_some() && peer.is_apart(&self.own))
    }

    /// Returns whether a raft message from `id` may be taken. The first refusal starts that peer's
    /// grace period. `is_member` and `now` are closures because this runs for every message, and
    /// rarely needs them.
    pub fn takes_from(
        &mut self,
        id: MemberId,
        is_member: impl FnOnce() -> bool,
        now: impl FnOnce() -> Monotonic,
    ) -> bool {
        // An unknown sender is a new leader, or a member that only the old cluster had. Only a
        // restored member has an old cluster to guard against.
        let is_admitted = match self.peers.get(&id) {
            Some(peer) => peer.is_admitted,
            None => !self.is_restored() || self.voters.len() < 2 || is_member(),
        };
        if !is_admitted && let Some(peer) = self.peer(id) {
            peer.held_since.get_or_insert_with(now);
        }
        is_admitted
    }

    /// Returns whether a snapshot from `id` may replace this member's data. After a conflict, that
    /// peer is shut out, or it would send the snapshot again and again.
    pub fn takes_snapshot_from(&mut self, id: MemberId) -> bool {
        // A leader that reports no terms notices no conflict itself. Its snapshot must not overtake
        // the first response of a voter that would show one. Raft sends the snapshot again.
        let is_awaited =
            |peer: &Peer| peer.is_in_flight && !peer.was_queried && peer.history.is_none();
        if !self.terms.spans().is_empty()
            && self.history_of(id).is_none_or(|history| history.terms.is_empty())
            && self.voters.iter().filter_map(|voter| self.peers.get(voter)).any(is_awaited)
        {
            return false;
        }

        let is_refused = self.may_have_conflicting_log(id);
        if is_refused && let Some(peer) = self.peer(id) {
            peer.is_refused = true;
            peer.is_admitted = false;
        }
        !is_refused
    }

    /// Records committed entries, before they are applied.
    ///
    /// A conflict between them and a peer's last report takes effect at once, because a leader can
    /// compact its log and send a snapshot before the next step.
    pub fn on_committed(&mut self, entries: &[Entry]) {
        let mut may_conflict = false;
        for entry in entries {
            may_conflict |=
                self.terms.push(Index(entry.index), Term(entry.term), Some(&entry.data));
        }

        if may_conflict {
            self.judge_peers();
        }
    }

    /// Records that the member has saved a snapshot of its own state at `index`.
    pub fn on_snapshot_saved(&mut self, index: Index) {
        self.terms.on_snapshot_saved(index);
    }

    /// Records that the snapshot of `leader` replaces the log.
    pub fn on_snapshot_received(&mut self, leader: MemberId, index: Index, term: Term) {
        let reported = self.peers.get(&leader).and_then(|peer| peer.history.as_ref());
        self.terms.on_snapshot_received(index, term, reported.map_or(&[], |it| &it.terms));
    }

    /// Records that `sender` lists this member as removed.
    pub fn on_removal(&mut self, sender: MemberId) {
        // Only a restored member shares its ID with one that another history may have removed.
        if !self.is_restored() {
            self.is_removed = true;
        } else if !self.is_removal_foreign(sender) {
            self.removed_by.entry(sender).or_default();
        }
    }

    /// `None` while the member may serve and vote.
    #[must_use]
    pub fn removal(&self) -> Option<Removal> {
        if self.is_removed {
            Some(Removal::Accepted)
        } else if self.removed_by.is_empty() {
            None
        } else {
            Some(Removal::InDoubt)
        }
    }

    /// Records the history in a peer's request.
    pub fn on_request(&mut self, history: History, now: Monotonic) {
        self.insert(MemberId(history.member), history, now);
    }

    /// Records the outcome of a query of `id`.
    pub fn on_response(&mut self, id: MemberId, response: Response, now: Monotonic) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.is_in_flight = false;
        peer.was_queried = true;

        match response {
            // In another history, the member at this URL may have another ID.
            Response::History(history) => {
                self.insert(id, (*history).clone(), now);
                self.on_request(*history, now);
            }
            Response::Unsupported => {
                // The peer may have returned to Go etcd, so its last report is dropped, even if
                // that had shut it out. Only a refused snapshot can keep it out now.
                peer.history = None;
                peer.is_unsupported = true;
                peer.is_admitted = true;
            }
            Response::Failed => {
                // The peer's raft messages arrive, but it cannot be queried. A peer that has
                // reported before keeps the verdict on that report.
                let grace = GRACE_ELECTIONS * self.election;
                if peer.history.is_none()
                    && let Some(held_since) = peer.held_since
                    && let Some(queried_at) = peer.queried_at
                    && queried_at >= held_since + grace
                {
                    peer.is_admitted = true;
                }
            }
        }
    }

    /// The members to query now. Each needs an [`on_response`](Self::on_response).
    pub fn queries(
        &mut self,
        local: Local<'_>,
        is_connected: impl Fn(MemberId) -> bool,
    ) -> Vec<MemberId> {
        let mut due = Vec::new();
        for id in local.cluster.members().map(|member| member.id) {
            let Some(peer) = self.peers.get_mut(&id) else { continue };
            // A query from before the report may hang on a host that was down.
            let doubt = self.removed_by.get(&id);
            let is_new_doubt = doubt == Some(&None);
            if peer.is_in_flight && !is_new_doubt {
                continue;
            }

            let is_settled = peer.is_settled(&self.own);
            let is_up = is_connected(id) || peer.held_since.is_some();
            let is_quick = !is_settled && is_up && peer.queries < QUICK_QUERIES;
            let has_waited = peer.queried_at.is_none_or(|at| local.now >= at + self.election);
            // Without a leader, even settled peers are queried. They may have been restored
            // meanwhile, and then need not know this member's URL. In a conflict, only a new report
            // shows which side a peer is on.
            let needs_repeating =
                !is_settled || !local.has_leader || !self.own.conflicting.is_empty();
            if doubt.is_some() || is_quick || (has_waited && needs_repeating) {
                peer.queried_at = Some(local.now);
                peer.is_in_flight = true;
                peer.queries += u32::from(is_quick);
                due.push(id);
            }
        }

        // The grace period of a doubted removal starts with its first query.
        for first_queried in self.removed_by.values_mut() {
            first_queried.get_or_insert(local.now);
        }
        due
    }

    /// Whether nothing is left to find out.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.removed_by.is_empty() && self.peers.values().all(|peer| peer.is_settled(&self.own))
    }

    /// The record to store, if it has changed.
    #[must_use]
    pub fn unstored(&self) -> Option<Record> {
        let History { directory, is_original, is_superseded, .. } = self.own;
        let restore = self.own.restore.clone();
        let members = self.own.restored_members.clone();
        let is_used = self.is_used;
        // A sole member has no peer to compare its terms with.
        let terms = if self.peers.is_empty() { Vec::new() } else { self.terms.to_store() };
        let record =
            Record { directory, restore, members, is_original, is_superseded, is_used, terms };
        if record == self.stored { None } else { Some(record) }
    }

    /// Notes that `record` is durable.
    pub fn on_stored(&mut self, record: Record) {
        self.stored = record;
    }

    /// Decides again, after any input or a change of `local`.
    pub fn step(&mut self, local: Local<'_>) {
        self.follow_members(local);

        // A member that has just joined a restored cluster would seem to predate the restore. So it
        // does not report having run before it has heard from the cluster.
        self.own.has_run &= self.start != Start::Empty || self.has_heard_cluster(local.cluster);
        if self.own.restore.is_empty()
            && let Some(restore) = self.find_restore()
        {
            self.own.restore = restore;
            self.own.is_pending = false;
            self.own.is_original = false;
        }
        self.learn_started(local.cluster);

        // The history is the original one only if every member reports that it knows of no restore.
        let is_unrestored = |it: &History| it.restore.is_empty() && !it.is_pending;
        let is_original =
            local.cluster.members().all(|it| self.history_of(it.id).is_some_and(is_unrestored))
                && !self.peers.is_empty();
        self.own.is_original |= local.is_ready && is_original;
        self.own.is_confirmed = local.is_confirmed
            && self.own.has_run
            && (self.stored.is_original || !self.stored.restore.is_empty());

        self.judge_peers();

        // During a replay, the list may still have the voters that a forced start has removed.
        let conflicting = self.voters.iter().filter(|id| self.own.conflicting.contains(&id.get()));
        self.own.conflicts_with_quorum = !local.is_replaying && self.is_quorum(conflicting.count());

        // Once superseded, the member stays so until a quorum has its history.
        let is_outvoted = self.reports().any(|it| self.is_superseded_by(it));
        self.own.is_superseded =
            is_outvoted || (self.own.is_superseded && !self.has_quorum(&self.own));

        self.is_used |= self.own.directory != 0 && (self.start == Start::Used || local.is_ready);
        self.judge_removal(local.now);
    }

    /// This member's history, and then its peers', each with its `side` and `has_quorum`.
    ///
    /// `side` is 0 for this member's side. The members of any other side share another number.
    #[must_use]
    pub fn sides(&self, now: Monotonic) -> Vec<History> {
        let mut all = vec![self.own.clone()];
        for (id, peer) in &self.peers {
            let Some(mut history) = peer.history.clone().filter(|it| it.member == id.0) else {
                continue;
            };
            history.side = 0;
            if peer.is_apart(&self.own) {
                if now.since(peer.reported_at) > REPORT_ELECTIONS * self.election {
                    continue;
                }
                history.side = match all.iter().find(|it| it.side != 0 && !are_apart(it, &history))
                {
                    Some(same) => same.side,
                    None => all.len() as u32,
                };
            }
            all.push(history);
        }

        for history in &mut all {
            history.has_quorum = self.has_quorum(history);
        }
        all
    }

    /// Decides whose raft messages pass, of the peers that have reported or were refused.
    fn judge_peers(&mut self) {
        self.own.terms = self.terms.spans().to_vec();
        self.own.shut_out.clear();
        self.own.conflicting.clear();

        let judged = self.peers.iter().filter(|(_, it)| it.history.is_some() || it.is_refused);
        for id in Vec::from_iter(judged.map(|(id, _)| *id)) {
            let history = self.history_of(id);
            let is_refused = self.peers[&id].is_refused && self.may_have_conflicting_log(id);
            let has_conflict = is_refused || history.is_some_and(|it| conflict(&self.own, it));
            let is_admitted = !has_conflict && history.is_none_or(|it| self.admits(it));

            if has_conflict {
                self.own.conflicting.push(id.get());
            }
            if !is_admitted {
                self.own.shut_out.push(id.get());
            }

            let peer = self.peers.entry(id).or_default();
            peer.is_refused = is_refused;
            peer.is_admitted = is_admitted;
        }
    }

    /// Whether a voter's log conflicts with this member's, and `id` may share that voter's log. It
    /// may run Go etcd or an older release, or have joined after the conflict began.
    fn may_have_conflicting_log(&self, id: MemberId) -> bool {
        let mut conflicting = self.voter_histories().filter(|it| conflict(&self.own, it));
        conflicting.any(|voter| self.history_of(id).is_none_or(|it| !are_apart(it, voter)))
    }

    /// Updates this member's report, the voters and the tracked peers from the applied membership.
    fn follow_members(&mut self, local: Local<'_>) {
        let Local { cluster, now, .. } = local;
        let own = &mut self.own;
        let grace = GRACE_ELECTIONS * self.election;

        // A member publishes its client URLs when it starts. During a replay the list may be old,
        // so it does not prove that a member has never started.
        let started = cluster.members().filter(|it| it.has_published());
        let unstarted = cluster.members().filter(|it| !it.has_published());
        own.started = started.map(|it| it.id.0).collect();
        own.unstarted =
            if local.is_replaying { Vec::new() } else { unstarted.map(|it| it.id.0).collect() };

        own.is_pending = matches!(self.start, Start::Restored(_))
            && !local.has_entries
            && own.restore.is_empty();
        own.has_run = own.started.contains(&own.member) || local.is_replaying || local.is_ready;

        self.voters = cluster.members().filter(|it| !it.is_learner).map(|it| it.id).collect();
        // A member that is added later has a new ID, which no old directory has.
        for member in cluster.members().filter(|member| member.id.0 != own.member) {
            self.peers
                .entry(member.id)
                .or_insert_with(|| Peer { is_admitted: true, ..Peer::default() });
        }
        self.peers.retain(|id, _| !cluster.is_removed(*id));

        // A sender outside the member list has no known URL to query, so only time can admit it.
        for (id, peer) in &mut self.peers {
            let has_waited = peer.held_since.is_some_and(|since| now >= since + grace);
            if has_waited && cluster.member(*id).is_none() {
                peer.is_admitted = true;
            }
        }
    }

    /// Adds the members that have run since the restore, according to the peers that share it. This
    /// member's own list may lag, and a leader that it shut out for that could never update it.
    fn learn_started(&mut self, cluster: &Cluster) {
        let sharing = self.reports().filter(|it| share_restore(it, &self.own));
        let reported = sharing.flat_map(|it| &it.started).chain(&self.own.started).copied();
        let started: BTreeSet<u64> =
            reported.filter(|id| !cluster.is_removed(MemberId(*id))).collect();
        self.own.started = started.into_iter().collect();
    }

    /// Whether a peer that knows this member has reported or cannot, or there is no other member.
    fn has_heard_cluster(&self, cluster: &Cluster) -> bool {
        cluster.members().nth(1).is_none()
            || self.own.is_original
            || !self.own.restore.is_empty()
            || self.peers.values().any(|peer| peer.is_unsupported)
            || self.reports().any(|it| lists(it, self.own.member))
    }

    /// Drops the reported removals that come from another history, and accepts one that has stayed
    /// in doubt for the grace period.
    fn judge_removal(&mut self, now: Monotonic) {
        let mut doubts = std::mem::take(&mut self.removed_by);
        doubts.retain(|sender, _| !self.is_removal_foreign(*sender));
        let grace = GRACE_ELECTIONS * self.election;
        self.is_removed |= doubts.values().flatten().any(|since| now >= *since + grace);
        self.removed_by = doubts;
    }

    /// Whether `sender` is known to have removed this member's ID in another history. For a sender
    /// that cannot report, any peer of such a history counts.
    fn is_removal_foreign(&self, sender: MemberId) -> bool {
        let proves = |it: &History| !lists(it, self.own.member) && differ(&self.own, it);
        let Some(peer) = self.peers.get(&sender) else { return false };
        match &peer.history {
            Some(history) => proves(history),
            None => peer.is_unsupported && self.reports().any(proves),
        }
    }

    /// The restore that this directory, which has recorded none, turns out to belong to.
    fn find_restore(&self) -> Option<Vec<u64>> {
        let own = &self.own;
        let restored = || self.reports().filter(|it| !it.restore.is_empty());
        // A peer has counted this directory in its quorum.
        if let Some(peer) = restored().find(|it| it.restore.contains(&own.directory)) {
            return Some(peer.restore.clone());
        }

        // This directory completes a quorum of newly restored voters.
        let pending = self.voter_histories().filter(|it| it.is_pending).map(|it| it.directory);
        let pending: BTreeSet<u64> = pending.collect();
        if own.is_pending && self.is_quorum(pending.len()) {
            return Some(pending.into_iter().collect());
        }

        // Otherwise the member adopts the restore of a peer that lists it. A used directory may be
        // an old one, which must stay free to form a quorum with others. So it adopts only a
        // restore that a quorum shares.
        let is_certain = |peer: &History| {
            let sharing = self.voter_histories().filter(|it| share_restore(it, peer));
            self.start != Start::Used || self.is_quorum(sharing.count())
        };
        let peer = restored().find(|it| lists(it, own.member) && self.admits(it) && is_certain(it));
        peer.map(|it| it.restore.clone())
    }

    /// Whether the restores let raft messages pass to and from a peer with this history. Conflicts
    /// are checked separately. A pending peer always passes, because it makes this decision itself:
    /// a pending member admits a peer that differs only if that peer has a quorum.
    fn admits(&self, peer: &History) -> bool {
        peer.is_pending
            || !differ(&self.own, peer)
            || (self.own.is_pending && self.has_quorum(peer))
    }

    /// Whether a quorum of the voters has confirmed the history of `peer`, and is shut out.
    fn is_superseded_by(&self, peer: &History) -> bool {
        let confirms = |it: &&History| {
            let is_same = share_restore(it, peer) || (it.is_original && peer.is_original);
            is_same && it.is_confirmed && !self.admits(it)
        };
        self.is_quorum(self.voter_histories().filter(confirms).count())
    }

    /// Whether a quorum of the voters has `history`, or cannot report. In a conflict, only the voters
    /// that are known to be on its side count: a report from before the conflict fits both sides.
    fn has_quorum(&self, history: &History) -> bool {
        let rivals = Vec::from_iter(self.voter_histories().filter(|it| conflict(it, history)));
        if !rivals.is_empty() {
            let is_ally = |it: &&History| {
                !are_apart(it, history) && rivals.iter().any(|rival| conflict(it, rival))
            };
            return self.is_quorum(self.voter_histories().filter(is_ally).count());
        }

        let is_unsupported =
            |id: &&MemberId| self.peers.get(*id).is_some_and(|it| it.is_unsupported);
        let same = self.voter_histories().filter(|it| !are_apart(it, history)).count();
        self.is_quorum(same + self.voters.iter().filter(is_unsupported).count())
    }

    fn is_quorum(&self, count: usize) -> bool {
        2 * count > self.voters.len()
    }

    const fn is_restored(&self) -> bool {
        self.own.is_pending || !self.own.restore.is_empty()
    }

    fn reports(&self) -> impl Iterator<Item = &History> {
        self.peers.values().filter_map(|peer| peer.history.as_ref())
    }

    fn voter_histories(&self) -> impl Iterator<Item = &History> {
        self.voters.iter().filter_map(|id| self.history_of(*id))
    }

    fn history_of(&self, id: MemberId) -> Option<&History> {
        if id.0 == self.own.member {
            Some(&self.own)
        } else {
            self.peers.get(&id)?.history.as_ref()
        }
    }

    fn insert(&mut self, id: MemberId, history: History, now: Monotonic) {
        if history.member != self.own.member
            && let Some(peer) = self.peer(id)
        {
            peer.history = Some(history);
            peer.reported_at = now;
            peer.is_unsupported = false;
        }
    }

    /// The state of `id`, which is created if needed. `None` if too many peers are tracked.
    fn peer(&mut self, id: MemberId) -> Option<&mut Peer> {
        if self.peers.len() >= PEERS_MAX && !self.peers.contains_key(&id) {
            return None;
        }
        Some(self.peers.entry(id).or_default())
    }
}

impl Peer {
    /// Whether either member drops the other's messages. Unlike `are_apart`, which compares two
    /// reports, this is also true of a peer that is still waiting for its check.
    fn is_apart(&self, own: &History) -> bool {
        !self.is_admitted
            || self.history.as_ref().is_some_and(|it| it.shut_out.contains(&own.member))
    }

    /// Whether the last report leaves no open question: the peer cannot report, or its history is
    /// not pending, neither member shuts the other out, and both agree on whether there was a
    /// restore. A later restore of the peer can still outdate that report.
    fn is_settled(&self, own: &History) -> bool {
        let is_alike =
            |it: &History| !it.is_pending && it.restore.is_empty() == own.restore.is_empty();
        self.is_unsupported || (!self.is_apart(own) && self.history.as_ref().is_some_and(is_alike))
    }
}
