//! Whether an examination without findings may be called healthy.
//!
//! A check is impossible if the member's release lacks it, or its URLs are not meant to lead to it.
//! Any other missing check makes the examination incomplete. For a sole member, which promises no
//! availability, only a check that lacked the root role does.

use crate::collect::RefusalKind;
use crate::{Cause, Facts, Member, State, Unchecked};

impl Facts {
    /// Whether a check was refused because the caller lacks the root role.
    #[must_use]
    pub fn lacks_root(&self) -> bool {
        self.hashes_need_root
            || self.observed().any(|(_, it)| it.refused == Some(RefusalKind::NeedsRoot))
    }
}

pub fn is_incomplete(facts: &Facts) -> bool {
    let has_gap = |member: &Member| match &member.state {
        State::Observed(it) => it.refused.is_some_and(|kind| kind != RefusalKind::Unimplemented),
        State::Unreachable(Cause::LocalUrls | Cause::Hidden, _) => false,
        State::NotQueried | State::Unreachable(..) => true,
    };
    facts.lacks_root()
        || (facts.members.len() > 1 && (facts.members.iter().any(has_gap) || !is_compared(facts)))
}

/// The members that have a digest, and that the most complete comparison left out.
fn without_digest(facts: &Facts) -> Vec<String> {
    let all =
        || facts.observed().filter_map(|(member, it)| Some((member, it.check.agreement.as_ref()?)));
    let left_out = all().map(|(own, agreement)| {
        let compared = agreement.groups.iter().flat_map(|group| &group.members);
        let known =
            Vec::from_iter(compared.chain(&agreement.unsupported_peers).chain([&own.info.id]));
        let others = all().filter(|(member, _)| !known.contains(&&member.info.id));
        Vec::from_iter(others.map(|(member, _)| member.label()))
    });
    left_out.min_by_key(Vec::len).unwrap_or_default()
}

pub fn unchecked_data(facts: &Facts) -> Option<Unchecked> {
    let members = without_digest(facts);
    (!members.is_empty()).then(|| Unchecked {
        what: format!("data digest of {}", members.join(", ")),
        reason: "the members could not compare it at one index".to_owned(),
    })
}

/// Whether the data of all oxetcd members was compared: by their digests, and by their hashes if
/// those were requested.
fn is_compared(facts: &Facts) -> bool {
    if !without_digest(facts).is_empty() {
        return false;
    }

    let members = || facts.observed().filter(|(_, observation)| observation.has_report);
    let ids = Vec::from_iter(members().map(|(member, _)| member.info.id));
    let Ok(hashes) = &facts.hashes else {
        return ids.len() < 2 || members().all(|(_, it)| it.check.agreement.is_some());
    };

    let compacted = Vec::from_iter(ids.iter().map(|id| {
        let mut responses = hashes.iter().flat_map(|hash| &hash.response);
        Some(responses.find(|it| it.header.unwrap_or_default().member_id == *id)?.compact_revision)
    }));
    compacted.windows(2).all(|pair| pair[0].is_some() && pair[0] == pair[1])
}
