//! Tests of configuration file parsing.

use crate::{Config, LogOutput, Notice, Outcome, ParseContext, parse};
use std::time::Duration;

fn run(content: &str, arguments: &[&str], variables: &[(&str, &str)]) -> Outcome {
    let arguments: Vec<String> =
        ["etcd"].iter().chain(arguments).map(|text| (*text).to_owned()).collect();
    let variables = variables.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())).collect();
    let read_file = &|path: &str| match path {
        "f.yml" => Ok(content.as_bytes().to_vec()),
        other => Err(format!("open {other}: no such file or directory")),
    };
    parse(&arguments, &ParseContext { variables, default_host: None, read_file })
}

fn started(content: &str) -> (Config, Vec<Notice>) {
    match run(content, &["--config-file=f.yml"], &[]) {
        Outcome::Start { config, notices } => (*config, notices),
        other => panic!("{content}: {other:?}"),
    }
}

fn refused(content: &str) -> String {
    match run(content, &["--config-file", "f.yml"], &[]) {
        Outcome::Refused { reason, .. } => reason.to_string(),
        other => panic!("{content}: {other:?}"),
    }
}

#[test]
fn restriction_beside_the_file_is_unenforced_unless_the_file_has_it_too() {
    let with_ca = "client-transport-security: {cert-file: a, trusted-ca-file: b}";
    for (content, variable, value, is_unenforced) in [
        ("name: a", "ETCD_CLIENT_CERT_AUTH", "true", true),
        ("name: a", "ETCD_CLIENT_CERT_AUTH", "false", false),
        ("name: a", "ETCD_CLIENT_CERT_ALLOWED_HOSTNAME", "", false),
        ("name: a", "ETCD_PEER_CLIENT_CERT_AUTH", "true", false),
        (with_ca, "ETCD_CLIENT_CERT_AUTH", "true", false),
        (with_ca, "ETCD_TRUSTED_CA_FILE", "c", false),
        (with_ca, "ETCD_CLIENT_CRL_FILE", "c", true),
    ] {
        let outcome = run(content, &["--config-file", "f.yml"], &[(variable, value)]);
        let Outcome::Start { config, .. } = outcome else { panic!("{outcome:?}") };
        assert_eq!(config.unenforced.clients.is_some(), is_unenforced, "{content}, {variable}");
    }
}

#[test]
fn ignored_recipient_is_unenforced_unless_it_is_the_effective_one() {
    for (content, argument, variable, is_unenforced) in [
        ("name: a", "--backup-recipient=a", "", true),
        ("name: a", "--backup-recipient=", "", false),
        ("name: a", "", "ETCD_BACKUP_RECIPIENT", true),
        ("name: a", "", "ETCD_BACKUP_RECIPIENTS", true),
        ("name: a", "--backup-retention=1d", "ETCD_BACKUP_RETENSION", false),
        ("backup-recipient: a", "--backup-recipient=a", "ETCD_BACKUP_RECIPIENT", false),
        ("backup-recipient: b", "--backup-recipient=a", "", true),
        ("backup-recipient: b", "", "ETCD_BACKUP_RECIPIENTS", false),
        ("backup-recipients: a", "", "", true),
        ("backup-recipients: [a, b]", "", "", true),
        ("backup-recipients: []", "", "", false),
        ("backup_recipient: a\nbackup-recipient: a", "", "", false),
    ] {
        let mut arguments = vec!["--config-file=f.yml", argument];
        arguments.retain(|it| !it.is_empty());
        let outcome = run(content, &arguments, &[(variable, "a")]);
        let Outcome::Start { config, .. } = outcome else { panic!("{outcome:?}") };
        let case = format!("{content}, {argument}, {variable}");
        assert_eq!(config.unenforced.backup.is_some(), is_unenforced, "{case}");
    }
}

#[test]
fn misspelled_variable_of_a_restriction_is_unenforced() {
    for (value, is_unenforced) in [("true", true), ("false", false)] {
        let outcome = run("", &[], &[("ETCD_CLIENT_CERT_AUHT", value)]);
        let Outcome::Start { config, .. } = outcome else { panic!("{outcome:?}") };
        assert_eq!(config.unenforced.clients.is_some(), is_unenforced, "{value}");
    }
}

