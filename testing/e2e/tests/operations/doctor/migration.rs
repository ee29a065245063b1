//! `doctor --before-migration` on Go members.

use e2e::Member;
use e2e::clusters::stopped;
use e2e::operator::Shell;

use super::{diagnose, etcdctl, follow, go, oxetcd, succeed};

#[test]
fn steps_follow_from_the_clusters_versions_flags_and_auth() {
    let mut cluster = stopped(vec![go(); 3], &["--unsafe-no-fsync", "--bcrypt-cost=4"]);
    let flags = ["--enable-v2", "--backend-bbolt-freelist-type=array"];
    cluster.member(1).options.arguments.extend(flags.map(str::to_owned));
    cluster.start().unwrap();
    let endpoint = &cluster.endpoints()[0];
    // Go's metrics keep a busy moment for good, so there may be findings.
    let report = harness::poll::until("all members are examined", || {
        let text = etcdctl(endpoint, "doctor --before-migration -w json").out();
        if text.contains("keeps serving") { Ok(text) } else { Err(text) }
    });
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    assert_ne!(report["status"], "incomplete");
    let steps = report["migration"].as_array().unwrap();
    let names = Vec::from_iter(steps.iter().map(|step| step["name"].as_str().unwrap()));
    assert_eq!(
        names.join(" "),
        "backup patch-release cluster-version peer-endpoints v2 setting-without-effect installers swap"
    );
    assert!(steps[5].to_string().contains("freelist-type, set on m2,"), "{report}");
    assert!(steps[6].to_string().contains("OXETCD_PLAIN_VERSION=1"), "{report}");
    follow(&steps[7]);
    save_snapshot_as_advised(&cluster.endpoints().join(","));
    save_snapshot_as_advised(endpoint);
    assert!(steps[1].to_string().contains("(3.5.16) to the newest patch"), "{report}");

    for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
        succeed(endpoint, line);
    }
    let text = etcdctl(endpoint, "doctor --before-migration --user=root:secret").out();
    assert!(text.contains("MIGRATION auth-proxies:") && !text.contains("secret"), "{text}");
}

/// Runs the backup step in a shell that has `endpoints` in its variable.
fn save_snapshot_as_advised(endpoints: &str) {
    let setup = format!("export ETCDCTL_ENDPOINTS={endpoints}");
    let shell = Shell { setup, ..Shell::default() };
    let report = shell.run("etcdctl doctor --before-migration -w json").out();
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    shell.ok(report["migration"][0]["command"].as_str().unwrap());
    assert!(shell.folder.path().join("before-migration.db").is_file());
}

#[test]
fn migrated_cluster_has_no_steps_left() {
    let member = Member::started("migrated", oxetcd(), &["--unsafe-no-fsync"]);
    let (code, report) = diagnose(&member.endpoint(), "--before-migration", &[]);
    assert_eq!((code, &report["migration"][0]["name"]), (0, &"no-go-member".into()));
}
