//! Membership changes, and tracking of which machines are members, spares or removed.
//!
//! Invariant: a machine whose member was removed never joins again, unless it never ran.

use std::time::Duration;

use env::{Rng as _, SeededRng, WallTime};
use membership::{Change, Cluster, Member, Url};
use node::ClusterState;
use types::{Index, MemberId};

use crate::machine::Machine;
use crate::network::url;
use crate::servers::ServerHandle;
use crate::sim::{Exit, Sim};

/// How long a removed member keeps running.
const REMOVAL_DELAY: Duration = Duration::from_secs(2);
/// The delay between adding a learner and a premature request to promote it.
const EARLY_PROMOTION_DELAY: Duration = Duration::from_millis(200);

/// A machine's relation to the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Not yet a member.
    Spare,
    /// A current member.
    Member,
    /// A former member.
    Removed,
    /// Removed by `--force-new-cluster` before the run. It has another history, so it has no clients
    /// and no backup, and no oracle compares it.
    Stranded,
}

impl Sim {
    /// All machines but the stranded ones, which come last.
    pub(crate) fn hosts(&self) -> &[Machine] {
        &self.machines[..self.machines.partition_point(|it| it.role != Role::Stranded)]
    }

    /// The membership as seen by the running member with the highest applied index.
    pub(crate) fn newest_cluster(&self) -> Option<Cluster> {
        let running = self.hosts().iter().filter_map(|machine| machine.running());
        let views = running.map(|running| running.node().view());
        Some(views.max_by_key(|view| view.index)?.cluster.clone())
    }

    /// The highest applied index of any running member.
    pub(crate) fn newest_index(&self) -> Option<Index> {
        let running = self.hosts().iter().filter_map(|machine| machine.running());
        running.map(|running| running.node().view().index).max()
    }

    /// The machines of all voters, including one that is permanently down.
    pub(crate) fn voters(&self) -> Vec<usize> {
        let cluster = self.newest_cluster();
        let voters = cluster.iter().flat_map(Cluster::members).filter(|one| !one.is_learner);
        voters.filter_map(|one| crate::network::number_of(one.peer_urls.first()?)).collect()
    }

    /// Updates each machine's role from the current membership.
    pub(crate) fn update_roles(&mut self) {
        let Some(cluster) = self.newest_cluster() else { return };
        let initial: Vec<String> = cluster
            .members()
            .flat_map(|member| &member.peer_urls)
            .filter_map(|at| Some(format!("m{}={at}", crate::network::number_of(at)? + 1)))
            .collect();
        for number in 0..self.machines.len() {
            let machine = &mut self.machines[number];
            let is_own = |at: &String| crate::network::number_of(at) == Some(number);
            let is_member = cluster.members().any(|member| member.peer_urls.iter().any(is_own));
            let joins = machine.options.cluster_state == ClusterState::Existing;
            match machine.role {
                Role::Spare if is_member => {
                    machine.role = Role::Member;
                    machine.options.cluster_state = ClusterState::Existing;
                    machine.options.initial_cluster = initial.join(",");
                }
                // Before the member ever ran, it was removed, or no running member knows that it
                // was added.
                Role::Member if !machine.has_run && joins && !is_member => {
                    machine.role = Role::Spare;
                    self.erase(number);
                }
                // Until the member has a WAL, its initial cluster must list the current members.
                Role::Member if !machine.has_run => {
                    let configured = &mut machine.options.initial_cluster;
                    *configured =
                        if joins { initial.join(",") } else { std::mem::take(configured) };
                }
                Role::Member if machine.id.is_some_and(|id| cluster.is_removed(id)) => {
                    machine.role = Role::Removed;
                    let name = machine.name();
                    if machine.joining.is_some() && !self.faults_stopped {
                        self.oracles.report(format!("{name} has its data, and was removed"));
                    }
                    self.kernel.trace(&name, format_args!("is removed"));
                    self.kernel
                        .after(REMOVAL_DELAY, move |sim| sim.terminate(number, Exit::Killed));
                }
                _ => {}
            }
        }
    }
}