#[test]
fn file_keys_set_their_flags() {
    let (config, _) = started(
        "# a member\n\
         name: m1\n\
         data-dir: /var/lib/x\n\
         snapshot-count: 77\n\
         max-txn-ops: 1e3\n\
         quota-backend-bytes: -1\n\
         corrupt-check-time: 5000000000\n\
         pre-vote: off\n\
         auto-compaction-mode: revision\n\
         auto-compaction-retention: \"5\"\n\
         initial-cluster-token: \"true\"\n\
         listen-peer-urls: http://127.0.0.1:1,http://127.0.0.1:2\n\
         listen-client-urls: http://127.0.0.1:3\n\
         log-outputs: [stdout, stderr]\n\
         feature-gates: LeaseCheckpoint=true,LeaseCheckpointPersist=true\n\
         wal-dir:\n\
         max-learners: null\n\
         no-such-key: {a: [1]}\n\
         Max-WALs: 9\n",
    );
    assert_eq!(config.name, "m1");
    assert_eq!(config.data_dir.to_str(), Some("/var/lib/x"));
    assert_eq!((config.snapshot_count, config.max_txn_ops), (77, 1000));
    assert_eq!(config.quota, crate::Quota::Unlimited);
    assert_eq!(config.check_intervals.corruption, Some(Duration::from_secs(5)));
    assert!(!config.pre_vote);
    assert_eq!(config.auto_compaction, Some(crate::AutoCompaction::Revision(5)));
    assert_eq!(config.initial_cluster_token, "true");
    assert_eq!(config.listen_peer_urls.len(), 2);
    assert_eq!(config.logging.outputs, [LogOutput::Stderr, LogOutput::Stdout]);
    assert!(config.feature_gates.is_on(crate::Gate::LeaseCheckpoint));
    assert_eq!((config.wal_dir, config.max_learners, config.max_wals), (None, 1, Some(9)));
    // The advertised URL keeps its default, although the client listener differs.
    assert_eq!(config.advertise_client_urls[0].to_string(), "http://localhost:2379");
    assert_eq!(config.initial_cluster, "m1=http://localhost:2380");
}

#[test]
fn file_overrides_all_flags_and_variables() {
    let arguments = ["--name=flag", "--config-file=f.yml", "--max-txn-ops=5"];
    let variables = [("ETCD_NAME", "variable"), ("ETCD_CONFIG_FILE", "nowhere")];
    let Outcome::Start { config, notices } = run("max-wals: 1\n", &arguments, &variables) else {
        panic!("the outcome is not Start");
    };
    assert_eq!((config.name.as_str(), config.max_txn_ops), ("default", 128));
    assert!(notices.contains(&Notice::FileUsed { path: "f.yml".to_owned() }));
    assert!(matches!(notices.last(), Some(Notice::Running { .. })));
    let variables = [("ETCD_CONFIG_FILE", "f.yml")];
    let Outcome::Start { config, .. } = run("name: m2\n", &["--name=m1"], &variables) else {
        panic!("the outcome is not Start");
    };
    assert_eq!(config.name, "m2");
    let outcome = run("", &["--nope", "--config-file=f.yml"], &[]);
    assert!(matches!(outcome, Outcome::Exit { code: 2, .. }), "{outcome:?}");
}

#[test]
fn only_the_first_yaml_document_is_used() {
    let warns = |notices: &[Notice]| {
        notices
            .iter()
            .any(|notice| matches!(notice, Notice::Warning(text) if text.contains("YAML")))
    };
    let (config, notices) = started("---\nname: a\n---\n");
    assert_eq!((&*config.name, warns(&notices)), ("a", false));
    let (config, notices) = started("name: a\n---\nname: b\n");
    assert_eq!((&*config.name, warns(&notices)), ("a", true));
}

#[test]
fn an_empty_file_is_all_defaults() {
    for content in ["", "# nothing\n", "{}\n", "null\n"] {
        assert_eq!(started(content).0.name, "default", "{content}");
    }
}

#[test]
fn section_keys_map_to_their_flags() {
    let (config, _) = started(
        "client-transport-security:\n  cert-file: a\n  auto-tls: false\n\
         peer-transport-security:\n  allowed-cn: [a, b]\n  trusted-ca-file: b\n  nothing: 1\n\
         socket-options: {reuse-port: true}\n\
         cert-file: not-a-key\nraft-read-timeout: not-a-key\n",
    );
    assert_eq!(config.sockets, crate::SocketOptions { reuse_address: false, reuse_port: true });
    assert_eq!(config.client_tls.options.cert_file, Some("a".into()));
    assert_eq!(config.peer_tls.options.allowed_common_names, ["a", "b"]);
    assert_eq!(config.peer_tls.options.trusted_ca_file, Some("b".into()));
    let discovery = "discovery-config: {token: a, client: {endpoints: [b]}}\n";
    let Some(crate::Discovery::V3(v3)) = started(discovery).0.discovery else { panic!("no v3") };
    assert_eq!((v3.token, v3.endpoints), ("a".to_owned(), vec!["b".to_owned()]));
}

