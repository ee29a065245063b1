//! Oracles: each observes the members and reports violations of an invariant that must hold under
//! any fault.

pub(crate) mod agreement;
mod index_file;
mod raft;
mod receipts;
pub(crate) mod repair;
mod states;
pub(crate) mod wal_first;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use checker::{Final, History, Report};
use node::Node;
use types::Index;

use crate::kernel::Kernel;

pub use receipts::Receipts;

/// Counters of the oracles' comparisons.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Compared {
    /// States of two members at one applied index.
    pub states: u64,
    /// Changes of two members at one revision.
    pub revisions: u64,
    /// Whole key spaces.
    pub hashes: u64,
    /// Acknowledged writes looked up in a member's store.
    pub writes: u64,
    /// Stores loaded from an index file, with scanned ones.
    pub index_files: u64,
    /// Terms with a leader.
    pub terms: u64,
}

/// All oracles, and the violations that they have reported.
#[derive(Default)]
pub struct Oracles {
    violations: Vec<String>,
    raft: raft::Raft,
    states: states::States,
    /// The acknowledged writes.
    pub receipts: Receipts,
    /// Counters of the comparisons so far.
    pub compared: Compared,
    is_reading: Arc<AtomicBool>,
    /// The member in whose data a difference is planted.
    pub(crate) diverged: Option<usize>,
    /// The member whose files may be corrupted.
    pub corrupted: Option<usize>,
    /// Whether members may hold different histories, and exit because of that. The run then has its
    /// own checks.
    pub(crate) allows_forks: bool,
}

impl Oracles {
    /// A flag that is set while an oracle, not the member itself, reads a member's data. Disk fault
    /// injection consults it.
    #[must_use]
    pub fn is_reading(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_reading)
    }

    /// Whether any violation was reported.
    #[must_use]
    pub fn has_violations(&self) -> bool {
        !self.violations.is_empty()
    }

    /// The violations reported so far.
    #[must_use]
    pub fn violations(&self) -> &[String] {
        &self.violations
    }

    /// Reports a violation.
    pub fn report(&mut self, message: String) {
        self.violations.push(message);
    }

    /// Oracles for a new simulation that resumes from the time when `revision` was the newest
    /// acknowledged one.
    #[must_use]
    pub fn as_of(&self, revision: i64) -> Self {
        Self {
            states: self.states.known(),
            receipts: self.receipts.as_of(revision),
            ..Self::default()
        }
    }

    /// Forgets the terms and states so far, because a forced new cluster continues from one
    /// member's log, which may be behind the others'.
    pub(crate) fn fork(&mut self) {
        (self.raft, self.states) = Default::default();
    }

    fn record(&mut self, result: Result<(), String>) {
        if let Err(message) = result {
            self.report(message);
        }
    }

    /// An oracle may be the first to read injected corruption. As with any other reader, the member
    /// then exits, which is not a violation.
    fn record_for_member(&mut self, number: usize, node: &Node, result: Result<(), String>) {
        let is_damaged = || node.view().read.committed().is_damaged();
        match result {
            Err(message) if self.corrupted == Some(number) && is_damaged() => node.fail(message),
            result => self.record(result),
        }
    }

    /// Called after a step of the raft thread.
    pub(crate) fn raft(&mut self, kernel: &Kernel, number: usize, node: &Node) {
        if self.allows_forks {
            return;
        }
        let result = self.raft.observe(kernel, number, node.raft());
        self.compared.terms = self.raft.terms();
        self.record(result);
    }

    /// Called when a member may have applied entries.
    pub(crate) fn applied(&mut self, kernel: &Kernel, number: usize, node: &Node) {
        if self.diverged.is_some() || self.allows_forks {
            return;
        }
        self.record(agreement::check_no_alarm(number, node));
        self.is_reading.store(true, Ordering::Relaxed);
        let result = self.states.observe(kernel, number, &node.view(), &mut self.compared);
        self.is_reading.store(false, Ordering::Relaxed);
        self.record_for_member(number, node, result);
    }

    /// Called when a member has loaded its state. `stopped_at` is its applied index at the
    /// preceding graceful shutdown, if any.
    pub(crate) fn started(
        &mut self,
        kernel: &Kernel,
        number: usize,
        node: &Node,
        stopped_at: Option<Index>,
    ) {
        let view = node.view();
        if let Some(at) = stopped_at.filter(|at| view.index < *at) {
            let index = view.index;
            self.report(format!("m{} stopped at index {at} and starts at {index}", number + 1));
        }
        self.is_reading.store(true, Ordering::Relaxed);
        let mut result = self.receipts.check(number, &view.read, &mut self.compared);
        if node.maintenance().sizes().index_file().is_some() {
            self.compared.index_files += 1;
            result = result.and_then(|()| index_file::check(number, &view));
        }
        self.is_reading.store(false, Ordering::Relaxed);
        self.record_for_member(number, node, result);
        self.applied(kernel, number, node);
    }

    /// Called when a process has exited.
    pub(crate) fn exited(&mut self, _: &Kernel, number: usize) {
        self.raft.forget(number);
        self.states.forget(number);
    }

    /// Compares the members' complete states once the cluster is quiescent.
    pub fn check_quiescent(&mut self, nodes: &[(usize, Node)]) {
        for (number, node) in nodes {
            let view = node.view();
            let result = self.receipts.check(*number, &view.read, &mut self.compared);
            self.record(result);
            if view.read.revision() < self.receipts.newest() {
                self.report(format!(
                    "m{} settled at revision {}, but {} was acknowledged",
                    number + 1,
                    view.read.revision(),
                    self.receipts.newest()
                ));
            }
            let result = self.states.compare_whole(*number, &view, &mut self.compared);
            self.record(result);
        }
    }

    /// Checks the client history, and the states that were restored from its backup.
    pub fn history(&mut self, history: &History, restored: &[Final]) -> Report {
        let report = checker::check_with_restored(history, restored);
        for violation in &report.violations {
            self.report(format!("{violation:?}"));
        }
        report
    }
}
