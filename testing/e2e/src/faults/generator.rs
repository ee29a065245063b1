//! Generates faults from a seed.

use super::fault::{Fault, Injection, between, everywhere, from_to};
use env::{Rng as _, SeededRng};
use std::time::Duration;

/// The name of the longest pause.
pub const LONG_PAUSE: &str = "pause a member for a minute";

/// The duration of the longest pause.
const LONG_PAUSE_TIME: Duration = Duration::from_secs(60);

/// The kinds of fault and their weights.
const KINDS: [(&str, u64); 21] = [
    ("cut off the leader", 8),
    ("lose what the leader sends", 6),
    ("lose what the leader is sent", 6),
    ("cut off a minority", 6),
    ("leave no majority", 6),
    ("lose one way of a link", 5),
    ("leave a bridge", 4),
    ("flap the leader's links", 6),
    ("flap all links", 4),
    ("delay all links", 6),
    ("delay the leader's links", 5),
    ("kill the leader", 8),
    ("kill a follower", 5),
    ("kill a majority", 4),
    ("kill all", 4),
    ("pause the leader for a moment", 8),
    ("pause the leader", 6),
    ("pause a follower", 4),
    ("pause a majority", 3),
    ("slow the leader's disk", 5),
    ("slow a follower's disk", 3),
];

/// The faults of the default run, each injected once.
const FIXED: [&str; 8] = [
    "cut off the leader",
    "lose what the leader sends",
    "lose what the leader is sent",
    "flap the leader's links",
    "delay all links",
    "kill the leader",
    "pause the leader",
    "kill all",
];

/// A shuffled deck of fault names. Each name occurs as often as its weight before a reshuffle,
/// which guarantees a minimum count of each kind.
pub struct Deck {
    rng: SeededRng,
    kinds: Vec<(&'static str, u64)>,
    names: Vec<&'static str>,
}

impl Deck {
    /// The length of the fixed list.
    pub const FIXED_COUNT: u64 = FIXED.len() as u64;

    /// All kinds, except disk faults if the server has no fail points.
    pub fn new(seed: u64, fail_points: bool) -> Self {
        let kinds = KINDS.into_iter().filter(|(name, _)| fail_points || !name.ends_with("disk"));
        Self { rng: SeededRng::new(seed), kinds: kinds.collect(), names: Vec::new() }
    }

    /// The fixed list, in order.
    pub fn fixed() -> Self {
        let kinds = FIXED.into_iter().map(|name| (name, 1)).collect();
        Self { rng: SeededRng::new(0), kinds, names: FIXED.into_iter().rev().collect() }
    }

    /// Draws the next name, reshuffling if the deck is empty.
    pub fn draw(&mut self) -> &'static str {
        if self.names.is_empty() {
            let copies = |&(name, weight): &(_, u64)| std::iter::repeat_n(name, weight as usize);
            self.names = self.kinds.iter().flat_map(copies).collect();
            shuffle(&mut self.rng, &mut self.names);
        }
        self.names.pop().expect("there are kinds")
    }

    /// Returns an unused name to the deck.
    pub fn put_back(&mut self, name: &'static str) {
        self.names.push(name);
    }

    /// The minimum count of each kind after `drawn` draws.
    pub fn minimums(&self, drawn: u64) -> impl Iterator<Item = (&'static str, u64)> {
        let all: u64 = self.kinds.iter().map(|(_, weight)| weight).sum();
        self.kinds.iter().map(move |&(name, weight)| (name, weight * (drawn / all)))
    }
}

/// Draws the targets and durations of faults for a cluster of a given size.
pub struct Generator {
    rng: SeededRng,
    members: usize,
}

impl Generator {
    /// A generator for a cluster of `members` members.
    pub const fn new(seed: u64, members: usize) -> Self {
        Self { rng: SeededRng::new(seed), members }
    }

    /// A long pause of any member.
    pub fn long_pause(&mut self, leader: usize) -> Injection {
        let member = if self.rng.below(2) == 0 { leader } else { self.other(leader) };
        Injection { name: LONG_PAUSE, fault: Fault::Pause(vec![member]), hold: LONG_PAUSE_TIME }
    }