#[test]
fn empty_section_is_accepted_with_a_warning() {
    for section in ["client-transport-security", "peer-transport-security"] {
        let (_, notices) = started(&format!("{section}:\n  # cert-file: a\n"));
        let warning = format!("the section {section} on line 1 is empty");
        assert!(notices.contains(&Notice::Warning(warning)), "{notices:?}");
    }
}

#[test]
fn current_key_overrides_a_key_that_go_ignores() {
    let warning = "--ca-file is an old name, and has no effect beside --trusted-ca-file";
    for keys in [
        "ca-file: a, trusted-ca-file: a",
        "ca-file: b, trusted-ca-file: a",
        "trusted-ca-file: a, ca-file: b",
        "trusted-ca-file: a, ca-file: ''",
    ] {
        let (config, notices) = started(&format!("client-transport-security: {{{keys}}}"));
        assert_eq!(config.client_tls.options.trusted_ca_file, Some("a".into()), "{keys}");
        assert!(notices.contains(&Notice::Warning(warning.to_owned())), "{notices:?}");
    }
}

#[test]
fn key_accepts_the_same_values_as_its_flag() {
    let (config, _) = started(
        "\u{feff}# f\u{fc}r m1\r\n\
         watch-progress-notify-interval: 1s\r\n\
         auto-compaction-retention: 1\n\
         snapshot-count: \"5000\"\n\
         unsafe-no-fsync: 'true'\n\
         name: on # the spelling counts\n\
         initial-cluster-token: &token 1.10\n\
         data-dir: *token\n\
         proxy: off\n\
         log-outputs: stdout\n\
         listen-peer-urls:\n  - http://127.0.0.1:1\n  - http://127.0.0.1:2\n\
         initial-cluster: [a=http://a:1, b=http://b:1]\n\
         peer-transport-security: {allowed-cn: m1}\n",
    );
    assert_eq!(config.watch_progress_notify_interval, Duration::from_secs(1));
    let hour = Duration::from_secs(3600);
    assert_eq!(config.auto_compaction, Some(crate::AutoCompaction::Periodic(hour)));
    assert_eq!((config.snapshot_count, config.unsafe_no_fsync), (5000, true));
    assert_eq!((&*config.name, &*config.initial_cluster_token), ("on", "1.10"));
    assert_eq!(config.data_dir.to_str(), Some("1.10"));
    assert_eq!(config.logging.outputs, [LogOutput::Stdout]);
    assert_eq!(config.listen_peer_urls.len(), 2);
    assert_eq!(config.initial_cluster, "a=http://a:1,b=http://b:1");
    assert_eq!(config.peer_tls.options.allowed_common_names, ["m1"]);
}

#[test]
fn unknown_key_is_ignored_with_its_line_and_a_suggestion() {
    let (config, notices) = started(
        "name: m1\n\
         data_dir: /data\n\
         quota-backend-byte: 1\n\
         client-cert-auth: true\n\
         peer-transport-security:\n  cert_file: a\n  peer-key-file: b\n\
         client-transport-securty:\n  cert-file: a\n\
         ETCD_WAL_DIR: /wal\n\
         client-crl-file: a\n\
         comment: none\n\
         raft-read-timeout: 5s\n",
    );
    assert_eq!(config.data_dir.to_str(), Some("m1.etcd"));
    assert!(!config.client_tls.options.client_cert_auth);
    let warnings: Vec<String> = notices
        .iter()
        .filter_map(|notice| match notice {
            Notice::UnknownKey { key, line, hint } => {
                Some(format!("{line} {key}: {}", hint.as_deref().unwrap_or("-")))
            }
            _ => None,
        })
        .collect();
    let expected = [
        "2 data_dir: did you mean data-dir?",
        "3 quota-backend-byte: did you mean quota-backend-bytes?",
        "4 client-cert-auth: did you mean client-transport-security.client-cert-auth?",
        "6 peer-transport-security.cert_file: did you mean peer-transport-security.cert-file?",
        "7 peer-transport-security.peer-key-file: did you mean peer-transport-security.key-file?",
        "8 client-transport-securty: did you mean client-transport-security?",
        "10 ETCD_WAL_DIR: did you mean wal-dir?",
        "11 client-crl-file: did you mean client-transport-security.crl-file?",
        "12 comment: -",
        "13 raft-read-timeout: --raft-read-timeout has no key and cannot be set in a configuration file",
    ];
    assert_eq!(warnings, expected);
}

