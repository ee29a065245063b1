//! Shows raft's progress to the detector of a slow leader (`fitness::SlowDiskDetector`).

use raft::{MemoryStorage, RawNode};
use types::{Index, MemberId, Term};

pub(crate) struct Replication<'a>(pub(crate) &'a RawNode<MemoryStorage>);

impl fitness::Replication for Replication<'_> {
    fn steady_term(&self) -> Option<Term> {
        (!self.0.is_transferring()).then(|| self.0.term())
    }

    fn last_index(&self) -> Index {
        self.0.last_index()
    }

    fn match_index(&self, id: MemberId) -> Option<Index> {
        self.0.match_index(id)
    }

    fn voters(&self) -> Vec<MemberId> {
        self.0.config().voters.ids().into_iter().collect()
    }
}
