//! `--force-new-cluster`: a member whose peers are permanently lost continues alone.
//!
//! The stored commit index lags behind acknowledged writes, so the whole raft log is committed, as
//! if this member had been elected. The other members, including those that the tail adds, are
//! then removed by new entries, which are applied like any other configuration change. Only a
//! removal of this member that it does not know to be committed is replaced by an empty entry.
//!
//! The survivor may lag: `a` stops at revision 10, `b` and `c` reach 20 and are lost. If `a` went on
//! with 11, a watcher that resumes after 20 would miss ten changes. So a start that removes other
//! voters raises the revision, which makes it a *takeover* (`takeover`):
//!
//! | `--force-new-cluster-bump-amount` | revision | also |
//! |---|---|---|
//! | not set | rises by [`REVISION_BUMP`] if other voters are removed | `former_database` keeps the history |
//! | 0 | stays | |
//! | above 0 | rises by that amount | `running_quorum` may refuse the start; the term rises too |
//!
//! `taken_over` records the flags of every forced start.
//!
//! Invariant: after a crash at any point, the WAL still has every write of the tail.

mod former_database;
mod running_quorum;
mod taken_over;
mod takeover;

pub use self::running_quorum::check_no_running_quorum;
pub use self::taken_over::has_stale_takeover_flags;
pub(crate) use self::taken_over::record_forced_start;
pub(super) use self::takeover::commit;

use std::ops::Range;

use apply::Replayed;
use member_base::Error;
use membership::{Change, Member, Url};
use proto::raftpb::{ConfState, Entry, HardState};
use proto::walpb;
use raft::confchange::ConfChangeEntry;
use types::{Index, MemberId, REVISION_BUMP, Term};
use wal::{Contents, Wal};

use self::takeover::Takeover;
use super::files::replay;
use super::restart::Recovered;
use super::{BootContext, Booted};
use crate::bootstrap::BOOTSTRAP_TERM;

/// Exceeds the elections that a survivor can have missed. The cluster keeps its ID, and Patroni
/// refuses a term below one that it has seen under that ID.
const TERM_MARGIN: u64 = 1_000_000;

impl BootContext<'_> {
    /// Restarts as the only member, like Go's `restartAsStandaloneNode`.
    pub(super) fn force_new_cluster(&self, mut recovered: Recovered) -> Result<Booted, Error> {
        self.check_bump(&recovered.backend)?;
        self.append_forced_entries(&mut recovered)?;
        self.restart(recovered)
    }

    /// Commits the whole raft log, and appends the removal of all other members.
    fn append_forced_entries(&self, recovered: &mut Recovered) -> Result<(), Error> {
        let Recovered { wal, contents, members, conf_state, .. } = recovered;
        let me = recovered.member_id;
        let applied = recovered.applied;

        // Find the membership at the commit index. A committed removal of this member is final.
        let mut state = Replayed::new(members.cluster().clone(), conf_state.clone());
        let commit = Index(contents.hard_state.commit).max(applied);
        let learners_max = self.options.settings.learners_max;
        replay::entries(&mut state, wal, applied.next()..commit.next(), learners_max)?;
        if state.cluster.is_removed(me) {
            return Err(Error::Removed { member: me });
        }

        // Continue through the uncommitted tail, which may hold acknowledged writes.
        let last = replay::last_index(contents).max(commit);
        env::planted!("forced-cluster-drops-tail", last = commit);
        let unadopted: Vec<_> = wal::snapshot_entries(&*self.env.disk, &self.wal_dir())?
            .into_iter()
            .map(|(record, _)| record)
            .filter(|record| record.index > commit.get())
            .collect();
        let mut appended =
            self.replay_tail(&mut state, wal, commit.next()..last.next(), &unadopted, me)?;
        let unchanged = Index(last.get() - appended.len() as u64);

        let term = forced_term(contents, &unadopted);
        let urls: Vec<String> = self.options.peer_urls.iter().map(Url::to_string).collect();
        appended.extend(entries(me, &urls, &state.conf_state, last, term));

        // Only another voter can have committed entries that this member lacks.
        let removes_voter = state.conf_state.voters.iter().any(|voter| *voter != me.get());
        let default_amount = if removes_voter { REVISION_BUMP } else { 0 };
        let amount = self.options.force_new_cluster_bump.unwrap_or(default_amount);

        // An interrupted takeover whose entries are already in the WAL needs no further ones.
        let is_resumed = self.unfinished_takeover(wal)?.is_some() && appended.is_empty();
        let begins_takeover = amount > 0 && !is_resumed;
        if begins_takeover {
            // The snapshot needs an index in the new segment, even if no member is removed.
            let index = unchanged.get() + appended.len() as u64 + 1;
            appended.push(Entry { index, term: term.get(), ..Entry::default() });
        }

        let old = contents.hard_state;
        // A start without an amount may be a mistake beside a running quorum, and clients that had
        // seen a high term could not return to that quorum.
        let adds_margin = begins_takeover && self.options.is_takeover();
        let next_term = if adds_margin { with_margin(term) } else { term.get() };
        let hard_state = HardState {
            term: next_term,
            vote: if next_term == old.term { old.vote } else { 0 },
            commit: unchanged.get() + appended.len() as u64,
        };

        // The bump is stored before the entries, so that a start after a crash finishes it.
        if amount > 0 {
            let index = Index(hard_state.commit);
            let keeps_database = self.options.force_new_cluster_bump.is_none();
            self.store_takeover(Takeover { index, amount, keeps_database })?;
        }
        // A torn append would lose the writes that it replaces. A takeover also needs the new
        // segment, because it removes all earlier ones.
        if unchanged < last || begins_takeover {
            wal.append_atomically(hard_state, &appended)?;
        } else {
            wal.append(Some(hard_state), &appended)?;
            wal.flush(wal::Sync::Required)?;
        }

        contents.truncate(unchanged);
        contents.entries.extend(appended);
        contents.hard_state = hard_state;
        tracing::info!("number-of-kept-uncommitted-entries" = last.get() - commit.get(),
            "local-member-id" = %me, "commit-index" = hard_state.commit, "forcing restart member");
        Ok(())
    }

    /// Replays the uncommitted entries, and returns the suffix of them that must be written again.
    /// It starts at a removal of this member, or at the index of an unadopted snapshot: unless an
    /// entry up to that index follows its record, the new commit index would adopt the snapshot.
    fn replay_tail(
        &self,
        state: &mut Replayed,
        wal: &Wal,
        tail: Range<Index>,
        unadopted: &[walpb::Snapshot],
        me: MemberId,
    ) -> Result<Vec<Entry>, Error> {
        let mut rewritten = Vec::new();
        replay::each(wal, tail, |entry| {
            let Entry { index, term, .. } = *entry;
            if replay::change(entry) == Some(Change::Remove(me)) {
                tracing::warn!(index, "cancelled an uncommitted removal of the local member");
                rewritten.push(Entry { index, term, ..Entry::default() });
                return Ok(());
            }

            if !rewritten.is_empty() || unadopted.iter().any(|record| record.index == index) {
                rewritten.push(entry.clone());
            }
            Ok(state.entry(entry, self.options.settings.learners_max)?)
        })?;
        Ok(rewritten)
    }
}

