//! What others whose own files are damaged may have of this member: single entries of the log, and
//! copies of the database, fetched piece by piece. Asked for over the peer listener.
//!
//! Real etcd has no such endpoints, and answers 404. Knows nothing of who needs a copy for what.
//!
//! Invariants: one copy is being fetched at a time, and who asks for another one meanwhile is told to
//! wait ([`BUSY`]); a copy's pages are kept for it no longer than [`REST_MAX`] after its last piece was
//! asked for.

use std::time::Duration;

use backend::Committed;
use bytes::Bytes;
use env::Monotonic;
use proto::error::{Error as Known, Status};
use proto::etcdserverpb::InternalRaftRequest;
use proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use proto::raftpb::Snapshot;
use types::{Index, MemberId};

use crate::ask::{ENTRIES, PIECES};
use crate::consensus;
use crate::endpoints::{body, text};
use crate::handle::Node;
use crate::network::{Answer, Question};
use crate::runtime::blocking;
use crate::shared::Settings;
use crate::turns::snapshot_of;

/// How many bytes a piece has, but for the last.
const PIECE_BYTES: usize = 1 << 20;
/// How long a copy waits for the next piece to be asked for.
const REST_MAX: Duration = Duration::from_secs(30);
/// How long it does if others want one: longer than who fetches it waits for a piece.
const REST_MAX_WANTED: Duration = Duration::from_secs(10);

/// The status that says that another member is fetching a copy, and that its end is to be waited for.
pub(crate) const BUSY: u16 = 429;

/// Which states a copy may be of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CopyKind {
    /// Any.
    Any,
    /// One that has everything that anybody may have been promised before it was asked for: behind an
    /// entry that a majority has stored since.
    Settled,
}

impl CopyKind {
    const fn name(self) -> &'static str {
        match self {
            Self::Any => "any",
            Self::Settled => "settled",
        }
    }

    /// What a question for a copy says: of which kind, and for whom.
    pub(crate) fn encode(self, borrower: MemberId) -> Bytes {
        format!("{} {borrower}", self.name()).into()
    }

    fn decode(body: &[u8]) -> Option<(Self, MemberId)> {
        let (name, borrower) = std::str::from_utf8(body).ok()?.split_once(' ')?;
        let kind = [Self::Any, Self::Settled].into_iter().find(|kind| kind.name() == name)?;
        Some((kind, MemberId(u64::from_str_radix(borrower, 16).ok()?)))
    }
}

/// A copy that another member gives.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Lent {
    /// Its number there.
    pub(crate) copy: u64,
    /// How many bytes it has.
    pub(crate) size: u64,
    /// What it is a snapshot of.
    pub(crate) snapshot: Snapshot,
}

impl Lent {
    fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(16 + self.snapshot.encoded_len());
        bytes.extend_from_slice(&self.copy.to_le_bytes());
        bytes.extend_from_slice(&self.size.to_le_bytes());
        self.snapshot.encode(&mut bytes);
        bytes.into()
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        if bytes.len() < 16 {
            return None;
        }
        let head = bytes.split_to(16);
        let word = |at: usize| Some(u64::from_le_bytes(*head[at..].first_chunk()?));
        Some(Self { copy: word(0)?, size: word(8)?, snapshot: Snapshot::decode(bytes).ok()? })
    }
}

/// A copy that is being fetched.
pub(crate) struct Loan {
    copy: u64,
    state: Committed,
    borrower: MemberId,
    /// It has asked for pieces, and not for the last. The copy may not be what it needs: then no piece
    /// is ever asked for.
    is_under_way: bool,
    asked: Monotonic,
}

impl Loan {
    /// Whether somebody else seems to be fetching it still.
    fn keeps_waiting(&self, borrower: MemberId, now: Monotonic, settings: &Settings) -> bool {
        let is_fetched =
            self.is_under_way && now.since(self.asked) < settings.scaled(REST_MAX_WANTED);
        is_fetched && self.borrower != borrower
    }
}

impl Node {
    /// Makes a copy.
    pub(crate) async fn answer_copy(&self, question: &Question) -> Answer {
        if question.cluster != Some(self.ids().0) {
            return text(412, "cluster ID mismatch");
        }
        let Some((kind, borrower)) = CopyKind::decode(&body(question)) else {
            return text(400, "invalid body");
        };
        let busy = || text(BUSY, "another member is fetching a copy");
        let now = self.0.clock.now();
        if self
            .0
            .lending()
            .as_ref()
            .is_some_and(|loan| loan.keeps_waiting(borrower, now, &self.0.settings))
        {
            return busy();
        }
        if kind == CopyKind::Settled
            && let Err(error) = self.settle().await
        {
            return text(503, &error.message);
        }
        match self.lend(borrower).await {
            Ok(Some(lent)) => Answer { status: 200, body: lent.encode(), ..Answer::default() },
            Ok(None) => busy(),
            Err(error) => text(503, &error.message),
        }
    }

    /// Has an entry stored by a majority that changes nothing: this member's name, once more.
    async fn settle(&self) -> Result<(), Status> {
        let view = self.view();
        let known = view.cluster.member(self.ids().1).filter(|member| member.is_started());
        let Some(known) = known.map(|member| member.attributes.clone()) else {
            return Err(Known::Unhealthy.into());
        };
        let attributes = Attributes { name: known.name, client_urls: known.client_urls };
        let request = InternalRaftRequest {
            cluster_member_attr_set: Some(ClusterMemberAttrSetRequest {
                member_id: self.ids().1.get(),
                member_attributes: Some(attributes),
            }),
            ..InternalRaftRequest::default()
        };
        self.propose_as_root(request).await.map(drop)
    }

