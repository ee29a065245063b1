//! Finds the timeline that the member's history continues, and starts roots and timelines.
//!
//! A *history* is one line of committed raft entries, and a *timeline* is its backup: full
//! snapshots of the database, and *logs*, which are files with the entries in between. The
//! timeline's *head* is a small object that records where it ends.
//!
//! Suppose that `a`, `b` and `c` have uploaded up to index 900, and are then all reverted to copies
//! from index 500. They keep their cluster ID, and reach index 900 again with other writes. If `a`
//! went by the ID and the index, it would append entry 901 to the old timeline. A restore would
//! then replay the new writes on top of the old ones, and build a state that no cluster ever had.
//!
//! # Terms
//!
//! - A *link* names one request in the raft log, by its index and a hash of its term and data. A
//!   head has the link of its last request. A log has that too, and the link that it follows.
//! - A *root* is the start of a chain of logs. No log leads to it, so it needs a new full snapshot.
//!   A timeline begins with a root, and gets another after each *gap*, a span that no log covers.
//! - A timeline's *generation* is one more than the highest in the store when it was started.
//! - The *ledger* is the part of the head that uploaders pass on to each other. It includes the
//!   gaps and the *ages*, which tell retention how long each full snapshot has existed.
//! - A *fork* is another history of the same cluster in the store. A *standing* is the result of
//!   looking for one. Both are only reported (see `forks`).
//!
//! # The rule
//!
//! A member appends a log to a head only if it has found the head's link in its own WAL, or wrote
//! that link itself. A member that is behind the head first catches up with a quorum, so that lag
//! does not look like another history. The comparison has three results:
//!
//! - The WAL has the link (`Found::Own`). The member may append.
//! - The WAL has another entry at that index, or the history ends before it (`Found::Nothing`). If
//!   no other timeline fits, the member starts a new one, and the old one stays restorable. That is
//!   what `a` does here.
//! - The WAL no longer reaches back to the link, which proves nothing. The member gives its peers
//!   time to continue the head. If none does, it writes a new root. It does so in the same
//!   timeline, after a gap, if this process has known the timeline as its own (`Found::Lost`).
//!   Otherwise it starts a new timeline (`Found::Unknown`). In neither case does a log follow the
//!   old link.
//!
//! # Why that suffices
//!
//! Index and term prove nothing here, because a reverted cluster can repeat both. The proof rests
//! on the data. Each request holds an ID from a counter, which its proposer sets from the wall
//! clock when its process starts. So a request is proposed only once, and enters one log, after one
//! sequence of entries. A member that has the request has those entries too. For a root, the member
//! proposes a request of its own, so even two idle clusters from the same snapshot get different
//! links.
//!
//! No lock keeps two uploaders from writing the head at once, and the last write wins. `role` makes
//! that rare, and it mixes no histories. A restore follows the logs' links back from its target, so
//! it uses only logs that continue each other. Two members of one history merely upload the same
//! entries twice. If two histories continue the same link, the one whose head is overwritten finds
//! a foreign link there, and leaves the timeline.
//!
//! # When it does not
//!
//! Request IDs can repeat. A revert of virtual machines with their memory restores the counters,
//! and a process that starts at the same wall time as an earlier one gets the same counter. If the
//! request at index 900 then has the same term, ID and content as before, the link matches, even
//! though earlier entries differ. The member would then append to the old timeline.

use std::cmp::Reverse;
use std::io;

use backup::layout::{Ages, Head, Ledger, Link, Scan, Timeline};
use backup::store::Failure;

use super::Context;
use super::forks::{Forks, Own};
use super::last_timeline::LastTimeline;
use super::marks::Sample;

/// The rounds between two searches for a newer timeline of the same history.
const SEARCH_ROUNDS: u32 = 12;
/// The same while a fork, a failed comparison or a lost timeline is reported, so that the report
/// ends soon after its cause.
const FORK_SEARCH_ROUNDS: u32 = 2;

