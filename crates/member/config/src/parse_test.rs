//! Tests of command line and environment parsing.

use super::*;
use crate::{AutoCompaction, ClusterState, Gate, LogOutput, MaxClusterVersion, Pings, Quota};
use std::path::Path;
use std::time::Duration;

fn run(arguments: &[&str], variables: &[(&str, &str)]) -> Outcome {
    let arguments: Vec<String> =
        ["etcd"].iter().chain(arguments).map(|text| (*text).to_owned()).collect();
    let variables = variables.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())).collect();
    let read_file = &|path: &str| Err(format!("there is no {path}"));
    parse(&arguments, &ParseContext { variables, default_host: None, read_file })
}

fn started(arguments: &[&str], variables: &[(&str, &str)]) -> (Config, Vec<Notice>) {
    match run(arguments, variables) {
        Outcome::Start { config, notices } => (*config, notices),
        other => panic!("{arguments:?}: {other:?}"),
    }
}

fn config(arguments: &[&str]) -> Config {
    started(arguments, &[]).0
}

fn refused(arguments: &[&str], variables: &[(&str, &str)]) -> String {
    match run(arguments, variables) {
        Outcome::Refused { reason, .. } => go_message(&reason.to_string()),
        other => panic!("{arguments:?}: {other:?}"),
    }
}

/// The part of an error message that Go prints too.
fn go_message(refusal: &str) -> String {
    refusal.split("; got \"").next().unwrap().to_owned()
}

#[test]
fn leftover_variables_change_nothing_and_get_a_warning() {
    let current = [
        ("ETCD_COMPACTION_BATCH_LIMIT", "7"),
        ("ETCD_FEATURE_GATES", "InitialCorruptCheck=true"),
        ("ETCD_LOG_OUTPUTS", "stderr"),
        ("ETCD_PEER_TRUSTED_CA_FILE", "a"),
    ];
    let warnings =
        |notices: &[Notice]| notices.iter().filter(|it| matches!(it, Notice::Warning(_))).count();
    let (expected, usual_notices) = started(&[], &current);

    for leftover in [
        ("ETCD_EXPERIMENTAL_COMPACTION_BATCH_LIMIT", "7"),
        ("ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK", "true"),
        ("ETCD_LOG_OUTPUT", "default"),
        ("ETCD_PEER_CA_FILE", "a"),
        ("ETCD_V2_DEPRECATION", "not-yet"),
    ] {
        let (config, notices) = started(&[], &[&current[..], &[leftover]].concat());
        assert_eq!(config, expected, "{leftover:?}");
        assert_eq!(warnings(&notices), warnings(&usual_notices) + 1, "{leftover:?}");
    }
}

#[test]
fn writes_wait_for_their_age_only_by_default() {
    let age = |flag| config(&[flag]).batching.commit_age.as_secs();
    assert_eq!(age("--backend-batch-interval=0"), 5);
    assert_eq!(["--backend-batch-interval=100ms", "--corrupt-check-time=1s"].map(age), [0, 0]);
}

#[test]
fn a_refusal_quotes_what_was_read_and_names_what_was_expected() {
    let message = |outcome| match outcome {
        Outcome::Refused { reason, .. } => reason.to_string(),
        Outcome::Exit { stderr, .. } => stderr.lines().next().unwrap().to_owned(),
        started @ Outcome::Start { .. } => panic!("{started:?}"),
    };
    let integer = r#"; got "8GB", expected a 64-bit integer without a unit"#;
    assert!(message(run(&["--quota-backend-bytes=8GB"], &[])).ends_with(integer));
    assert!(message(run(&[], &[("ETCD_QUOTA_BACKEND_BYTES", "8GB")])).ends_with(integer));
    for (flag, value) in [
        ("auth-token", "oauth"),
        ("auto-compaction-mode", "daily"),
        ("auto-compaction-retention", "1d"),
        ("cors", "example.com"),
        ("election-timeout", "100"),
        ("election-timeout", "60000"),
        ("feature-gates", "Unknown=true"),
        ("grpc-keepalive-interval", "5"),
        ("heartbeat-interval", "0"),
        ("initial-cluster-state", "old"),
        ("listen-peer-urls", "127.0.0.1:2380"),
        ("log-format", "text"),
        ("log-level", "verbose"),
        ("logger", "capnslog"),
        ("max-learners", "-1"),
        ("pre-vote", "yes"),
        ("tls-min-version", "1.2"),
    ] {
        let message = message(run(&[&format!("--{flag}={value}")], &[]));
        assert!(message.contains(&format!("; got \"{value}\", expected ")), "{message}");
    }
}

