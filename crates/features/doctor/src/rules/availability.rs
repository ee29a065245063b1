//! The leader, members that are down, and the quorum.

use display::shell_word;
use proto::outage::Outage;
use proto::self_check::Subject;

use super::consistency::other_cluster_at;
use super::{tolerance, waiting};
use crate::shell::Flag;
use crate::{Cause, Commands, Facts, Finding, Member, Remedy, Severity, State, shell};

/// Over a slower link, a peer that works may need more than a second to respond. In microseconds.
const PROMPT_ROUND_TRIP_MAX: u64 = 200_000;

/// How a member fails to take part in raft.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Down {
    Stopped,
    Hangs,
    CutOff,
    /// It runs without its data.
    Waits,
}

pub fn has_leader(facts: &Facts) -> bool {
    facts.observed().any(|(_, observation)| observation.status.leader != 0)
}

/// Whether the requests of all peers that checked the member `id` timed out. False if no peer
/// checked it, or if a link to it is slow enough to explain a timeout.
fn is_silent(facts: &Facts, id: u64) -> bool {
    let checks = || facts.observed().map(|(_, it)| &it.check).filter(|it| it.header.is_some());
    let is_far = facts.views_of(id).any(|peer| peer.round_trip_us > Some(PROMPT_ROUND_TRIP_MAX));
    !is_far && checks().next().is_some() && checks().all(|it| it.silent_peers.contains(&id))
}

fn knows_peers(facts: &Facts) -> bool {
    facts.observed().any(|(_, it)| it.has_report || it.history.is_some())
}

/// Why a member takes no part in raft; `None` if it does, as far as is known.
fn why_down(facts: &Facts, member: &Member) -> Option<(Down, String)> {
    if super::history::is_shut_out(facts, member.info.id) {
        return Some((Down::CutOff, "has another history; follow history-mismatch".to_owned()));
    }
    if other_cluster_at(facts, member).is_some() {
        return Some((
            Down::CutOff,
            "runs in another cluster; follow separate-clusters".to_owned(),
        ));
    }

    let views = || facts.views_of(member.info.id);
    // A slow member misses the short timeouts of queries and probes, but responds to a dial.
    let mut dials = facts.trials().flat_map(|(_, trial)| &trial.dials);
    let is_dialed = dials.any(|it| it.member_id == member.info.id && it.error.is_empty());
    let is_silent = !is_dialed && is_silent(facts, member.info.id);
    // The connections of a stalled member stay open for a while, but its probes fail.
    let works =
        !is_silent && views().any(|it| it.connected && (is_dialed || it.round_trip_us.is_some()));
    let is_connected = views().any(|peer| peer.connected);

    let (down, why) = match &member.state {
        State::Unreachable(
            Cause::OutOfService(Outage::Joining) | Cause::WaitsForDirectory,
            why,
        ) => (Down::Waits, &**why),
        // Such a member runs. Other rules report its outage or its client URLs.
        State::Unreachable(Cause::OutOfService(_) | Cause::Slow, _) => return None,
        // Without the metrics of a Go member, nothing is known about its peers.
        State::Unreachable(Cause::LocalUrls | Cause::Hidden, _) if !knows_peers(facts) => {
            return None;
        }
        State::Unreachable(..) if works => return None,
        State::Unreachable(Cause::Hangs, why) => (Down::Hangs, &**why),
        State::Unreachable(Cause::Untrusted, _) if is_connected => return None,
        State::Unreachable(Cause::Untrusted, _) => (Down::CutOff, "runs, but has no peer"),
        // A fault of DNS or a firewall fails the peers' queries too, but not raft's open streams.
        State::Unreachable(Cause::Unresolved | Cause::DropsDials, _) if is_connected => {
            return None;
        }
        State::Unreachable(
            Cause::Other | Cause::OtherCluster(_) | Cause::Unresolved | Cause::DropsDials,
            why,
        ) => (Down::Stopped, &**why),
        State::NotQueried | State::Unreachable(Cause::LocalUrls | Cause::Hidden, _)
            if is_silent =>
        {
            (Down::Hangs, "hangs, or its machine cannot be reached")
        }
        State::NotQueried | State::Unreachable(Cause::LocalUrls | Cause::Hidden, _)
            if !is_connected =>
        {
            (Down::Stopped, "not connected")
        }
        State::Observed(it) if it.status.leader == 0 && has_leader(facts) => {
            (Down::CutOff, "responds, but is cut off from the leader")
        }
        State::NotQueried
        | State::Unreachable(Cause::LocalUrls | Cause::Hidden, _)
        | State::Observed(_) => {
            return None;
        }
    };
    Some((down, why.to_owned()))
}

