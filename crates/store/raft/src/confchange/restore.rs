//! Restores a configuration from its persisted form.

use std::collections::BTreeSet;

use proto::raftpb::ConfState;
use types::MemberId;

use super::Error;
use crate::quorum::{JointConfig, MajorityConfig};
use crate::tracker::Config;

/// The configuration that a [`ConfState`] describes. An empty one is valid: the member has yet to
/// learn the configuration.
///
/// # Errors
/// `InvalidConfState` if no sequence of changes leads to it: an id is 0 or duplicated, a member is
/// both learner and voter, or there are learners but no voters.
pub fn restore(state: &ConfState) -> Result<Config, Error> {
    let outgoing = state.voters_outgoing.as_slice();
    env::planted!("joint-half-not-restored", outgoing = &[][..]);
    let config = Config {
        voters: JointConfig {
            incoming: MajorityConfig(set(&state.voters)?),
            outgoing: MajorityConfig(set(outgoing)?),
        },
        auto_leave: state.auto_leave,
        learners: set(&state.learners)?,
        learners_next: set(&state.learners_next)?,
    };
    if is_valid(&config) { Ok(config) } else { Err(Error::InvalidConfState) }
}

/// Collects the ids. Fails for a duplicate and for the id 0.
fn set(ids: &[u64]) -> Result<BTreeSet<MemberId>, Error> {
    let set: BTreeSet<MemberId> = ids.iter().copied().map(MemberId).collect();
    let proper = set.len() == ids.len() && !set.contains(&MemberId(0));
    if proper { Ok(set) } else { Err(Error::InvalidConfState) }
}

/// Whether the configuration has the invariants of [`Config`], and a voter if it has any member.
fn is_valid(config: &Config) -> bool {
    let voters = &config.voters;
    let has_members = !config.members().is_empty();
    let learners_vote = config.learners.iter().any(|id| voters.contains(*id));
    // Staged learners still vote in the outgoing half, and only there.
    let is_staged = |id| voters.outgoing.0.contains(id) && !voters.incoming.0.contains(id);
    let lacks_voters = has_members && voters.incoming.0.is_empty();
    let has_nothing_to_leave = config.auto_leave && !voters.is_joint();

    !lacks_voters
        && !learners_vote
        && config.learners_next.iter().all(is_staged)
        && !has_nothing_to_leave
}
