//! Settings that have no effect.

use super::{START, assert_has, log, set_up, start};

#[test]
fn flags_and_variables_that_differ_from_the_file_are_reported_without_their_values() {
    let (shell, _ports) = set_up();
    let variables = "ETCD_ENABLE_UI=true ETCD_DATA_DIR=of-the-unit ETCD_BCRYPT_COST=4";
    let flags =
        "--backup-url=file:///secret --ca-file=secret --name=a --wal-dir=w --max-txn-ops=128";
    let _member = start(&shell, &format!("env {variables} {START} {flags}"));
    let expected = [
        "--backup-url is ignored beside --config-file; the file's key is backup-url",
        "the file's key is client-transport-security.trusted-ca-file",
        "ETCD_ENABLE_UI is ignored",
        "a new wal-dir in the file can hide the data",
    ];
    let doctor = shell.run("etcdctl doctor").out();
    for text in [&log(&shell), &doctor] {
        assert_has(text, &expected);
        assert_eq!(text.matches("is ignored beside").count(), expected.len(), "{text}");
    }
    assert!(doctor.contains("WARNING setting-ignored") && !doctor.contains("secret"), "{doctor}");
}

#[test]
fn a_repeated_key_and_a_setting_without_effect_are_logged() {
    let (shell, _ports) = set_up();
    shell.ok("echo 'auto-compaction-retention: 9h\nauth-token-ttl: 9' >>pki/a/etcd.yaml");
    let _member = start(&shell, START);
    let expected =
        ["auto-compaction-retention is set more than once", "--auth-token-ttl has no effect"];
    assert_has(&log(&shell), &expected);
}

#[test]
fn users_without_auth_are_a_note_whose_command_enables_it() {
    let (shell, _ports) = set_up();
    let _member = start(&shell, START);
    let doctor = || shell.run("etcdctl doctor").out();
    assert!(!doctor().contains("auth-not-enabled"));
    shell.ok("etcdctl user add --no-password alice");
    for command in ["etcdctl auth enable --create-root", "etcdctl auth enable"] {
        assert_has(&doctor(), &["NOTE auth-not-enabled", &format!("$ {command}\n")]);
        shell.wait_for_green("etcdctl doctor");
        shell.ok(command);
        assert!(!doctor().contains("auth-not-enabled"));
        shell.ok("etcdctl auth disable");
    }
}

#[test]
fn etcdctl_reports_surplus_arguments_and_invalid_variables() {
    let (shell, _ports) = set_up();
    let _member = start(&shell, START);
    for (line, warning) in [
        ("etcdctl get greeting hello world", r#""given":3,"used":2"#),
        ("etcdctl endpoint status other", "ignored surplus arguments"),
        ("ETCDCTL_KEEPALIVE_TIME=30 etcdctl get k", "ETCDCTL_KEEPALIVE_TIME"),
    ] {
        let finished = shell.run(line);
        assert_eq!(finished.code, 0, "{line}");
        assert_has(&finished.err(), &[warning]);
    }
    assert_eq!(shell.run("etcdctl put greeting hello").err(), "");
}
