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
    // A member with one of these outages does not replicate the log.
    let stalled = [Some(Outage::DiskFull), Some(Outage::Repairing)];
    let works = |it: &&Member| !stalled.contains(&it.outage()) && !read_timed_out(it);
    let up = Vec::from_iter(up.iter().copied().filter(works));
    let is_linked = |a: &Member, b: &Member| can_dial(a, b) && can_dial(b, a);

    if up.len() > SEARCHED_VOTERS_MAX {
        let linked = up.iter().filter(|a| up.iter().all(|b| is_linked(a, b)));
        return linked.count().saturating_sub(quorum);
    }

    // A set of voters is a bit mask of their positions in `up`. Each voter is linked to itself.
    let mut links = vec![0_u32; up.len()];
    for (linked, voter) in links.iter_mut().zip(&up) {
        for (position, other) in up.iter().enumerate() {
            if is_linked(voter, other) {
                *linked |= 1 << position;
            }
        }
    }

    let size = |set: u32| set.count_ones() as usize;
    let can_lead = |position: usize, survivors: u32| {
        survivors & (1 << position) != 0 && size(survivors & links[position]) >= quorum
    };
    let has_leader = |survivors| (0..up.len()).any(|position| can_lead(position, survivors));
    let leaderless = (0..1_u32 << up.len()).filter(|set| !has_leader(*set));
    let largest_leaderless = leaderless.map(size).max().unwrap_or(0);
    // Any larger set of survivors has a leader.
    up.len().saturating_sub(largest_leaderless + 1)
}

fn read_timed_out(member: &Member) -> bool {
    let failure = member.observation().and_then(|it| it.failed_read.as_ref());
    failure.is_some_and(|it| it.kind == RefusalKind::TimedOut)
}

/// Whether `from` can open a new connection to `to`. A link that was not tried is taken to work.
pub fn can_dial(from: &Member, to: &Member) -> bool {
    let dials = from.trial().into_iter().flat_map(|trial| &trial.dials);
    let mut dials = dials.filter(|dial| dial.member_id == to.info.id).peekable();
    dials.peek().is_none() || dials.any(|dial| dial.error.is_empty())
}
