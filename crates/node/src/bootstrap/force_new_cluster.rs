//! `--force-new-cluster`: a member whose peers are permanently lost continues alone.
//!
//! Entries not known to be committed are discarded. The other members are removed by new log
//! entries, which are applied like any other configuration change.

use apply::Replayed;
use membership::{Change, Cluster, Member, Url};
use proto::raftpb::{ConfState, Entry, HardState};
use raft::confchange::ConfChangeEntry;
use types::{Index, MemberId, Term};
use wal::{Contents, Wal};

use super::BootContext;
use super::replay;
use crate::error::Error;

impl BootContext<'_> {
    /// Discards uncommitted entries and appends the removal of all other members.
    pub(super) fn force_new_cluster(
        &self,
        wal: &mut Wal,
        contents: &mut Contents,
        (cluster, conf_state, applied): (&Cluster, &ConfState, Index),
        me: MemberId,
    ) -> Result<(), Error> {
        let mut state = Replayed::new(cluster.clone(), conf_state.clone());
        let commit = contents.hard_state.commit.max(applied.get());
        let (after, learners_max) = (applied.next(), self.options.settings.learners_max);
        let range = after..Index(commit).next();
        replay::entries(&mut state, wal, range, learners_max)?;
        let Replayed { cluster, conf_state, .. } = state;
        if cluster.is_removed(me) {
            return Err(Error::Removed { member: me });
        }
        let urls: Vec<String> = self.options.peer_urls.iter().map(Url::to_string).collect();
        self.disown_snapshots(&mut contents.hard_state, commit)?;
        let term = Term(contents.hard_state.term);
        let entries = entries(me, &urls, &conf_state, Index(commit), term);
        let given_up = wal.last_index().get().saturating_sub(commit);
        contents.truncate(Index(commit));
        contents.hard_state.commit = commit + entries.len() as u64;
        wal.append(Some(contents.hard_state), &entries)?;
        wal.flush(wal::Sync::Required)?;
        contents.entries.extend(entries);
        tracing::info!("number-of-discarded-entries" = given_up, "local-member-id" = %me,
            "commit-index" = contents.hard_state.commit, "forcing restart member");
        Ok(())
    }

    /// Raises the term if an entry of the new history could be mistaken for the last entry of a
    /// snapshot of the old history.
    fn disown_snapshots(&self, state: &mut HardState, commit: u64) -> Result<(), Error> {
        for (record, _) in wal::snapshot_entries(&*self.env.disk, &self.wal_dir())? {
            if record.index > commit && record.term >= state.term {
                *state = HardState { term: record.term.saturating_add(1), vote: 0, commit };
            }
        }
        Ok(())
    }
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
    let entry = |(index, change): (u64, &Change)| {
        let (entry_type, data) = ConfChangeEntry::V1(change.to_conf_change(0)).encode();
        Entry { entry_type, term: term.get(), index, data }
    };
    (last.get() + 1..).zip(&changes).map(entry).collect()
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
        let change = |entry: &Entry| match ConfChangeEntry::decode(entry) {
            Ok(Some(ConfChangeEntry::V1(change))) => Change::parse(&change).unwrap(),
            other => panic!("{other:?}"),
        };
        entries.iter().map(change).collect()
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
