//! Finds the settings that are accepted, as in Go, but have no effect.
//!
//! Invariant: no text has a value, since that may be a secret.

use crate::config::{Config, Flags};
use crate::flag::{self, Flag, Status};
use crate::{environment, file, join};

/// The settings that decide where a member looks for its data.
const LOCATING: [&str; 3] = [Flag::name.name, Flag::data_dir.name, Flag::wal_dir.name];

/// One sentence for each of the `arguments` and `variables` that differs from the configuration
/// file.
pub fn beside_file(
    arguments: &Flags,
    variables: &[(String, String)],
    file: &Flags,
    config: &Config,
) -> Vec<String> {
    // A value also has its effect if it equals what the configuration derives from the file.
    let data_dir = config.data_dir.clone();
    let initial_cluster = config.initial_cluster.clone();
    let derived = Flags { data_dir, initial_cluster, ..file.clone() };
    let differs = |flag: &Flag, given: &Flags| match given.legacy_gates.get(flag.name) {
        Some(&(gate, is_on)) => config.feature_gates.is_on(gate) != is_on,
        None => !(flag.is_equal)(given, file) && !(flag.is_equal)(given, &derived),
    };

    let mut ignored = Vec::new();
    let mut from_variables = Flags::new();
    let work_beside_file = [Flag::check_config.name, Flag::config_file.name, Flag::version.name];
    for flag in flag::all().filter(|it| !work_beside_file.contains(&it.name)) {
        if arguments.is_set(flag) && differs(flag, arguments) {
            ignored.push(describe(&format!("--{}", flag.name), flag));
        }

        // The packaged unit always sets these two variables.
        if flag.name == Flag::name.name || (flag.name == Flag::data_dir.name && file.is_set(flag)) {
            continue;
        }
        let name = flag.variable();
        if let Some(value) = environment::value(variables, &name)
            && !value.is_empty()
        {
            let is_invalid = from_variables.set(flag, value).is_err();
            if is_invalid || differs(flag, &from_variables) {
                ignored.push(describe(&name, flag));
            }
        }
    }
    ignored
}

/// Says that the setting `given` has no effect, and names its key in the file.
pub fn describe(given: &str, flag: &Flag) -> String {
    let key = match flag.status {
        Status::Alias(of) => flag::named(of).and_then(file::key_of),
        _ => file::key_of(flag),
    };
    match key {
        Some(key) if LOCATING.contains(&flag.name) => {
            format!(
                "{given} is ignored beside --config-file; a new {key} in the file can hide the data"
            )
        }
        Some(key) => format!("{given} is ignored beside --config-file; the file's key is {key}"),
        None => format!("{given} is ignored beside --config-file, and the file has no key for it"),
    }
}

/// One sentence for each setting that another one overrides, or that lacks one that it needs.
pub fn among(flags: &Flags) -> impl Iterator<Item = String> {
    let is_jwt = flags.auth_token.starts_with("jwt");
    let has_client_tls = flags.auto_tls || flags.cert_file.is_some();
    let rotates = flags.enable_log_rotation || flags.audit_log.is_some();
    // Each row has the flag, whether it has no effect, and the reason.
    let without_effect = [
        (Flag::auth_token_ttl, is_jwt, "on JWTs; use the option ttl of --auth-token"),
        (Flag::backup_identity_file, flags.backup_url.is_empty(), "without --backup-url"),
        (Flag::client_cert_allowed_cn, !has_client_tls, "without --cert-file"),
        (Flag::client_cert_allowed_hostname, !has_client_tls, "without --cert-file"),
        (Flag::client_crl_file, !has_client_tls, "without --cert-file"),
        (Flag::log_rotation_config_json, !rotates, "without --enable-log-rotation"),
        (Flag::trusted_ca_file, !has_client_tls && !flags.enable_ui, "without --cert-file"),
    ];
    let defaults = Flags::new();
    let without_effect = without_effect.into_iter().filter_map(move |(flag, applies, why)| {
        let is_ignored = applies && !(flag.is_equal)(flags, &defaults);
        is_ignored.then(|| format!("--{} has no effect {why}", flag.name))
    });

    let others = [
        (flags.given.contains("config"), "--config has no effect; did you mean --config-file?"),
        (
            !is_jwt && flags.auth_token.contains(','),
            "the options of --auth-token apply only to jwt",
        ),
        (
            flags.join.iter().any(join::has_credentials),
            "credentials in a URL of --join are ignored; use --join-user and --join-password-file",
        ),
    ];
    let others =
        others.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned());

    let replaced = flags.replaced.iter();
    let replaced =
        replaced.map(|name| format!("{name} is set more than once; only its last value counts"));
    replaced.chain(without_effect).chain(others)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Flags {
        let mut flags = Flags::new();
        flags.parse(&Vec::from_iter(line.split(' ').map(str::to_owned))).unwrap();
        flags
    }

    #[test]
    fn only_a_value_that_is_lost_is_reported() {
        for (line, count) in [
            ("--backup-recipient=a --backup-recipient=b", 1),
            ("--name=a --name=a", 0),
            ("--config=etcd.yaml", 1),
            ("--auth-token=simple,ttl=5m", 1),
            ("--trusted-ca-file=a --client-crl-file=b", 2),
            ("--trusted-ca-file=a --cert-file=b", 0),
            ("--trusted-ca-file=a --enable-ui", 0),
            ("--trusted-ca-file=", 0),
            ("--join=http://root:secret@a:1", 1),
        ] {
            assert_eq!(among(&parsed(line)).count(), count, "{line}");
        }
    }

    #[test]
    fn repeated_feature_gates_add_up() {
        let flags = parsed("--feature-gates=CompactHashCheck=true --feature-gates=AllBeta=false");
        assert!(flags == parsed("--feature-gates=CompactHashCheck=true,AllBeta=false"));
    }
}
