//! What `docs/migration.md` and `docs/compatibility.md` mean for one cluster of Go members.
//!
//! Invariant: of a command line, only the names of known flags are shown, since values may be secret.

use proto::version::{SERVER, V3_5, V3_6, Version};
use serde_json::Value;

use crate::versions::{downgrade_target, is_go, version};
use crate::{Facts, Finding, Member, Note, Observation, Report, Severity, Unchecked};

/// Parts of the names of the flags and feature gates that oxetcd accepts and ignores.
const WITHOUT_EFFECT: [&str; 8] = [
    "backend-bbolt-freelist-type",
    "experimental-enable-v2v3",
    "log-package-levels",
    "next-cluster-version-compatible",
    "txn-mode-write-with-shared-buffer",
    "FastLeaseKeepAlive",
    "PriorityRequest",
    "TxnModeWriteWithSharedBuffer",
];

/// Flags that work differently, and how.
const CHANGED: [(&str, &str); 5] = [
    ("cipher-suites", "suites with RSA key exchange, CBC, 3DES or RC4 are dropped"),
    (
        "crl-file",
        "a missing or malformed list stops the start, and the peers' list also applies to the peers that a member dials",
    ),
    ("auth-token", "a JWT from another issuer must have an exp claim, and at most 8 KiB"),
    ("memory-mlock", "the whole process is locked into memory"),
    ("enable-pprof", "only the CPU profile is served"),
];

/// The HTTP pages of one member that describe its configuration.
#[derive(Clone, Debug)]
pub struct Pages {
    /// The member that served them.
    pub member_id: u64,
    /// `/debug/vars`, which has the command line; or a printable error.
    pub variables: Result<String, String>,
    /// Whether `/v2/stats/self` is served.
    pub serves_v2: bool,
}

impl Note {
    fn new(name: &'static str, text: impl Into<String>) -> Self {
        Self { name, text: text.into(), command: None }
    }
}

/// Returns the steps for this cluster, and adds what blocks them or was not checked to `report`.
pub fn advise(facts: &Facts, pages: &[Pages], report: &mut Report) -> Vec<Note> {
    let go = Vec::from_iter(facts.observed().filter(|(_, it)| is_go(it)));
    if go.is_empty() {
        let text = "None of the members that responded runs Go etcd.";
        return vec![Note::new("no-go-member", text)];
    }

    // A blocker is critical, and a report lists its critical findings first.
    let blocker = too_old(facts).or_else(|| too_new(facts));
    let is_blocked = blocker.is_some();
    report.findings.splice(..0, blocker);

    let mut steps = vec![backup(facts)];
    steps.extend(patch_release(facts, &go));
    steps.extend(version_steps(facts, &go));

    if pages.iter().any(|it| it.serves_v2) {
        let text = "The v2 API is served. Keep --enable-v2; it holds the cluster version at 3.5. \
                    oxetcd's etcdctl has no v2 mode, so keep Go's for that.";
        steps.push(Note::new("v2", text));
    }
    if go.iter().any(|(_, it)| it.listeners.iter().any(|listener| listener.tls)) {
        let text = "Check the TLS files: RSA keys need 2048 to 8192 bits, P-224 is not supported, \
                    and a CA file must not be empty.";
        steps.push(Note::new("tls", text));
    }

    let pages = pages.iter().filter(|it| go.iter().any(|(go, _)| go.info.id == it.member_id));
    steps.extend(flag_steps(facts, pages, &mut report.unchecked));
    if let Err(reason) = facts.auth_enabled.clone() {
        report.unchecked.push(Unchecked { what: "the changes with auth on".to_owned(), reason });
    }

    let text = "If an installer searches the output of etcd --version for \"etcd Version\", it also \
                finds the line \"oxetcd Version\". Give it OXETCD_PLAIN_VERSION=1, with which oxetcd \
                prints only Go's lines.";
    steps.push(Note::new("installers", text));

    if !is_blocked {
        steps.push(swap(facts, go));
    }
    steps
}

fn too_old(facts: &Facts) -> Option<Finding> {
    let evidence = facts.evidence(|observation| {
        let version = version(observation)?;
        (version < V3_5).then(|| version.to_string())
    });
    if evidence.is_empty() {
        return None;
    }
    Some(Finding {
        name: "migration-blocked",
        severity: Severity::Critical,
        summary: "oxetcd refuses to start beside a member of etcd 3.4 or earlier.".to_owned(),
        evidence,
        advice: "Upgrade every member to Go etcd 3.5 first.",
        command: facts.etcdctl("endpoint status --cluster -w table"),
        last_resort: None,
    })
}