    /// Begins a copy, unless another member was faster.
    async fn lend(&self, borrower: MemberId) -> Result<Option<Lent>, Status> {
        let (ticket, cluster) = self.ticket_with_members().await?;
        let snapshot = snapshot_of(&ticket, &cluster);
        let (copy, size) = (self.next_id(), ticket.state.size());
        let asked = self.0.clock.now();
        {
            let mut lending = self.0.lending();
            if lending
                .as_ref()
                .is_some_and(|loan| loan.keeps_waiting(borrower, asked, &self.0.settings))
            {
                return Ok(None);
            }
            let state = ticket.state;
            *lending = Some(Loan { copy, state, borrower, is_under_way: false, asked });
        }
        tracing::info!(
            "snapshot-index" = snapshot.metadata.index,
            bytes = size,
            "another member fetches a copy of the database"
        );
        self.tasks().spawn(Box::pin(end_loan(self.clone(), copy)));
        Ok(Some(Lent { copy, size, snapshot }))
    }

    /// Gives a committed entry, if it is in memory.
    pub(crate) async fn answer_entry(&self, question: &Question) -> Answer {
        if question.cluster != Some(self.ids().0) {
            return text(412, "cluster ID mismatch");
        }
        let number = question.path.strip_prefix(ENTRIES).and_then(|number| number.parse().ok());
        let Some(index) = number.map(Index) else { return text(400, "invalid path") };
        let id = self.next_id();
        let mut waiter = self.0.lent.register(id);
        if self.0.consensus.urgent(consensus::Event::Lend { id, index }).is_err() {
            return text(503, "too many requests");
        }
        let entry = tokio::select! {
            biased;
            entry = waiter.answer() => entry.flatten(),
            () = self.stopped() => None,
        };
        let Some(entry) = entry else { return text(404, "no such entry") };
        let mut body = Vec::with_capacity(entry.encoded_len());
        entry.encode(&mut body);
        Answer { status: 200, body: body.into(), ..Answer::default() }
    }

    /// Reads a piece of a copy.
    pub(crate) async fn answer_piece(&self, question: &Question) -> Answer {
        let numbers = question.path.strip_prefix(PIECES).and_then(|path| path.split_once('/'));
        let numbers = numbers.and_then(|(copy, offset)| {
            Some((u64::from_str_radix(copy, 16).ok()?, offset.parse::<u64>().ok()?))
        });
        let Some((copy, offset)) = numbers else { return text(400, "invalid path") };
        let Some(state) = self.lent_state(copy, offset) else { return text(404, "no such copy") };
        let read = blocking(self.tasks(), move || {
            let mut image = state.image();
            image.seek(offset);
            let mut bytes = vec![0; PIECE_BYTES.min(image.remaining() as usize)];
            let count = image.read(&mut bytes)?;
            bytes.truncate(count);
            Ok::<_, backend::Error>(Bytes::from(bytes))
        });
        match read.await {
            Some(Ok(body)) => Answer { status: 200, body, ..Answer::default() },
            Some(Err(error)) => {
                self.fail(format!("read the database: {error}"));
                text(500, &error.to_string())
            }
            None => text(503, "the member stops"),
        }
    }
}

impl Node {
    /// The state that a piece is to be read from. Nobody waits for the loan's end behind the last piece,
    /// which may be asked for again.
    fn lent_state(&self, copy: u64, offset: u64) -> Option<Committed> {
        let mut lending = self.0.lending();
        let loan = lending.as_mut().filter(|loan| loan.copy == copy)?;
        let left = loan.state.size().checked_sub(offset)?;
        (loan.is_under_way, loan.asked) = (left > PIECE_BYTES as u64, self.0.clock.now());
        Some(loan.state.clone())
    }
}

/// Lets a copy go when nobody asks for it any more, or the member stops.
async fn end_loan(node: Node, copy: u64) {
    let idle_max = node.0.settings.scaled(REST_MAX);
    loop {
        let goes_on = tokio::select! {
            biased;
            () = node.stopped() => false,
            () = node.sleep(idle_max / 3) => true,
        };
        let now = node.0.clock.now();
        let mut lending = node.0.lending();
        let is_wanted =
            |loan: &Loan| goes_on && loan.copy == copy && now.since(loan.asked) < idle_max;
        match &*lending {
            Some(loan) if is_wanted(loan) => {}
            Some(loan) if loan.copy == copy => {
                *lending = None;
                return;
            }
            _ => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_asked_for_reads_back() {
        for kind in [CopyKind::Any, CopyKind::Settled] {
            let member = MemberId(0xfe01);
            assert_eq!(CopyKind::decode(&kind.encode(member)), Some((kind, member)));
        }
        assert_eq!(CopyKind::decode(b"any"), None);
    }

    #[test]
    fn what_is_lent_reads_back() {
        let mut lent = Lent { copy: 7, size: 1 << 40, snapshot: Snapshot::default() };
        lent.snapshot.metadata.index = 9;
        assert_eq!(Lent::decode(lent.encode()), Some(lent.clone()));
        for len in 0..16 {
            assert_eq!(Lent::decode(lent.encode().slice(..len)), None, "{len} bytes");
        }
    }
}
