//! The side effects of applied entries and snapshots outside the replicated state.

use std::io;

use apply::Effect;
use backend::{CommittedSnapshot, Image};
use bytes::Bytes;
use membership::Change;
use peer_api::Database;
use proto::etcdserverpb::AlarmType;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::raftpb::Message;
use raft::SnapshotStatus;
use raft::confchange::ConfChangeEntry;
use types::{Index, MemberId, Term};

use super::ApplyContext;
use super::events::ApplyEvent;
use crate::pipeline::commit::save_snapshot_task;
use crate::pipeline::own_proposals::{AlarmChange, log_exceeded_quota};
use crate::pipeline::raft::RaftEvent;
use crate::snapshot;

impl ApplyContext {
    /// Performs an entry's effects in order.
    pub(super) fn perform_effects(&self, index: Index, effects: Vec<Effect>) {
        for effect in effects {
            self.perform_effect(index, effect);
        }
    }

    fn perform_effect(&self, index: Index, effect: Effect) {
        match effect {
            Effect::ConfChange { change, conf_state } => {
                let change = change.map(ConfChangeEntry::V2);
                self.queues.raft().push(RaftEvent::ConfChange { index, change, conf_state });
            }
            Effect::DependsOnLearnerLimit => self.queues.replace_with_snapshot(index),
            Effect::DependsOnPatchRelease => self.context.signals().request_hash_vote(),
            Effect::MembersChanged(change) => self.members_changed(&change),
            Effect::TermBegun(term) => self.promote_if_leader(term),
            Effect::LeaseGranted(lease) => {
                self.context.metrics().leases.granted(lease.ttl);
                let now = self.context.now();
                self.deadlines.lock().granted(now, lease);
            }
            Effect::LeaseRevoked(id) => {
                self.context.metrics().leases.revoked();
                if self.deadlines.lock().revoked(id) {
                    self.context.metrics().leases.expired();
                }
            }
            Effect::LeaseCheckpointed { id, remaining_ttl } => {
                let now = self.context.now();
                self.deadlines.lock().checkpointed(now, id, remaining_ttl);
            }
            Effect::Auth(effect) => self.tokens.lock().apply_effect(&effect),
            Effect::LoggedIn(login) => {
                let now = self.context.now();
                self.tokens.lock().assign(now, &login);
            }
            Effect::Log(notice) => self.log_notice(index, &notice),
            Effect::NoSpace => self.raise_no_space(),
            Effect::ClusterVersion { from, to } => {
                if to > proto::version::MIN_CLUSTER {
                    self.queues.apply().push(ApplyEvent::StorageVersion(to));
                }

                // With `auto`, the member follows a cluster version that rises.
                let level = self.context.settings().ceiling(Some(to));
                if membership::versions::is_below_cluster(level, Some(to)) {
                    self.lifecycle.fail(format!(
                        "this member is held at {level} by --max-cluster-version, and the cluster \
                     version is {to} now"
                    ));
                }

                self.log_cluster_version(from, to);
                self.peers.transport().set_advertised_version(self.state.advertised_version());
            }
            Effect::Compact(_) => unreachable!("the apply core runs compactions itself"),
            Effect::AlarmChanged(alarm) if alarm.alarm == i32::from(AlarmType::Nospace) => {
                let member = MemberId(alarm.member_id);
                let space = self.context.disk_space();
                if member == self.context.member_id() {
                    space.on_alarm_change(index);
                }
                if self.state.view().alarms.is_raised_by(member, AlarmType::Nospace) {
                    space.on_alarm_raised(index);
                }
            }
            Effect::AlarmChanged(_) | Effect::DowngradeChanged => {}
        }
    }

    /// Promotes the lessor once the first entry of this leader's term is applied, when the set of
    /// leases is complete. Leadership is checked under the deadlines lock. A leader that steps down
    /// publishes its status before it demotes the lessor, so a follower never keeps deadlines.
    fn promote_if_leader(&self, term: Term) {
        let mut deadlines = self.deadlines.lock();
        let status = self.state.raft_status();
        // A later empty entry of the term must not revive leases whose revocation is proposed.
        if status.is_leader && status.term == term && deadlines.term() != Some(term) {
            let now = self.context.now();
            let leases = self.state.view().leases.clone();
            deadlines.promote(term, now, leases.iter(), self.context.settings().election);
        }
    }

    fn members_changed(&self, change: &Change) {
        self.log_member_change(change);
        self.peers.follow(&self.state.view().cluster, change);
        if *change == Change::Remove(self.context.member_id()) {
            self.lifecycle.set_removed();
        }
    }

    /// Updates leases, tokens and peers after a received snapshot has replaced the state.
    pub(super) fn installed(&self, compacted: Option<i64>) {
        let view = self.state.view();
        self.deadlines.lock().demote();
        self.tokens.lock().reset(view.auth.is_enabled());
        self.peers.install(&view.cluster);
        self.peers.transport().set_advertised_version(self.state.advertised_version());
        if let Some(revision) = compacted {
            self.state.set_compacted(revision);
        }

        tracing::info!("applySnapshot: opened snapshot backend");
        tracing::info!(
            "incoming-leader-snapshot-index" = view.index.get(),
            "incoming-leader-snapshot-term" = view.term.get(),
            "applied snapshot"
        );

        if view.cluster.is_removed(self.context.member_id()) {
            self.lifecycle.set_removed();
        }
    }

    /// Starts saving a raft snapshot of a committed state. The commit thread writes the snapshot
    /// file, so that appends do not wait for it, and then the WAL records it.
    pub(super) fn save_snapshot(&self, committed: &CommittedSnapshot, data: Bytes) {
        self.context.disk_space().set_snapshot_bytes(data.len());
        let snapshot = Box::new(snapshot::of_committed(committed, data));
        tracing::info!(
            "local-member-id" = %self.context.member_id(),
            "local-member-applied-index" = snapshot.metadata.index,
            "triggering snapshot"
        );

        env::planted!("snapshot-record-first", {
            self.queues.wal().push(crate::pipeline::wal::WalTask::Snapshot(snapshot.clone()));
        });
        self.queues.commit().push(save_snapshot_task(snapshot, self.installer.snapshots.clone()));
    }

    /// Sends a committed state to a peer that lags too far to catch up from entries.
    pub(super) fn send_snapshot(
        &self,
        mut message: Message,
        committed: &CommittedSnapshot,
        data: Bytes,
    ) {
        // A disputed database must not spread, and none may replace that of another history. Raft
        // takes this for a failed transfer, and tries again.
        let to = MemberId(message.to);
        if self.peers.is_disputed() || self.context.fence().is_apart(to) {
            let failed = RaftEvent::SnapshotSent(to, SnapshotStatus::Failure);
            return self.queues.raft().push(failed);
        }

        message.snapshot = Some(Box::new(snapshot::of_committed(committed, data)));
        let image = committed.state.image();
        let database = Database { size: image.len(), content: Box::new(ImageReader(image)) };
        self.peers.transport().send_snapshot(message, database);
    }

    /// Proposes a NOSPACE alarm for this member, without waiting for the result.
    fn raise_no_space(&self) {
        log_exceeded_quota(&self.context);
        let change = AlarmChange::no_space(AlarmAction::Activate, self.context.member_id());
        change.propose_and_forget(&self.context, &self.queues);
    }
}

/// Adapts a database image to [`io::Read`].
struct ImageReader(Image);

impl io::Read for ImageReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(io::Error::other)
    }
}
