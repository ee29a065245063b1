//! Flags that endanger the data, or that do not have the effect that they suggest.

use crate::{Commands, Facts, Finding, Note, Severity};

/// The length at which a flag's value is cut, in characters.
const VALUE_CHARS_MAX: usize = 1000;

pub fn force_new_cluster_set(facts: &Facts) -> Finding {
    let (evidence, command) = facts.cases(|member, observation| {
        if !observation.check.force_new_cluster {
            return Vec::new();
        }
        vec![("runs with --force-new-cluster".to_owned(), member.etcd(&[]))]
    });
    Finding {
        name: "force-new-cluster-set",
        severity: Severity::critical_if(facts.members.len() > 1),
        summary:
            "A restart with this flag can drop all other members, which splits the cluster. Go etcd \
             and oxetcd 0.7.0 obey it again, and later releases if the bump amount changes."
                .to_owned(),
        evidence,
        advice: "Remove force-new-cluster from the member's command line, environment or \
                 configuration file. Only then restart it.",
        command,
        last_resort: None,
    }
}

pub fn initial_cluster_ignored(facts: &Facts) -> Finding {
    let evidence = facts.evidence(|observation| {
        let listed = display::line(&observation.check.ignored_initial_cluster, VALUE_CHARS_MAX);
        if listed.is_empty() {
            return None;
        }
        let actual: Vec<_> = facts.members.iter().map(|member| member.label()).collect();
        Some(format!("--initial-cluster is {listed}; the members are {}", actual.join(", ")))
    });
    Finding {
        name: "initial-cluster-ignored",
        severity: Severity::critical_if(facts.members.len() == 1),
        summary: "The configured members never joined this cluster, and may be separate clusters."
            .to_owned(),
        evidence,
        advice: "The flag has no effect once the data directory exists. Save a snapshot of each \
                 server with --consistency=s, choose the data to keep, and add the other servers \
                 to that cluster with empty data directories. If the member list is right, \
                 correct the flag.",
        command: facts.etcdctl("member list -w table"),
        last_resort: None,
    }
}

pub fn join_ignored(facts: &Facts) -> Finding {
    let evidence = facts.evidence(|observation| {
        let flag = &observation.check.ignored_join_flag;
        if flag.is_empty() {
            return None;
        }
        Some(format!("has {}, but its cluster has never had another member", display::name(flag)))
    });
    Finding {
        name: "join-ignored",
        severity: Severity::Critical,
        summary: "A member that should join a cluster takes writes as a cluster of its own."
            .to_owned(),
        evidence,
        advice: "The flag has no effect once the data directory exists, for example from an \
                 earlier start with default settings. To join, stop the member, move its data and \
                 WAL directories aside, and start it again. Its present keys are not carried over. \
                 If the other members are to join this one, start them instead.",
        command: facts.etcdctl("member list -w table"),
        last_resort: None,
    }
}

pub fn setting_ignored(facts: &Facts) -> Finding {
    let evidence = facts.observed().flat_map(|(member, observation)| {
        let lines = observation.check.ignored_settings.iter();
        lines.map(|it| format!("{}: {}", member.label(), display::line(it, VALUE_CHARS_MAX)))
    });
    Finding {
        name: "setting-ignored",
        severity: Severity::Warning,
        summary: "A setting has no effect, because it is misspelled or --config-file replaces it."
            .to_owned(),
        evidence: evidence.collect(),
        advice: "Correct or remove each setting. With --config-file, it must be in the file. Leave \
                 name, data-dir and wal-dir as they are, unless you move the data too. Then \
                 restart one member at a time, and check again.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
    }
}

pub fn empty_start_allowed(facts: &Facts) -> Finding {
    let evidence = facts.evidence(|observation| {
        observation.check.allow_empty_start.then(|| "runs with --allow-empty-start".to_owned())
    });
    Finding {
        name: "empty-start-allowed",
        severity: Severity::Warning,
        summary: "A member that loses its data would start empty, and could lose writes."
            .to_owned(),
        evidence,
        advice: "Remove allow-empty-start from the member's command line, environment or \
                 configuration file. Then restart one member at a time, and check again.",
        command: facts.etcdctl_for_all("doctor"),
        last_resort: None,
    }
}

pub fn fsync_off(facts: &Facts) -> Finding {
    let (evidence, command) = facts.cases(|member, observation| {
        // The flag is meant for tests, whose members only their own machine can reach.
        let is_shared = observation.listeners.iter().any(|listener| !listener.loopback);
        if !observation.check.unsafe_no_fsync || !is_shared {
            return Vec::new();
        }
        vec![("runs with --unsafe-no-fsync".to_owned(), member.etcd(&[]))]
    });
    Finding {
        name: "fsync-off",
        severity: Severity::Warning,
        summary: "A power failure loses acknowledged writes.".to_owned(),
        evidence,
        advice: "Restart the member without --unsafe-no-fsync.",
        command,
        last_resort: None,
    }
}

pub fn unoptimized_build(facts: &Facts) -> Option<Note> {
    let members = facts.observed().filter(|(_, it)| it.check.unoptimized);
    let labels = Vec::from_iter(members.map(|(member, _)| member.label()));
    if labels.is_empty() {
        return None;
    }
    Some(Note {
        name: "unoptimized-build",
        text: format!(
            "An unoptimized build runs on {}. It is enough for a first try. For real load or \
             measurements, use an optimized one.",
            labels.join(", ")
        ),
        command: Some(Commands::plain("cargo build --release --bin etcd")),
    })
}