#[test]
fn a_secret_in_an_unknown_variable_is_not_logged() {
    let (_, notices) = started(&[], &[("ETCD_ADMIN_PASSWORD", "hunter2")]);
    let variable = "ETCD_ADMIN_PASSWORD=[redacted]".to_owned();
    assert!(notices.contains(&Notice::VariableUnknown { variable }));
}

#[test]
fn the_root_password_is_recognized_and_not_printed() {
    let (config, notices) = started(&[], &[("ETCD_ROOT_PASSWORD", "hunter2")]);
    let name = "ETCD_ROOT_PASSWORD".to_owned();
    assert!(notices.contains(&Notice::VariableUsed { name, value: "[redacted]".to_owned() }));
    assert!(config.root_password.is_some() && !format!("{config:?}").contains("hunter2"));
}

fn bad_usage(arguments: &[&str]) -> String {
    match run(arguments, &[]) {
        Outcome::Exit { code: 2, stdout, stderr } if stdout.is_empty() => {
            let (fault, usage) = stderr.split_once('\n').unwrap();
            assert!(usage.starts_with("Usage:\n"), "{usage}");
            go_message(fault)
        }
        other => panic!("{arguments:?}: {other:?}"),
    }
}

#[test]
fn defaults_match_etcd() {
    let (config, notices) = started(&[], &[]);
    assert_eq!(config.data_dir, Path::new("default.etcd"));
    assert_eq!(config.wal_path(), Path::new("default.etcd/member/wal"));
    assert_eq!(config.paths().database(), Path::new("default.etcd/member/snap/db"));
    assert_eq!(config.listen_client_urls[0].to_string(), "http://localhost:2379");
    assert_eq!(config.initial_cluster, "default=http://localhost:2380");
    assert_eq!(config.cluster_state, ClusterState::New);
    assert_eq!((config.heartbeat, config.election_ticks()), (Duration::from_millis(100), 10));
    assert_eq!(config.request_timeout(), Duration::from_secs(7));
    assert_eq!(config.quota, Quota::Bytes(2 << 30));
    assert_eq!((config.snapshot_count, config.snapshot_catchup_entries), (10_000, 5000));
    assert_eq!(config.batching.commit_interval, Duration::from_millis(100));
    assert_eq!((config.batching.commit_limit, config.batching.compaction_limit), (10_000, 1000));
    assert_eq!(config.max_request_bytes, 1_572_864);
    assert_eq!(config.max_concurrent_streams, u32::MAX);
    assert_eq!(config.client_pings, Pings::default());
    assert_eq!(config.auto_compaction, None);
    assert_eq!(config.max_cluster_version, MaxClusterVersion::Auto);
    assert_eq!(config.logging.outputs, [LogOutput::Stderr]);
    assert!(config.pre_vote && config.strict_reconfig_check);
    assert!(notices.contains(&Notice::DefaultDataDir { data_dir: "default.etcd".to_owned() }));
}

#[test]
fn flags_follow_go_syntax() {
    let names = [
        &["-name", "a"][..],
        &["--name", "a"],
        &["-name=a"],
        &["--name=a"],
        &["--name=b", "--name=a"],
        &["--name=a", "--"],
        &["--pre-vote", "--name=a"],
    ];
    for arguments in names {
        assert_eq!(config(arguments).name, "a", "{arguments:?}");
    }
    assert!(!config(&["--pre-vote=F"]).pre_vote);
    assert_eq!(config(&["--name="]).name, "");
    assert_eq!(config(&["--name", "--pre-vote"]).name, "--pre-vote");
    assert_eq!(config(&["--snapshot-count=0x10"]).snapshot_count, 16);
    // A boolean takes its value only after `=`, so the next argument is not a flag.
    assert_eq!(refused(&["--pre-vote", "false"], &[]), "\"false\" is not a valid flag");
    assert_eq!(refused(&["--", "x"], &[]), "\"x\" is not a valid flag");
    assert_eq!(refused(&["-"], &[]), "\"-\" is not a valid flag");
}

