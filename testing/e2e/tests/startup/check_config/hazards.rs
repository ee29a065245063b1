//! Settings with which a member starts, but does harm.

use harness::pki::{Ca, Profile, Usage};
use harness::poll;

use super::Host;

const TAKEOVER: &str = "force-new-cluster: true\nforce-new-cluster-bump-amount: 1000000000";

/// Without Linux's locks, the check cannot see a running member.
const REFUSED: i32 = if env::os::IS_PORTABLE { 0 } else { 1 };

#[track_caller]
fn expect_verdict(host: &Host, start: &str, part: &str) {
    poll::until(part, || {
        let text = host.etcdctl("doctor --before-stop=m --accept-downtime");
        (text.starts_with(start) && text.contains(part)).then_some(()).ok_or(text)
    });
}

#[test]
fn a_hazard_fails_the_check_only_beside_a_running_member() {
    let host = Host::new();
    let other = Ca::new(host.folder.path(), "other").unwrap();
    other.issue("client", &Profile::loopback("client").usage(Usage::Client)).unwrap();
    Ca::with(host.folder.path(), "namesake", &Profile::new("ca")).unwrap();
    Ca::with(host.folder.path(), "old", &Profile::new("old").valid_days(-2, -1)).unwrap();
    let (code, text) = host.run(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=own \
         -keyout own.key -out own.crt",
    );
    assert_eq!(code, 0, "{text}");

    let dialing_pair = "{client-cert-file: a.crt, client-key-file: a.key, ";
    let tls = |side: &str, pair: &str, ca: &str| {
        format!(
            "listen-{side}-urls: https://127.0.0.1:0\n{side}-transport-security: \
             {{cert-file: {pair}.crt, key-file: {pair}.key, trusted-ca-file: {ca}.crt}}"
        )
    };
    let cases = [
        ("", "force-new-cluster: true", "can remove all other members"),
        ("", "backup-url: file:///backup\nbackup-retention: 2592000", "expires nothing"),
        ("", "quota-backend-bytes: 8", "would reject puts"),
        ("--max-cluster-version=3.6", "max-cluster-version: 3.7", "closes the way back"),
        ("", "backup-url: file:///backup\nbackup_retention: 30d", "can expire early"),
        ("", "wal-dir: moved", "would start without data"),
        ("", &tls("peer", "a", "other"), "peers may refuse"),
        ("", &tls("peer", "own", "ca"), "peers may refuse"),
        ("", &tls("peer", "own", "a").replace('{', dialing_pair), "peers may refuse"),
        ("", &tls("peer", "client", "other"), "peers may refuse"),
        ("", &tls("peer", "client", "ca"), "incompatible key usage"),
        ("", &tls("peer", "a", "namesake"), "peers may refuse"),
        ("", &tls("peer", "expired", "ca"), "expired.crt has expired"),
        ("", &tls("client", "a", "old"), "old.crt has expired"),
    ];
    let expect_all = |expected: i32| {
        let wrong = Vec::from_iter(cases.iter().filter(|(flag, edit, part)| {
            host.configure(edit);
            let (code, text) =
                host.run(&format!("etcd --config-file=etcd.yaml --check-config {flag}"));
            println!("{text}");
            let has_way_on = text.contains("stop the member first");
            let has_caveat = text.contains("valid only for a first start or a recovery");
            has_caveat != text.contains("Warning: unless this is a first start")
                || code != expected
                || text.matches(part).count() != 1
                || has_way_on != (code == 1)
        }));
        assert!(wrong.is_empty(), "{wrong:#?}");
    };

    host.configure("");
    let member = host.start();
    expect_all(REFUSED);
    host.configure(&tls("peer", "a", "ca"));
    host.expect_check(0, "is valid");
    for start in ["{", "{client-cert-file: own.crt, client-key-file: own.key, "] {
        host.configure(&tls("peer", "own", "a").replace('{', start));
        host.expect_check(0, "Warning: peers may refuse");
    }

    drop(member);
    expect_all(0);
}

#[test]
fn a_full_member_may_restart_unless_its_quota_is_lowered() {
    let host = Host::new();
    host.configure("quota-backend-bytes: 8000");
    let _member = host.start();
    poll::until("NOSPACE is stored", || {
        host.etcdctl("put key value");
        host.run("etcd --config-file=etcd.yaml --check-config").0 == 0
    });
    expect_verdict(&host, "Safe to stop", "allows, the cluster is down until it returns");

    host.configure("quota-backend-bytes: 9000");
    expect_verdict(&host, "Safe to stop", "new quota-backend-bytes");

    host.configure("quota-backend-bytes: 800");
    expect_verdict(&host, "Do not stop", "quota-backend-bytes is 800,");
    host.expect_finding("restart-changes-settings", "would reject puts");
}

#[test]
fn unreadable_database_is_not_taken_for_one_that_fits_its_quota() {
    let host = Host::new();
    host.configure("");
    let warning = "the quota is not checked";
    let check = || host.run("etcd --config-file=etcd.yaml --check-config").1;
    assert!(!check().contains(warning), "a first start has no database");

    drop(host.start());
    assert!(!check().contains(warning));

    std::fs::write(host.folder.path().join("data/member/snap/db"), [7; 1 << 14]).unwrap();
    assert!(check().contains(warning), "{}", check());
}

#[test]
fn force_flags_pass_only_if_the_start_ignores_them() {
    let host = Host::new();
    host.configure("");
    drop(host.start());
    host.configure(TAKEOVER);
    let _member = host.start();

    // A sole member would take over again.
    host.expect_check(REFUSED, "can remove all other members");
    expect_verdict(&host, "Do not stop", "--force-new-cluster");

    let port = harness::Port::take().unwrap();
    poll::until("the learner is listed", || {
        host.etcdctl(&format!("member add learner --learner --peer-urls={}", port.url()));
        host.etcdctl("member list").contains(&port.url())
    });
    host.expect_check(0, "Warning: force-new-cluster is set, but ignored");
    expect_verdict(&host, "Safe to stop", "--force-new-cluster");

    // Only a new amount requests another takeover.
    host.configure("force-new-cluster: true");
    host.expect_check(0, "Warning: force-new-cluster is set, but ignored");
    expect_verdict(&host, "Safe to stop", "--force-new-cluster");

    host.configure("force-new-cluster: true\nforce-new-cluster-bump-amount: 1000000001");
    host.expect_check(REFUSED, "can remove all other members");
    expect_verdict(&host, "Do not stop", "--force-new-cluster");
}
