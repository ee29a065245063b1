//! The result of an examination.

use crate::Commands;

/// How urgent a finding is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Severity {
    /// The cluster works, but is at risk.
    Warning,
    /// Requests fail or data is wrong, now or very soon.
    Critical,
}

impl Severity {
    /// `warning` or `critical`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }

    pub(crate) const fn critical_if(condition: bool) -> Self {
        if condition { Self::Critical } else { Self::Warning }
    }
}

/// A problem of the cluster. One finding covers all members that have the problem.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// The identifier for scripts, such as `no-leader`.
    pub name: &'static str,
    /// How urgent the problem is.
    pub severity: Severity,
    /// One sentence.
    pub summary: String,
    /// The measurements, one line each; never empty.
    pub evidence: Vec<String>,
    /// What to do.
    pub advice: &'static str,
    /// The commands that carry out the advice.
    pub command: Commands,
    /// What to do if the advice cannot be followed. It may discard a member or data.
    pub last_resort: Option<Remedy>,
}

/// Advice and its commands, as in a [`Finding`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Remedy {
    /// When and how to use the commands.
    pub advice: &'static str,
    /// The commands that carry out the advice.
    pub command: Commands,
}

/// Something that the operator should know, and that does not affect the verdict.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Note {
    /// The identifier for scripts.
    pub name: &'static str,
    /// What applies, and what to do.
    pub text: String,
    /// A shell command, as in a [`Finding`].
    pub command: Option<Commands>,
}

/// Checks that lacked their facts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unchecked {
    /// The checks, and the member if they concern only one.
    pub what: String,
    /// Why the facts are missing.
    pub reason: String,
}

/// Everything that an examination found.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Report {
    /// Critical findings first.
    pub findings: Vec<Finding>,
    /// A healthy cluster may have these.
    pub notes: Vec<Note>,
    /// What the findings do not cover.
    pub unchecked: Vec<Unchecked>,
    /// One of those checks should have been possible, so the cluster is not known to be healthy.
    pub is_incomplete: bool,
    /// When and from which point the cluster was last restored, if a member knows.
    pub last_restore: Option<String>,
}

impl Report {
    /// The highest severity; `None` without findings.
    #[must_use]
    pub fn worst(&self) -> Option<Severity> {
        self.findings.iter().map(|finding| finding.severity).max()
    }
}