/// Whether the member is stopped, hangs, is being repaired or is in another cluster, which explains
/// why connections to it fail.
pub fn is_absent(facts: &Facts, member: &Member) -> bool {
    member.outage() == Some(Outage::Repairing)
        || other_cluster_at(facts, member).is_some()
        || why_down(facts, member).is_some_and(|(down, _)| down != Down::CutOff)
}

/// The members that take no part in raft, ordered by label, each with the kind and the reason.
fn down_members(facts: &Facts) -> Vec<(&Member, Down, String)> {
    let down = |member| why_down(facts, member).map(|(down, why)| (member, down, why));
    let mut down: Vec<_> = facts.members.iter().filter_map(down).collect();
    down.sort_by_key(|(member, ..)| member.label());
    down
}

/// The first step towards bringing a member back.
fn revive(member: &Member, down: Down) -> Commands {
    match (down, member.info.peer_urls.first()) {
        (Down::Hangs, _) => member.on_host("ps -C etcd -o pid,stat,wchan,args"),
        (Down::Waits, _) => waiting::show_reason(member),
        (_, None) => member.etcd_on_host(),
        (Down::CutOff, Some(url)) => {
            Commands::plain(format!("curl -m 5 {}", shell_word(format!("{url}/version"))))
        }
        (Down::Stopped, _) => {
            let mut flags = vec![Flag::new("initial-advertise-peer-urls", member.peer_urls())];
            if member.info.name.is_empty() {
                flags.push(Flag::new("initial-cluster-state", "existing"));
            }
            member.etcd(&flags)
        }
    }
}

/// The numbers of voters.
struct Voters {
    all: usize,
    up: usize,
    quorum: usize,
}

impl Voters {
    fn count(facts: &Facts) -> Self {
        let voters = || facts.members.iter().filter(|member| !member.info.is_learner);
        let up = voters().filter(|member| why_down(facts, member).is_none()).count();
        Self { all: voters().count(), up, quorum: voters().count() / 2 + 1 }
    }

    fn describe(&self) -> String {
        format!("voters up: {} of {}; a quorum is {}", self.up, self.all, self.quorum)
    }
}

impl Facts {
    /// Whether `member` has stopped, hangs or waits for data. One that is cut off is not down.
    #[must_use]
    pub fn is_down(&self, member: &Member) -> bool {
        matches!(why_down(self, member), Some((Down::Stopped | Down::Hangs | Down::Waits, _)))
    }

    /// How many more voters can fail before the quorum is lost; `None` if it is lost. Only the links
    /// that can be opened anew count.
    #[must_use]
    pub fn failures_tolerated(&self) -> Option<usize> {
        let voters = Voters::count(self);
        if voters.up < voters.quorum {
            return None;
        }
        let up =
            self.members.iter().filter(|it| !it.info.is_learner && why_down(self, it).is_none());
        Some(tolerance::failures(&Vec::from_iter(up), voters.quorum))
    }
}

pub fn no_leader(facts: &Facts) -> Finding {
    let mut evidence = facts.evidence(|observation| {
        if has_leader(facts) {
            return None;
        }
        Some(match observation.status.raft_term {
            0 => "no leader".to_owned(),
            term => format!("no leader in term {term}"),
        })
    });

    let voters = Voters::count(facts);
    let lacks_quorum = !evidence.is_empty() && voters.up < voters.quorum;
    let (advice, command) = if lacks_quorum {
        let mut down = down_members(facts);
        down.retain(|(member, ..)| !member.info.is_learner);
        let names: Vec<_> = down.iter().map(|(member, ..)| member.label()).collect();
        evidence.extend([voters.describe(), format!("voters down: {}", names.join(", "))]);
        (
            "Bring voters back on their data directories until there is a quorum. Until then, \
             membership changes, logins and all other writes time out.",
            shell::lines(down.iter().map(|(member, down, _)| revive(member, *down))),
        )
    } else {
        (
            "An election takes a few seconds. If there is still no leader, check from each \
             member's machine that the peer URLs respond, and read the members' logs.",
            shell::lines(facts.members.iter().map(|member| revive(member, Down::CutOff))),
        )
    };

    Finding {
        name: "no-leader",
        severity: Severity::Critical,
        summary: "The cluster has no leader, so writes and linearizable reads fail.".to_owned(),
        evidence,
        advice,
        command,
        last_resort: lacks_quorum.then(|| recover(facts)),
    }
}

