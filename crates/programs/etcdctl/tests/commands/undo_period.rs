//! `revert --deleted-since`, and the period and the revision that `history` suggests for a prune.

use std::thread::sleep;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use harness::{Folder, poll};
use serde_json::json;

use crate::fixture::{Etcd, Member, on_both_servers};
use crate::objects::{
    SHOP, WIDGETS, assert_no_shared_revision, ctl, encrypted, exits, lines_of, marked, other_uid,
    owned_by, paths, put, put_all, revision, revisions,
};
use crate::undo::script;
use crate::undo_from_backup::member_with_backup;

const REVERT: &str = "revert --deleted-since=1h";
const WIDGET: &str = "example.com/widgets/shop/w";
/// A change is dated up to 2 s late, and a period has whole seconds.
const MARGIN: Duration = Duration::from_millis(3100);

/// Waits until the member knows that later changes are of the last hour.
fn dated(member: Member) -> Member {
    poll::until("the member dates its revisions", || {
        member.ok("put clock 1");
        ctl(&member, &format!("history clock --prefix --rev={}", revision(&member)))
            .1
            .contains(" at 2")
    });
    member
}

fn delete(member: &Member, paths: &[&str]) {
    for path in paths {
        member.ok(&format!("del /registry/{path}"));
    }
}

fn now() -> String {
    display::utc_time(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64)
}

#[test]
fn prune_returns_from_the_history_and_from_the_backup() {
    let pruned = ["clusterroles/r", "configmaps/bank/c", "configmaps/shop/c", WIDGET, WIDGETS];
    let [before, marked_before, after] = ["secrets/shop/1", "secrets/shop/2", "secrets/shop/3"];
    let [late_namespace, late] = ["namespaces/late", "secrets/late/s"];

    // On a busy machine, the member and the backup may rightly not know the times.
    let attempt = || {
        let store = Folder::new("period-store").unwrap();
        let (member, url) = member_with_backup(&store);
        let member = dated(member);
        member.ok("backup now");
        put_all(&member, [SHOP, "namespaces/bank"], &json!({}));
        put_all(&member, pruned.iter().chain(&[late_namespace, late]), &json!({}));
        let values = member.ok("get /registry/ --prefix");
        put_all(&member, [before, marked_before, after], &json!({}));
        delete(&member, &[before]);
        put(&member, marked_before, marked());

        sleep(MARGIN);
        let since = now();
        put_all(&member, [WIDGET, late_namespace], &marked());
        delete(&member, &[marked_before]);
        delete(&member, &pruned);
        sleep(MARGIN);
        let revert = format!("revert --deleted-since={since} --deleted-until={}", now());
        sleep(Duration::from_millis(1100));
        delete(&member, &[after, late, late_namespace]);

        let from_history = ctl(&member, &revert);
        member.ok("backup now");
        member.ok(&format!("compaction {}", revision(&member)));
        let (code, _, error) = ctl(&member, &revert);
        assert!(code == 1 && error.contains("add --from=URL"), "{code}: {error}");
        assert_eq!(paths(&member), ["namespaces/bank", SHOP]);

        let from_backup = ctl(&member, &format!("{revert} --from={url} --yes"));
        for (code, out, error) in [from_history, from_backup] {
            if error.contains("may or may not be in the period") {
                return Err(error);
            }
            assert!(code == 0 && lines_of("create", &out).len() == 7, "{code}: {out}{error}");
        }
        assert_eq!(member.ok("get /registry/ --prefix"), values);
        let created = revisions(&member, "create_revision");
        assert!(created[WIDGETS] < created[WIDGET] && created[late_namespace] < created[late]);
        assert_ne!(created["configmaps/bank/c"], created["configmaps/shop/c"]);

        let line = format!("{REVERT} --deleted-until=2201-01-01T00:00:00Z --from={url}");
        assert!(ctl(&member, &line).2.contains("ends before --deleted-until"));
        Ok(())
    };
    poll::within(5 * poll::DEADLINE, "the times are known", attempt).unwrap();
}

