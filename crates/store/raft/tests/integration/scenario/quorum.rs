//! Runs quorum scripts: `committed` and `vote`, for one or two voter sets. Each result is
//! cross-checked against alternative computations.

use std::collections::BTreeMap;

use raft::quorum::{EVERYTHING, JointConfig, MajorityConfig};
use types::{Index, MemberId};

use super::Handler;
use super::datadriven::Command;

pub struct Quorum;

/// The value that a script gives each voter; `None` for `_`.
type Inputs = BTreeMap<MemberId, Option<u64>>;

impl Handler for Quorum {
    fn handle(&mut self, command: &Command) -> String {
        let joint = command.values().any(|(key, _)| key == "cfgj");
        let voters = JointConfig {
            incoming: ids(command, "cfg").into_iter().collect(),
            outgoing: ids(command, "cfgj").into_iter().collect(),
        };
        match (command.name.as_str(), joint) {
            ("committed", true) => committed_joint(&voters, &inputs(command, "idx", number)),
            ("committed", false) => committed(&voters.incoming, &inputs(command, "idx", number)),
            ("vote", _) => vote(&voters, &inputs(command, "votes", yes_or_no)),
            _ => panic!("unknown command: {}", command.name),
        }
    }
}

fn ids(command: &Command, key: &str) -> Vec<MemberId> {
    let values = command.values().filter(|(name, value)| *name == key && *value != "zero");
    values
        .filter(|(_, value)| !value.is_empty())
        .map(|(_, id)| MemberId(id.parse().unwrap()))
        .collect()
}

fn number(text: &str) -> u64 {
    text.parse().unwrap()
}

fn yes_or_no(text: &str) -> u64 {
    assert!(["y", "n"].contains(&text), "unknown vote: {text}");
    u64::from(text == "y")
}

/// Assigns the values to the voters in order of their first appearance.
fn inputs(command: &Command, key: &str, read: fn(&str) -> u64) -> Inputs {
    let values: Vec<_> = command.values().filter(|(name, _)| *name == key).collect();
    let mut voters = ids(command, "cfg");
    for id in ids(command, "cfgj") {
        if !voters.contains(&id) {
            voters.push(id);
        }
    }
    assert_eq!(voters.len(), values.len(), "{}: one value per voter", command.head);
    let value = |text: &str| (text != "_").then(|| read(text));
    voters.into_iter().zip(values).map(|(id, (_, text))| (id, value(text))).collect()
}

fn acked(inputs: &Inputs, id: MemberId) -> Option<Index> {
    inputs.get(&id).copied().flatten().map(Index)
}

fn print(index: Index) -> String {
    if index == EVERYTHING { "∞".to_owned() } else { index.to_string() }
}

fn committed(voters: &MajorityConfig, inputs: &Inputs) -> String {
    let index = voters.committed_index(|id| acked(inputs, id));
    assert_eq!(index, by_counting(voters, inputs), "differs from the result of counting");
    for outgoing in [MajorityConfig::default(), voters.clone()] {
        let joint = JointConfig { incoming: voters.clone(), outgoing };
        assert_eq!(
            joint.committed_index(|id| acked(inputs, id)),
            index,
            "joint with {}",
            joint.outgoing
        );
    }
    for id in &voters.0 {
        let own = acked(inputs, *id).unwrap_or_default();
        for less in [Index(own.0.saturating_sub(1)), Index(0)] {
            let lowered = voters.committed_index(|other| {
                if other == *id { Some(less) } else { acked(inputs, other) }
            });
            let below = own < index && own > Index(0);
            assert!(!below || lowered == index, "{id} was below and is lowered");
        }
    }
    format!("{}{}\n", voters.describe(|id| acked(inputs, id)), print(index))
}

/// The highest index of any voter that a majority has reached.
fn by_counting(voters: &MajorityConfig, inputs: &Inputs) -> Index {
    if voters.0.is_empty() {
        return EVERYTHING;
    }
    let reached =
        |index: Index| voters.0.iter().filter(|id| acked(inputs, **id) >= Some(index)).count();
    let candidates = voters.0.iter().filter_map(|id| acked(inputs, *id));
    candidates.filter(|index| reached(*index) > voters.0.len() / 2).max().unwrap_or_default()
}

fn committed_joint(voters: &JointConfig, inputs: &Inputs) -> String {
    let index = voters.committed_index(|id| acked(inputs, id));
    let swapped = swap(voters).committed_index(|id| acked(inputs, id));
    assert_eq!(index, swapped, "swapping the halves changed the result");
    format!("{}{}\n", voters.describe(|id| acked(inputs, id)), print(index))
}

fn vote(voters: &JointConfig, inputs: &Inputs) -> String {
    let cast = |id| inputs.get(&id).copied().flatten().map(|vote: u64| vote == 1);
    let result = voters.vote_result(cast);
    assert_eq!(result, swap(voters).vote_result(cast), "swapping the halves changed the result");
    format!("{result}\n")
}

fn swap(voters: &JointConfig) -> JointConfig {
    JointConfig { incoming: voters.outgoing.clone(), outgoing: voters.incoming.clone() }
}