/// Only the survivors' logs show which is the best, so the choice is left to `recover plan`.
pub fn recovery_plans(facts: &Facts) -> Commands {
    let plans = facts.observed().map(|(member, observation)| {
        let known = Some(&*observation.check.data_dir).filter(|dir| !dir.is_empty());
        member.on_host(&format!("etcdutl recover plan {}", shell_word(known.unwrap_or("DATA_DIR"))))
    });
    shell::lines(plans)
}

fn recover(facts: &Facts) -> Remedy {
    Remedy {
        advice: "Only if those voters are lost for good, and not just cut off: stop all members, and \
                 make a plan from each directory that is left. Follow the one with the highest last \
                 term, and then the highest last index; it says which writes may be lost. To keep \
                 the cluster ID or v2 data, start that survivor once with --force-new-cluster instead, \
                 as in the plan's last command.",
        command: recovery_plans(facts),
    }
}

/// All removals come first: a cluster accepts no new voter while another is down.
fn replace(facts: &Facts, down: &[(&Member, Down, String)]) -> Remedy {
    let members = || down.iter().map(|(member, ..)| member);
    let removals = members().map(|member| format!("member remove {:x}", member.info.id));
    let additions = members().filter(|member| !member.info.name.is_empty()).map(|member| {
        let role = if member.info.is_learner { " --learner" } else { "" };
        format!(
            "member add {} --peer-urls={}{role}",
            shell_word(&member.info.name),
            member.peer_urls()
        )
    });
    Remedy {
        advice: "If a member's data is lost for good, replace it. After each addition, start the \
                 member with an empty data directory and the settings that the command prints. An \
                 oxetcd member with --join needs no command: start it with an empty directory. \
                 Under kubeadm, do not use --join, but let kubeadm add the member.",
        command: shell::lines(removals.chain(additions).map(|words| facts.etcdctl(&words))),
    }
}

pub fn member_down(facts: &Facts) -> Finding {
    let mut down = down_members(facts);
    let voters = Voters::count(facts);
    // These members are in history-mismatch, separate-clusters, or the findings of `waiting`.
    down.retain(|(member, ..)| {
        !super::history::is_shut_out(facts, member.info.id)
            && other_cluster_at(facts, member).is_none()
            && !waiting::is_waiting(member)
    });

    let all = |kind| down.iter().all(|(_, down, _)| *down == kind);
    let line = |(member, _, why): &(&Member, Down, String)| {
        format!("{} (ID {:x}): {why}", member.label(), member.info.id)
    };
    let has_quorum = voters.up >= voters.quorum;
    Finding {
        name: "member-down",
        severity: Severity::critical_if(!has_quorum),
        summary: match (down.len(), all(Down::Hangs)) {
            (1, _) if all(Down::CutOff) => "A member runs, but is cut off.".to_owned(),
            (count, _) if all(Down::CutOff) => format!("{count} members run, but are cut off."),
            (1, true) => "A member hangs.".to_owned(),
            (1, false) => "A member is down.".to_owned(),
            (count, true) => format!("{count} members hang."),
            (count, false) => format!("{count} members are down."),
        },
        evidence: down.iter().map(line).collect(),
        advice: if all(Down::Hangs) {
            "Check its machine and its process. In state T, resume the process with kill -CONT; in \
             state D, it waits for a disk. Otherwise kill it and restart it on its data directory."
        } else if all(Down::CutOff) {
            "Check the network and the certificates between the peer URLs, in both directions."
        } else if all(Down::Stopped) {
            "Start the member as usual, for example with systemctl start etcd, or repair its \
             network. By hand, it needs its data directory and all its other flags."
        } else {
            "Start a stopped member as usual, with all its flags. Resume or restart one that hangs, \
             and repair the network of one that is cut off."
        },
        command: shell::lines(down.iter().map(|(member, down, _)| revive(member, *down))),
        // A change of the membership needs a leader and a quorum.
        last_resort: (has_quorum && has_leader(facts)).then(|| replace(facts, &down)),
    }
}

