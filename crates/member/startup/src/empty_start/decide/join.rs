//! The rules for a member with `--join`, or with a [`Policy`](crate::empty_start::Policy).
//!
//! A bootstrap has two phases. Once all initial members report an empty directory, a member stores
//! the roster of those directories, or copies a peer's. Once all have stored something, the
//! directories in the roster bootstrap. A wiped directory is in no roster, so it can only join.

use std::collections::BTreeSet;

use membership::{Member, Url};
use types::MemberId;

use super::{Flags, Initial, Probe, Round, Step, View};
use crate::empty_start::record::{Record, Report};

const NO_QUORUM_ADVICE: &str = "if the quorum is lost for good, run `etcdutl recover plan`";

impl Flags {
    /// The peer URLs to probe.
    pub(crate) fn targets(&self, view: &View) -> BTreeSet<String> {
        let initial = self.initial.iter().flat_map(|initial| &initial.others);
        let mut urls: BTreeSet<_> = initial.flat_map(|other| &other.peer_urls).cloned().collect();
        if let View::Members(members) = view {
            urls.extend(members.iter().flat_map(|member| &member.peer_urls).cloned());
            urls.extend(self.peer_urls.iter().cloned());
        }
        urls
    }

    /// Whether `member` has one of the local peer URLs.
    pub(crate) fn shares_url(&self, member: &Member) -> bool {
        member.peer_urls.iter().any(|url| self.peer_urls.contains(url))
    }

    /// The next step of a member that has `record`, and does not know its ID yet.
    pub(super) fn negotiate(&self, record: &Record, round: &Round) -> Step {
        let bootstrap = self.initial.as_ref().and_then(|it| bootstrap_step(it, record, round));
        let restore = self.restore_step(record, round, bootstrap.as_ref());
        let is_stranded = restore.is_none() && matches!(round.view, View::Silent(_));

        // A cluster with a quorum overrules both, unless it still waits for this initial member.
        let step = match (&round.view, restore.or(bootstrap)) {
            (View::Members(members), Some(Step::Bootstrap)) if self.is_awaited(members) => {
                Step::Bootstrap
            }
            (View::Members(members), _) => match self.join_step(members, round) {
                // A change can leave the cluster without any initial member that knows of it, so
                // the directory first gives up the bootstrap.
                Step::Add { .. } | Step::Remove(_) if *record != Record::Joining => {
                    Step::Store(Record::Joining)
                }
                step => step,
            },
            (_, Some(step)) => step,
            (View::Silent(cause), None) => Step::Wait(format!(
                "no member of the cluster responds ({cause}); {NO_QUORUM_ADVICE}"
            )),
            (View::NoQuorum(cause), None) => {
                Step::Wait(format!("the cluster has no quorum ({cause}); {NO_QUORUM_ADVICE}"))
            }
        };

        match step {
            // The offered restore command needs an empty directory, so nothing may be staged.
            Step::Wait(reason) if is_stranded && !round.earlier.is_staged => {
                self.offer_backup(reason, round)
            }
            // No member bootstraps before all have agreed, so one doubt holds back all of them.
            Step::Store(Record::Agreed { .. }) => {
                self.doubt_about_later_members(round).map_or(step, Step::Wait)
            }
            step => step,
        }
    }

    /// Why members that were added after the initial ones may still have the cluster's data.
    fn doubt_about_later_members(&self, round: &Round) -> Option<String> {
        // A peer with a shorter `--join` may have agreed without seeing that member.
        if let View::NoQuorum(cause) = &round.view {
            return Some(format!(
                "a member of an earlier cluster responds ({cause}); {NO_QUORUM_ADVICE}"
            ));
        }

        // The initial members have all responded at their peer URLs. Their client URLs are known
        // only by their hosts, so each member excuses one URL of its host.
        let peers = self.initial.iter().flat_map(|it| &it.others).map(|it| &it.peer_urls);
        let members = peers.chain([&self.peer_urls]).filter_map(|it| Url::parse_all(it).ok());
        let mut silent = Vec::from_iter(&round.silent_urls);
        let responds = |url: &&Url| silent.iter().all(|(silent_url, _)| silent_url != *url);
        let mut responding = Vec::from_iter(self.join_urls.iter().filter(responds));
        for urls in members {
            let is_own = |url: &Url| urls.iter().any(|it| it.hostname() == url.hostname());
            if let Some(position) = responding.iter().position(|url| is_own(url)) {
                responding.remove(position);
            } else if let Some(position) = silent.iter().position(|(url, _)| is_own(url)) {
                silent.remove(position);
            }
        }

        // One silent URL is often a load balancer, which has no ready member behind it yet.
        if silent.len() < 2 || self.allows_empty_start {
            return None;
        }
        let urls = Vec::from_iter(silent.iter().map(|(url, cause)| format!("{url} ({cause})")));
        let urls = urls.join(", ");
        Some(format!(
            "all initial members are empty, but the --join URLs {urls} do not respond, and may \
             have the cluster's data. Start those members, or correct the --join-* flags. Only if \
             the cluster is new, take them out of --join, or start each initial member once with \
             --allow-empty-start"
        ))
    }

