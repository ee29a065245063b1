//! Raft safety: each term has at most one leader, a leader has all previously committed entries,
//! and terms and commit indexes never decrease while a process runs.

use std::collections::BTreeMap;

use node::RaftStatus as Status;
use types::{Index, Term};

use crate::kernel::Kernel;

#[derive(Default)]
pub(crate) struct Raft {
    leaders: BTreeMap<Term, usize>,
    /// The highest commit index that any member reported in each term.
    committed: BTreeMap<Term, Index>,
    last: BTreeMap<usize, Status>,
}

impl Raft {
    pub(crate) fn observe(
        &mut self,
        kernel: &Kernel,
        number: usize,
        now: Status,
    ) -> Result<(), String> {
        let before = self.last.insert(number, now).unwrap_or_default();
        if before == now {
            return Ok(());
        }
        kernel.hash_numbers([20 + number as u64, now.term.get(), now.committed.get()]);
        let name = format!("m{}", number + 1);
        if now.term < before.term || now.committed < before.committed {
            return Err(format!("{name} goes back from {before:?} to {now:?}"));
        }
        if (now.leader, now.is_leader, now.term) != (before.leader, before.is_leader, before.term) {
            let role = if now.is_leader { "leads" } else { "follows" };
            let (leader, term) = (now.leader, now.term);
            kernel.trace(&name, format_args!("{role} in term {term}, leader {leader}"));
        }
        let committed = self.committed.entry(now.term).or_default();
        *committed = now.committed.max(*committed);
        if now.is_leader { self.check_leader(number, now) } else { Ok(()) }
    }

    /// Checks that a leader is the only one in its term and has everything committed in earlier
    /// terms.
    fn check_leader(&mut self, number: usize, now: Status) -> Result<(), String> {
        let name = format!("m{}", number + 1);
        let leader = *self.leaders.entry(now.term).or_insert(number);
        if leader != number {
            return Err(format!("m{} and {name} lead in term {}", leader + 1, now.term));
        }
        let before = self.committed.range(..now.term).map(|(_, committed)| *committed).max();
        let before = before.unwrap_or_default();
        if now.last.1 < before {
            return Err(format!("{name} leads with {now:?}, but {before} was already committed"));
        }
        Ok(())
    }

    pub(crate) fn forget(&mut self, number: usize) {
        self.last.remove(&number);
    }

    pub(crate) fn terms(&self) -> u64 {
        self.leaders.len() as u64
    }
}