pub fn member_unreachable(facts: &Facts) -> Finding {
    let mut evidence = Vec::new();
    let mut commands = Vec::new();
    let mut is_network = false;
    for member in facts.members.iter().filter(|member| why_down(facts, member).is_none()) {
        let State::Unreachable(cause, reason) = &member.state else { continue };
        match cause {
            Cause::Unresolved | Cause::DropsDials => {
                is_network = true;
                for url in &member.info.client_urls {
                    let page = shell_word(format!("{url}/version"));
                    commands.push(Commands::plain(format!("curl -v -m 30 {page}")));
                }
            }
            Cause::Hangs | Cause::Slow | Cause::Other | Cause::OtherCluster(_) => {
                commands.push(member.on_host("ss -ltnp"));
            }
            _ => continue,
        }
        evidence.push(format!("{}: {reason}", member.label()));
    }

    Finding {
        name: "member-unreachable",
        severity: Severity::Warning,
        summary: "A member runs, but its client URLs fail or are slow.".to_owned(),
        evidence,
        advice: if is_network {
            "Check the name servers of this machine, and the firewalls on the way to the member. If \
             the URL is wrong, correct --advertise-client-urls, or add a working one to --endpoints."
        } else {
            "See where it listens. Set --advertise-client-urls to a URL that clients can reach, \
             or add a working one to --endpoints. For a slow member, raise --command-timeout. \
             A permanent learner needs the URL of a current voter."
        },
        command: shell::lines(commands),
        last_resort: None,
    }
}

pub fn member_out_of_service(facts: &Facts) -> Finding {
    let line = |member: &Member| Some(format!("{}: {}", member.label(), member.outage()?.text()));
    let with_data = facts.members.iter().filter(|member| !waiting::is_waiting(member));
    let outages = Vec::from_iter(with_data.clone().filter_map(Member::outage));
    let first = Outage::ALL.iter().copied().find(|outage| outages.contains(outage));
    let mut evidence: Vec<String> = with_data.filter_map(line).collect();
    if !evidence.is_empty() {
        evidence.extend(super::decisions::reasons(facts, Subject::Outage));
    }

    let voters = facts.members.iter().filter(|member| !member.info.is_learner);
    let mut up = voters.filter(|member| why_down(facts, member).is_none());
    let none_serves = up.all(|member| member.outage().is_some());
    Finding {
        name: "member-out-of-service",
        severity: Severity::critical_if(none_serves),
        summary: "A member runs, but serves no clients.".to_owned(),
        evidence,
        advice: outage_advice(first),
        command: facts.etcdctl("endpoint status --cluster -w table"),
        last_resort: None,
    }
}

/// Each text names the state that it is for, because other members may have other outages.
const fn outage_advice(outage: Option<Outage>) -> &'static str {
    match outage {
        Some(Outage::Repairing) => {
            "A repair copies another member's data. If it does not finish, check that the other \
             voters run and that the member reaches their peer URLs. Its log says what it waits for."
        }
        Some(Outage::Removed) => {
            "A removed member exits by itself. If it keeps running, read its log, and compare the \
             member lists of its peers."
        }
        Some(Outage::Duplicate) => {
            "Several servers were each restored as a cluster of one. If one has served, stop the \
             others, restart it, and save a new snapshot from it. Then stop all of them, and restore \
             each as this member's log says. To keep only one, stop the others and restart it."
        }
        Some(Outage::Superseded) => {
            "A member with another history stays out of service until it is resynced. Decide first \
             which history to keep: follow history-mismatch, or read its log."
        }
        Some(Outage::LogConflict) => {
            "A member that has committed entries which a quorum lacks stays out of service, and \
             keeps its files. Decide which side to keep: follow quorum-rolled-back, or read its log."
        }
        Some(Outage::NoMajority) => {
            "While no majority of the voters holds the same data, none serves. Decide which data to \
             keep, and follow data-mismatch."
        }
        Some(Outage::Diverged) => {
            "A member with other data stays out of service until it is resynced. Decide first \
             which data to keep: follow data-mismatch, or read its log. If the majority runs Go \
             etcd, remove the member and add it again instead."
        }
        Some(Outage::Claimed) => {
            "A new member that another cluster dials has probably lost its data. Mount its volume, \
             or stop it, remove it from that cluster and add it again. If its host is reused for a \
             new cluster, remove it from the old one, empty its data directory and start it again."
        }
        Some(Outage::DiskFull) => {
            "Free space on the full disk, but delete none of the member's files. The member returns \
             once it has room and has caught up."
        }
        Some(Outage::NotReady) => {
            "A starting member serves once it has caught up with a quorum. If that lasts, check \
             that the other voters run and that it reaches their peer URLs."
        }
        Some(Outage::Unconfirmed) => {
            "A new or restored member serves once a quorum holds the same data. If that lasts, \
             check that the other voters run, and follow the other findings."
        }
        _ => "Follow the other findings, or read its log.",
    }
}

