//! What clients find in the member list. Some take every client URL there for a voter's, so a
//! permanent learner advertises a voter's URL, and tools get its own in `--endpoints`.

use display::name;
use display::shell_word;
use proto::oxetcd::v1::listener::Kind;

use crate::shell::Flag;
use crate::{Commands, Facts, Finding, Member, Note, Severity, is_hidden, is_local, shell};

impl Facts {
    /// Whether `member` is a learner that is not meant to be promoted.
    pub(super) fn is_permanent_learner(&self, member: &Member) -> bool {
        member.info.is_learner && (joins_as_learner(member) || self.hides(member))
    }

    fn hides(&self, member: &Member) -> bool {
        is_hidden(&member.info, self.members.iter().map(|it| &it.info))
    }

    fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|it| !it.info.is_learner)
    }
}

fn joins_as_learner(member: &Member) -> bool {
    member.self_check().is_some_and(|check| check.join_as_learner)
}

/// The permanent learners that advertise a URL which no voter has.
fn exposed(facts: &Facts) -> impl Iterator<Item = &Member> {
    let published = facts.members.iter().filter(|it| !it.info.client_urls.is_empty());
    published.filter(|it| facts.is_permanent_learner(it) && !facts.hides(it))
}

/// The command line with which `learner` advertises a voter's URL.
fn hide(facts: &Facts, learner: &Member) -> Commands {
    let url = facts.voters().find_map(Member::working_url).unwrap_or("VOTER_URL");
    learner.etcd(&[Flag::new("advertise-client-urls", shell_word(url))])
}

pub fn learner_discoverable(facts: &Facts) -> impl Iterator<Item = Note> {
    exposed(facts).filter(|it| it.unadvertised_endpoint().is_none()).map(|learner| Note {
        name: "learner-discoverable",
        text: format!(
            "The permanent learner {} advertises {}, which is no voter's URL. Clients that read \
             the member list, such as Patroni, may move there and fail. Restart it with a voter's \
             URL, and give its own to etcdctl in --endpoints.",
            learner.label(),
            name(learner.info.client_urls.join(","))
        ),
        command: Some(hide(facts, learner)),
    })
}

/// The other voter that responds at a client URL of `voter`, and that URL. A URL that all voters
/// advertise is deliberate: it is local to each machine, or a load balancer's.
fn lender<'a>(facts: &'a Facts, voter: &Member) -> Option<(&'a Member, &'a str)> {
    let has = |member: &Member, url: &str| member.info.client_urls.iter().any(|it| it == url);
    let mut found = facts.voters().filter_map(|other| Some((other, other.working_url()?)));
    found.find(|(_, url)| {
        has(voter, url) && (joins_as_learner(voter) || !facts.voters().all(|it| has(it, url)))
    })
}

/// A URL for other hosts at which `member` does not respond, if it listens only on its own host.
/// With any other listener, the URL may work from another network than the doctor's.
fn unserved_url(member: &Member) -> Option<&str> {
    member.unadvertised_endpoint()?;
    let listeners = &member.observation()?.listeners;
    let mut clients = listeners.iter().filter(|it| it.kind() == Kind::Client).peekable();
    let is_local_only = clients.peek().is_some() && clients.all(|it| it.loopback);
    let urls = member.info.client_urls.iter().map(String::as_str);
    urls.filter(|_| is_local_only).find(|url| !is_local(url))
}

/// Only a note, because the URL may work from another network than the doctor's.
pub fn client_url_silent(facts: &Facts) -> impl Iterator<Item = Note> {
    let silent = facts.voters().filter(|it| it.unadvertised_endpoint().is_some());
    let published = silent.filter(|it| !it.info.client_urls.is_empty());
    published.filter(|it| lender(facts, it).is_none() && unserved_url(it).is_none()).map(|voter| {
        let text = format!(
            "{} does not respond here at {}. Clients that read the member list, such as Patroni, \
             go there. If they cannot reach it either, correct --advertise-client-urls or \
             --listen-client-urls.",
            voter.label(),
            name(voter.info.client_urls.join(","))
        );
        Note { name: "client-url-silent", text, command: None }
    })
}

pub fn client_url_wrong(facts: &Facts) -> Finding {
    let mut evidence = Vec::new();
    let mut commands = Vec::new();
    for learner in exposed(facts).filter(|it| it.unadvertised_endpoint().is_some()) {
        let label = learner.label();
        let urls = name(learner.info.client_urls.join(","));
        evidence.push(format!("{label}: does not respond at {urls}, which is no voter's URL"));
        commands.push(hide(facts, learner));
    }

    for voter in facts.voters().filter(|it| it.working_url().is_none()) {
        let label = voter.label();
        if let Some((other, url)) = lender(facts, voter) {
            let other = other.label();
            let url = name(url);
            evidence.push(format!("{label}: is a voter, but {other} responds at its URL {url}"));
            commands.push(voter.etcd(&[Flag::new("advertise-client-urls", "OWN_URL")]));
        } else if let Some(url) = unserved_url(voter) {
            let url = name(url);
            evidence.push(format!(
                "{label}: does not respond at {url}, and --listen-client-urls has only local addresses"
            ));
        }
    }

    Finding {
        name: "client-url-wrong",
        severity: Severity::Warning,
        summary: "A member advertises a client URL that does not fit its role or its listeners."
            .to_owned(),
        evidence,
        advice: "Restart it with another URL. A voter advertises one that it listens on, and needs \
                 TLS and auth for other hosts. A permanent learner advertises that of a current \
                 voter. After a promotion it advertises its own, and drops --join-as-learner.",
        command: shell::lines(commands),
        last_resort: None,
    }
}