/// Newer Go members are no obstacle while an older member or a downgrade holds the cluster version.
fn too_new(facts: &Facts) -> Option<Finding> {
    let servers = facts.observed().filter_map(|(_, it)| version(it));
    let cluster = servers.chain(downgrade_target(facts)).min()?.without_patch();
    if cluster <= SERVER {
        return None;
    }
    let Version { major, minor, .. } = cluster;
    Some(Finding {
        name: "migration-blocked",
        severity: Severity::Critical,
        summary: format!("oxetcd cannot run in a cluster of version {major}.{minor}."),
        evidence: facts.evidence(|it| Some(version(it)?.to_string())),
        advice: "Downgrade the cluster to 3.7 first, one minor version at a time.",
        command: facts.etcdctl(&format!("downgrade validate {major}.{}", minor.saturating_sub(1))),
        last_resort: None,
    })
}

/// `snapshot save` takes one endpoint, and a Go learner cannot confirm that it is current.
fn backup(facts: &Facts) -> Note {
    let words = "snapshot save before-migration.db";
    let voters = facts.observed().filter(|(member, _)| !member.info.is_learner);
    let source = voters.max_by_key(|(member, it)| it.status.leader == member.info.id);
    let command = match source.and_then(|(_, it)| it.endpoint.as_deref()) {
        Some(endpoint) => facts.etcdctl_only_at(endpoint, words),
        None => facts.etcdctl(words),
    };
    Note { command: Some(command), ..Note::new("backup", "Take a backup.") }
}

/// The differences of Go's patch releases, which matter only while the cluster is mixed.
fn patch_release(facts: &Facts, go: &[(&Member, &Observation)]) -> Option<Note> {
    let mut outdated = Vec::new();
    let mut has_3_5 = false;
    for (member, observation) in go {
        let Some(version) = version(observation) else { continue };
        has_3_5 |= version.without_patch() == V3_5;
        if matches!((version.minor, version.patch), (5, ..33) | (6, ..14) | (7, 0)) {
            outdated.push(format!("{} ({version})", member.label()));
        }
    }

    let mut sentences = Vec::new();
    if !outdated.is_empty() {
        sentences.push(format!(
            "If you can, first update {} to the newest patch release. Older ones lack fixes, and \
             some apply a few transactions and promotions differently, which can make a mixed \
             cluster diverge.",
            outdated.join(", ")
        ));
    }
    if has_3_5 {
        let nested_put = "Go 3.5.33 and later differ from oxetcd in one case: members diverge if a \
                          put in a nested transaction reaches such a member under the NOSPACE \
                          alarm, between defrag and alarm disarm.";
        sentences.push(nested_put.to_owned());
    }
    if sentences.is_empty() || facts.members.len() == 1 {
        return None;
    }
    let text = format!("{} Requests sent to oxetcd members are safe.", sentences.join(" "));
    Some(Note::new("patch-release", text))
}

fn version_steps(facts: &Facts, go: &[(&Member, &Observation)]) -> Vec<Note> {
    let mut steps = Vec::new();
    let mut add = |name, text: &str| steps.push(Note::new(name, text));
    let lowest = go.iter().filter_map(|(_, it)| version(it)).min().map(Version::without_patch);

    if let Some(held) = lowest.filter(|it| [V3_5, V3_6].contains(it)) {
        let held = format!("{}.{}", held.major, held.minor);
        let mut text = format!(
            "The cluster version stays at {held}, so Go {held} can open the data until you raise \
             --max-cluster-version (ETCD_MAX_CLUSTER_VERSION, or max-cluster-version in a \
             configuration file). Clients see version {SERVER}"
        );
        if lowest == Some(V3_5) {
            text += ", and etcdctl prints more columns for endpoint status and endpoint hashkv";
        }
        add("cluster-version", &format!("{text}."));
    }

    let mut peer_urls = go.iter().flat_map(|(member, _)| &member.info.peer_urls);
    if lowest == Some(V3_5) && peer_urls.any(|url| url.starts_with("http://")) {
        add(
            "peer-endpoints",
            "Check that no client has a peer URL among its endpoints. As in Go 3.7, \
             peer ports will not serve gRPC.",
        );
    }

    if facts.auth_enabled == Ok(true) {
        if lowest < Some(V3_6) {
            add(
                "auth-clients",
                "Auth is on. MemberList and Status will need a login, and Compact \
                 and MoveLeader the root role. Patroni 3.0.2 cannot start then; 4.1.5 can. \
                 RabbitMQ 3.10 with auth also needs Go 3.5.",
            );
        }
        add(
            "auth-proxies",
            "Replace any grpc-proxy of Go 3.5.16 with oxetcd's first: it renews \
             leases without a token, so they would expire. A proxy that adds forwarding headers is \
             not the user of its certificate.",
        );
    }
    steps
}

