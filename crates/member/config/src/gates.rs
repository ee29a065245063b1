//! Feature gates: etcd's switches for unstable features (`pkg/featuregate`, `server/features`).

use go_format::strconv::parse_bool;

/// A feature gate of etcd 3.7.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Gate {
    /// The leader compares hashes after compactions.
    CompactHashCheck,
    /// Leases are renewed without waiting for the applied index. Irrelevant in oxetcd, which
    /// confirms each renewal like a linearizable read.
    FastLeaseKeepAlive,
    /// Hashes are compared with peers before serving.
    InitialCorruptCheck,
    /// The leader sends checkpoints of each lease's remaining TTL.
    LeaseCheckpoint,
    /// Lease checkpoints are persisted; requires [`Gate::LeaseCheckpoint`].
    LeaseCheckpointPersist,
    /// Lease revocations are accepted under twice the usual apply lag. Irrelevant in oxetcd, which
    /// always accepts them.
    PriorityRequest,
    /// Peers are dialled from the first advertised address that is not loopback.
    SetMemberLocalAddr,
    /// The health service reports "not serving" during defragmentation.
    StopGRPCServiceOnDefrag,
    /// Write transactions read through a shared buffer. Irrelevant in oxetcd, whose views copy
    /// nothing.
    TxnModeWriteWithSharedBuffer,
}

/// The maturity of a feature.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Alpha,
    Beta,
}

impl Stage {
    const fn name(self) -> &'static str {
        match self {
            Self::Alpha => "ALPHA",
            Self::Beta => "BETA",
        }
    }
}

/// The names that stand for all gates of a stage.
const ALL: [(&str, Stage); 2] = [("AllAlpha", Stage::Alpha), ("AllBeta", Stage::Beta)];

/// The description of one gate.
struct Row {
    gate: Gate,
    name: &'static str,
    stage: Stage,
    default: bool,
    help: &'static str,
}

/// In the order of [`Gate`], whose discriminant is the index.
const GATES: [Row; 9] = [
    Row {
        gate: Gate::CompactHashCheck,
        name: "CompactHashCheck",
        stage: Stage::Alpha,
        default: false,
        help: "The leader compares hashes with its followers after compactions",
    },
    Row {
        gate: Gate::FastLeaseKeepAlive,
        name: "FastLeaseKeepAlive",
        stage: Stage::Beta,
        default: true,
        help: "Go renews leases without waiting for apply",
    },
    Row {
        gate: Gate::InitialCorruptCheck,
        name: "InitialCorruptCheck",
        stage: Stage::Alpha,
        default: false,
        help: "Compare hashes with peers before serving",
    },
    Row {
        gate: Gate::LeaseCheckpoint,
        name: "LeaseCheckpoint",
        stage: Stage::Alpha,
        default: false,
        help: "Keep the remaining TTL of leases across leader changes",
    },
    Row {
        gate: Gate::LeaseCheckpointPersist,
        name: "LeaseCheckpointPersist",
        stage: Stage::Alpha,
        default: false,
        help: "Keep it across restarts too; requires LeaseCheckpoint",
    },
    Row {
        gate: Gate::PriorityRequest,
        name: "PriorityRequest",
        stage: Stage::Alpha,
        default: false,
        help: "Go accepts lease revocations under twice the usual apply lag",
    },
    Row {
        gate: Gate::SetMemberLocalAddr,
        name: "SetMemberLocalAddr",
        stage: Stage::Alpha,
        default: false,
        help: "Dial peers from the first advertised peer address that is not loopback",
    },
    Row {
        gate: Gate::StopGRPCServiceOnDefrag,
        name: "StopGRPCServiceOnDefrag",
        stage: Stage::Alpha,
        default: false,
        help: "The gRPC health service reports NOT_SERVING during defragmentation",
    },
    Row {
        gate: Gate::TxnModeWriteWithSharedBuffer,
        name: "TxnModeWriteWithSharedBuffer",
        stage: Stage::Beta,
        default: true,
        help: "Go's write transactions read without copying the buffer",
    },
];

/// Which feature gates are on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FeatureGates {
    on: [bool; GATES.len()],
    /// The values of `AllAlpha` and `AllBeta`.
    all: [bool; ALL.len()],
}

impl Default for FeatureGates {
    fn default() -> Self {
        Self { on: GATES.map(|row| row.default), all: [false; ALL.len()] }
    }
}

