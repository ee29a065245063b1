//! Oracles: each observes the members and reports violations of an invariant that must hold under
//! any fault.

pub(crate) mod healing;
mod ledger;
mod raft;
mod states;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use checker::{History, Report};
use node::Node;
use types::Index;

use crate::kernel::Kernel;

pub use ledger::Ledger;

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
    /// Terms with a leader.
    pub terms: u64,
}

/// All oracles, and the violations that they have reported.
#[derive(Default)]
pub struct Oracles {
    spoken: Vec<String>,
    raft: raft::Raft,
    states: states::States,
    /// The acknowledged writes.
    pub ledger: Ledger,
    /// Counters of the comparisons so far.
    pub compared: Compared,
    is_reading: Arc<AtomicBool>,
    /// The member whose files may be corrupted.
    pub injured: Option<usize>,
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
    pub fn has_spoken(&self) -> bool {
        !self.spoken.is_empty()
    }

    /// The violations reported so far.
    #[must_use]
    pub fn spoken(&self) -> &[String] {
        &self.spoken
    }

    /// Reports a violation.
    pub fn speak(&mut self, what: String) {
        self.spoken.push(what);
    }

    /// Oracles for a new simulation that resumes from the time when `revision` was the newest
    /// acknowledged one.
    #[must_use]
    pub fn as_of(&self, revision: i64) -> Self {
        Self { states: self.states.known(), ledger: self.ledger.as_of(revision), ..Self::default() }
    }

    fn hear(&mut self, said: Result<(), String>) {
        if let Err(what) = said {
            self.speak(what);
        }
    }

    /// An oracle may be the first to read injected corruption. As with any other reader, the member
    /// then exits, which is not a violation.
    fn hear_of(&mut self, number: usize, node: &Node, said: Result<(), String>) {
        let is_damaged = || node.view().read.committed().is_damaged();
        match said {
            Err(what) if self.injured == Some(number) && is_damaged() => node.fail(what),
            said => self.hear(said),
        }
    }

    /// Called after a step of the raft thread.
    pub(crate) fn raft(&mut self, kernel: &Kernel, number: usize, node: &Node) {
        let said = self.raft.look(kernel, number, node.raft());
        self.compared.terms = self.raft.terms();
        self.hear(said);
    }

    /// Called when a member may have applied entries.
    pub(crate) fn applied(&mut self, kernel: &Kernel, number: usize, node: &Node) {
        self.is_reading.store(true, Ordering::Relaxed);
        let said = self.states.look(kernel, number, &node.view(), &mut self.compared);
        self.is_reading.store(false, Ordering::Relaxed);
        self.hear_of(number, node, said);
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
            self.speak(format!("m{} stopped at index {at} and starts at {index}", number + 1));
        }
        self.is_reading.store(true, Ordering::Relaxed);
        let said = self.ledger.check(number, &view.read, &mut self.compared);
        self.is_reading.store(false, Ordering::Relaxed);
        self.hear_of(number, node, said);
        self.applied(kernel, number, node);
    }

    /// Called when a process has exited.
    pub(crate) fn ended(&mut self, _: &Kernel, number: usize) {
        self.raft.forget(number);
        self.states.leave(number);
    }

    /// Compares the members' complete states once the cluster is quiescent.
    pub fn at_rest(&mut self, nodes: &[(usize, Node)]) {
        for (number, node) in nodes {
            let view = node.view();
            let said = self.ledger.check(*number, &view.read, &mut self.compared);
            self.hear(said);
            if view.read.revision() < self.ledger.newest() {
                self.speak(format!(
                    "m{} is at rest at revision {}, and {} was acknowledged",
                    number + 1,
                    view.read.revision(),
                    self.ledger.newest()
                ));
            }
            let said = self.states.compare_whole(*number, &view, &mut self.compared);
            self.hear(said);
        }
    }

    /// Checks the client history.
    pub fn history(&mut self, history: &History) -> Report {
        let report = checker::check(history);
        for violation in &report.violations {
            self.speak(format!("{violation:?}"));
        }
        report
    }
}
