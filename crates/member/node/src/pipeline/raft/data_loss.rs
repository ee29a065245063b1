//! Stops a running member once a leader reveals that it lost all or part of its data. The check at
//! a first start is in `startup/src/bootstrap`.

use std::sync::Arc;

use data_dir::Paths;
use data_dir::state_file::StateFile;
use env::Monotonic;
use member_base::Error;
use types::{MemberId, Term};

use crate::pipeline::{Lifecycle, Owners};
use crate::state::{Context, PublishedState};

/// The election timeouts within which a leader without a quorum steps down, even on a slow disk.
const STEP_DOWN_ELECTIONS: u32 = 10;

/// Handles the raft core's reports of data loss.
pub(crate) struct DataLossGuard {
    /// Whether to write [`StateFile::Lost`], which keeps the member from starting again on the WAL
    /// that it has created meanwhile.
    records_loss: bool,
    paths: Paths,
    /// The term whose leader has shown a rollback, and when it first did.
    rollback: Option<(Term, Monotonic)>,
    context: Arc<Context>,
    state: Arc<PublishedState>,
    lifecycle: Arc<Lifecycle>,
}

impl DataLossGuard {
    pub(crate) fn new(records_loss: bool, paths: &Paths, owners: &Owners) -> Self {
        Self {
            records_loss,
            paths: paths.clone(),
            rollback: None,
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            lifecycle: Arc::clone(&owners.lifecycle),
        }
    }

    /// Stops a member whose empty log lacks entries that the leader knows it to have stored.
    pub(super) fn on_log_lost(&self) {
        self.stop(&Error::LostData { member: self.context.member_id() });
    }

    /// Records that the log lacks acknowledged entries, and stops the member for a repair. Its vote
    /// could otherwise elect a leader that lacks them too.
    ///
    /// Of two voters, the other has every committed entry and is needed for any election. It steps
    /// down for lack of responses, and sends the entries again in its next term. If it stays, the
    /// cluster has grown in the lost entries.
    pub(super) fn on_rollback(&mut self, term: Term, is_one_of_two: bool) {
        let now = self.context.now();

        // Each term is logged once, and has its own wait.
        self.rollback.take_if(|(shown_in, _)| *shown_in != term);
        let (_, since) = *self.rollback.get_or_insert_with(|| {
            let remedy =
                if is_one_of_two { "catching up after an election" } else { "repairing it" };
            tracing::error!("this member's log lacks entries that it has acknowledged; {remedy}");
            (term, now)
        });

        if is_one_of_two
            && now.since(since) < STEP_DOWN_ELECTIONS * self.context.settings().election
        {
            return;
        }

        match self.paths.state_files(self.context.disk()).write(StateFile::RolledBack, "") {
            Ok(()) => self.lifecycle.fail_for_repair(Error::RolledBack.to_string()),
            Err(error) => self.lifecycle.fail(error.to_string()),
        }
    }

    /// Stops a sole voter whose cluster is led by an unknown member: the cluster had grown, and
    /// this member bootstrapped it a second time.
    pub(super) fn on_unknown_leader(&self, leader: MemberId) {
        let view = self.state.view();
        if view.cluster.member(leader).is_none() && !view.cluster.is_removed(leader) {
            self.stop(&Error::StrangeLeader { member: self.context.member_id(), leader });
        }
    }

    fn stop(&self, reason: &Error) {
        let files = self.paths.state_files(self.context.disk());
        if self.records_loss
            && let Err(error) = files.write(StateFile::Lost, "")
        {
            tracing::error!(%error, "failed to record that this member has lost its data");
        }
        self.lifecycle.fail(reason.to_string());
    }
}