/// Requests a membership change: an add, an update, a removal or a promotion.
pub(crate) fn change(sim: &mut Sim, rng: &mut SeededRng) {
    let all = sim.servers.all();
    let Some(target) = all.get(rng.below(all.len().max(1) as u64) as usize).cloned() else {
        return;
    };
    let Some(cluster) = sim.newest_cluster() else { return };
    let members: Vec<Member> = cluster.members().cloned().collect();
    let spare = sim.machines.iter().position(|machine| machine.role == Role::Spare);
    let learner = members.iter().find(|member| member.is_learner);
    match (rng.below(8), spare, learner) {
        (0, _, Some(learner)) => promote(sim, target, learner.id),
        (1..4, Some(spare), _) => add(sim, target, spare, rng.below(4) > 0, rng.below(3) == 0),
        // Keep at least three members, because a smaller cluster would soon lose its quorum.
        (7, ..) if members.len() > 3 => {
            let chosen = members[rng.below(members.len() as u64) as usize].id;
            request_change(sim, target, Change::Remove(chosen));
        }
        // An update also replaces each change that is not possible now.
        _ if !members.is_empty() => {
            let any = &members[rng.below(members.len() as u64) as usize];
            let Member { id, peer_urls, .. } = learner.filter(|_| rng.below(2) == 0).unwrap_or(any);
            let peer_urls = peer_urls.iter().map(|at| updated_url(sim, at, rng)).collect();
            request_change(sim, target, Change::Update { id: *id, peer_urls });
        }
        _ => {}
    }
}

/// Another URL of the same machine, or the same URL, which also counts as an update. A member that
/// has not run yet keeps the URL that it was added with.
fn updated_url(sim: &Sim, at: &str, rng: &mut SeededRng) -> String {
    let number = crate::network::number_of(at);
    match number.filter(|number| sim.machines[*number].has_run && rng.below(2) == 0) {
        Some(number) => crate::network::other_url(number),
        None => at.to_owned(),
    }
}

/// Adds a member. For a learner, may also request its promotion before it has any data.
pub(crate) fn add(
    sim: &mut Sim,
    target: ServerHandle,
    spare: usize,
    is_learner: bool,
    promotes_early: bool,
) {
    let at = url(spare);
    let urls: Vec<Url> = at.parse().into_iter().collect();
    let id = membership::ids::added_member_id(&urls, WallTime(sim.kernel.now().0));
    let member = Member { id, peer_urls: vec![at], is_learner, ..Member::default() };
    if is_learner && promotes_early {
        let target = target.clone();
        sim.kernel.after(EARLY_PROMOTION_DELAY, move |sim| promote(sim, target, id));
    }
    request_change(sim, target, Change::Add(member));
}

pub(crate) fn request_change(sim: &mut Sim, target: ServerHandle, change: Change) {
    sim.injected.changes += 1;
    sim.changing += 1;
    let kernel = sim.kernel.clone();
    let cluster = sim.newest_cluster();
    let updated = if let Change::Update { id, .. } = &change { Some(*id) } else { None };
    let is_learner = |id: &MemberId| {
        cluster.iter().flat_map(Cluster::members).any(|one| one.id == *id && one.is_learner)
    };
    let learner = updated.filter(is_learner);
    sim.spawn(Box::pin(async move {
        let (actor, message) = (format!("m{}", target.number + 1), format!("{change:?}"));
        kernel.trace(&actor, format_args!("proposes {message}"));
        match target.node.cluster().change_members(change).await {
            Ok(members) => {
                kernel.trace(&actor, format_args!("has {} members", members.len()));
                let is_voter =
                    |id| members.iter().any(|member| member.id == id && !member.is_learner);
                if let Some(id) = learner.filter(|id| is_voter(*id)) {
                    kernel.after(Duration::ZERO, move |sim| check_became_voter(sim, id));
                }
            }
            Err(error) => kernel.trace(&actor, format_args!("membership change failed: {error}")),
        }
        kernel.after(Duration::ZERO, |sim| sim.changing -= 1);
    }));
}

/// An update left a learner as a voter, which is valid only if a promotion was requested.
fn check_became_voter(sim: &mut Sim, id: MemberId) {
    if !sim.promoting.contains(&id) {
        sim.oracles.report(format!("{id} became a voter without a promotion"));
    }
}

/// Checks a promotion, which is allowed only if the learner has caught up with the leader.
fn check_promotion(sim: &mut Sim, id: MemberId) {
    let at = sim.newest_cluster().and_then(|cluster| {
        let member = cluster.members().find(|member| member.id == id)?;
        crate::network::number_of(member.peer_urls.first()?)
    });
    if let Some(number) = at.filter(|number| !sim.machines[*number].has_run) {
        sim.oracles.report(format!("m{} was promoted but never ran", number + 1));
    }
}

fn promote(sim: &mut Sim, target: ServerHandle, id: MemberId) {
    sim.injected.changes += 1;
    sim.promoting.insert(id);
    let kernel = sim.kernel.clone();
    sim.spawn(Box::pin(async move {
        let actor = format!("m{}", target.number + 1);
        match target.node.cluster().promote_member(id, None).await {
            Ok(_) => {
                kernel.trace(&actor, format_args!("has promoted {id}"));
                kernel.after(Duration::ZERO, move |sim| check_promotion(sim, id));
            }
            Err(error) => kernel.trace(&actor, format_args!("fails to promote {id}: {error}")),
        }
    }));
}
