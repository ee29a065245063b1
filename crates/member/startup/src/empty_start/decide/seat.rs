//! Whether a member joins as a learner, as a voter, or not yet.

use membership::Member;

use super::{Flags, Round, Step};
use crate::empty_start::record::Record;

impl Flags {
    /// The step that adds the local member once `former` is removed, or a wait.
    pub(super) fn seat(&self, members: &[Member], former: Option<&Member>, round: &Round) -> Step {
        let others = members.iter().filter(|member| Some(*member) != former);
        let (learners, voters): (Vec<_>, Vec<_>) = others.partition(|member| member.is_learner);

        // A restored member's second voter must pass through a learner's slot, so a permanent
        // learner leaves that slot free.
        if self.as_learner
            && let [sole_voter] = voters[..]
            && let Some(report) = round.any_report_of(sole_voter)
            && report.record == Record::Restored
            && report.promotes
        {
            return Step::Wait("a voter has to join the restored member first".to_owned());
        }

        // The cluster's limit can be lower than the local flag.
        let was_refused = round.earlier.refused_among.as_deref() == Some(members);
        if learners.len() < self.learners_max && !was_refused {
            return Step::Add { is_learner: true };
        }

        // All slots are taken. A new voter counts towards the quorum before it runs, so the running
        // voters must be a majority of the larger cluster.
        let running = voters.iter().filter(|voter| round.has_data(voter)).count();
        let voters_after = voters.len() + 1;
        let is_joining =
            |learner: &&Member| round.any_report_of(learner).is_some_and(|it| it.promotes);
        let cause = if self.as_learner {
            "this member has --join-as-learner".to_owned()
        } else if learners.iter().any(is_joining) {
            "another member is joining".to_owned()
        } else if learners.len() > self.learners_max {
            "this member cannot start beside more than its --max-learners".to_owned()
        } else if running <= voters_after / 2 {
            format!("as a voter, this member would leave only {running} of {voters_after} running")
        } else {
            return Step::Add { is_learner: false };
        };

        let ids: Vec<String> = learners.iter().map(|learner| learner.id.to_string()).collect();
        Step::Wait(format!(
            "too many learner members, and {cause}: waiting for the promotion or removal of a \
             learner [{}]",
            ids.join(" ")
        ))
    }
}