    /// Whether the cluster still lists the local member as an initial member that has not run.
    fn is_awaited(&self, members: &[Member]) -> bool {
        let is_own = |member: &&Member| member.attributes.name == self.name;
        members.iter().find(is_own).is_some_and(|own| !own.has_published())
    }

    /// The next step towards membership in a cluster that has a quorum.
    fn join_step(&self, members: &[Member], round: &Round) -> Step {
        if let Some(clash) = members.iter().find_map(|member| self.clash(member)) {
            return Step::Fail(clash);
        }

        // A member with these peer URLs is this member's former self, and is removed first.
        let former = members.iter().find(|member| self.shares_url(member));
        if let Some(former) = former
            && round.running.contains(&former.id)
        {
            return Step::Fail(format!(
                "member {} has this name and these peer URLs, and is running: stop it, or give \
                 this member its own --name and --initial-advertise-peer-urls",
                former.id
            ));
        }

        // Only the process that the peer URLs lead to may change the membership.
        let mut unconfirmed = None;
        for url in &self.peer_urls {
            match round.probe(url) {
                Probe::Report(report) if report.process == self.process => {}
                Probe::Silent(cause) => unconfirmed = Some((url, cause)),
                Probe::Report(_) | Probe::Other => {
                    return Step::Fail(format!(
                        "another server is running at this member's peer URL {url}: stop it, or \
                         correct --initial-advertise-peer-urls"
                    ));
                }
            }
        }

        // A member that cannot reach the peers would be added in vain.
        let others = members.iter().filter(|member| !self.shares_url(member));
        let urls = others.flat_map(|other| &other.peer_urls);
        let is_own = |url: &&String| matches!(round.probe(url), Probe::Report(report) if report.process == self.process);
        if let Err(mut causes) = round.reaches_any(urls.clone().filter(|url| !is_own(url))) {
            // A peer that is registered at `localhost` can only be dialed from its own host.
            for url in urls.filter(is_own) {
                let separator = if causes.is_empty() { "" } else { "; " };
                causes += &format!("{separator}{url}: it leads to this member itself");
            }
            return Step::Wait(format!(
                "no peer URL of the cluster responds ({causes}); check the network and the \
                 --peer-* flags"
            ));
        }

        let add = self.seat(members, former, round);
        match (former, unconfirmed) {
            (None, None) => add,
            // Otherwise the process that the URL does lead to could replace this one while it runs.
            (None, Some((url, cause))) => Step::Wait(format!(
                "this member does not reach itself at {url} ({cause}); check \
                 --initial-advertise-peer-urls"
            )),
            // A former voter stays until this member can be added in its place.
            (Some(former), None) if !former.is_learner && matches!(add, Step::Wait(_)) => add,
            (Some(former), None) => Step::Remove(former.id),
            (Some(former), Some((url, cause))) => Step::Wait(format!(
                "member {id} may still be running, since {url} does not lead to this process \
                 ({cause}); if it is gone, run `etcdctl member remove {id}`",
                id = former.id
            )),
        }
    }

    /// The member that has taken the name and the peer URLs of the local, removed one.
    pub(crate) fn successor<'a>(
        &self,
        members: &'a [Member],
        removed: MemberId,
    ) -> Option<&'a Member> {
        let mut others = members.iter().filter(|member| member.id != removed);
        others.find(|it| it.attributes.name == self.name && self.clash(it).is_none())
    }

    /// Describes a member that is neither unrelated to the local one nor its former self.
    fn clash(&self, member: &Member) -> Option<String> {
        let set = |urls: &[String]| urls.iter().cloned().collect::<BTreeSet<_>>();
        let has_name = member.attributes.name == self.name;
        let has_urls = set(&member.peer_urls) == set(&self.peer_urls);
        // A member that was added but never ran has no name.
        let is_former = has_urls && (has_name || !member.is_started());
        if is_former || !(has_name || self.shares_url(member)) {
            return None;
        }

        let flag = if has_name { "--name" } else { "--initial-advertise-peer-urls" };
        Some(format!(
            "the cluster has member {id} with the name {:?} and the peer URLs {}: give this member \
             another {flag}, or run `etcdctl member remove {id}` if that member is gone",
            member.attributes.name,
            member.peer_urls.join(","),
            id = member.id
        ))
    }
}