/// The result of looking for the member's timeline.
#[derive(Clone, Copy)]
pub enum Found {
    /// The member's WAL has the head's link.
    Own(Timeline, Head),
    /// This process has known the timeline as its own, but the WAL no longer reaches back to the
    /// head's link. The member may write a new root there, but append no log to this head.
    Lost(Timeline, Head),
    /// The WAL does not reach back to the link of this head, which may belong to another history.
    Unknown(Head),
    /// There is no timeline to continue. Each one belongs to another history, is excluded, or has a
    /// missing or corrupt head. While the member has a timeline of its own, this also stands for
    /// another timeline whose link could not be checked because of an error.
    Nothing,
}

impl Found {
    /// The member's timeline and its head. This includes `Lost`, so it does not permit a log.
    pub const fn own(self) -> Option<(Timeline, Head)> {
        match self {
            Self::Own(timeline, head) | Self::Lost(timeline, head) => Some((timeline, head)),
            Self::Unknown(_) | Self::Nothing => None,
        }
    }

    pub const fn head(self) -> Option<Head> {
        match self {
            Self::Own(_, head) | Self::Lost(_, head) | Self::Unknown(head) => Some(head),
            Self::Nothing => None,
        }
    }
}

/// What the member knows of the timelines.
#[derive(Default)]
pub struct Finder {
    /// The member's timeline, and the last link that was found in the WAL or written by the member.
    own: Option<(Timeline, Link)>,
    /// The ledger of that timeline's head, as it was last read or written.
    pub ledger: Ledger,
    /// A timeline of the member's history that it cannot or must not extend.
    left: Option<Timeline>,
    rounds_until_search: u32,
    /// The timeline of the cluster whose database the member was restored from.
    former: Option<Timeline>,
    /// The last timeline in the last listing.
    newest: Option<Timeline>,
    /// The timelines that the member must not continue; `None` until the first listing.
    excluded: Option<Vec<Timeline>>,
    /// The root whose head the store refused. A retry continues from it, so that a read-only store
    /// does not cost a raft entry per round.
    refused: Option<Root>,
    forks: Forks,
    pub last_timeline: LastTimeline,
}

/// The start of a sequence of logs.
#[derive(Clone, Copy)]
struct Root {
    /// A request of this member that no other history has.
    unique: Link,
    /// The last request from `unique` through `sample`.
    link: Link,
    sample: Sample,
}

impl Root {
    /// Commits a request. Needs a quorum.
    fn propose(context: &mut Context) -> io::Result<Self> {
        let index = context.propose_unique_request()?;
        let sample = context.durable_sample()?;
        let unique = context.link_at(index, sample.entry())?;
        let unique = unique.ok_or_else(|| io::Error::other("the WAL lacks the newest entries"))?;
        Ok(Self { unique, link: context.last_request(unique, sample.entry())?, sample })
    }

    /// Moves to the cluster's newest request. `None` without a quorum, or if the WAL lacks entries.
    fn advance(self, context: &mut Context) -> Option<Self> {
        if !context.linearize() {
            return None;
        }
        let sample = context.durable_sample().ok()?;
        let Ok(Some(_)) = context.link_at(self.link.index, sample.entry()) else { return None };
        let link = context.last_request(self.link, sample.entry()).ok()?;
        Some(Self { link, sample, ..self })
    }
}

impl Finder {
    /// Finds the timeline that the member's history continues, preferring the newest generation.
    pub fn find(&mut self, context: &mut Context) -> io::Result<Found> {
        // Most rounds read only the head of the known timeline, and list nothing.
        if let Some((timeline, _)) = self.own
            && self.rounds_until_search > 0
        {
            self.rounds_until_search -= 1;
            match self.examine(context, timeline)? {
                Found::Nothing => {}
                found => return Ok(found),
            }
        }

        let listed = Timeline::list(&*context.store)?;
        self.last_timeline.check(&context.source, &listed);

        let mut timelines = listed.clone();
        self.newest = timelines.last().copied();
        // Only the first listing shows which timelines existed before this member started.
        if self.excluded.is_none() {
            self.former = of_former_members(context, &timelines)?;
        }
        let starts_timeline = context.source.settings.starts_timeline;
        let all_or_none = || if starts_timeline { timelines.clone() } else { Vec::new() };
        let excluded = self.excluded.get_or_insert_with(all_or_none);
        timelines.retain(|timeline| !excluded.contains(timeline));

        // Members that start timelines at once all move to the same one.
        timelines.sort_by_key(|timeline| (Reverse(timeline.generation), timeline.id));
        let mut best = Found::Nothing;
        for timeline in timelines {
            match self.examine(context, timeline)? {
                found @ (Found::Own(_, head) | Found::Lost(_, head)) => {
                    let own = Own { timeline, head, rolled_back: self.ledger.rolled_back };
                    let rounds = self.look_for_forks(context, &listed, &own);
                    self.rounds_until_search = if head.full.is_some() { rounds } else { 0 };
                    return Ok(found);
                }
                found if matches!(best, Found::Nothing) => best = found,
                _ => {}
            }
        }
        Ok(best)
    }