fn flag_steps<'a>(
    facts: &Facts,
    pages: impl Iterator<Item = &'a Pages>,
    unchecked: &mut Vec<Unchecked>,
) -> Vec<Note> {
    let mut lines = Vec::new();
    for page in pages {
        let label = facts.label_of(page.member_id);
        match page.variables.clone().and_then(|text| command_line(&text)) {
            Ok(line) => lines.push((label, line)),
            Err(reason) => {
                unchecked.push(Unchecked { what: format!("command line of {label}"), reason })
            }
        }
    }
    unchecked.push(Unchecked {
        what: "settings in variables and configuration files".to_owned(),
        reason: "Go etcd shows only its command line".to_owned(),
    });

    let mut steps = Vec::new();
    for setting in WITHOUT_EFFECT {
        if let Some(members) = members_with(setting, &lines) {
            let text = format!("{setting}, set on {members}, is accepted and has no effect.");
            steps.push(Note::new("setting-without-effect", text));
        }
    }
    for (setting, change) in CHANGED {
        if let Some(members) = members_with(setting, &lines) {
            let text = format!("With {setting}, set on {members}, {change}.");
            steps.push(Note::new("setting-changed", text));
        }
    }
    steps
}

/// The labels of the members whose command lines have `setting`, if there are any.
fn members_with(setting: &str, lines: &[(String, Vec<String>)]) -> Option<String> {
    let mut labels = Vec::new();
    for (label, words) in lines {
        if words.iter().any(|word| sets(word, setting)) {
            labels.push(label.as_str());
        }
    }
    if labels.is_empty() { None } else { Some(labels.join(", ")) }
}

pub(crate) fn command_line(variables: &str) -> Result<Vec<String>, String> {
    let variables: Value = serde_json::from_str(variables).unwrap_or_default();
    let words = variables["cmdline"].as_array().ok_or("/debug/vars has no cmdline")?;
    Ok(words.iter().filter_map(Value::as_str).map(str::to_owned).collect())
}

/// Whether a word of a command line sets a flag, with any prefix, or a feature gate. A flag with
/// the value `simple`, which is the default of `--auth-token`, does not count.
fn sets(word: &str, setting: &str) -> bool {
    let (name, value) = word.split_once('=').unwrap_or((word, ""));
    let is_flag = name.starts_with('-') && name.ends_with(setting);
    let is_gate = setting.starts_with(char::is_uppercase) && word.contains(&format!("{setting}="));
    (is_flag && value != "simple") || is_gate
}