impl Round {
    /// The listed members that respond at a peer URL, and do not wait to join.
    pub fn members_with_data(&self) -> Vec<Member> {
        let View::Members(members) = &self.view else { return Vec::new() };
        members.iter().filter(|member| self.has_data(member)).cloned().collect()
    }

    pub(super) fn has_data(&self, member: &Member) -> bool {
        match self.reaches_any(member.peer_urls.iter()) {
            Ok(Probe::Report(report)) => !report.is_waiting,
            response => response.is_ok(),
        }
    }

    pub(super) fn probe(&self, url: &str) -> Probe {
        self.probes.get(url).cloned().unwrap_or_else(|| Probe::Silent("not probed".to_owned()))
    }

    /// The first response among `urls`, or why there is none.
    pub(super) fn reaches_any<'a>(
        &self,
        urls: impl Iterator<Item = &'a String>,
    ) -> Result<Probe, String> {
        let mut causes = Vec::new();
        for url in urls {
            match self.probe(url) {
                Probe::Silent(cause) => causes.push(format!("{url}: {cause}")),
                response => return Ok(response),
            }
        }
        Err(causes.join("; "))
    }

    /// The report at the first of the member's peer URLs that responds, whatever its flags.
    pub(super) fn any_report_of(&self, member: &Member) -> Option<Report> {
        match self.reaches_any(member.peer_urls.iter()) {
            Ok(Probe::Report(report)) => Some(report),
            Ok(Probe::Other | Probe::Silent(_)) | Err(_) => None,
        }
    }

    /// The report of an initial member, or why it cannot confirm anything.
    pub(super) fn report_of(&self, initial: &Initial, member: &Member) -> Result<Report, String> {
        let name = &member.attributes.name;
        match self.reaches_any(member.peer_urls.iter()) {
            Ok(Probe::Report(report))
                if report.name == *name && report.initial_cluster == Some(initial.cluster) =>
            {
                Ok(report)
            }
            Ok(Probe::Report(Report { initial_cluster: None, .. })) => Err(format!(
                "{name:?} runs with --initial-cluster-state=existing, or without an \
                 --initial-cluster that lists it"
            )),
            Ok(Probe::Report(_)) => Err(format!(
                "{name:?} runs with another --name, --initial-cluster or --initial-cluster-token"
            )),
            Ok(_) => Err(format!("{name:?} runs without --join")),
            Err(causes) => Err(format!("{name:?} does not respond ({causes})")),
        }
    }
}

/// The next step towards a bootstrap; `None` if this directory cannot take part in one.
fn bootstrap_step(initial: &Initial, own: &Record, round: &Round) -> Option<Step> {
    let (Record::Empty { directory } | Record::Agreed { directory, .. }) = *own else {
        return None;
    };

    // Sort the other initial members by their reports.
    let mut missing = Vec::new();
    let mut rosters = Vec::new();
    let mut empty = BTreeSet::new();
    for other in &initial.others {
        match round.report_of(initial, other).map(|report| report.record) {
            Ok(Record::Empty { directory }) => {
                empty.insert(directory);
            }
            Ok(Record::Agreed { roster, .. }) => rosters.push(roster),
            Ok(Record::Joining | Record::Joined { .. } | Record::Removed { .. }) => {}
            Ok(Record::Restoring | Record::Restored) => return Some(Step::Store(Record::Joining)),
            Err(cause) => missing.push(cause),
        }
    }

    // A roster without this directory was agreed before the directory was wiped.
    if rosters.iter().any(|roster| !roster.contains(&directory)) {
        return Some(Step::Store(Record::Joining));
    }

    env::planted!("join-ignores-silence", {
        if !missing.is_empty() && empty.len() + missing.len() == initial.others.len() {
            return Some(Step::Bootstrap);
        }
    });

    // A member without a report may have data, or a roster of its own.
    if !missing.is_empty() {
        let missing = missing.join("; ");
        let reason = format!("not all initial members confirm that the cluster is new: {missing}");
        return Some(Step::Wait(reason));
    }

    let agree = |roster| Step::Store(Record::Agreed { directory, roster, has_run: false });
    // The second phase: the bootstrap waits until no member is empty.
    if let Record::Agreed { .. } = own {
        if empty.is_empty() {
            return Some(Step::Bootstrap);
        }
        return Some(Step::Wait("not all initial members have agreed to bootstrap yet".to_owned()));
    }

    // The first phase: copy the peers' roster, or create one if all members are empty.
    if let Some(roster) = rosters.into_iter().reduce(|one, other| &one & &other) {
        return Some(agree(roster));
    }
    if empty.len() < initial.others.len() {
        return None;
    }
    empty.insert(directory);
    // While all initial members are empty, a member that responds was added to an earlier cluster.
    let is_new = matches!(round.view, View::Silent(_));
    Some(if is_new { agree(empty) } else { Step::Store(Record::Joining) })
}