    /// Returns the rounds until the next look. A failure must not hold up the uploads.
    fn look_for_forks(&mut self, context: &Context, listed: &[Timeline], own: &Own) -> u32 {
        let compared = self.forks.compare(&*context.store, listed, own);

        let mut status = context.source.status();
        match compared {
            Ok(standing) => {
                let has_problem = standing.fork.is_some()
                    || standing.corrupt_choice.is_some()
                    || status.loss.is_some();
                status.observe_standing(own.timeline, standing);
                if has_problem { FORK_SEARCH_ROUNDS } else { SEARCH_ROUNDS }
            }
            Err(error) => {
                status.observe_comparison_error(&error);
                FORK_SEARCH_ROUNDS
            }
        }
    }

    /// Reads one timeline's head, and compares its link with the member's history.
    fn examine(&mut self, context: &mut Context, timeline: Timeline) -> io::Result<Found> {
        let own = self.own.filter(|(own, _)| *own == timeline);
        let read = usable_head(context, timeline)?;

        let found = match read {
            None => Found::Nothing,
            Some((head, _)) if own == Some((timeline, head.link)) => Found::Own(timeline, head),
            Some((head, _)) => match has_link(context, &head) {
                Ok(Some(true)) => Found::Own(timeline, head),
                Ok(Some(false)) => Found::Nothing,
                Ok(None) if own.is_some() => Found::Lost(timeline, head),
                Ok(None) => Found::Unknown(head),
                // Doubt about another timeline must not hold up the member's own.
                Err(_) if own.is_none() && self.own.is_some() => Found::Nothing,
                Err(error) => return Err(error),
            },
        };

        if let Some((_, ledger)) = read.filter(|_| found.own().is_some()) {
            self.ledger = ledger;
        }
        match found {
            Found::Own(_, head) => self.adopt(timeline, head.link),
            Found::Nothing if own.is_some() => {
                tracing::warn!(%timeline,
                    "leaving the backup timeline; its head is missing, corrupt or of another history");
                self.own = None;
                self.left = Some(timeline);
            }
            _ => {}
        }
        Ok(found)
    }

    /// Records that `link` is part of the member's history, and the end of its timeline.
    pub fn adopt(&mut self, timeline: Timeline, link: Link) {
        if self.own.is_none_or(|(own, _)| own != timeline) {
            tracing::info!(%timeline, "backing up to timeline");
        }
        self.own = Some((timeline, link));
    }

    /// The timeline that `timeline` continues, if this member knows of one.
    pub fn predecessor(&self, context: &Context, timeline: Timeline) -> Option<Timeline> {
        let known = self.left.or(context.source.settings.continues).or(self.former);
        known.filter(|it| it.generation < timeline.generation)
    }

    /// The store's newest timeline, if its last upload was encrypted.
    pub fn newest_if_encrypted(&self, context: &Context) -> io::Result<Option<Timeline>> {
        let Some(newest) = self.newest else { return Ok(None) };
        let read = usable_head(context, newest)?;
        Ok(read.is_some_and(|(head, ledger)| ledger.is_encrypted(&head)).then_some(newest))
    }

