//! `etcdctl doctor` with one endpoint: the real rules, on the members' real reports.

use backup::layout::Timeline;
use backup::newest;
use doctor::{Cause, Facts, Finding, Member, Observation, State, View};
use proto::oxetcd::v1::{ReportRequest, ReportResponse, SelfCheckRequest, SelfCheckResponse};
use service::{Caller, Service as _};
use startup::empty_start::Joiner;

use super::site::Site;
use crate::network::number_of;
use crate::tasks::SimTasks;

/// The findings that say that there is, or was, another history.
const FORKS: [&str; 7] = [
    "quorum-rolled-back",
    "separate-clusters",
    "history-mismatch",
    "data-mismatch",
    "history-replaced",
    "backup-not-restored",
    "backup-forked",
];

/// The findings at one endpoint; none if it does not respond.
#[derive(Default)]
pub(super) struct Diagnosis(Vec<Finding>);

impl Diagnosis {
    pub fn names(&self) -> Vec<&'static str> {
        self.0.iter().map(|finding| finding.name).collect()
    }

    pub fn has(&self, name: &str) -> bool {
        self.names().contains(&name)
    }

    /// The first finding about another history.
    pub fn fork(&self) -> Option<&'static str> {
        self.names().into_iter().find(|name| FORKS.contains(name))
    }

    pub fn is_critical(&self) -> bool {
        self.0.iter().any(|finding| finding.severity == doctor::Severity::Critical)
    }

    /// All advice and commands, the last resorts last.
    pub fn advice(&self) -> String {
        let first = self.0.iter().flat_map(|it| [it.advice, &it.command.text]);
        let last = self
            .0
            .iter()
            .flat_map(|it| &it.last_resort)
            .flat_map(|it| [it.advice, &it.command.text]);
        first.chain(last).collect::<Vec<_>>().join("\n")
    }
}

/// Examines the cluster of the member on machine `number`.
pub(super) fn of(site: &mut Site, number: usize) -> Diagnosis {
    let indexes =
        Vec::from_iter(site.all().map(|it| Some(site.sim.node(it)?.raft().committed.get())));
    let Some(own) = query(site, number) else { return Diagnosis::default() };
    let (cluster, mut members) = (own.0.header.unwrap_or_default().cluster_id, Vec::new());
    let (mut views, mut commit_index) = (Vec::new(), 0);
    for info in own.0.members.clone() {
        let is_listed = |at: &usize| {
            site.sim.node(*at).is_some_and(|it| {
                (it.cluster_id().get(), it.member_id().get()) == (cluster, info.id)
            })
        };
        let at = info.peer_urls.first().and_then(|url| number_of(url)).filter(is_listed);
        let at = at.filter(|at| *at == number || !info.client_urls.is_empty());
        let state = match at
            .and_then(|at| if at == number { Some(own.clone()) } else { query(site, at) })
        {
            Some((report, check)) => {
                let (status, members) =
                    (report.status.clone().unwrap_or_default(), report.members.clone());
                views.push(View { endpoint: info.name.clone(), status, members, started: None });
                State::Observed(Box::new(Observation::of_report(&report, Ok(check))))
            }
            None => State::Unreachable(Cause::Other, "it does not respond".to_owned()),
        };
        commit_index = commit_index.max(at.and_then(|at| indexes[at]).unwrap_or(0));
        members.push(Member { info, state });
    }
    let diagnosis =
        Diagnosis(doctor::examine(&Facts { views, commit_index, ..Facts::new(members) }).findings);
    site.sim
        .kernel
        .trace(&site.sim.machines[number].name(), format_args!("doctor: {:?}", diagnosis.names()));
    diagnosis
}

/// A member's responses, with what the server's process adds to them.
fn query(site: &mut Site, number: usize) -> Option<(ReportResponse, SelfCheckResponse)> {
    let (handle, machine) = (site.sim.servers.get(number)?, &site.sim.machines[number]);
    let (source, joiner) =
        (machine.backup.upgrade()?, machine.joining.as_ref().map(|it| it.joiner.clone()));
    let is_new = joiner.as_ref().and_then(|it| it.get()).is_none_or(Joiner::has_bootstrapped);
    let network = site.sim.net.endpoint(machine.owner(), SimTasks::external(&site.sim.kernel));
    let joiner = joiner.filter(|_| site.cluster.is_auto);
    let (mut report, mut check) = site.call(async move {
        let (server, caller) = (handle.server, Caller::default());
        let report = server.report(&caller, ReportRequest::default()).await.ok()?;
        let mut check = server.self_check(&caller, SelfCheckRequest::default()).await.ok()?;
        if let Some(joiner) = joiner {
            let members = handle.node.view().cluster.members().cloned().collect();
            let obstacle =
                joiner.get()?.rehearse(handle.node.member_id(), members, &*network).await;
            check.restore_obstacle =
                obstacle.or_else(|| source.restore_obstacle()).unwrap_or_default();
        }
        check.backup = Some(source.report());
        Some((report, check))
    })??;
    let timeline = Timeline::parse(&check.backup.as_ref()?.timeline);
    if let Some((own, empty_ms)) = timeline.zip(site.hosts[number].empty_ms).filter(|_| is_new) {
        check.unrestored_timelines =
            newest::unrestored(&site.bucket.reader(), own, empty_ms).ok()?;
    }
    // The simulated links reach any process at a peer's address.
    let running: Vec<_> = site
        .all()
        .filter_map(|it| site.sim.node(it))
        .map(|node| (node.cluster_id(), node.member_id()))
        .collect();
    let cluster = report.header?.cluster_id;
    for peer in &mut report.peers {
        peer.connected &= running.iter().any(|it| (it.0.get(), it.1.get()) == (cluster, peer.id));
    }
    Some((report, check))
}