#[test]
fn bad_flags_exit_with_code_2_and_go_text() {
    let cases = [
        (&["--foo"][..], "flag provided but not defined: -foo"),
        (&["-foo=1"], "flag provided but not defined: -foo"),
        (&["---name=a"], "bad flag syntax: ---name=a"),
        (&["--=a"], "bad flag syntax: --=a"),
        (&["--name"], "flag needs an argument: -name"),
        (&["--pre-vote=maybe"], "invalid boolean value \"maybe\" for -pre-vote: parse error"),
        (&["--snapshot-count", "x"], "invalid value \"x\" for flag -snapshot-count: parse error"),
        (&["--max-txn-ops=-1"], "invalid value \"-1\" for flag -max-txn-ops: parse error"),
        (
            &["--snapshot-count=18446744073709551616"],
            "invalid value \"18446744073709551616\" for flag -snapshot-count: value out of range",
        ),
        (
            &["--max-concurrent-streams=-1"],
            "invalid value \"-1\" for flag -max-concurrent-streams: strconv.ParseUint: parsing \
             \"-1\": invalid syntax",
        ),
        (
            &["--backend-batch-interval=5"],
            "invalid value \"5\" for flag -backend-batch-interval: parse error",
        ),
        (
            &["--initial-cluster-state=old"],
            "invalid value \"old\" for flag -initial-cluster-state: invalid value",
        ),
        (
            &["--v2-deprecation=not-yet"],
            "invalid value \"not-yet\" for flag -v2-deprecation: invalid value \"not-yet\"",
        ),
        (
            &["--listen-client-urls=127.0.0.1"],
            "invalid value \"127.0.0.1\" for flag -listen-client-urls: URL scheme must be http, \
             https, unix, or unixs: 127.0.0.1",
        ),
        (
            &["--feature-gates=X=true"],
            "invalid value \"X=true\" for flag -feature-gates: unrecognized feature gate: X",
        ),
    ];
    for (arguments, fault) in cases {
        assert_eq!(bad_usage(arguments), fault);
    }
}

#[test]
fn help_and_version_exit_with_code_0() {
    for argument in ["-h", "--help", "-help"] {
        let Outcome::Exit { code, stdout, stderr } = run(&[argument], &[]) else {
            panic!("{argument}");
        };
        assert_eq!((code, stderr.starts_with("Usage:")), (0, true));
        assert!(stdout.contains("\n  --election-timeout '1000'\n"), "{stdout}");
    }
    let Outcome::Exit { code, stdout, .. } = run(&["--name=a", "--version"], &[]) else {
        panic!("--version");
    };
    let lines: Vec<&str> = stdout.lines().collect();
    assert_eq!((code, lines[0]), (0, "etcd Version: 3.7.5"));
    assert!(lines[1].starts_with("Git SHA: ") && lines[2].starts_with("Go Version: "));
    let os = if cfg!(target_os = "macos") { "darwin" } else { "linux" };
    assert!(lines[3].starts_with(&format!("Go OS/Arch: {os}/")));
    assert!(lines[4].starts_with("oxetcd Version: "));
}

#[test]
fn empty_name_keeps_the_default_initial_cluster() {
    let (config, _) = started(&["--name="], &[]);
    assert_eq!((&*config.name, &*config.initial_cluster), ("", "default=http://localhost:2380"));
}

#[test]
fn variables_set_flags_that_are_not_given() {
    let variables = [("ETCD_NAME", "v"), ("ETCD_PRE_VOTE", "false"), ("HOME", "/root")];
    let (config, notices) = started(&[], &variables);
    assert_eq!((config.name.as_str(), config.pre_vote), ("v", false));
    assert_eq!(config.initial_cluster, "v=http://localhost:2380");
    let used = Notice::VariableUsed { name: "ETCD_NAME".to_owned(), value: "v".to_owned() };
    assert!(notices.contains(&used));
    let Outcome::Refused { reason, .. } = run(&["--name=a"], &[("ETCD_NAME", "")]) else {
        panic!("a flag and its variable");
    };
    assert_eq!(reason, Error::ConflictingVariable { name: "ETCD_NAME".to_owned() });
    let fault = refused(&[], &[("ETCD_MAX_TXN_OPS", "many")]);
    assert_eq!(fault, "invalid value \"many\" for ETCD_MAX_TXN_OPS: parse error");
    let (_, notices) = started(&[], &[("ETCD_NOPE", "1"), ("ETCD_VERSION", "true")]);
    assert!(notices.contains(&Notice::VariableUnknown { variable: "ETCD_NOPE=1".to_owned() }));
    assert!(notices.contains(&Notice::SpecialVariable { value: "true".to_owned() }));
}

