//! Whether every member enforces the newest certificate revocation list.

use proto::oxetcd::v1::{Revocations, Trial};

use super::rotation::generation;
use crate::collect::RefusalKind;
use crate::{Facts, Finding, Severity};

/// The members that lack the expected list of one side, or the newest that any member has.
fn lagging(facts: &Facts, side: &str, select: fn(&Trial) -> Option<&Revocations>) -> Vec<String> {
    let lists = facts.trials().filter_map(|(member, trial)| Some((member, select(trial)?)));
    let lists = Vec::from_iter(lists);
    let newest = lists.iter().max_by_key(|(_, list)| (list.number, list.issued_unix));
    let Some((holder, newest)) = newest else { return Vec::new() };

    let expected = facts.revocation_list.unwrap_or(0);
    let lines = lists.iter().filter_map(|(member, list)| {
        if list.number >= expected && list.digest == newest.digest {
            return None;
        }
        let state = if **list == Revocations::default() {
            format!("runs without a {side} crl-file")
        } else if list.number < expected {
            format!("has {side} list {}, not {expected}", list.number)
        } else {
            format!("has an older {side} list than {}", holder.label())
        };
        Some(format!("{}: {state}", member.label()))
    });
    lines.collect()
}

/// The members whose release ignores the key `crl-file`, once `etcdutl cert` has revoked anything.
/// With other CAs they may have a list from a flag, which they do not report.
fn ignoring(facts: &Facts) -> Vec<String> {
    let has_revoked = facts.trials().any(|(_, trial)| {
        let mut trusted = trial.client_authorities.iter().flat_map(|it| &it.trusted);
        trusted.any(|ca| generation(ca).is_some())
            && trial.client_revocations.as_ref().is_some_and(|list| list.digest != 0)
    });
    facts.evidence(|it| {
        let is_older = it.refused == Some(RefusalKind::Unimplemented)
            || it.check.trial.as_ref().is_some_and(|trial| trial.peer_revocations.is_none());
        (has_revoked && is_older)
            .then(|| "runs Go etcd or an older release, which ignores crl-file".to_owned())
    })
}

pub fn revocation_list_outdated(facts: &Facts) -> Finding {
    let mut evidence = lagging(facts, "client", |trial| trial.client_revocations.as_ref());
    evidence.extend(lagging(facts, "peer", |trial| trial.peer_revocations.as_ref()));
    evidence.extend(ignoring(facts));

    let mut command = "doctor".to_owned();
    if let Some(number) = facts.revocation_list {
        command += &format!(" --revocation-list={number}");
        for member in &facts.members {
            if member.trial().is_none_or(|trial| trial.peer_revocations.is_none()) {
                evidence.push(format!("{}: did not report its lists", member.label()));
            }
        }
    }

    Finding {
        name: "revocation-list-outdated",
        severity: Severity::Warning,
        summary: "A member lacks the newest revocation list, and may accept revoked certificates."
            .to_owned(),
        evidence,
        advice: "Copy the newest list to each listed member; etcdutl cert keeps it in the member's \
                 tls folder. A member that runs without a crl-file needs that setting and a \
                 restart, and one that ignores it needs an upgrade. Then check again, as root.",
        command: facts.etcdctl(&command),
        last_resort: None,
    }
}
