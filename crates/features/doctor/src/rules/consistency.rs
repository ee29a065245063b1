//! Differences between members: clusters, data and versions.

use proto::etcdserverpb::{AlarmType, HashKvResponse};
use proto::oxetcd::v1::Agreement;
use proto::self_check::OtherCluster;
use std::collections::BTreeSet;

use super::{agreement, history};
use crate::versions::{downgrade_target, is_go};
use crate::{
    Cause, Commands, Facts, Finding, Hash, Member, Observation, Severity, State, Unchecked, View,
    label,
};

/// The advice for separate clusters, after the check for a cause that needs no choice among them.
macro_rules! after_token_check {
    ($advice:literal) => {
        concat!(
            "If all members were just restored or bootstrapped, check first that they got the same \
             --initial-cluster-token and --initial-cluster. Restored members also need the same \
             snapshot and --bump-revision; without that flag, Go's etcdutl derives other IDs than \
             oxetcd's. If any of these differ, stop the members that have had no leader since, move \
             their data directories aside, and restore or bootstrap them again with equal values. \
             For any other cause: ",
            $advice
        )
    };
}

/// Whether two processes have one member ID. Members with equal flags, as in containers, derive
/// equal IDs.
fn is_twin(own: &View, other: &View) -> bool {
    member_id(own) == member_id(other)
        && own.started.zip(other.started).is_some_and(|(own, other)| own != other)
}

fn member_id(view: &View) -> u64 {
    view.status.header.unwrap_or_default().member_id
}

/// A printable line for each member ID that several processes have.
fn twin_evidence(facts: &Facts) -> Vec<String> {
    let views = || facts.views.iter();
    let twins = views().filter(|own| views().any(|other| is_twin(own, other)));
    let ids: BTreeSet<u64> = twins.map(member_id).collect();
    let describe = |id| {
        let sharing = views().filter(|view| member_id(view) == id);
        let endpoints = Vec::from_iter(sharing.map(|view| display::name(&view.endpoint)));
        format!(
            "{} are all member {}; start or restore each with its own name and peer URL",
            endpoints.join(", "),
            facts.label_of(id)
        )
    };
    ids.into_iter().map(describe).collect()
}

/// Whether `other` is not a part of the cluster of `own`.
fn excludes(own: &View, other: &View) -> bool {
    let [ids, other_ids] = [own, other].map(|view| view.status.header.unwrap_or_default());
    // `--force-new-cluster` keeps the cluster's ID. A member that only lags has no other leader.
    let is_dropped = ![0, other.status.leader].contains(&own.status.leader)
        && !own.members.is_empty()
        && own.members.iter().all(|member| member.id != other_ids.member_id);
    ids.cluster_id != other_ids.cluster_id || is_twin(own, other) || is_dropped
}

/// The ID of another cluster that responds in place of `member`. While the member takes part in raft,
/// such a response only shows that its URL is wrong.
pub fn other_cluster_at(facts: &Facts, member: &Member) -> Option<u64> {
    match member.state {
        State::Observed(_) => None,
        _ if facts.views_of(member.info.id).any(|peer| peer.connected) => None,
        State::Unreachable(Cause::OtherCluster(id), _) => Some(id),
        _ => {
            let dials = facts.trials().flat_map(|(_, trial)| &trial.dials);
            let mut dials = dials.filter(|dial| dial.member_id == member.info.id);
            dials.find_map(|dial| Some(OtherCluster::parse(&dial.error)?.0))
        }
    }
}

/// The finding from the side of old members that run again after a recovery.
fn member_in_other_cluster(facts: &Facts, mut finding: Finding) -> Finding {
    let lines = Vec::from_iter(facts.members.iter().filter_map(|member| {
        let cluster = other_cluster_at(facts, member)?;
        Some(format!("{}: cluster {cluster:x} responds at its URLs", member.label()))
    }));
    if lines.is_empty() {
        return finding;
    }
    finding.evidence.extend(lines);
    Finding {
        summary: "Another cluster runs at a member's URLs, so clients may see different data."
            .to_owned(),
        advice: after_token_check!(
            "Keep every data directory, and save a snapshot of each cluster with --consistency=s, \
             because their data cannot be merged. If that member was recovered or restored, the \
             others run on outdated directories: stop them now, and have them join it with new \
             directories, as etcdutl recover plan prints. If it was started by mistake, stop it \
             instead."
        ),
        ..finding
    }
}

