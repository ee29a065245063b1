//! Finds the timeline that the member's history continues, and starts roots and timelines.
//!
//! A cluster ID and an index can repeat after a restore. Only the digest of the head's last request,
//! compared with the member's own WAL, shows that a timeline is this history's.

use std::cmp::Reverse;
use std::io;

use super::Context;
use super::marks::Sample;
use crate::layout::{Head, Link, Timeline};
use crate::store::Failure;

/// The rounds between two searches for a newer timeline of the same history.
const SEARCH_ROUNDS: u32 = 12;

/// The result of looking for the member's timeline.
pub enum Found {
    /// The member's WAL has the head's link.
    Own(Timeline, Head),
    /// The timeline was the member's before, but the WAL lacks the head's link.
    Lost(Timeline, Head),
    /// The WAL lacks the link of this head, which may belong to another history.
    Unknown(Head),
    /// Every timeline belongs to another history.
    Nothing,
}

/// What the member knows of the timelines.
#[derive(Default)]
pub struct Finder {
    /// The member's timeline, and the last link that was found in the WAL or written by the member.
    own: Option<(Timeline, Link)>,
    rounds_until_search: u32,
    /// The highest generation in the last listing.
    generation: u32,
    /// The timelines that the member must not continue; `None` until the first listing.
    excluded: Option<Vec<Timeline>>,
    /// The root whose head the store refused. A retry continues from it, so that a read-only store
    /// does not cost a raft entry per round.
    refused: Option<Root>,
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
        let sample = context.linearize().then(|| context.durable_sample())?.ok()?;
        context.link_at(self.link.index, sample.entry()).ok()??;
        Some(Self { link: context.last_request(self.link, sample.entry()).ok()?, sample, ..self })
    }
}

impl Finder {
    pub fn find(&mut self, context: &mut Context) -> io::Result<Found> {
        if let Some((timeline, _)) = self.own.filter(|_| self.rounds_until_search > 0) {
            self.rounds_until_search -= 1;
            match self.examine(context, timeline)? {
                Found::Nothing => {}
                found => return Ok(found),
            }
        }
        let mut timelines = Timeline::list(&*context.store)?;
        self.generation = timelines.last().map_or(0, |newest| newest.generation);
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
                    self.rounds_until_search = if head.full.is_some() { SEARCH_ROUNDS } else { 0 };
                    return Ok(found);
                }
                found if matches!(best, Found::Nothing) => best = found,
                _ => {}
            }
        }
        Ok(best)
    }

    fn examine(&mut self, context: &mut Context, timeline: Timeline) -> io::Result<Found> {
        let own = self.own.filter(|(own, _)| *own == timeline);
        let found = match Head::read(&*context.store, timeline) {
            Err(error) if Failure::is(&error) => return Err(error),
            Err(_) => Found::Nothing,
            Ok(head) if own == Some((timeline, head.link)) => Found::Own(timeline, head),
            Ok(head) => match has_link(context, &head) {
                Ok(Some(true)) => Found::Own(timeline, head),
                Ok(Some(false)) => Found::Nothing,
                Ok(None) if own.is_some() => Found::Lost(timeline, head),
                Ok(None) => Found::Unknown(head),
                // Doubt about another timeline must not hold up the member's own.
                Err(_) if own.is_none() && self.own.is_some() => Found::Nothing,
                Err(error) => return Err(error),
            },
        };
        match found {
            Found::Own(_, head) => self.adopt(timeline, head.link),
            Found::Nothing if own.is_some() => {
                tracing::warn!(%timeline,
                    "leaving the backup timeline; its head is missing, corrupt or of another history");
                self.own = None;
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

    /// Writes a head that no log leads to, in `timeline` or else in a new one. Needs a quorum.
    pub fn start_root(
        &mut self,
        context: &mut Context,
        timeline: Option<Timeline>,
        after_ms: u64,
    ) -> io::Result<()> {
        let advanced = self.refused.take().and_then(|root| root.advance(context));
        let root = advanced.map_or_else(|| Root::propose(context), Ok)?;
        let Root { unique, link, sample } = root;
        let (cluster, member) = context.source.node.ids();
        let head = Head {
            cluster: cluster.get(),
            member: member.get(),
            root: link.index,
            link,
            applied: sample.index,
            revision: sample.revision,
            time_ms: sample.time_ms.max(after_ms),
            log: None,
            full: None,
            hash: None,
            continues: context.source.settings.continues,
        };
        let generation = self.generation.saturating_add(1);
        let new = Timeline { generation, id: head.time_ms << 16 | unique.digest & 0xffff };
        let timeline = timeline.unwrap_or(new);
        head.write(&*context.store, timeline).inspect_err(|_| self.refused = Some(root))?;
        self.adopt(timeline, link);
        self.rounds_until_search = 0;
        Ok(())
    }
}

/// Whether the member's history has the head's link; `None` if its WAL cannot show that.
fn has_link(context: &mut Context, head: &Head) -> io::Result<Option<bool>> {
    let node = &context.source.node;
    if head.cluster != node.ids().0.get() {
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
