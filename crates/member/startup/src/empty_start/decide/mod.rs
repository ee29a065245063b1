//! Decides the start of a member without data, without I/O.
//!
//! The member first needs an ID. Without `--join`, its flags or a peer's list provide it. With
//! `--join`, it negotiates: `join` chooses between a bootstrap and a membership change, `seat`
//! between learner and voter, and `restore` prefers the backup to a bootstrap. Then `witnesses`
//! rules out that this ID has run before. `rehearsal` tries the rules in a running member.

mod foreign_peers;
mod join;
mod rehearsal;
mod restore;
mod seat;
mod witnesses;

pub use self::witnesses::{Outcome, Witnesses};

use std::collections::{BTreeMap, BTreeSet};

use membership::{Member, Url};
use types::MemberId;

use self::foreign_peers::mismatch;
use self::restore::obstacle_to_bootstrap;
use super::backup::{Holding, Policy};
use super::record::{Record, Report};

/// The local member, from its flags.
#[derive(Clone, Debug, Default)]
pub struct Flags {
    pub(super) process: u64,
    /// `--name`.
    pub name: String,
    /// `--initial-advertise-peer-urls`.
    pub peer_urls: Vec<String>,
    /// Set if the member may bootstrap.
    pub initial: Option<Initial>,
    pub(super) join_urls: Vec<Url>,
    pub(super) as_learner: bool,
    pub(super) learners_max: usize,
    pub(super) restore: Option<Policy>,
    /// Whether the member looks at a store. Without a policy, it only waits beside a backup.
    pub(super) has_store: bool,
    pub(super) allows_empty_start: bool,
}

/// `--initial-cluster`.
#[derive(Clone, Debug)]
pub struct Initial {
    pub(super) cluster: u64,
    /// The initial members other than the local one.
    pub others: Vec<Member>,
}

/// What the data directory holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Directory {
    /// No WAL. Only a member that [negotiates](Flags::negotiates) has a record.
    Empty(Option<Record>),
    /// A WAL without entries and votes. The start that created it has passed the wait.
    BlankWal,
    /// Files have appeared or vanished since the start began, as by a mount or a restore.
    Replaced,
    /// It cannot be read, for this reason.
    Unreadable(String),
}

/// What the `--join` endpoints have shown.
#[derive(Clone, Debug)]
pub enum View {
    /// No member responded, for this reason.
    Silent(String),
    /// A member responded, but could not do a linearizable read, for this reason.
    NoQuorum(String),
    /// The result of a linearizable read.
    Members(Vec<Member>),
}

impl Default for View {
    fn default() -> Self {
        Self::Silent(String::new())
    }
}

/// The response of a peer URL.
#[derive(Clone, Debug)]
pub enum Probe {
    /// There was none, for this reason.
    Silent(String),
    /// A server without `--join`.
    Other,
    Report(Report),
}

/// One round of observations. The view must be older than the probes.
#[derive(Clone, Debug, Default)]
pub struct Round {
    pub view: View,
    /// The `--join` URLs at which nothing has responded, not even a member that waits too.
    /// Each has its error.
    pub silent_urls: Vec<(Url, String)>,
    /// By peer URL, for the URLs of [`Flags::targets`].
    pub probes: BTreeMap<String, Probe>,
    /// The members that have responded at a client URL.
    pub running: BTreeSet<MemberId>,
    /// What the store holds, after a [`Step::Examine`].
    pub holding: Option<Holding>,
    pub earlier: Earlier,
    /// Set once the member knows its ID. Only `holding` then matters besides.
    pub witnesses: Option<Witnesses>,
}

/// The results of earlier rounds' steps.
#[derive(Clone, Debug, Default)]
pub struct Earlier {
    /// The members at the time that the cluster refused another learner.
    pub refused_among: Option<Vec<Member>>,
    /// The point of the last [`Step::Build`], and whether its files are still staged.
    pub built: Option<String>,
    pub is_staged: bool,
    /// That point's members, which are probed too.
    pub backup_members: Vec<Member>,
}

/// What to do next. The first six end the loop.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Create the WAL.
    Start,
    /// The same with the operator's consent, despite this doubt.
    StartInDoubt(String),
    /// Start from the files that have appeared.
    Restart,
    /// Start from the staged restore.
    Install,
    Refuse(Refusal),
    /// Exit, because the member cannot join.
    Fail(String),
    Wait(String),
    /// Wait too, but tell the other initial members that this one is new, since they wait for that.
    WaitForPeers(String),
    /// Store the record durably, and only then report it.
    Store(Record),
    /// Take the ID that `--initial-cluster` yields.
    Bootstrap,
    Remove(MemberId),
    /// Add the local member.
    Add {
        is_learner: bool,
    },
    /// Examine the store, and decide again.
    Examine,
    /// Stage a restore of this point.
    Build(String),
    /// Wait for the initial member of this name to restore.
    Defer(String),
    /// Remove the staged restore, which is in the way of the operator's, and wait.
    Withhold(String),
}

/// Why a member must not start empty.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// A peer knows that the member with this ID has run.
    HasRun(MemberId),
    /// Its peers run in another cluster.
    ForeignPeers(String),
    DirectoryChanged,
}

impl Flags {
    /// Whether the member chooses together with its peers between a bootstrap, a join and a restore.
    #[must_use]
    pub const fn negotiates(&self) -> bool {
        !self.join_urls.is_empty() || self.restore.is_some()
    }
}

/// The next step of a member without data.
pub fn decide(flags: &Flags, directory: &Directory, round: &Round) -> Step {
    let record = match directory {
        Directory::Unreadable(reason) => return Step::Wait(reason.clone()),
        // Such a member has invited a restore, and holds no file open.
        Directory::Replaced if flags.negotiates() || flags.has_store => return Step::Restart,
        // A first start would delete the new snapshots, or pair its WAL with a hidden database.
        Directory::Replaced => return Step::Refuse(Refusal::DirectoryChanged),
        Directory::Empty(Some(record)) => record,
        // This record permits the least.
        Directory::Empty(None) | Directory::BlankWal => &Record::Joining,
    };
    let Some(witnesses) = &round.witnesses else { return flags.negotiate(record, round) };

    // No flag overrules a peer's proof.
    if witnesses.know_earlier_run {
        return Step::Refuse(Refusal::HasRun(witnesses.candidate.member));
    }

    // A negotiation has already looked at the store. That of a running cluster has its own backup.
    if flags.has_store && !flags.negotiates() && !witnesses.know_served_cluster {
        let Some(holding) = &round.holding else { return Step::Examine };
        if let Some(reason) = obstacle_to_bootstrap(holding) {
            return Step::Wait(reason);
        }
    }

    let doubt = match witnesses.initial.as_ref().and_then(|own| mismatch(own, &witnesses.foreign)) {
        Some((text, true)) => return Step::Refuse(Refusal::ForeignPeers(text)),
        Some((text, false)) => text,
        None => format!(
            "this member has no data, and too few peers confirm that it is new; waiting for {}",
            witnesses.describe_missing()
        ),
    };

    // The directory itself can show that the ID is new. Waiting could then block a cluster that
    // needs this member for a quorum, as when a peer is wiped just after the agreement.
    let is_known_to_be_new = *directory == Directory::BlankWal
        || matches!(record, Record::Agreed { has_run: false, .. } | Record::Joined { .. });
    if is_known_to_be_new || witnesses.are_enough() {
        Step::Start
    } else if flags.allows_empty_start {
        Step::StartInDoubt(doubt)
    } else {
        Step::WaitForPeers(doubt)
    }
}