#[test]
fn deprecated_aliases_set_their_flags() {
    let (config, notices) = started(
        &["--experimental-compaction-batch-limit=7", "--experimental-enable-lease-checkpoint"],
        &[("ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL", "5s")],
    );
    assert_eq!(config.batching.compaction_limit, 7);
    assert_eq!(config.watch_progress_notify_interval, Duration::from_secs(5));
    assert!(config.feature_gates.is_on(Gate::LeaseCheckpoint));
    let warnings = notices.iter().filter(|notice| match notice {
        Notice::Warning(text) => text.contains(" is an old "),
        _ => false,
    });
    assert_eq!(warnings.count(), 3);
    let both = ["--experimental-compaction-batch-limit=7", "--compaction-batch-limit=8"];
    let fault = "cannot set --experimental-compaction-batch-limit and --compaction-batch-limit at \
                 the same time, please use --compaction-batch-limit only";
    assert_eq!(refused(&both, &[]), fault);
    let both = ["--experimental-enable-lease-checkpoint", "--feature-gates=LeaseCheckpoint=false"];
    let fault = "cannot specify both flags: --experimental-enable-lease-checkpoint=true and \
                 --feature-gates=LeaseCheckpoint=false at the same time, please just use \
                 --feature-gates=LeaseCheckpoint=false";
    assert_eq!(refused(&both, &[]), fault);
}

#[test]
fn v2_emulation_is_accepted_with_a_warning() {
    let warning = Notice::Warning("--experimental-enable-v2v3 has no effect".to_owned());
    assert!(started(&["--experimental-enable-v2v3=/v2"], &[]).1.contains(&warning));
    assert!(!started(&["--enable-v2"], &[]).1.contains(&warning));
}

#[test]
fn ignored_flags_and_empty_values_are_accepted() {
    started(
        &["--cors=http://a:1", "--snapshot", "--v", "--force=x"],
        &[("ETCD_HOST_WHITELIST", "a")],
    );
    started(&["--proxy=off", "--config-file="], &[]);
}

#[test]
fn tls_flags_reach_their_side() {
    let config = crate::from_flags([
        "--cert-file=c.crt",
        "--client-crl-file=c.crl",
        "--client-cert-auth",
        "--client-cert-allowed-hostname=",
        "--peer-client-key-file=p.key",
        "--peer-ca-file=p-ca.crt",
        "--peer-cert-allowed-cn=a,b",
        "--peer-auto-tls",
        "--tls-max-version=TLS1.2",
    ])
    .unwrap();
    let version = Some(tls::Version::Tls12);
    let both = tls::Options { min_version: version, max_version: version, ..Default::default() };
    let client = tls::Options {
        cert_file: Some("c.crt".into()),
        crl_file: Some("c.crl".into()),
        client_cert_auth: true,
        ..both.clone()
    };
    let peer = tls::Options {
        client_key_file: Some("p.key".into()),
        trusted_ca_file: Some("p-ca.crt".into()),
        allowed_common_names: vec!["a".to_owned(), "b".to_owned()],
        ..both
    };
    assert_eq!(config.client_tls, crate::Tls { options: client, auto: false });
    assert_eq!(config.peer_tls, crate::Tls { options: peer, auto: true });
}

#[test]
fn auth_token_options_are_checked_and_the_type_may_be_empty() {
    for token in ["x", "simple,", ",", "Simple", "simple,a", "simple,a=b=c", "simple,a=1,a=2"] {
        let argument = format!("--auth-token={token}");
        assert_eq!(refused(&[&argument], &[]), "auth: invalid auth options", "{token}");
    }
    for token in ["", "simple", "simple,a=1,b="] {
        assert_eq!(config(&[&format!("--auth-token={token}")]).auth_token, token);
    }
}