/// A printable line about each view if they belong to separate clusters, and otherwise none.
pub fn split_evidence(views: &[View]) -> Vec<String> {
    let is_split = views.iter().any(|own| views.iter().any(|it| excludes(own, it)));
    if !is_split {
        return Vec::new();
    }

    let describe = |view: &View| {
        let endpoint = display::name(&view.endpoint);
        let header = view.status.header.unwrap_or_default();
        let mut members: Vec<_> = view.members.iter().map(label).collect();
        members.sort();
        let members = if members.is_empty() { "unknown".to_owned() } else { members.join(", ") };
        format!(
            "{endpoint}: cluster {:x} at revision {}; members: {members}",
            header.cluster_id, header.revision
        )
    };
    views.iter().map(describe).collect()
}

pub fn separate_clusters(facts: &Facts) -> Finding {
    let evidence = split_evidence(&facts.views);
    let is_split = !evidence.is_empty();
    let foreign_requests = facts.evidence(|observation| {
        let requests = &observation.check.agreement.as_ref()?.foreign_requests;
        let cluster = requests.first()?.cluster;
        let senders = requests.iter().filter(|it| it.cluster == cluster);
        let senders = Vec::from_iter(senders.map(|it| format!("{:x}", it.member))).join(", ");
        Some(format!("addressed as a member of cluster {cluster:x} by {senders}"))
    });

    // The command queries every cluster that was seen.
    let mut urls = Vec::from_iter(facts.views.iter().map(|view| view.endpoint.as_str()));
    if !is_split {
        for member in facts.members.iter().filter(|it| other_cluster_at(facts, it).is_some()) {
            urls.extend(member.info.client_urls.first().map(String::as_str));
        }
    }
    urls.retain(|url| !url.is_empty());
    let endpoints = if facts.endpoint.is_some() { Some(urls.join(",")) } else { None };

    let finding = Finding {
        name: "separate-clusters",
        severity: Severity::Critical,
        summary: if is_split {
            "The endpoints belong to separate clusters, so clients see different data."
        } else {
            "Another cluster takes a member for its own, so clients may see different data."
        }
        .to_owned(),
        evidence: evidence
            .into_iter()
            .chain(twin_evidence(facts))
            .chain(foreign_requests)
            .collect(),
        advice: after_token_check!(
            "A sole member that another cluster addresses has probably lost its data. Stop it \
             first, or it will serve an empty store, and then replace it in that cluster. If both \
             have data and should be one cluster, save a snapshot of each with --consistency=s, \
             because their data cannot be merged. Point the clients at the one to keep, and add \
             the others to it with empty data directories. If they are meant to be separate, stop \
             the other cluster's members, or remove this member from their list. The other \
             findings cover only one of the clusters."
        ),
        command: facts.etcdctl_at(endpoints.as_deref(), "endpoint status -w table"),
        last_resort: None,
    };
    member_in_other_cluster(facts, finding)
}

/// The members that raised an alarm, as far as any member knows.
pub fn alarm_evidence(facts: &Facts, kind: AlarmType) -> Vec<String> {
    let alarms = facts.observed().flat_map(|(_, observation)| observation.alarms());
    let ids: BTreeSet<u64> =
        alarms.filter(|alarm| alarm.alarm() == kind).map(|alarm| alarm.member_id).collect();
    let line = |id| match id {
        0 => format!("{} is raised for the cluster", kind.as_str_name()),
        id => format!("{} is raised for {}", kind.as_str_name(), facts.label_of(id)),
    };
    ids.into_iter().map(line).collect()
}

