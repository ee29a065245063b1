//! How many voters can fail, given the connections that can be made now.

use proto::outage::Outage;

use crate::Member;
use crate::collect::RefusalKind;

/// The search tries every set of survivors. In a larger cluster, each voter with a broken link
/// counts as failed instead.
const SEARCHED_VOTERS_MAX: usize = 15;

/// The most voters of `up` that can fail, whichever they are, so that a survivor still has links to
/// a `quorum`, itself included.
pub fn failures(up: &[&Member], quorum: usize) -> usize {
    // These do not replicate the log.
    let stalled = [Some(Outage::DiskFull), Some(Outage::Repairing)];
    let works = |it: &&Member| !stalled.contains(&it.outage()) && !read_timed_out(it);
    let up = Vec::from_iter(up.iter().copied().filter(works));
    let is_linked = |a: &Member, b: &Member| can_dial(a, b) && can_dial(b, a);
    if up.len() > SEARCHED_VOTERS_MAX {
        let linked = up.iter().filter(|a| up.iter().all(|b| is_linked(a, b)));
        return linked.count().saturating_sub(quorum);
    }
    // Sets of voters are bit masks.
    let links_of = |a| (0..up.len()).filter(|b| is_linked(a, up[*b])).map(|b| 1 << b).sum();
    let links: Vec<u32> = up.iter().copied().map(links_of).collect();
    let size = |set: u32| set.count_ones() as usize;
    let has_leader =
        |set| (0..up.len()).any(|a| set & 1 << a != 0 && size(set & links[a]) >= quorum);
    let leaderless = (0..1_u32 << up.len()).filter(|set| !has_leader(*set)).map(size).max();
    up.len().saturating_sub(leaderless.unwrap_or(0) + 1)
}

fn read_timed_out(member: &Member) -> bool {
    let failure = member.observation().and_then(|it| it.failed_read.as_ref());
    failure.is_some_and(|it| it.kind == RefusalKind::TimedOut)
}

/// A link that was not tried is taken to work.
pub fn can_dial(from: &Member, to: &Member) -> bool {
    let dials = from.trial().into_iter().flat_map(|trial| &trial.dials);
    let mut dials = dials.filter(|dial| dial.member_id == to.info.id).peekable();
    dials.peek().is_none() || dials.any(|dial| dial.error.is_empty())
}
