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
    Flap { pairs: Vec<Pair>, period: Duration },
    /// Delays traffic.
    Slow { pairs: Vec<Pair>, delay: Duration, jitter: Duration },
    /// SIGKILL; the members are restarted when the fault is undone.
    Kill(Vec<usize>),
    /// SIGSTOP; the members resume when the fault is undone.
    Pause(Vec<usize>),
    /// Delays each WAL sync by `time`.
    SlowDisk { members: Vec<usize>, time: Duration },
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
    pub name: &'static str,
    pub fault: Fault,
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