#[test]
fn flags_without_effect_yet_are_checked_as_in_etcd() {
    let version =
        |text| format!("unexpected TLS version \"{text}\" (must be one of: TLS1.2, TLS1.3)");
    assert_eq!(refused(&["--tls-min-version=TLS1.1"], &[]), version("TLS1.1"));
    assert_eq!(refused(&["--tls-max-version=x"], &[]), version("x"));
    let versions = ["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"];
    let fault = "min version (TLS1.3) is greater than max version (TLS1.2)";
    assert_eq!(refused(&versions, &[]), fault);
    let ciphers = ["--tls-min-version=TLS1.3", "--cipher-suites=x"];
    let fault = "cipher suites cannot be configured when only TLS1.3 is enabled";
    assert_eq!(refused(&ciphers, &[]), fault);
    started(&["--tls-min-version=", "--tls-max-version=TLS1.2"], &[]);

    for (rate, fault) in [("-1", "positive"), ("1000001", "less than 1000000")] {
        let rate = format!("--distributed-tracing-sampling-rate={rate}");
        started(&[&rate], &[]);
        let expected = format!(
            "distributed tracing configurition is not valid: (tracing sampling rate must be \
             {fault})"
        );
        assert_eq!(refused(&["--enable-distributed-tracing", &rate], &[]), expected);
    }

    let fault =
        "--log-outputs requires a single file path when --log-rotate-config-json is defined";
    for outputs in ["stderr", "a,b", "a,/dev/null"] {
        let outputs = format!("--log-outputs={outputs}");
        assert_eq!(refused(&["--enable-log-rotation", &outputs], &[]), fault);
    }
    started(&["--enable-log-rotation", "--log-outputs=a,stderr"], &[]);
}

#[test]
fn pings_need_an_interval_and_a_timeout() {
    let pings = |interval: &str, timeout: &str| {
        let interval = format!("--grpc-keepalive-interval={interval}");
        let timeout = format!("--grpc-keepalive-timeout={timeout}");
        config(&[&interval, &timeout]).client_pings
    };
    let second = Duration::from_secs(1);
    let minute = Duration::from_secs(60);
    assert_eq!(pings("1m", "1s"), Pings { interval: minute, timeout: second });
    assert_eq!(pings("1ms", "1m"), Pings { interval: second, timeout: minute });
    for (interval, timeout) in [("0s", "1s"), ("1m", "0s"), ("-1s", "1s")] {
        assert_eq!(pings(interval, timeout), Pings::default());
    }
}

#[test]
fn a_ping_min_time_that_is_not_positive_means_five_minutes() {
    for (given, seconds) in [("1s", 1), ("0s", 300), ("-1s", 300)] {
        let config = config(&[&format!("--grpc-keepalive-min-time={given}")]);
        assert_eq!(config.ping_min_time, Duration::from_secs(seconds));
    }
}

#[test]
fn a_progress_interval_that_is_not_positive_means_ten_minutes() {
    for (given, seconds) in [("1s", 1), ("0s", 600), ("-1s", 600)] {
        let config = config(&[&format!("--watch-progress-notify-interval={given}")]);
        assert_eq!(config.watch_progress_notify_interval, Duration::from_secs(seconds));
    }
}

#[test]
fn a_negative_number_of_learners_is_refused() {
    let fault = "membership: too many learner members in cluster";
    assert_eq!(refused(&["--max-learners=-1"], &[]), fault);
    assert_eq!(config(&["--max-learners=0"]).max_learners, 0);
}

#[test]
fn an_empty_list_of_origins_is_refused() {
    let fault =
        "invalid value \"\" for flag -cors: URL scheme must be http, https, unix, or unixs: ";
    assert_eq!(bad_usage(&["--cors="]), fault);
}