pub fn alarm_corrupt(facts: &Facts) -> Finding {
    Finding {
        name: "alarm-corrupt",
        severity: Severity::Critical,
        summary: "The CORRUPT alarm is active, so the cluster rejects reads and writes.".to_owned(),
        evidence: alarm_evidence(facts, AlarmType::Corrupt),
        advice: if agreement::mismatch(facts).is_some() {
            "Follow the advice for data-mismatch. Then disarm the alarm."
        } else {
            "If a member's data still differs from a majority's, remove that member, move its data \
             directory aside, and add it again. Then disarm the alarm."
        },
        command: facts.etcdctl("alarm disarm"),
        last_resort: None,
    }
}

/// The other members' responses that are comparable with `own`: hashes depend on the compact
/// revision, which members apply at different times.
fn comparable<'a>(hashes: &'a [Hash], own: &Hash) -> Vec<&'a HashKvResponse> {
    let Ok(response) = &own.response else { return Vec::new() };
    let others = hashes.iter().filter(|other| !std::ptr::eq(*other, own));
    let others = others.filter_map(|other| other.response.as_ref().ok());
    others.filter(|other| other.compact_revision == response.compact_revision).collect()
}

pub fn hash_mismatch(facts: &Facts) -> Finding {
    let hashes = facts.hashes.as_deref().unwrap_or_default();
    let mut evidence = Vec::new();
    let mut outvoted = None;
    for own in hashes {
        let Ok(response) = &own.response else { continue };
        let others = comparable(hashes, own);
        if others.iter().all(|other| other.hash == response.hash) {
            continue;
        }
        evidence
            .push(format!("{}: hash {} at revision {}", own.member, response.hash, own.revision));

        // A remedy names a member only if a majority of all hashes agrees against it.
        let votes = |hash| others.iter().filter(|other| other.hash == hash).count();
        if others.iter().any(|it| it.hash != response.hash && votes(it.hash) > hashes.len() / 2) {
            outvoted = response.header.map(|header| header.member_id);
        }
    }

    // A resync copies from a peer, and a peer that does not recognize the member refuses that.
    let can_resync = |it: &Agreement| it.refusing_peers.is_empty();
    let (advice, words) = if agreement::mismatch(facts).is_some() {
        ("Follow the advice for data-mismatch.", None)
    } else if !history::conflicting_sides(facts).is_empty() {
        // The outvoted member may have the only copy of acknowledged writes.
        ("Follow the advice for quorum-rolled-back.", None)
    } else if facts.observed().all(|(_, it)| it.check.agreement.as_ref().is_some_and(can_resync)) {
        let advice = "Decide which members are right, and resync the others from one of them with \
                      --from. A resync keeps the member's former database.";
        (advice, outvoted.map(|id| format!("member resync {id:x}")))
    } else {
        let advice = "Save a snapshot of each member, with --consistency=s. Then remove the member \
                      that differs from the majority, and add it again with an empty data \
                      directory.";
        (advice, outvoted.map(|id| format!("member remove {id:x}")))
    };

    Finding {
        name: "hash-mismatch",
        severity: Severity::Critical,
        summary: "The members have different data at the same revision.".to_owned(),
        evidence,
        advice,
        command: facts.etcdctl_for_all(words.as_deref().unwrap_or("endpoint hashkv --cluster")),
        last_resort: None,
    }
}

pub fn unchecked_hashes(facts: &Facts) -> Vec<Unchecked> {
    let hashes = match &facts.hashes {
        _ if facts.members.len() < 2 => return Vec::new(),
        Ok(hashes) => hashes,
        Err(reason) => return vec![Unchecked { what: "hashes".into(), reason: reason.clone() }],
    };
    let alone = hashes.iter().filter(|hash| comparable(hashes, hash).is_empty());
    let unchecked = alone.map(|hash| Unchecked {
        what: format!("hash of {}", hash.member),
        reason: match &hash.response {
            Ok(_) => "no other member has a hash with the same compact revision".to_owned(),
            Err(error) => error.clone(),
        },
    });
    unchecked.collect()
}