#[test]
fn a_bad_value_is_refused_with_its_line_and_the_expected_form() {
    let unsigned = "a non-negative 64-bit integer without a unit";
    let cases = [
        ("quota-backend-bytes", "8GB", "a 64-bit integer without a unit"),
        ("max-txn-ops", "-5", unsigned),
        ("snapshot-count", "1.5", unsigned),
        ("max-concurrent-streams", "99999999999", "an integer from 0 to 4294967295"),
        ("pre-vote", "7", "true or false"),
        ("grpc-keepalive-interval", "5 s", "a duration with a unit, such as 500ms, 10s or 1h30m"),
        ("name", "[a, b]", "a single value"),
        ("socket-options", "5", "indented lines of the form `key: value`"),
    ];
    for (key, value, form) in cases {
        let expected =
            format!("invalid value for {key} on line 2; got \"{value}\", expected {form}");
        assert_eq!(refused(&format!("# m1\n{key}: {value}\n")), expected);
    }
    assert_eq!(
        refused("client-transport-security:\n  client-cert-auth: 7"),
        "invalid value for client-transport-security.client-cert-auth on line 2; got \"7\", \
         expected true or false"
    );
    assert_eq!(
        refused("ETCD_NAME=m1"),
        "invalid configuration file; got \"ETCD_NAME=m1\", expected lines of the form `key: value`"
    );
}

#[test]
fn a_refused_file_does_not_show_its_secrets() {
    let long_url = format!("http://root:hunter2{}@a:2379", "x".repeat(80));
    for content in [
        "discovery-config: {client: {auth: {password: [hunter2]}}}",
        "discovery-config: {client: {auth: {password: {hunter2}}}}",
        "discovery-config:\n client:\n  auth:\n   password:hunter2",
        "join-user: [root:hunter2]",
        "ETCD_ROOT_PASSWORD=hunter2\nETCD_NAME=m1",
        "--join-user=root:hunter2",
        &format!("ETCD_JOIN={long_url}"),
        &long_url,
    ] {
        let error = refused(content);
        assert!(error.contains(display::REDACTED) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn other_file_errors_start_with_go_message() {
    assert_eq!(
        refused("initial-cluster-state: foo"),
        "unexpected clusterState \"foo\"; got \"foo\", expected one of new, existing on line 1"
    );
    assert!(refused("feature-gates: X=true").starts_with("unrecognized feature gate: X; got "));
    let heartbeat = "--heartbeat-interval must be >0 (set to 0ms); got \"0\"";
    assert!(refused("heartbeat-interval: 0").starts_with(heartbeat));
    assert!(refused("a: ]\n").starts_with("error converting YAML to JSON: yaml: "));
    assert!(refused("a: b\n c: d\n").contains("mapping values are not allowed in this context"));
    let nowhere = run("", &["--config-file=nowhere"], &[]);
    let Outcome::Refused { reason, .. } = nowhere else { panic!("{nowhere:?}") };
    assert_eq!(reason.to_string(), "open nowhere: no such file or directory");
}

#[test]
fn invalid_url_in_a_file_exits_immediately() {
    let outcome = run("listen-peer-urls: foo", &["--config-file=f.yml"], &[]);
    let Outcome::Exit { code: 1, stdout, stderr } = outcome else { panic!("{outcome:?}") };
    let expected = "unexpected error setting up listen-peer-urls: \
                    URL scheme must be http, https, unix, or unixs: foo; got \"foo\", expected \
                    comma-separated URLs, such as http://127.0.0.1:2379 on line 1\n";
    assert_eq!((stdout.as_str(), stderr.as_str()), ("", expected));
}

#[test]
fn own_flags_take_sizes_and_days() {
    for (size, period) in [("512MiB", "2d"), ("0.5 Gi", "2 days"), ("536870912", "172800000000000")]
    {
        let (config, _) = started(&format!("max-memory-bytes: {size}\nbackup-retention: {period}"));
        assert_eq!(config.max_memory_bytes, 512 << 20);
        assert_eq!(config.backup_retention, Duration::from_hours(48));
    }
    assert!(refused("max-memory-bytes: 1,5GB").contains(r#"got "1,5GB", expected a size"#));
    assert!(refused("backup-retention: -1h").starts_with("--backup-retention is negative"));
    assert!(format!("{:?}", started("backup-retention: 7").1).contains("is only 7ns"));
}
