//! The faults that can be injected into a cluster.

use std::time::Duration;

/// A directed link between two members.
pub type Pair = (usize, usize);

/// One fault.
#[derive(Clone, PartialEq, Debug)]
pub enum Fault {
    /// Drops all packets on these links.
    Cut(Vec<Pair>),
    /// Alternately drops and delivers packets.
    Flap {
        /// The affected links.
        pairs: Vec<Pair>,
        /// How long each state lasts.
        period: Duration,
    },
    /// Delays traffic.
    Slow {
        /// The affected links.
        pairs: Vec<Pair>,
        /// The base delay in one direction.
        delay: Duration,
        /// The maximum random addition to the delay.
        jitter: Duration,
    },
    /// SIGKILL; the members are restarted when the fault is undone.
    Kill(Vec<usize>),
    /// SIGSTOP; the members resume when the fault is undone.
    Pause(Vec<usize>),
    /// Delays each WAL sync by `time`.
    SlowDisk {
        /// Positions in the cluster.
        members: Vec<usize>,
        /// The delay of one sync.
        time: Duration,
    },
}

impl Fault {
    /// Whether two simultaneous faults would interfere with each other.
    pub fn clashes(&self, other: &Self) -> bool {
        match (self.members(), other.members()) {
            (Some(one), Some(other)) => one.iter().any(|member| other.contains(member)),
            (None, None) => self.is_slow() == other.is_slow(),
            _ => false,
        }
    }

    /// The affected processes; `None` for a network fault.
    fn members(&self) -> Option<&[usize]> {
        match self {
            Self::Kill(members) | Self::Pause(members) | Self::SlowDisk { members, .. } => {
                Some(members)
            }
            Self::Cut(_) | Self::Flap { .. } | Self::Slow { .. } => None,
        }
    }

    const fn is_slow(&self) -> bool {
        matches!(self, Self::Slow { .. })
    }
}

/// A fault with its name and duration.
#[derive(Clone, PartialEq, Debug)]
pub struct Injection {
    /// The kind of fault, under which the summary counts it.
    pub name: &'static str,
    /// What to inject.
    pub fault: Fault,
    /// How long the fault lasts before it is undone.
    pub hold: Duration,
}

/// All links between two groups, in both directions.
pub fn between(one: &[usize], other: &[usize]) -> Vec<Pair> {
    one.iter().flat_map(|&a| other.iter().flat_map(move |&b| [(a, b), (b, a)])).collect()
}

/// All links from one group to another.
pub fn from_to(from: &[usize], to: &[usize]) -> Vec<Pair> {
    from.iter().flat_map(|&a| to.iter().map(move |&b| (a, b))).collect()
}

/// All links of the cluster.
pub fn everywhere(members: usize) -> Vec<Pair> {
    let all: Vec<usize> = (0..members).collect();
    from_to(&all, &all).into_iter().filter(|(a, b)| a != b).collect()
}
