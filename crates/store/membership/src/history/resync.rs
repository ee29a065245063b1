//! Chooses the sources of a resync that changes a member's history.

use super::{History, Record, lists};

/// How a member takes another history.
pub struct Resync {
    /// The members to copy from.
    pub sources: Vec<u64>,
    /// What the member then stores.
    pub record: Record,
    /// Whether the sources can commit without the member.
    pub has_quorum: bool,
}

impl Resync {
    /// Plans the resync of `member` from the member `from`, or for 0 from the quorum. `None` if that
    /// does not change its history. `sides` is the result of [`Fence::sides`](super::Fence::sides).
    ///
    /// # Errors
    /// If the other history has no such member.
    pub fn plan(sides: &[History], member: u64, from: u64) -> Result<Option<Self>, &'static str> {
        let Some(own) = sides.iter().find(|it| it.member == member) else { return Ok(None) };

        let is_source = |it: &&History| {
            let is_chosen =
                if from == 0 { it.has_quorum && !own.has_quorum } else { it.member == from };
            is_chosen && it.side != own.side
        };
        let sources: Vec<_> = sides.iter().filter(is_source).collect();
        let Some(source) = sources.iter().max_by_key(|it| it.is_confirmed) else { return Ok(None) };
        if !lists(source, member) {
            return Err("the other history has no member with this ID; stop the member, move its \
                        data directory away, and replace it like one that lost its data");
        }

        let restore = source.restore.clone();
        let is_original = source.is_original;
        let terms = source.terms.clone();
        Ok(Some(Self {
            sources: sources.iter().map(|it| it.member).collect(),
            record: Record { restore, is_original, terms, ..Record::default() },
            has_quorum: source.has_quorum && source.is_confirmed,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_takes_only_a_history_that_lists_it() {
        let mut sides = [History::default(), History::default()];
        sides[0].member = 1;
        sides[1].member = 2;
        sides[1].side = 1;
        assert!(Resync::plan(&sides, 1, 2).is_err());

        sides[1].unstarted.push(1);
        assert_eq!(Resync::plan(&sides, 1, 2).unwrap().unwrap().sources, [2]);
    }

    #[test]
    fn member_takes_the_quorums_history_only_if_its_own_has_no_quorum() {
        for own_has_quorum in [false, true] {
            for other_has_quorum in [false, true] {
                let mut sides = [History::default(), History::default()];
                sides[0].member = 1;
                sides[0].has_quorum = own_has_quorum;
                sides[1].member = 2;
                sides[1].side = 1;
                sides[1].has_quorum = other_has_quorum;
                sides[1].started.push(1);

                let plan = Resync::plan(&sides, 1, 0).unwrap();

                let changes_history = other_has_quorum && !own_has_quorum;
                assert_eq!(plan.is_some(), changes_history, "{sides:?}");
            }
        }
    }
}