impl Gate {
    /// The gate with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        GATES.iter().find(|row| row.name == name).map(|row| row.gate)
    }

    /// The gate's name in `--feature-gates`.
    #[must_use]
    pub fn name(self) -> &'static str {
        GATES[self as usize].name
    }

    /// One sentence without a full stop.
    pub(crate) fn help(self) -> &'static str {
        GATES[self as usize].help
    }

    /// Whether the gate selects between two of Go's implementations, and has no effect in oxetcd.
    pub(crate) const fn is_go_only(self) -> bool {
        matches!(
            self,
            Self::FastLeaseKeepAlive | Self::PriorityRequest | Self::TxnModeWriteWithSharedBuffer
        )
    }
}

impl FeatureGates {
    /// Whether a gate is on.
    #[must_use]
    pub fn is_on(&self, gate: Gate) -> bool {
        self.on[gate as usize]
    }

    /// Turns a gate on or off.
    pub fn set(&mut self, gate: Gate, on: bool) {
        self.on[gate as usize] = on;
    }

    /// Applies the pairs of `--feature-gates`. `AllAlpha` and `AllBeta` are applied first, so that
    /// a named gate overrides them.
    pub fn apply(&mut self, pairs: &[(String, bool)]) {
        for (position, (all, stage)) in ALL.into_iter().enumerate() {
            let Some((_, on)) = pairs.iter().rev().find(|(name, _)| name == all) else {
                continue;
            };
            self.all[position] = *on;
            for row in GATES.iter().filter(|row| row.stage == stage) {
                self.set(row.gate, *on);
            }
        }

        for (name, on) in pairs {
            if let Some(gate) = Gate::named(name) {
                self.set(gate, *on);
            }
        }
    }

    /// All gates with their state, sorted by name as etcd prints them.
    pub fn iter(&self) -> impl Iterator<Item = (Gate, bool)> + '_ {
        GATES.iter().map(|row| (row.gate, self.is_on(row.gate)))
    }

    /// The name, stage and state of every gate, and of `AllAlpha` and `AllBeta`.
    pub fn with_stages(&self) -> impl Iterator<Item = (&'static str, &'static str, bool)> + '_ {
        let gates = GATES.iter().map(|row| (row.name, row.stage.name(), self.is_on(row.gate)));
        let all = ALL.iter().zip(self.all).map(|((name, stage), on)| (*name, stage.name(), on));
        gates.chain(all)
    }
}

/// Parses `Name=bool` pairs into names, each with whether it is turned on.
///
/// # Errors
/// etcd's text for a malformed pair or an unknown gate.
pub fn parse_pairs(text: &str) -> Result<Vec<(String, bool)>, String> {
    let mut pairs = Vec::new();
    for pair in text.split(',').filter(|pair| !pair.trim().is_empty()) {
        let Some((name, value)) = pair.split_once('=') else {
            return Err(format!("missing bool value for {}", pair.trim()));
        };
        let name = name.trim();
        let value = value.trim();
        let on = parse_bool(value)
            .map_err(|error| format!("invalid value of {name}={value}, err: {error}"))?;
        pairs.push((name.to_owned(), on));
    }

    let known = |name: &str| Gate::named(name).is_some() || ALL.iter().any(|(all, _)| *all == name);
    match pairs.iter().find(|(name, _)| !known(name)) {
        Some((name, _)) => Err(format!("unrecognized feature gate: {name}")),
        None => Ok(pairs),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_indexed_by_gate() {
        for (position, row) in GATES.iter().enumerate() {
            assert_eq!(row.gate as usize, position);
            assert_eq!(Gate::named(row.name), Some(row.gate));
        }
    }

    #[test]
    fn named_gate_overrides_all_alpha_and_all_beta() {
        let mut gates = FeatureGates::default();
        assert!(gates.is_on(Gate::FastLeaseKeepAlive));
        gates.apply(&parse_pairs("LeaseCheckpoint=false, AllAlpha=true,,AllBeta=0").unwrap());
        assert!(!gates.is_on(Gate::LeaseCheckpoint));
        assert!(gates.is_on(Gate::LeaseCheckpointPersist));
        assert!(!gates.is_on(Gate::FastLeaseKeepAlive));
    }

    #[test]
    fn errors_have_etcd_texts() {
        let fault = |text: &str| parse_pairs(text).unwrap_err();
        assert_eq!(fault("A"), "missing bool value for A");
        assert_eq!(fault("Nope=true"), "unrecognized feature gate: Nope");
        let expected = "invalid value of LeaseCheckpoint=yes, err: strconv.ParseBool: parsing \
                        \"yes\": invalid syntax";
        assert_eq!(fault("LeaseCheckpoint=yes"), expected);
    }
}
