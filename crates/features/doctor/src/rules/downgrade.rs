//! A downgrade that is enabled and not finished.

use crate::versions::downgrade_target;
use crate::{Facts, Note};

pub fn downgrade_in_progress(facts: &Facts) -> Option<Note> {
    let target = downgrade_target(facts)?;
    let target = format!("{}.{}", target.major, target.minor);
    Some(Note {
        name: "downgrade-in-progress",
        text: format!(
            "A downgrade to {target} is in progress, so a member of a later version cannot join or \
             replace itself. To finish it, restart the members one at a time as Go etcd {target}, \
             or as oxetcd without a higher --max-cluster-version. If it is no longer wanted, cancel \
             it."
        ),
        command: Some(facts.etcdctl("downgrade cancel")),
    })
}
