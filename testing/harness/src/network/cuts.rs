//! Network partitions: the hub drops packets between two members, in one direction or both.

use super::namespaces::{alias_address, own_address};
use super::tool::{Tool, run_checked};
use anyhow::{Context, Result};
use std::fmt::Write as _;

/// Drops packets whose source and destination are in the set `pairs`.
const RULES: &str = "
table ip cuts {
    set pairs { type ipv4_addr . ipv4_addr; }
    chain passing { type filter hook forward priority 0; ip saddr . ip daddr @pairs drop; }
    chain incoming { type filter hook input priority 0; ip saddr . ip daddr @pairs drop; }
    chain outgoing { type filter hook output priority 0; ip saddr . ip daddr @pairs drop; }
}
";

/// Controls the partitions of a network. Client traffic is never dropped.
#[derive(Clone, Copy, Debug)]
pub struct Cuts<'a> {
    nft: &'a Tool,
    hub: &'a str,
}

impl<'a> Cuts<'a> {
    pub(super) const fn new(nft: &'a Tool, hub: &'a str) -> Self {
        Self { nft, hub }
    }

    pub(super) fn prepare(self) -> Result<()> {
        self.run(RULES)
    }

    /// Atomically replaces all cuts. For each pair, packets from the first member to the second are
    /// dropped.
    ///
    /// # Errors
    /// If `nft` fails.
    pub fn set(self, pairs: &[(usize, usize)]) -> Result<()> {
        let mut script = "flush set ip cuts pairs\n".to_owned();
        for &(from, to) in pairs {
            let (own_from, own_to) = (own_address(from), own_address(to));
            let (alias_from, alias_to) = (alias_address(from), alias_address(to));
            let _ = writeln!(
                script,
                "add element ip cuts pairs {{ {own_from} . {own_to}, {own_from} . {alias_to}, \
                 {alias_from} . {own_to} }}"
            );
        }
        self.run(&script)
    }

    /// Cuts all links between two groups of members, in both directions.
    ///
    /// # Errors
    /// See [`set`](Self::set).
    pub fn separate(self, one: &[usize], other: &[usize]) -> Result<()> {
        let mut pairs = Vec::new();
        for &a in one {
            pairs.extend(other.iter().flat_map(|&b| [(a, b), (b, a)]));
        }
        self.set(&pairs)
    }

    /// Removes all cuts.
    ///
    /// # Errors
    /// See [`set`](Self::set).
    pub fn clear(self) -> Result<()> {
        self.set(&[])
    }

    fn run(self, script: &str) -> Result<()> {
        let mut command = self.nft.command(Some(self.hub));
        command.args(["-f", "-"]);
        run_checked(command, script).map(drop).context("change the cuts")
    }
}