    /// A fault of this name, given the current leader.
    pub fn fault(&mut self, name: &'static str, leader: usize) -> Injection {
        let (members, one) = (self.members, self.other(leader));
        let rest: Vec<usize> = (0..members).filter(|&member| member != leader).collect();
        let fault = match name {
            "cut off the leader" => Fault::Cut(between(&[leader], &rest)),
            "lose what the leader sends" => Fault::Cut(from_to(&[leader], &rest)),
            "lose what the leader is sent" => Fault::Cut(from_to(&rest, &[leader])),
            "cut off a minority" => {
                let (minority, majority) = self.split(members.div_ceil(2) - 1);
                Fault::Cut(between(&minority, &majority))
            }
            "leave no majority" => self.no_majority(),
            "lose one way of a link" => Fault::Cut(vec![(one, self.other(one))]),
            "leave a bridge" => {
                let (half, mut other) = self.split(members / 2);
                other.pop();
                Fault::Cut(between(&half, &other))
            }
            "flap the leader's links" => {
                Fault::Flap { pairs: between(&[leader], &rest), period: self.millis(100, 600) }
            }
            "flap all links" => {
                Fault::Flap { pairs: everywhere(members), period: self.millis(100, 600) }
            }
            "delay all links" => self.slow(everywhere(members), 30),
            "delay the leader's links" => self.slow(between(&[leader], &rest), 150),
            "kill the leader" => Fault::Kill(vec![leader]),
            "kill a follower" => Fault::Kill(vec![one]),
            "kill a majority" => Fault::Kill(self.split(members / 2 + 1).0),
            "kill all" => Fault::Kill((0..members).collect()),
            "pause the leader for a moment" | "pause the leader" => Fault::Pause(vec![leader]),
            "pause a follower" => Fault::Pause(vec![one]),
            "pause a majority" => Fault::Pause(self.split(members / 2 + 1).0),
            "slow the leader's disk" => self.slow_disk(leader),
            "slow a follower's disk" => self.slow_disk(one),
            other => unreachable!("no fault is called {other}"),
        };
        let hold = match name {
            "pause the leader for a moment" => self.millis(50, 900),
            "pause the leader" => self.millis(1_000, 5_000),
            _ => self.millis(500, 4_000),
        };
        Injection { name, fault, hold }
    }

    /// A random duration in `from..to` milliseconds.
    pub fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(from + self.rng.below(to - from))
    }

    /// True with a probability of 1 in `chances`.
    pub fn one_in(&mut self, chances: u64) -> bool {
        self.rng.below(chances) == 0
    }

    fn other(&mut self, than: usize) -> usize {
        let step = 1 + self.rng.below(self.members as u64 - 1) as usize;
        (than + step) % self.members
    }

    /// Randomly splits the members into `count` and the rest.
    fn split(&mut self, count: usize) -> (Vec<usize>, Vec<usize>) {
        let mut all: Vec<usize> = (0..self.members).collect();
        shuffle(&mut self.rng, &mut all);
        let rest = all.split_off(count);
        (all, rest)
    }

    /// Partitions the members into groups without a majority.
    fn no_majority(&mut self) -> Fault {
        let group = if self.members > 3 { self.members.div_ceil(2) - 1 } else { 1 };
        let (one, rest) = self.split(group);
        let (other, third) = rest.split_at(group);
        let mut pairs = between(&one, &rest);
        pairs.extend(between(other, third));
        Fault::Cut(pairs)
    }

    fn slow(&mut self, pairs: Vec<super::fault::Pair>, most: u64) -> Fault {
        Fault::Slow { pairs, delay: self.millis(5, most), jitter: self.millis(1, most) }
    }

    /// Ranges from a merely slow disk to a stall longer than the election timeout.
    fn slow_disk(&mut self, member: usize) -> Fault {
        Fault::SlowDisk { members: vec![member], time: self.millis(100, 3_000) }
    }
}

fn shuffle<T>(rng: &mut SeededRng, items: &mut [T]) {
    for last in (1..items.len()).rev() {
        items.swap(last, rng.below(last as u64 + 1) as usize);
    }
}
