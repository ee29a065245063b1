//! What a running member would decide if all members restarted without their volumes.

use std::collections::BTreeMap;

use membership::Member;

use super::{Earlier, Flags, Probe, Round, Step, View};
use crate::empty_start::backup::Holding;
use crate::empty_start::record::{Record, Report};

const POINT: &str = "its newest point";

impl Flags {
    /// The reason for which the member would wait beside a restorable backup. `probes` are the
    /// present responses of `members`. `None` if it would restore or leave that to a peer, or if a
    /// peer's flags are unknown.
    pub(crate) fn rehearse(
        &self,
        members: Vec<Member>,
        probes: BTreeMap<String, Probe>,
    ) -> Option<String> {
        let mut round = Round {
            view: View::Silent("all have lost their data".to_owned()),
            probes,
            holding: Some(Holding::Restorable { point: POINT.to_owned(), choices: String::new() }),
            earlier: Earlier { built: Some(POINT.to_owned()), ..Earlier::default() },
            ..Round::default()
        };

        // The flags of a member that does not respond are unknown.
        for member in members.iter().filter(|member| !self.shares_url(member)) {
            round.reaches_any(member.peer_urls.iter()).ok()?;
        }

        // This member would join the peer that restores.
        let restores = |probe: &Probe| matches!(probe, Probe::Report(it) if it.restores());
        if self.initial.is_none() && round.probes.values().any(restores) {
            return None;
        }

        // Turn each response into the one that the peer would give with a new directory.
        for (directory, probe) in (1..).zip(round.probes.values_mut()) {
            match probe {
                Probe::Report(Report { record, is_waiting, .. }) => {
                    *record = Record::Empty { directory };
                    *is_waiting = true;
                }
                Probe::Other => *probe = Probe::Silent("it runs without --join".to_owned()),
                Probe::Silent(_) => {}
            }
        }
        for url in self.targets(&round.view) {
            round
                .probes
                .entry(url)
                .or_insert_with(|| Probe::Silent("no member has that URL".into()));
        }

        round.earlier.backup_members = members;
        match self.negotiate(&Record::Empty { directory: 0 }, &round) {
            Step::Wait(reason) | Step::Withhold(reason) => {
                Some(format!("it would wait, and log: {}", reason.trim_end()))
            }
            _ => None,
        }
    }
}
