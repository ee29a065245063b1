//! Data directories from before and after a restore that kept the cluster's IDs. `rollback` has the
//! histories that no restore explains.

use std::cmp::Reverse;

use proto::oxetcd::v1::History;

use crate::shell::lines;
use crate::{Commands, Facts, Finding, Remedy, Severity};

/// The members of each history, the one to keep first. Empty if there is only one.
fn sides(facts: &Facts) -> Vec<Vec<&History>> {
    let reports =
        facts.observed().filter_map(|(_, it)| Some(&it.check.agreement.as_ref()?.histories));
    let reports = reports.filter(|all| all.iter().any(|it| it.side != 0));
    // The report of 0.8.0 does not say that a conflict of the logs keeps the sides apart.
    let has_conflict = |all: &[History]| all.iter().any(|it| !it.conflicting.is_empty());
    let best = reports.max_by_key(|all| (has_conflict(all), all[0].has_quorum, all.len()));

    let mut all = Vec::from_iter(best.into_iter().flatten());
    all.sort_by_key(|it| (it.side, it.name.clone()));
    let mut sides = Vec::from_iter(all.chunk_by(|a, b| a.side == b.side).map(<[_]>::to_vec));
    sides.sort_by_key(|it| Reverse((it[0].has_quorum, it[0].is_pending, is_restored(it[0]))));
    sides
}

const fn is_restored(history: &History) -> bool {
    history.is_pending || !history.restore.is_empty()
}

/// Whether the member `id` runs, but on another history than the one to keep.
pub fn is_shut_out(facts: &Facts, id: u64) -> bool {
    sides(facts).iter().skip(1).flatten().any(|it| it.member == id)
}

/// Whether only their committed entries keep the sides apart, and no restore.
fn is_log_conflict(sides: &[Vec<&History>]) -> bool {
    let mut all = sides.iter().flatten();
    all.clone().any(|it| !it.conflicting.is_empty()) && all.all(|it| it.shut_out == it.conflicting)
}

/// The sides whose committed entries conflict, the one with a quorum first.
pub(super) fn conflicting_sides(facts: &Facts) -> Vec<Vec<&History>> {
    Some(sides(facts)).filter(|sides| is_log_conflict(sides)).unwrap_or_default()
}

/// The names of a side's members, and whether they are a quorum.
pub(super) fn label(side: &[&History]) -> String {
    let names = Vec::from_iter(side.iter().map(|it| display::name(&it.name))).join(", ");
    if side[0].has_quorum { format!("{names} (a quorum)") } else { names }
}

pub fn history_mismatch(facts: &Facts) -> Finding {
    let sides = Some(sides(facts)).filter(|sides| !is_log_conflict(sides)).unwrap_or_default();
    let describe = |side: &Vec<&History>| {
        let origin = match side[0].restore.first() {
            Some(id) => format!("from restore {id:x}"),
            None if side[0].is_pending => "restored, and waiting for a quorum".to_owned(),
            None => "from before the restore".to_owned(),
        };
        format!("{}: {origin}", label(side))
    };
    let mut evidence = Vec::from_iter(sides.iter().map(describe));

    let unlisted = sides.iter().skip(1).flatten().filter(|it| !lists(sides[0][0], it));
    evidence.extend(unlisted.map(|it| {
        format!(
            "{} (ID {:x}) is no member of the first history, so it cannot be resynced; stop it, move \
             its data directory away, and replace it like a member that lost its data",
            display::name(&it.name),
            it.member
        )
    }));

    Finding {
        name: "history-mismatch",
        severity: Severity::Critical,
        summary:
            "Only some members were restored, so they exchange no raft messages with the others."
                .to_owned(),
        evidence,
        advice: "If neither side is a quorum, start the missing voters first. A resync keeps the \
                 member's former database and WAL in its data directory. To give all members the \
                 history that is listed first, run:",
        command: sides.first().map(|kept| resyncs(facts, &sides, kept[0])).unwrap_or_default(),
        last_resort: sides.get(1).map(|kept| keep_second(facts, &sides, kept[0])),
    }
}

pub(super) fn keep_second(facts: &Facts, sides: &[Vec<&History>], kept: &History) -> Remedy {
    // A member copies only from a peer whose URL it knows.
    if sides[0].iter().all(|it| lists(kept, it) && lists(it, kept)) {
        return Remedy {
            advice: "To give all members the history that is listed second, run this instead. Then \
                     restart the clients that have cached the other data, such as kube-apiserver.",
            command: resyncs(facts, sides, kept),
        };
    }
    Remedy {
        advice: "The history that is listed second has other members, so a resync cannot return to it. \
                 To keep it instead, stop all members, and follow the plan for its data directories.",
        command: Commands::plain("etcdutl recover plan DATA_DIR"),
    }
}

fn lists(history: &History, peer: &History) -> bool {
    history.started.contains(&peer.member) || history.unstarted.contains(&peer.member)
}

/// The commands that give every side the history of `kept`.
pub(super) fn resyncs(facts: &Facts, sides: &[Vec<&History>], kept: &History) -> Commands {
    let from = if kept.has_quorum {
        String::new()
    } else {
        format!(" --from={}", facts.argument(kept.member))
    };
    // With auth, the present quorum loses its logins midway, and then the kept member has them.
    let has_auth = facts.auth_enabled == Ok(true);
    let source = kept.client_urls.first().filter(|_| has_auth && !kept.has_quorum);
    let others = sides.iter().flatten().filter(|it| it.side != kept.side);
    lines(others.map(|it| match lists(kept, it) {
        true => {
            let words = format!("member resync {}{from}", facts.argument(it.member));
            facts.etcdctl_also_at(source.map(String::as_str), &words)
        }
        false => facts.etcdctl("member list -w table"),
    }))
}

pub fn restore_incomplete(facts: &Facts) -> Finding {
    let own = facts.observed().filter_map(|(_, it)| it.check.agreement.as_ref()?.histories.first());
    let restored = Vec::from_iter(own.flat_map(|it| it.restored_members.iter().copied()));
    let absent = facts.members.iter().filter(|member| {
        let info = &member.info;
        restored.contains(&info.id) && info.client_urls.is_empty() && !is_shut_out(facts, info.id)
    });
    Finding {
        name: "restore-incomplete",
        severity: Severity::Warning,
        summary: "A member has not joined the cluster since the restore.".to_owned(),
        evidence: absent.map(|it| format!("{} (ID {:x})", it.label(), it.info.id)).collect(),
        advice: "Restore it from the same snapshot before you start it, or remove it. If the restore \
                 kept the cluster token, and any member runs Go etcd or an older release, its old \
                 data directory can overwrite the restored data.",
        command: facts.etcdctl("member list --consistency=s -w table"),
        last_resort: None,
    }
}
