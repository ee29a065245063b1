//! Whether a step of `etcdutl cert rotate` has reached every member and every connected client.
//!
//! The names of its CAs, `oxetcd <side> CA <generation> <id>`, show which is the newest.

use std::collections::BTreeSet;

use display::name;
use display::shell_word;
use proto::oxetcd::v1::{Authorities, Trial};
use proto::self_check::{CaName, JwtSetting};

use crate::{Facts, Finding, Member, Report, Severity};

/// The steps of a CA rotation, in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RotationStep {
    /// Members trust the new CA too.
    Trust,
    /// Clients present the new CA's certificates.
    Users,
    /// Members present the new CA's certificates.
    Members,
    /// Members trust only the new CA.
    Retire,
}

impl RotationStep {
    /// The steps' names on a command line.
    pub const NAMES: &[&str] = &["trust", "users", "members", "retire"];

    /// The step that has this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let steps = [Self::Trust, Self::Users, Self::Members, Self::Retire];
        steps.into_iter().find(|step| Self::NAMES[*step as usize] == name)
    }
}

/// The client side or the peer side of the members that report their CAs.
struct Side<'a> {
    label: &'static str,
    members: Vec<(&'a Member, &'a Authorities)>,
    newest: &'a String,
}

/// `None` for a CA that `etcdutl` did not make.
pub fn generation(subject: &str) -> Option<u32> {
    Some(CaName::of_subject(subject)?.generation)
}

impl<'a> Side<'a> {
    fn new(
        facts: &'a Facts,
        label: &'static str,
        select: fn(&Trial) -> Option<&Authorities>,
    ) -> Option<Self> {
        let members = facts.trials().filter_map(|(member, trial)| Some((member, select(trial)?)));
        let members = Vec::from_iter(members);
        let trusted = members.iter().flat_map(|&(_, own)| &own.trusted);
        let (_, newest) = trusted.filter_map(|ca| Some((generation(ca)?, ca))).max()?;
        Some(Self { label, members, newest })
    }

    fn is_old(&self, ca: &str) -> bool {
        generation(ca).is_some() && generation(ca) < generation(self.newest)
    }

    fn is_rotating(&self) -> bool {
        self.members.iter().any(|(_, own)| own.trusted.iter().any(|ca| self.is_old(ca)))
    }

    /// The last step that has reached any member or client.
    fn furthest_step(&self) -> Option<RotationStep> {
        let started = self.members.iter().filter(|(_, own)| own.trusted.contains(self.newest));
        let steps = started.map(|(_, own)| {
            if !own.trusted.iter().any(|ca| self.is_old(ca)) {
                RotationStep::Retire
            } else if own.issuers.contains(self.newest) {
                RotationStep::Members
            } else if own.clients.iter().any(|client| client.issuer == *self.newest) {
                RotationStep::Users
            } else {
                RotationStep::Trust
            }
        });
        steps.max()
    }

    /// What the `expected` step, or a later one that has begun, has not reached yet.
    fn lagging(&self, expected: Option<RotationStep>, revoked: &[String]) -> Vec<String> {
        let step = expected.max(self.furthest_step());
        let side = self.label;
        let mut lines = Vec::new();
        let has_old =
            |due, cas: &[String]| step >= Some(due) && cas.iter().any(|ca| self.is_old(ca));

        for (member, own) in &self.members {
            let mut add = |text: String| lines.push(format!("{}: {text}", member.label()));
            if !own.trusted.contains(self.newest) {
                add(format!("does not trust the new {side} CA"));
            } else if has_old(RotationStep::Members, &own.issuers) {
                add(format!("presents a certificate from the old {side} CA"));
            } else if has_old(RotationStep::Retire, &own.trusted) {
                add(format!("still trusts the old {side} CA"));
            }

            // A client without a name is a member, whose console queries the others.
            for client in own.clients.iter().filter(|client| !client.common_name.is_empty()) {
                // A revoked user gets no new certificate, so only the last step waits for its
                // clients to go.
                let is_revoked = revoked.contains(&client.common_name);
                let due = if is_revoked { RotationStep::Retire } else { RotationStep::Users };
                if step >= Some(due) && self.is_old(&client.issuer) {
                    let user = name(&client.common_name);
                    let ip = name(&client.ip);
                    add(format!("{user} at {ip} is connected with a certificate from the old CA"));
                }
            }
        }
        lines
    }
}