#[test]
fn routine_deletions_are_left_out() {
    let member = dated(Member::oxetcd());
    let volume = |policy: &str| json!({"spec": {"persistentVolumeReclaimPolicy": policy}});
    let finished = json!({"status": {"conditions": [{"type": "Complete", "status": "True"}]}});
    let of_pod =
        json!({"metadata": {"ownerReferences": [{"kind": "Pod", "name": "p", "uid": "p"}]}});
    put_all(&member, [SHOP, "deployments/shop/web"], &json!({}));
    let kept = paths(&member);

    let cluster = ["minions/n", "csinodes/n", "volumeattachments/v", "ipaddresses/10.0.0.1"];
    put_all(&member, cluster.iter().chain(&["leases/shop/l", "events/shop/e"]), &json!({}));
    put(&member, "jobs/shop/finished", finished);
    put(&member, "apiregistration.k8s.io/apiservices/local", json!({}));
    let aggregated = json!({"spec": {"service": {"name": "metrics"}}});
    put(&member, "apiregistration.k8s.io/apiservices/aggregated", aggregated);
    put(&member, "persistentvolumes/deleted", volume("Delete"));
    put(&member, "replicasets/shop/old", owned_by("deployments/shop/web"));
    put(&member, "configmaps/shop/of-old", owned_by("replicasets/shop/old"));
    put(&member, "configmaps/shop/of-pod", of_pod);
    put(&member, "deployments/shop/pruned", json!({}));
    put(&member, "replicasets/shop/pruned", owned_by("deployments/shop/pruned"));
    put(&member, "pods/shop/pruned", owned_by("replicasets/shop/pruned"));
    put(&member, "jobs/shop/running", json!({}));
    put(&member, "persistentvolumes/retained", volume("Retain"));
    let deleted = paths(&member).into_iter().filter(|path| !kept.contains(path));
    member.txn(deleted.map(|path| format!("del /registry/{path}")));

    let expected = [
        "apiregistration.k8s.io/apiservices/aggregated",
        "deployments/shop/pruned",
        "jobs/shop/running",
        "persistentvolumes/retained",
        "replicasets/shop/pruned",
    ];
    let out = exits(0, &member, REVERT);
    assert_eq!(lines_of("create", &out), expected);
    assert!(out.contains("Routine deletions (13) are left out."), "{out}");

    // An owner that an interrupted run has brought back still counts as deleted.
    put(&member, expected[1], json!({}));
    assert!(exits(0, &member, &format!("{REVERT} --yes")).contains("\nCreated 4, "));
    assert_eq!(paths(&member).len(), kept.len() + expected.len());
}