#[test]
fn cross_flag_errors_have_etcd_texts() {
    let cases: [(&[&str], &str); 18] = [
        (&["--heartbeat-interval=0"], "--heartbeat-interval must be >0 (set to 0ms)"),
        (&["--election-timeout=0"], "--election-timeout must be >0 (set to 0ms)"),
        (
            &["--election-timeout=499"],
            "--election-timeout[499ms] should be at least as 5 times as --heartbeat-interval[100ms]",
        ),
        (
            &["--election-timeout=50001"],
            "--election-timeout[50001ms] is too long, and should be set less than 50000ms",
        ),
        (
            &["--listen-client-urls=http://127.0.0.1:1"],
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        ),
        (
            &["--listen-peer-urls=http://example.com:2380"],
            "expected IP in URL for binding (http://example.com:2380)",
        ),
        (&["--listen-metrics-urls=http://:9"], "expected IP in URL for binding (http://:9)"),
        (
            &["--listen-metrics-urls=https://127.0.0.1:9"],
            "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url",
        ),
        (
            &["--listen-client-http-urls=http://localhost:2379"],
            "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url \
             http://localhost:2379",
        ),
        (
            &["--initial-advertise-peer-urls=http://:2380"],
            "--initial-advertise-peer-urls \"http://:2380\" must be \"host:port\" (unexpected \
             empty host (http://:2380))",
        ),
        (
            &["--advertise-client-urls=http://:2379,http://a:1"],
            "--advertise-client-urls \"http://:2379,http://a:1\" must be in the format \
             \"host:port\", \"unix:/path/to/socket\" or \"unixs:/path/to/socket\" (unexpected \
             empty host (http://:2379))",
        ),
        (&["--auto-compaction-mode=x"], "unknown auto-compaction-mode \"x\""),
        (&["--auto-compaction-mode="], "undefined auto-compaction-mode"),
        (
            &["--auto-compaction-retention=x"],
            "error parsing CompactionRetention: time: invalid duration \"x\"",
        ),
        (&["--compact-hash-check-time=0"], "--compact-hash-check-time must be >0 (set to 0s)"),
        (
            &["--feature-gates=LeaseCheckpointPersist=true"],
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate \
             LeaseCheckpoint",
        ),
        (
            &["--discovery-token=without-endpoints"],
            "both --discovery-token and --discovery-endpoints must be set",
        ),
        (&["--logger=capnslog"], "--logger=capnslog is removed in v3.5"),
    ];
    for (arguments, fault) in cases {
        assert_eq!(refused(arguments, &[]), fault);
    }
    let tls = ["--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://a:1"];
    assert!(started(&tls, &[]).0.listen_client_urls[0].is_tls());
}

#[test]
fn retention_depends_on_the_mode() {
    let retention = |mode: &str, retention: &str| {
        let mode = format!("--auto-compaction-mode={mode}");
        let retention = format!("--auto-compaction-retention={retention}");
        config(&[&mode, &retention]).auto_compaction
    };
    let hours = |hours: u64| Some(AutoCompaction::Periodic(Duration::from_secs(hours * 3600)));
    assert_eq!(retention("periodic", "2"), hours(2));
    assert_eq!(retention("periodic", "1h"), hours(1));
    assert_eq!(retention("periodic", "0"), None);
    assert_eq!(retention("periodic", ""), None);
    assert_eq!(retention("revision", "1000"), Some(AutoCompaction::Revision(1000)));
    assert_eq!(retention("revision", "5us"), Some(AutoCompaction::Revision(5000)));
}

#[test]
fn log_flags_are_parsed_and_validated() {
    let logging = config(&["--log-level=WARN", "--log-outputs=b,stdout,a,b"]).logging;
    assert_eq!(logging.level, telemetry::Level::Warn);
    let file = |name: &str| LogOutput::File(name.to_owned());
    assert_eq!(logging.outputs, [file("a"), file("b"), LogOutput::Stdout]);
    assert_eq!(config(&["--log-outputs=a,/dev/null"]).logging.outputs, [LogOutput::Nowhere]);
    assert_eq!(config(&["--log-format=console"]).logging.format, telemetry::Format::Console);
    let fault = "unknown log format: xml, supported values json, console";
    assert_eq!(refused(&["--log-format=xml"], &[]), fault);
    let fault = "multi logoutput for \"default\" is not supported yet";
    assert_eq!(refused(&["--log-outputs=default,stdout"], &[]), fault);
    assert_eq!(refused(&["--log-level=loud"], &[]), "unrecognized level: \"loud\"");
}

#[test]
fn special_numeric_values_are_interpreted() {
    assert_eq!(config(&["--quota-backend-bytes=-1"]).quota, Quota::Unlimited);
    assert_eq!(config(&["--quota-backend-bytes=5"]).quota, Quota::Bytes(5));
    assert_eq!(config(&["--max-wals=0"]).max_wals, None);
    let (config, notices) = started(&["--bcrypt-cost=99"], &[]);
    assert_eq!(config.bcrypt_cost, 10);
    assert!(notices.contains(&Notice::BcryptCost { used: 10, given: 99 }));
}

