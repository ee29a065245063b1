//! Fixes give settings as flags, which a member with `--config-file` ignores.

use std::collections::BTreeSet;

use crate::{Facts, Finding, Note};

/// The flags that only tell which member a command is for.
const IDENTIFYING_FLAGS: [&str; 4] =
    ["name", "data-dir", "initial-advertise-peer-urls", "initial-cluster-state"];
/// The flags whose keys are in a section of the file, without the prefix `peer-`.
const TLS_FLAGS: [&str; 4] = ["cert-file", "key-file", "trusted-ca-file", "client-cert-auth"];

/// Names the files and the keys, if a fix has an `etcd` command line.
pub fn config_file_in_use(facts: &Facts, findings: &[Finding], notes: &[Note]) -> Option<Note> {
    let files = facts.evidence(|observation| {
        let file = &observation.check.config_file;
        (!file.is_empty()).then(|| display::name(file))
    });
    let of_findings = findings.iter().map(|finding| &finding.command);
    let commands = of_findings.chain(notes.iter().flat_map(|note| &note.command));
    let starts = Vec::from_iter(commands.filter(|command| command.starts_member));
    if files.is_empty() || starts.is_empty() {
        return None;
    }

    let flags = starts.iter().flat_map(|command| &command.flags);
    let keys: BTreeSet<String> = flags.filter_map(|flag| key_of(flag)).collect();
    let edit = if keys.is_empty() {
        "make any change".to_owned()
    } else {
        format!("set {}", Vec::from_iter(keys).join(", "))
    };
    let text = format!(
        "A member with a configuration file ignores flags ({}). Instead of running an etcd command \
         above, {edit} in that file, and start the member as usual.",
        files.join("; ")
    );
    Some(Note { name: "config-file-in-use", text, command: None })
}

/// The key in a configuration file, unless the flag only identifies the member.
fn key_of(flag: &str) -> Option<String> {
    let (side, key) = flag.strip_prefix("peer-").map_or(("client", flag), |key| ("peer", key));
    if TLS_FLAGS.contains(&key) {
        return Some(format!("{key} under {side}-transport-security"));
    }
    (!IDENTIFYING_FLAGS.contains(&flag)).then(|| flag.to_owned())
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::Member;
    use proto::oxetcd::v1::{ReportResponse, SelfCheckResponse};

    use super::*;
    use crate::Commands;
    use crate::shell::{self, Flag};

    fn text(file: &str, command: &Commands) -> Option<String> {
        let members = vec![Member { name: "a".to_owned(), ..Member::default() }];
        let report = ReportResponse { members, ..ReportResponse::default() };
        let mut check = SelfCheckResponse::default();
        file.clone_into(&mut check.config_file);
        let fix = Note { name: "fix", text: String::new(), command: Some(command.clone()) };
        Some(config_file_in_use(&Facts::of_member(&report, Ok(check)), &[], &[fix])?.text)
    }

    #[test]
    fn flags_of_a_fix_become_keys_of_the_file() {
        let command = &shell::lines([
            shell::etcd(&[Flag::new("name", "a"), Flag::new("join", "u")]),
            shell::etcd(&[Flag::new("peer-key-file", "k")]),
            Commands::plain("etcdctl doctor --cluster"),
        ]);
        let note = text("/etc/etcd.yaml", command).unwrap();
        assert!(note.contains("(a: /etc/etcd.yaml)"), "{note}");
        assert!(note.contains("set join, key-file under peer-transport-security in"), "{note}");

        assert_eq!(text("", command), None);
        assert_eq!(text("/etc/etcd.yaml", &Commands::plain("etcd --version")), None);
    }

    #[test]
    fn words_in_a_value_are_not_keys() {
        let command = shell::etcd(&[Flag::new("data-dir", "'/my --data'")]);
        let note = text("/etc/etcd.yaml", &command).unwrap();
        assert!(note.contains("make any change in that file"), "{note}");
    }
}