#[test]
fn object_that_cannot_return_is_named_and_fails_the_command() {
    let member = dated(Member::oxetcd());
    let sealed =
        |path: &str, key: &str| member.ok(&format!("put /registry/{path} {}", encrypted(key)));
    put_all(&member, [SHOP, "deployments/shop/replaced", "secrets/gone/s", WIDGET], &json!({}));
    put_all(&member, ["configmaps/shop/held", "configmaps/ending/c"], &json!({}));
    put(&member, "namespaces/ending", marked());
    put(&member, "configmaps/shop/orphan", owned_by("deployments/shop/gone"));
    put(&member, "replicasets/shop/r", owned_by("deployments/shop/replaced"));
    put(&member, "namespaces/owned", owned_by("example.com/tenants/gone"));
    put(&member, "configmaps/owned/c", json!({}));
    sealed("podtemplates/shop/updated", "a");
    sealed("podtemplates/shop/updated", "b");
    sealed("podtemplates/shop/live", "b");

    put(&member, "configmaps/shop/held", marked());
    delete(&member, &["configmaps/ending/c", "configmaps/owned/c", "configmaps/shop/orphan"]);
    delete(&member, &["deployments/shop/replaced", "replicasets/shop/r", "namespaces/owned"]);
    delete(&member, &["secrets/gone/s", WIDGET, "podtemplates/shop/updated"]);
    put(&member, "deployments/shop/replaced", other_uid());

    let before = revision(&member);
    let out = exits(1, &member, &format!("{REVERT} --yes"));
    let expected = [
        "configmaps/ending/c: its namespace is terminating",
        "configmaps/owned/c: its namespace is gone",
        "configmaps/shop/held: it still exists, but is marked for deletion",
        "configmaps/shop/orphan: its owner is gone, and does not return",
        "deployments/shop/replaced: it exists with another UID",
        "example.com/widgets/shop/w: its CustomResourceDefinition is gone",
        "namespaces/owned: its owner is gone, and does not return",
        "podtemplates/shop/updated: it is unreadable, and its update at revision",
        "replicasets/shop/r: its owner is gone, and does not return",
        "secrets/gone/s: its namespace is gone",
    ];
    let skips = lines_of("skip", &out);
    assert_eq!(skips.len(), expected.len(), "{out}");
    assert!(skips.iter().zip(expected).all(|(line, start)| line.starts_with(start)), "{out}");
    assert_eq!(revision(&member), before);
}

#[test]
fn custom_resource_of_a_living_owner_returns_with_its_definition() {
    let member = dated(Member::oxetcd());
    put_all(&member, [SHOP, WIDGETS, "deployments/shop/operator"], &json!({}));
    put(&member, WIDGET, owned_by("deployments/shop/operator"));
    put(&member, WIDGETS, marked());
    delete(&member, &[WIDGET, WIDGETS]);

    assert_eq!(
        lines_of("create", &exits(0, &member, &format!("{REVERT} --yes"))),
        [WIDGETS, WIDGET]
    );
    assert!(exits(0, &member, &format!("{REVERT} --yes")).ends_with("Nothing to revert.\n"));
}

#[test]
fn namespace_narrows_the_period_and_two_services_get_no_common_port() {
    let member = dated(Member::oxetcd());
    let own = ["configmaps/shop/a", "configmaps/shop/b", SHOP];
    let services = ["services/specs/bank/a", "services/specs/bank/b"];
    put_all(&member, own.iter().chain(&["namespaces/bank", "clusterroles/shop"]), &json!({}));
    put_all(&member, services, &json!({"spec": {"ports": [{"nodePort": 30080}]}}));
    member.ok("del /registry/ --prefix");

    exits(0, &member, &format!("{REVERT} --namespace=shop --yes"));
    assert_eq!(paths(&member), own);
    assert_no_shared_revision(&member);
    let out = exits(1, &member, &format!("{REVERT} --yes"));
    assert!(out.contains("bank/b: its node port 30080 is taken by services/specs/bank/a"), "{out}");
}

#[test]
fn wrong_prefix_or_namespace_does_not_pass_for_an_empty_period() {
    let member = dated(Member::oxetcd());
    put_all(&member, [SHOP, "namespaces/bank", "secrets/shop/s"], &json!({}));
    delete(&member, &["secrets/shop/s"]);

    for (slip, key) in [("/other", "/other/namespaces/"), ("--namespace=sho", "namespaces/sho")] {
        let (code, _, error) = ctl(&member, &format!("{REVERT} {slip} --yes"));
        assert!(code == 1 && error.contains(&format!("{key} does not exist")), "{code}: {error}");
    }
    let out = exits(0, &member, &format!("{REVERT} --namespace=bank --yes"));
    assert!(out.ends_with("Nothing to revert.\n"), "{out}");
}