fn swap(facts: &Facts, mut go: Vec<(&Member, &Observation)>) -> Note {
    // With the leader last, there is only one election.
    go.sort_by_key(|(member, observation)| observation.status.leader == member.info.id);
    let order = Vec::from_iter(go.iter().map(|(member, _)| member.label())).join(", ");
    let effect = match facts.failures_tolerated() {
        Some(1..) => "The cluster keeps serving.",
        _ => "The cluster has no quorum while a voter is stopped.",
    };
    let text = format!(
        "Swap one member at a time: {order}. Stop it with SIGTERM, and start oxetcd with the same \
         flags and data directory. {effect} Before each swap, run oxetcd with those flags and \
         --check-config, and check the cluster."
    );

    let words = match (facts.failures_tolerated(), go.first()) {
        (Some(1..), Some((first, _))) => {
            format!("doctor --before-stop={} --wait=2m", facts.argument(first.info.id))
        }
        _ => "endpoint health --cluster".to_owned(),
    };
    Note { command: Some(facts.etcdctl(&words)), ..Note::new("swap", text) }
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb as pb;

    use super::*;
    use crate::State;
    use crate::collect::RefusalKind;
    use crate::scripted;

    fn advised(version: &str, auth: bool, flag: &str) -> String {
        let mut members = scripted::members(3);
        for member in &mut members {
            member.run_go(version);
        }
        let facts = Facts { auth_enabled: Ok(auth), ..scripted::facts_of(&members) };

        let mut report = Report::default();
        let steps = advise(&facts, &[members[0].go_pages(flag)], &mut report);
        let steps =
            steps[1..].iter().map(|step| step.name).take_while(|name| *name != "installers");
        Vec::from_iter(report.findings.iter().map(|it| it.name).chain(steps)).join(" ")
    }

    #[test]
    fn only_the_steps_that_apply_are_given() {
        assert_eq!(advised("3.7.1", false, "--auth-token-ttl=5"), "");
        assert_eq!(advised("3.4.23", false, ""), "migration-blocked");
        assert_eq!(
            advised("3.5.37", true, ""),
            "patch-release cluster-version auth-clients auth-proxies"
        );
        assert_eq!(advised("3.6.1", false, ""), "patch-release cluster-version");
        assert_eq!(advised("3.7.1", false, "-peer-crl-file"), "setting-changed");
    }

    #[test]
    fn member_whose_report_fails_is_told_by_its_version() {
        let first_step = |member: &mut scripted::Scripted| {
            member.refuses = Some(("report", RefusalKind::TimedOut));
            let facts = scripted::facts_of(std::slice::from_ref(member));
            advise(&facts, &[], &mut Report::default())[0].name
        };
        let member = &mut scripted::members(1)[0];
        for version in [SERVER.to_string(), "3.7.1".to_owned()] {
            member.status.version = version;
            assert_eq!(first_step(member), "no-go-member");
        }

        member.run_go("3.5.16");
        assert_eq!(first_step(member), "backup");
    }

    /// The findings and the steps for a cluster of Go members with auth.
    fn with_auth(versions: &[&str], downgrade: Option<&str>) -> (Vec<Finding>, Vec<Note>) {
        let mut members = scripted::members(versions.len() as u64);
        for (member, version) in members.iter_mut().zip(versions) {
            member.status.downgrade_info =
                downgrade.map(|it| pb::DowngradeInfo { enabled: true, target_version: it.into() });
            member.run_go(version);
        }
        let mut facts = scripted::facts_of(&members);
        facts.auth_enabled = Ok(true);
        let mut report = Report::default();
        let steps = advise(&facts, &[], &mut report);
        (report.findings, steps)
    }

    fn step_text(versions: &[&str], name: &str) -> String {
        let (_, steps) = with_auth(versions, None);
        steps.into_iter().find(|it| it.name == name).unwrap().text
    }

    #[test]
    fn swap_is_advised_only_at_a_supported_cluster_version() {
        for (versions, downgrade, is_supported) in [
            (["3.8.0", "3.8.0-alpha.0"], None, false),
            (["3.8.0", "3.7.5"], None, true),
            (["3.8.0", "3.8.0"], Some("3.7.0"), true),
            (["3.9.0", "3.9.0"], Some("3.8.0"), false),
            (["3.4.23", "3.5.32"], None, false),
        ] {
            let (findings, steps) = with_auth(&versions, downgrade);
            assert_eq!(findings.is_empty(), is_supported, "{versions:?}");
            assert_eq!(steps.iter().any(|it| it.name == "swap"), is_supported, "{versions:?}");
        }
    }

    #[test]
    fn only_outdated_members_are_sent_to_the_newest_patch() {
        let text = step_text(&["3.5.32", "3.5.33"], "patch-release");
        assert!(text.contains("(3.5.32) to the newest patch"), "{text}");

        let text = step_text(&["3.5.33", "3.5.37"], "patch-release");
        assert!(text.contains("between defrag and alarm disarm"), "{text}");
        assert!(!text.contains("update"), "{text}");
    }

    #[test]
    fn swap_keeps_the_cluster_version_without_a_setting() {
        for (release, held) in [("3.5.33", "3.5"), ("3.6.18", "3.6")] {
            let text = step_text(&[release], "cluster-version");
            assert!(text.starts_with(&format!("The cluster version stays at {held},")), "{text}");
        }
    }

    #[test]
    fn backup_names_one_voter_whatever_selects_the_endpoints() {
        let member = |id| {
            let endpoint = Some(format!("m{id}:2379"));
            let state = State::Observed(Box::new(Observation { endpoint, ..Default::default() }));
            Member { info: pb::Member { id, is_learner: id != 2, ..Default::default() }, state }
        };
        let mut facts = Facts::new((1..=3).map(member).collect());
        let command = "ETCDCTL_ENDPOINTS=m2:2379 etcdctl snapshot save before-migration.db";
        assert_eq!(backup(&facts).command.unwrap().text, command);

        facts.has_discovery_variable = true;
        assert_eq!(
            backup(&facts).command.unwrap().text,
            format!("ETCDCTL_DISCOVERY_SRV= {command}")
        );

        facts.has_discovery_variable = false;
        facts.endpoint = Some("m1:2379".to_owned());
        let command = "etcdctl snapshot save before-migration.db --endpoints=m2:2379";
        assert_eq!(backup(&facts).command.unwrap().text, command);
    }

    #[test]
    fn clients_that_need_go_3_5_with_auth_are_named() {
        let (_, steps) = with_auth(&["3.5.32"], None);
        let step = steps.iter().find(|it| it.name == "auth-clients").unwrap();
        assert!(step.text.contains("Patroni") && step.text.contains("RabbitMQ"));
    }

    #[test]
    fn every_setting_without_effect_in_the_manual_is_known() {
        let manual = include_str!("../../../../docs/compatibility.md");
        let section = manual.split("\n## ").find(|it| it.starts_with("Settings without")).unwrap();
        let rows = section.lines().filter(|line| line.starts_with('|'));
        let names = Vec::from_iter(rows.filter_map(|row| row.split('`').nth(1)));
        assert!(!names.is_empty());
        for name in names {
            assert_eq!(advised("3.7.1", false, &format!("{name}=true")), "setting-without-effect");
        }
    }
}
