//! New connections between members. Raft's open streams hide a broken link until a restart.

use display::name;
use display::shell_word;
use proto::oxetcd::v1::Dial;
use proto::oxetcd::v1::listener::Kind;

use super::availability::{has_leader, is_absent, recovery_plans};
use super::tolerance::can_dial;
use crate::{Facts, Finding, Member, Remedy, Severity, shell};

const ERROR_CHARS_MAX: usize = 300;

/// The failed dials of `target`, each with the member that made it.
fn failed_dials<'a>(facts: &'a Facts, target: &Member) -> Vec<(&'a Member, &'a Dial)> {
    let dials = facts.trials().flat_map(|(from, it)| it.dials.iter().map(move |dial| (from, dial)));
    dials.filter(|(_, it)| it.member_id == target.info.id && !it.error.is_empty()).collect()
}

pub fn peer_link_broken(facts: &Facts) -> Finding {
    let mut evidence = Vec::new();
    let mut commands = Vec::new();
    let mut fails_now = false;
    for target in facts.members.iter().filter(|member| !is_absent(facts, member)) {
        let failed = failed_dials(facts, target);
        if failed.is_empty() {
            continue;
        }

        for (from, Dial { url, error, .. }) in &failed {
            let to = target.label();
            let error = display::line(error, ERROR_CHARS_MAX);
            evidence.push(format!(
                "{}: cannot connect to {to} at {}: {error}",
                from.label(),
                name(url)
            ));
            commands.push(
                from.on_host(&format!("curl -v -m 5 {}", shell_word(format!("{url}/version")))),
            );
            // A follower forwards lease renewals to the leader's URL.
            let leads = from.observation().is_some_and(|it| it.status.leader == target.info.id);
            fails_now |= leads && !can_dial(from, target);
        }

        let Some(observation) = target.observation() else { continue };
        for listener in &observation.listeners {
            if listener.kind() == Kind::Peer && !target.info.peer_urls.contains(&listener.url) {
                evidence.push(format!("{}: listens at {}", target.label(), name(&listener.url)));
            }
        }
    }

    Finding {
        name: "peer-link-broken",
        severity: Severity::critical_if(fails_now),
        summary: "A member cannot make a new connection to another.".to_owned(),
        evidence,
        advice: "Restart no member: only the connections that are already open work. After a TLS \
                 error, give every member a CA file with the CAs of all peer certificates, and a \
                 certificate for its peer URL; members reload these files. For a rejected source \
                 address, add SetMemberLocalAddr=true to feature-gates, in the configuration file if \
                 there is one, and restart only the member that dials. Otherwise check DNS, \
                 firewalls and the listener, or correct the URL with etcdctl member update.",
        command: shell::lines(commands),
        last_resort: None,
    }
}

pub fn member_moved(facts: &Facts) -> Finding {
    let (evidence, command) = facts.cases(|member, observation| {
        let urls = member.trial().map(|trial| trial.moved_to.join(",")).unwrap_or_default();
        // Where peers reach the registered URLs, only the flag is outdated.
        let is_tried = facts.trials().any(|(other, _)| other.info.id != member.info.id);
        let is_reached = is_tried && failed_dials(facts, member).is_empty();
        // A sole member's URL matters only if other members are meant to join it.
        let stays_alone =
            facts.members.len() == 1 && observation.check.ignored_initial_cluster.is_empty();
        if urls.is_empty() || is_reached || stays_alone {
            return Vec::new();
        }

        let registered = name(member.info.peer_urls.join(","));
        let words = format!(
            "member update {} --peer-urls={}",
            facts.argument(member.info.id),
            shell_word(&urls)
        );
        let line = format!("advertises {}, but is registered at {registered}", name(&urls));
        vec![(line, facts.etcdctl(&words))]
    });

    let rebuild = Remedy {
        advice: "Only if the old addresses are gone for good: stop all members, and make a plan from \
                 each directory. Follow the one with the highest last term, and then the highest \
                 last index, but put the new addresses in its commands.",
        command: recovery_plans(facts),
    };
    Finding {
        name: "member-moved",
        severity: Severity::Warning,
        summary: "A member has moved, and its peers still dial its old URL.".to_owned(),
        evidence,
        advice: "Register the new URL. This needs a leader: without one, first start the members \
                 at their registered URLs, and then move one at a time.",
        command,
        last_resort: if has_leader(facts) { None } else { Some(rebuild) },
    }
}
