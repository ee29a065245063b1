//! One leader in a term, which has all that was committed before it; terms and commit indexes that only
//! rise while a process runs.

use std::collections::BTreeMap;

use node::RaftStatus as Status;
use types::{Index, Term};

use crate::kernel::Kernel;

#[derive(Default)]
pub(crate) struct Raft {
    leaders: BTreeMap<Term, usize>,
    /// What was known to be committed to anybody in a term.
    committed: BTreeMap<Term, Index>,
    last: BTreeMap<usize, Status>,
}

impl Raft {
    pub(crate) fn look(
        &mut self,
        kernel: &Kernel,
        number: usize,
        now: Status,
    ) -> Result<(), String> {
        let before = self.last.insert(number, now).unwrap_or_default();
        if before == now {
            return Ok(());
        }
        kernel.count([20 + number as u64, now.term.get(), now.committed.get()]);
        let name = format!("m{}", number + 1);
        if now.term < before.term || now.committed < before.committed {
            return Err(format!("{name} goes back from {before:?} to {now:?}"));
        }
        if (now.leader, now.is_leader, now.term) != (before.leader, before.is_leader, before.term) {
            let role = if now.is_leader { "leads" } else { "follows" };
            let (leader, term) = (now.leader, now.term);
            kernel.note(&name, format_args!("{role} in term {term}, leader {leader}"));
        }
        let committed = self.committed.entry(now.term).or_default();
        *committed = now.committed.max(*committed);
        if now.is_leader { self.leads(number, now) } else { Ok(()) }
    }

    /// Somebody leads: nobody else in this term, and nobody who lacks what an earlier term committed.
    fn leads(&mut self, number: usize, now: Status) -> Result<(), String> {
        let name = format!("m{}", number + 1);
        let leader = *self.leaders.entry(now.term).or_insert(number);
        if leader != number {
            return Err(format!("m{} and {name} lead in term {}", leader + 1, now.term));
        }
        let before = self.committed.range(..now.term).map(|(_, committed)| *committed).max();
        let before = before.unwrap_or_default();
        if now.last.1 < before {
            return Err(format!("{name} leads with {now:?}, and {before} was committed before it"));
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