/// The term of the new entries. A torn write can leave entries of a later term than the hard
/// state's. No new entry may be mistaken for the last entry of a snapshot of the old history.
fn forced_term(contents: &Contents, unadopted: &[walpb::Snapshot]) -> Term {
    let of_entries = contents.terms.iter().map(|run| run.term.get());
    let after_snapshots = unadopted.iter().map(|record| record.term.saturating_add(1));
    Term(of_entries.chain(after_snapshots).fold(contents.hard_state.term, u64::max))
}

/// Leaves the first term as it is, because a restored member is recognized by it.
const fn with_margin(term: Term) -> u64 {
    if term.get() <= BOOTSTRAP_TERM {
        return term.get();
    }
    term.get().saturating_add(TERM_MARGIN)
}

/// Builds the entries after `last` that leave this member as the only voter. It is added or
/// promoted before the others are removed, so that there is always a voter.
fn entries(
    me: MemberId,
    peer_urls: &[String],
    conf_state: &ConfState,
    last: Index,
    term: Term,
) -> Vec<Entry> {
    let is_in = |ids: &[u64]| ids.contains(&me.get());
    let mut changes = Vec::new();
    if is_in(&conf_state.learners) {
        changes.push(Change::Promote(me));
    } else if !is_in(&conf_state.voters) {
        let member = Member { id: me, peer_urls: peer_urls.to_vec(), ..Member::default() };
        changes.push(Change::Add(member));
    }
    let others = conf_state.voters.iter().chain(&conf_state.learners).copied().map(MemberId);
    changes.extend(others.filter(|id| *id != me).map(Change::Remove));

    let mut entries = Vec::new();
    for (index, change) in (last.get() + 1..).zip(&changes) {
        let (entry_type, data) = ConfChangeEntry::V1(change.to_conf_change(0)).encode();
        entries.push(Entry { entry_type, term: term.get(), index, data });
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: MemberId = MemberId(2);

    fn changes(voters: &[u64], learners: &[u64]) -> Vec<Change> {
        let conf_state = ConfState {
            voters: voters.to_vec(),
            learners: learners.to_vec(),
            ..ConfState::default()
        };
        let urls = ["http://a:1".to_owned()];
        let entries = entries(ME, &urls, &conf_state, Index(7), Term(3));
        let indexes: Vec<u64> = entries.iter().map(|entry| entry.index).collect();
        assert_eq!(indexes, (8..8 + entries.len() as u64).collect::<Vec<_>>());
        entries.iter().map(|entry| replay::change(entry).unwrap()).collect()
    }

    #[test]
    fn term_of_a_restore_gets_no_margin() {
        assert_eq!(with_margin(Term(1)), 1);
        assert_eq!(with_margin(Term(2)), 2 + TERM_MARGIN);
    }

    #[test]
    fn other_members_are_removed_and_the_local_one_votes() {
        let remove = |id| Change::Remove(MemberId(id));
        assert_eq!(changes(&[1, 2, 3], &[4]), [remove(1), remove(3), remove(4)]);
        assert_eq!(changes(&[2], &[]), []);
        assert_eq!(changes(&[1], &[2]), [Change::Promote(ME), remove(1)]);
        let added = &changes(&[1], &[])[0];
        assert!(matches!(added, Change::Add(member) if member.peer_urls == ["http://a:1"]));
    }
}