/// `None` for Go etcd, and for a member whose self-check failed.
fn build(observation: &Observation) -> Option<&str> {
    let trial = observation.check.trial.as_ref()?;
    Some(trial.build.as_str()).filter(|build| !build.is_empty())
}

pub fn build_skew(facts: &Facts) -> Finding {
    let builds: Vec<&str> = facts.observed().filter_map(|(_, it)| build(it)).collect();
    // An embedded member reports only its release, which matches every build of that release.
    let differ = |a: &str, b: &str| a.split('+').zip(b.split('+')).any(|(a, b)| a != b);
    let is_mixed = builds.iter().any(|a| builds.iter().any(|b| differ(a, b)));
    Finding {
        name: "build-skew",
        severity: Severity::Warning,
        summary: "The members run different builds of oxetcd.".to_owned(),
        evidence: facts.evidence(|it| build(it).filter(|_| is_mixed).map(display::name)),
        advice: "Install the same program for every member, and restart those that run another, \
                 one at a time. This shows the installed build.",
        command: Commands::plain("etcd --version"),
        last_resort: None,
    }
}

/// A member's product and release, or only its etcd version if the product is unknown.
fn product(observation: &Observation) -> String {
    let version = &observation.status.version;
    let build = observation.check.trial.as_ref().map_or("", |trial| &trial.build);
    let release = build.split_once('+').map_or(build, |(release, _)| release);
    if is_go(observation) {
        format!("Go etcd {version}")
    } else if !release.is_empty() {
        format!("oxetcd {release}")
    } else if observation.has_report {
        "oxetcd".to_owned()
    } else {
        version.clone()
    }
}

pub fn version_skew(facts: &Facts) -> Finding {
    // Peers know only the advertised version, which oxetcd lowers beside older members.
    let by_peers = facts.members.iter().any(|member| matches!(member.state, State::NotQueried));
    // A permanent oxetcd learner adapts to the voters' version, and is no step of an upgrade.
    let counts =
        |it: &&Member| !facts.is_permanent_learner(it) || it.observation().is_some_and(is_go);
    let versions = facts.members.iter().filter(counts).filter_map(|member| {
        let version = match &member.state {
            State::Observed(observation) if by_peers => &observation.advertised_version,
            State::Observed(observation) => &observation.status.version,
            State::NotQueried => &facts.views_of(member.info.id).next()?.version,
            State::Unreachable(..) => return None,
        };
        (!version.is_empty()).then_some((member, version))
    });
    let mut versions: Vec<_> = versions.collect();
    let observed = || versions.iter().filter_map(|(member, _)| member.observation());
    let is_migration = observed().any(is_go) && observed().any(|it| it.has_report);
    // Go etcd can have the same version as oxetcd. The evidence then differs only in the product.
    let shows_products = is_migration && !by_peers;
    if !shows_products && versions.windows(2).all(|pair| pair[0].1 == pair[1].1) {
        versions.clear();
    }

    let evidence = versions.iter().map(|(member, version)| {
        let description = match member.observation() {
            Some(observation) if !by_peers => product(observation),
            _ => format!("advertises {version}"),
        };
        format!("{}: {}", member.label(), display::name(description))
    });

    let advice = if downgrade_target(facts).is_some() {
        "Finish the downgrade: restart the remaining members with the older version, one at a \
         time, and check each before the next."
    } else if is_migration {
        "Finish the migration: swap the remaining members, one at a time, and check each before \
         the next."
    } else {
        "Finish the upgrade or migration: restart the remaining members with the new program, one \
         at a time, and check each before the next."
    };
    Finding {
        name: "version-skew",
        severity: Severity::Warning,
        summary: "The members run different versions.".to_owned(),
        evidence: evidence.collect(),
        advice,
        command: facts.etcdctl("endpoint status --cluster -w table"),
        last_resort: None,
    }
}
