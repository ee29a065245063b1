//! Mistyped and refused commands, help, `etcdctl status` and `etcdutl cert list`.

use e2e::clusters;
use e2e::operator::Shell;
use harness::poll;

use super::{START, assert_has, assert_hint, on_terminal, set_up, start};
use crate::operations::{go, oxetcd};

#[test]
fn an_unknown_command_or_flag_gets_a_suggestion_and_gos_groups_keep_their_exit_code() {
    let shell = Shell::default();
    for (line, code, hint) in [
        ("etcdutl cert delete alice", 1, "`etcdutl cert revoke`"),
        ("etcdutl recover dir", 1, "The commands are plan."),
        ("etcdctl backup verify", 1, "`etcdutl snapshot verify`"),
        ("etcdctl space relcaim", 128, "`etcdctl space reclaim`"),
        ("etcdctl member delete a", 0, "`etcdctl member remove`"),
        ("etcdutl snapshot restroe", 0, "`etcdutl snapshot restore`"),
        ("etcdctl stauts", 1, "`etcdctl status`"),
        ("etcdctl get k --endpoint=a", 1, "--endpoints?"),
        ("etcd --datadir=a", 2, "--data-dir?"),
    ] {
        let finished = shell.run(line);
        assert_eq!(finished.code, code, "{line}");
        assert_hint(&finished.err(), hint);
    }
    shell.ok("etcdutl cert && etcdctl backup && etcdctl backup help");
}

#[test]
fn a_plain_version_has_only_gos_lines() {
    let version =
        |value| Shell::default().run(&format!("OXETCD_PLAIN_VERSION={value} etcd --version")).out();
    let plain = version(1);
    assert_eq!((plain.matches("etcd Version").count(), plain.lines().count()), (1, 4));
    assert!(version(0).starts_with(&format!("{plain}oxetcd Version: ")));
}

#[test]
fn the_servers_help_starts_with_its_usage_and_ten_flags() {
    let help = Shell::default().run("etcd --help 2>&1").out();
    let (start, _) = help.split_once("\nMember:").unwrap();
    assert!(start.starts_with("Usage: etcd") && start.lines().all(|it| it.len() <= 80), "{start}");
    assert_eq!(start.matches("\n  --").count(), 10);
}

#[test]
fn gos_message_is_followed_by_what_to_do() {
    let (shell, _ports) = set_up();
    shell.ok("etcdutl cert user alice --dir=pki; etcdutl cert revoke alice --dir=pki");
    let _member = start(&shell, START);
    let mistyped = shell.run("etcdctl member remove other").err();
    assert_has(&mistyped, &["strconv.ParseUint"]);
    assert_hint(&mistyped, "one of these names: a.");

    assert_hint(&shell.run(&on_terminal(80, "etcdctl user get x")).out(), "etcdctl user list");
    let captured = shell.run(&on_terminal(0, "etcdctl user get x")).out();
    assert!(captured.ends_with("Error: etcdserver: user name not found\r\n"), "{captured}");

    // On a busy machine, the probe for the cause can time out.
    let get = on_terminal(80, "ETCDCTL_COMMAND_TIMEOUT=1s etcdctl get k");
    let get = format!(". pki/users/alice/alice.env; {get} | tail -1");
    shell.wait_for(&get, |line| line.starts_with("Hint: ") && line.contains("may be revoked"));
}

#[test]
fn cert_list_shows_the_state_of_each_holder() {
    let (shell, _ports) = set_up();
    shell.ok("cd pki; etcdutl cert user alice; etcdutl cert user bob; etcdutl cert revoke alice
              etcdutl cert rotate trust --ca=peer; rm -r users/bob");
    let expected = "ca, client-1, valid\nca, peer-1, retiring\nca, peer-2, valid\nmember, a, valid\n\
                    user, root, valid\nuser, bob, unreadable\nuser, alice, revoked\n";
    assert_eq!(shell.run("etcdutl cert list --dir=pki | cut -d, -f1-3").out(), expected);
    let end = "openssl x509 -noout -enddate <pki/users/root/tls/client.crt | cut -d= -f2";
    let row = format!("root, valid, {}", shell.run(&format!("{end} | date -uf - +%F")).out());
    assert_has(&shell.run("etcdutl cert list --dir=pki").out(), &[&row]);
}

#[test]
fn status_shows_both_products_and_a_lost_member_in_80_columns() {
    let mut cluster = clusters::started(vec![oxetcd(), go()], &[]);
    let (shell, line) =
        (Shell::default(), format!("etcdctl status --endpoints={}", cluster.endpoints()[0]));
    let shows = |parts: &[&str]| {
        shell.ok(&line);
        shell.wait_for(&line, |text| {
            assert!(text.lines().all(|it| it.chars().count() <= 80), "{text}");
            parts.iter().all(|part| text.contains(part))
        });
    };
    let own = concat!("oxetcd ", env!("CARGO_PKG_VERSION"));
    shows(&["leader", "follower", own, "Go etcd 3.5.16", "kB (0%)", "Alarms: none"]);
    cluster.member(1).kill().unwrap();
    shows(&["m1    voter", "m2    unreachable", "m1: etcdserver: no leader", "etcdctl doctor"]);
}

#[test]
fn status_shows_the_backup_and_an_alarm_beside_a_long_name() {
    let (name, shell) = (format!("first-{}-last", "x".repeat(60)), Shell::default());
    let backup = format!("--backup-url=file://{}", shell.folder.path().display());
    let member = e2e::Member::started(&name, oxetcd(), &[&backup, "--quota-backend-bytes=1000"]);
    let etcdctl = |words| shell.run(&format!("etcdctl --endpoints={} {words}", member.endpoint()));
    assert_eq!(etcdctl("put k v").code, 1);
    poll::until("the backup and the alarm are shown", || {
        let status: serde_json::Value =
            serde_json::from_str(&etcdctl("status -w json").out()).unwrap();
        let fits = status["members"][0]["backup"] == "ok" && status["alarms"][0]["member"] == *name;
        if fits { Ok(()) } else { Err(status) }
    });
    let text = etcdctl("status").out();
    assert_has(&text, &["\nfirst-", "x…x", "-last  leader", "SPACE\n", "Alarms: NOSPACE on"]);
    assert!(text.lines().all(|it| it.chars().count() <= 80), "{text}");
}