/// Whether a member accepts the tokens of more than one JWT key.
pub fn is_rotating_token_key(facts: &Facts) -> bool {
    facts.trials().any(|(_, trial)| trial.token_keys.len() > 1)
}

/// Whether a member has a JWT key of the kind that `etcdutl` writes, and never reloads it.
fn has_fixed_token_key(trial: &Trial) -> bool {
    let jwt = trial.settings.get("auth-token").and_then(|it| JwtSetting::parse(it));
    trial.token_keys.is_empty() && jwt.is_some_and(|it| it.method == "ES256" && it.can_sign)
}

/// The JWT keys of each member, if they differ during a rotation or an old one outlasts it.
fn lagging_token_keys(facts: &Facts) -> Vec<String> {
    let distinct = BTreeSet::from_iter(facts.trials().map(|(_, trial)| &trial.token_keys));
    let is_settled = distinct.len() == 1 && facts.rotation_step != Some(RotationStep::Retire);
    // After a revocation, members that all keep the old key must not pass for rotated ones.
    let keeps_key = facts.rotation_step.is_some()
        && facts.revocation_list.is_some()
        && facts.trials().any(|(_, trial)| has_fixed_token_key(trial));
    if !keeps_key && (is_settled || !is_rotating_token_key(facts)) {
        return Vec::new();
    }

    let lines = facts.trials().map(|(member, trial)| {
        let state = match &trial.token_keys[..] {
            [] => "cannot accept a second JWT key; it needs an upgrade, or trusted-keys".to_owned(),
            [own] => format!("accepts only the JWT key {}", name(own)),
            [own, others @ ..] => {
                let others = others.join(", ");
                format!("signs with the JWT key {}, and also accepts {}", name(own), name(&others))
            }
        };
        format!("{}: {state}", member.label())
    });
    lines.collect()
}

/// The finding that makes the next step unsafe.
pub fn ca_rotation_incomplete(facts: &Facts) -> Finding {
    let client = Side::new(facts, "client", |trial| trial.client_authorities.as_ref());
    let peer = Side::new(facts, "peer", |trial| trial.peer_authorities.as_ref());
    let sides = Vec::from_iter(client.into_iter().chain(peer));
    let expected = facts.rotation_step;
    let lagging = sides.iter().flat_map(|side| side.lagging(expected, &facts.revoked_users));
    let mut evidence = Vec::from_iter(lagging.chain(lagging_token_keys(facts)));

    let mut command = "doctor".to_owned();
    if let Some(step) = expected {
        command += &format!(" --after-rotation-step={}", RotationStep::NAMES[step as usize]);
        if let Some(number) = facts.revocation_list {
            command += &format!(" --revocation-list={number}");
        }
        if !facts.revoked_users.is_empty() {
            command += &format!(" --revoked-users={}", shell_word(facts.revoked_users.join(",")));
        }

        // To confirm a step, a missing fact must count as a failure.
        for member in &facts.members {
            if member.trial().is_none_or(|trial| trial.peer_authorities.is_none()) {
                evidence.push(format!("{}: did not report its CAs", member.label()));
            }
        }
        let has_begun = |side: &Side<'_>| match step {
            RotationStep::Retire => generation(side.newest) > Some(1),
            _ => side.is_rotating(),
        };
        if evidence.is_empty() && !sides.iter().any(has_begun) {
            evidence.push("no member has a new CA from etcdutl cert rotate".to_owned());
        }
    }

    Finding {
        name: "ca-rotation-incomplete",
        severity: Severity::Warning,
        summary: "A step of a CA rotation is incomplete, so it is not safe to go on.".to_owned(),
        evidence,
        advice: "Copy the current tls folder of each listed member and user over the one in use, \
                 and restart the listed clients. Then check again, as root.",
        command: facts.etcdctl(&command),
        last_resort: None,
    }
}

/// Whether a report on [`Facts::rotation_step`] allows the next step. Unrelated warnings do.
#[must_use]
pub fn is_safe_to_rotate(report: &Report) -> bool {
    let related = [
        "ca-rotation-incomplete",
        "peer-link-broken",
        "revocation-list-outdated",
        "tls-file-unusable",
    ];
    report.worst() < Some(Severity::Critical)
        && !report.findings.iter().any(|finding| related.contains(&finding.name))
}

#[cfg(test)]
#[path = "rotation_test.rs"]
mod tests;