#[test]
fn default_host_replaces_localhost_in_advertised_urls() {
    let arguments = ["etcd", "--name=a", "--listen-peer-urls=http://0.0.0.0:99"];
    let arguments: Vec<String> = arguments.iter().map(|text| (*text).to_owned()).collect();
    let context = ParseContext {
        variables: Vec::new(),
        default_host: Some("10.1.2.3".to_owned()),
        read_file: &|path| Err(format!("there is no {path}")),
    };
    let Outcome::Start { config, notices } = parse(&arguments, &context) else {
        panic!("not started");
    };
    assert_eq!(config.advertise_peer_urls[0].to_string(), "http://10.1.2.3:99");
    assert_eq!(config.advertise_client_urls[0].to_string(), "http://localhost:2379");
    assert_eq!(config.initial_cluster, "a=http://10.1.2.3:99");
    assert!(notices.contains(&Notice::DefaultHost { host: "10.1.2.3".to_owned() }));
    let unnamed = [arguments[0].clone(), arguments[2].clone()];
    let Outcome::Start { config, .. } = parse(&unnamed, &context) else { panic!("not started") };
    assert_eq!(config.initial_cluster, format!("default={}", config.advertise_peer_urls[0]));
}

/// A valid value for the flag that differs from its default.
fn sample(flag: &Flag) -> &'static str {
    use crate::flag::Kind;
    match flag.kind {
        Kind::Bool if flag.default == "true" => "false",
        Kind::Bool => "true",
        Kind::Int | Kind::Uint | Kind::Uint32 => "7",
        Kind::Duration => "7s",
        Kind::Size => "7 MiB",
        Kind::Period => "3d",
        Kind::Text | Kind::List | Kind::Set | Kind::Ignored => "some,text",
        Kind::Urls | Kind::Origins => "http://127.0.0.1:7",
        Kind::Choice(choices) | Kind::Choices(choices) => {
            choices.iter().rev().find(|choice| **choice != flag.default).unwrap()
        }
        Kind::Gates => "CompactHashCheck=true",
    }
}

#[test]
fn every_flag_is_set_by_both_forms_and_by_its_variable() {
    for flag in crate::flag::all() {
        let value = sample(flag);
        let mut expected = Flags::new();
        expected.set(flag, value).unwrap();
        let unchanged = Flags { given: [flag.name].into(), ..Flags::new() };
        let owner = match flag.status {
            Status::Alias(of) => crate::flag::named(of).unwrap(),
            _ => flag,
        };
        let is_dropped = matches!(owner.status, Status::GoOnly | Status::Ignored)
            || flag.name == "v2-deprecation";
        assert_eq!(expected == unchanged, is_dropped, "{}", flag.name);
        let joined = [format!("--{}={value}", flag.name)];
        let apart = [format!("-{}", flag.name), value.to_owned()];
        let is_switch = flag.kind.is_switch();
        for arguments in [&joined[..], &apart[..if is_switch { 0 } else { 2 }]] {
            let mut set = Flags::new();
            set.parse(arguments).unwrap();
            assert!(arguments.is_empty() || set == expected, "{arguments:?}");
        }
        // As in etcd, `ETCD_VERSION` is ignored, because it would print the version and exit.
        if flag.name != "version" && flag.has_variable() {
            let mut set = Flags::new();
            environment::apply(&mut set, &[(flag.variable(), value.to_owned())]).unwrap();
            assert!(set == expected, "{}", flag.variable());
        }
    }
}

#[test]
fn only_flags_with_an_effect_can_prevent_a_start() {
    for flag in crate::flag::all() {
        let argument = format!("--{}={}", flag.name, sample(flag));
        match run(&[&argument], &[]) {
            Outcome::Start { .. } => {}
            Outcome::Refused { .. } | Outcome::Exit { .. } => {
                // The flag breaks a rule between flags, or makes the program exit by itself.
                let by_rule =
                    Status::Supported == flag.status || matches!(flag.status, Status::Gate(_));
                assert!(by_rule, "{argument}");
            }
        }
    }
}

#[test]
fn refusal_of_a_plain_zone_shows_its_escape() {
    let error = crate::from_flags(["--advertise-client-urls=http://[fe80::1%lo]:1"]).unwrap_err();
    assert!(error.to_string().contains("[fe80::1%25eth0]"), "{error}");
}