#[test]
fn deletion_without_a_known_time_stops_the_command() {
    let mut member = dated(Member::oxetcd());
    put_all(&member, [SHOP, "secrets/shop/s"], &json!({}));
    delete(&member, &["secrets/shop/s"]);
    member.stop();
    let member = member.started();

    let (code, _, error) = ctl(&member, &format!("{REVERT} --yes"));
    assert!(code == 1 && error.contains("deletions (1) may or may not be"), "{code}: {error}");
    assert_eq!(paths(&member), [SHOP]);
}

#[test]
fn period_rejects_bad_input() {
    let member = Member::oxetcd();
    for (flags, message) in [
        ("--deleted-until=1m", "needs --deleted-since"),
        ("--deleted-since=1m --deleted-until=1h", "is later than --deleted-until"),
        ("--deleted-since=2201-01-01T00:00:00Z", "in the future"),
        ("--deleted-since=", "is neither a time"),
        ("--deleted-since=1m --to-revision=1", "leave out --to-revision"),
        ("--deleted-since=1m /registry/pods/ --prefix", "takes no --prefix"),
        ("--deleted-since=1m --from=snapshot.db", "needs the URL"),
        ("--deleted-since=1m --from-endpoints=a", "instead of --from-endpoints"),
        ("a --to-revision=1 --assume-readable", "needs --namespace or"),
    ] {
        let (code, _, error) = ctl(&member, &format!("revert --yes {flags}"));
        assert!(code == 128 && error.contains(message), "{flags}: {code}: {error}");
    }
}

/// Deletes six ConfigMaps amid other changes, and returns the revision before.
fn prune_amid_routine(member: &Member) -> i64 {
    let pruned = Vec::from_iter((0..6).map(|number| format!("configmaps/shop/{number}")));
    put_all(member, pruned.iter().map(String::as_str).chain([SHOP, "events/shop/e"]), &json!({}));
    delete(member, &["events/shop/e"]);

    let before = revision(member);
    for (number, path) in pruned.iter().enumerate() {
        delete(member, &[path]);
        put(member, "leases/shop/l", json!({"spec": number}));
        put(member, &pruned[5], json!({}));
    }
    delete(member, &[&pruned[5], "leases/shop/l"]);
    before
}

on_both_servers!(history_suggests_the_revision_before_the_whole_burst);
fn history_suggests_the_revision_before_the_whole_burst(etcd: Etcd) {
    // On a busy machine, the deletions may rightly be two bursts.
    poll::until("one burst", || {
        let member = Member::start(etcd);
        let before = prune_amid_routine(&member);
        let out = exits(0, &member, "history /registry/ --prefix");
        let hint = format!("(7), use revert with --deleted-only --to-revision={before}.\n");
        out.ends_with(&hint).then_some(()).ok_or(out)?;

        script(&member, "put a/1 1; put a/2 2; del a/1; put a/heartbeat 1; del a/2");
        let out = exits(0, &member, "history a/ --prefix");
        let hint = format!(
            "(2), use revert with --deleted-only --to-revision={}.\n",
            revision(&member) - 3
        );
        out.ends_with(&hint).then_some(()).ok_or(out)
    });
}

#[test]
fn suggested_period_undoes_the_prune() {
    poll::until("the member knows the times", || {
        let member = dated(Member::oxetcd());
        prune_amid_routine(&member);
        let out = exits(0, &member, "history --namespace=shop");
        let start = out.find("--deleted-since=").ok_or(out.clone())?;
        let flags = out[start..].lines().next().unwrap();
        assert!(flags.ends_with(" --namespace=shop"), "{out}");

        let (code, out, error) = ctl(&member, &format!("revert {flags} --yes"));
        (code == 0 && out.contains("\nCreated 6, ")).then_some(()).ok_or(out + &error)
    });
}

#[test]
#[ignore = "needs Go etcd"]
fn go_member_has_no_period() {
    let (code, _, error) = ctl(&Member::go(), REVERT);
    assert!(code == 1 && error.contains("keep no times"), "{code}: {error}");
}