    /// Writes a head that no log leads to, after `last` or else in a new timeline. Needs a quorum.
    pub fn start_root(
        &mut self,
        context: &mut Context,
        last: Option<(Timeline, Head)>,
        ages: Ages,
    ) -> io::Result<()> {
        let highest = self.newest.map_or(0, |newest| newest.generation);
        if last.is_none() && self.left.is_none() {
            self.left = origin(context, highest)?;
        }
        let inherited = match last {
            Some((_, head)) => with_gap_after(&head, self.ledger.clone()),
            None => Ledger { witness: attester(context), ..first_ledger(context, self.left)? },
        };

        // Read before the root, so that no timeline of this history is ahead of it.
        let reached = match self.newest {
            Some(newest) if last.is_none() => reached(context, newest),
            _ => None,
        };

        let root = match self.refused.take().and_then(|refused| refused.advance(context)) {
            Some(advanced) => advanced,
            None => Root::propose(context)?,
        };
        let Root { unique, link, sample } = root;

        let cluster = context.source.node.cluster_id();
        let member = context.source.node.member_id();
        let time_ms = sample.time_ms.max(last.map_or(0, |(_, head)| head.time_ms));
        let generation = highest.saturating_add(1);
        let timeline = match last {
            Some((timeline, _)) => timeline,
            None => Timeline { generation, id: (time_ms << 16) | (unique.digest & 0xffff) },
        };
        let continues = last.and_then(|(_, head)| head.continues);
        let head = Head {
            cluster: cluster.get(),
            member: member.get(),
            root: link.index,
            link,
            applied: sample.index,
            revision: sample.revision,
            time_ms,
            log: None,
            full: None,
            hash: None,
            continues: continues.or(self.predecessor(context, timeline)),
            heartbeats: 0,
        };

        let last_stamp = if last.is_some() { self.ledger.clock } else { None };
        let clock = Some(context.source.stamp(last_stamp));
        let keys = Some(context.source.settings.recipients.fingerprint());
        let restored = self.ledger.restored.clone().max(context.source.settings.restored.clone());
        let ledger = Ledger {
            clock,
            keys,
            needed_full: None,
            ages,
            restored,
            invites_takeover: false,
            ..inherited
        };
        if let Err(error) = head.write_with_ledger(&*context.store, timeline, &ledger) {
            self.refused = Some(root);
            return Err(error);
        }

        if let Some(reached) = reached
            && reached > head.revision
        {
            tracing::warn!(%timeline, revision = head.revision, "previous-revision" = reached,
                "the revision went backwards since the backup's previous timeline, so resumed \
                 watches can miss events; restart the clients, or restore with a larger \
                 --bump-revision");
        }

        self.adopt(timeline, link);
        // Another member may have started a timeline at the same time.
        self.rounds_until_search = 0;
        Ok(())
    }
}

/// `None` if the head is missing or corrupt. Unlike that, a failure of the store proves nothing.
fn usable_head(context: &Context, timeline: Timeline) -> io::Result<Option<(Head, Ledger)>> {
    match Head::read_with_ledger(&*context.store, timeline) {
        Err(error) if Failure::is(&error) => Err(error),
        read => Ok(read.ok()),
    }
}

/// The highest revision in the generation of `newest`. It is only logged, so errors are ignored.
fn reached(context: &Context, newest: Timeline) -> Option<i64> {
    let store = &*context.store;
    let mut timelines = Timeline::list(store).ok()?;
    timelines.retain(|timeline| timeline.generation == newest.generation);
    timelines.into_iter().filter_map(|it| Some(Head::read(store, it).ok()?.revision)).max()
}

/// Whether a timeline has a full snapshot. Its uploader may have stopped before the head named it.
fn has_full(context: &Context, timeline: Timeline, head: &Head) -> io::Result<bool> {
    Ok(head.full.is_some() || Scan::fulls(timeline).last(&*context.store)?.is_some())
}

/// The newest backup whose head was written by a member of the restored database.
fn of_former_members(context: &Context, timelines: &[Timeline]) -> io::Result<Option<Timeline>> {
    let former = &context.source.settings.former_members;
    if former.is_empty() {
        return Ok(None);
    }
    for timeline in timelines.iter().rev() {
        if let Some((head, _)) = usable_head(context, *timeline)?
            && former.contains(&head.member)
            && has_full(context, *timeline, &head)?
        {
            return Ok(Some(*timeline));
        }
    }
    Ok(None)
}