/// The errors in a status that no other rule explains, such as that the member is not ready.
pub fn member_error(facts: &Facts) -> Finding {
    let evidence = facts.evidence(|observation| {
        let errors = &observation.status.errors;
        let shortages = crate::disk_shortage(&observation.status).iter().count();
        let has_other = observation.status.leader != 0
            && observation.outage().is_none_or(|outage| outage == Outage::NotReady)
            && errors.len() > observation.alarms().count() + shortages;
        has_other.then(|| errors.iter().map(display::name).collect::<Vec<_>>().join("; "))
    });
    Finding {
        name: "member-error",
        severity: Severity::Warning,
        summary: "A member has a leader, but reports an error.".to_owned(),
        evidence,
        advice: "A member that has just started is ready once it has caught up. Otherwise read its log.",
        command: facts.etcdctl("endpoint status --cluster -w table"),
        last_resort: None,
    }
}

pub fn endpoint_unusable(facts: &Facts) -> Finding {
    Finding {
        name: "endpoint-unusable",
        severity: Severity::Warning,
        summary: "An endpoint fails, and no member advertises it.".to_owned(),
        evidence: facts.failed_endpoints.clone(),
        advice: "It may be outdated, or belong to another cluster. Compare it with the client URLs.",
        command: facts.etcdctl("member list -w table"),
        last_resort: None,
    }
}

pub fn no_failure_tolerated(facts: &Facts) -> Finding {
    let voters = Voters::count(facts);
    // A sole member that only its own machine can reach is not meant to be highly available.
    let mut listeners = facts.observed().flat_map(|(_, observation)| &observation.listeners);
    let is_local = voters.all == 1 && listeners.all(|listener| listener.loopback);
    let is_at_limit = facts.failures_tolerated() == Some(0) && !is_local;
    let mut evidence = Vec::new();
    if is_at_limit {
        evidence.push(voters.describe());
    }

    let learner = facts.members.iter().find(|it| {
        it.info.is_learner && !facts.is_permanent_learner(it) && why_down(facts, it).is_none()
    });
    let (advice, command) = match learner {
        _ if is_at_limit && voters.up > voters.quorum => {
            evidence.push(
                "not all of them can connect to each other, store entries and serve reads"
                    .to_owned(),
            );
            (
                "Fix the other findings before you restart any member.",
                facts.etcdctl_for_all("doctor"),
            )
        }
        _ if facts.members.iter().any(|it| other_cluster_at(facts, it).is_some()) => {
            ("Follow the advice for separate-clusters.", facts.etcdctl_for_all("doctor"))
        }
        _ if voters.up < voters.all => (
            "Bring the other voters back before you restart any member that works.",
            shell::lines(down_members(facts).iter().map(|(member, down, _)| revive(member, *down))),
        ),
        Some(learner) => (
            "Grow to three voters. Promote the learner once it has caught up.",
            facts.etcdctl(&format!("member promote {:x}", learner.info.id)),
        ),
        None => (
            "Grow to three voters: add each with etcdctl member add --learner, start it, and \
             promote it. An oxetcd member with --join does all that itself. Under kubeadm, do not \
             use --join, but join control-plane nodes.",
            facts.etcdctl("member list -w table"),
        ),
    };

    Finding {
        name: "no-failure-tolerated",
        severity: Severity::Warning,
        summary: "The cluster stops if one more voter fails.".to_owned(),
        evidence,
        advice,
        command,
        last_resort: None,
    }
}