/// The timeline that a new one names as its predecessor, if the member has not just left one. That
/// appends nothing to the earlier timeline.
///
/// The candidates are the timelines up to `generation` that have this cluster's ID and a full
/// snapshot, newest first. One is chosen if the WAL has the link of its last log, of its last full
/// snapshot, or of its first object. The earlier links are tried because the survivor of a lost
/// quorum may lack the last requests.
///
/// After a long outage of the store, the WAL reaches back to none of these links. The newest
/// candidate is then chosen without proof, if the member has at least that object's revision. An
/// older one is not. A member that started without data contradicts the links, and gets `None`.
fn origin(context: &mut Context, generation: u32) -> io::Result<Option<Timeline>> {
    let mut timelines = Timeline::list(&*context.store)?;
    timelines.sort_by_key(|timeline| (Reverse(timeline.generation), timeline.id));
    let node = &context.source.node;
    let cluster = node.cluster_id().get();
    let revision = node.view().read.revision();

    let mut is_newest = true;
    for timeline in timelines.into_iter().filter(|it| it.generation <= generation) {
        let head = match usable_head(context, timeline)? {
            Some((head, _)) if head.cluster == cluster => head,
            _ => continue,
        };
        if !has_full(context, timeline, &head)? {
            continue;
        }

        // The head may be ahead of a survivor even with its full snapshot.
        let first = timeline.first_object(&*context.store)?;
        for object in [head.log, head.full, first].into_iter().flatten() {
            let is_shared = has_link(context, &Head { link: object.link, ..head })?;
            if is_shared.unwrap_or(is_newest && object.revision <= revision) {
                return Ok(Some(timeline));
            }
        }
        is_newest = false;
    }
    Ok(None)
}

/// What a new timeline notes about the end of `left`, unless an operator has forced its start.
fn first_ledger(context: &mut Context, left: Option<Timeline>) -> io::Result<Ledger> {
    let none = Ledger::default();
    let Some(left) = left.filter(|_| !context.source.settings.starts_timeline) else {
        return Ok(none);
    };
    let Some((head, Ledger { gaps, .. })) = usable_head(context, left)? else { return Ok(none) };

    Ok(match has_link(context, &head)? {
        Some(true) => none,
        Some(false) => Ledger { rolled_back: Some(left), ..none },
        None => with_gap_after(&head, Ledger { gaps, ..none }),
    })
}

/// Notes that no log continues `head`.
fn with_gap_after(head: &Head, mut ledger: Ledger) -> Ledger {
    // Without a full snapshot, nothing was restorable since the last gap or the start.
    if head.full.is_some() {
        ledger.gaps.open(Some(head.point()), head.full);
    }
    ledger
}

/// The value for the ledger's `witness`: this member, if it is a voter and misses no earlier
/// timeline in the store.
///
/// It thereby attests that its new timeline does not replace one that the store has lost. Another
/// member that reports its last timeline as missing ends that report when it reads this.
fn attester(context: &Context) -> Option<u64> {
    let source = &context.source;
    let own = source.member();
    let is_voter =
        source.node.view().cluster.members().any(|it| it.id.get() == own && !it.is_learner);
    (is_voter && source.status().loss.is_none()).then_some(own)
}

/// Whether the member's history has the head's link; `None` if its WAL cannot show that.
fn has_link(context: &mut Context, head: &Head) -> io::Result<Option<bool>> {
    let node = &context.source.node;
    if head.cluster != node.cluster_id().get() {
        return Ok(Some(false));
    }

    // The head was read before, so after a linearizable read the member has all of its history.
    if head.link.index > node.view().index.get() && !context.linearize() {
        return Err(io::Error::other("the member lags behind the backup and reaches no quorum"));
    }

    let sample = context.durable_sample()?;
    if head.link.index > sample.index {
        return Ok(Some(false));
    }
    Ok(context.link_at(head.link.index, sample.entry())?.map(|link| link == head.link))
}
