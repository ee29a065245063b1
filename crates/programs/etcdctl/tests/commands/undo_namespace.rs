//! `revert --namespace`, and the revision that `history` suggests for Kubernetes objects. The
//! objects are JSON, and no controller runs.

use std::io::Read as _;

use harness::{Folder, poll};
use serde_json::{Value, json};

use crate::fixture::{Background, Etcd, Member, etcdctl, on_both_servers, outcome, run};
use crate::objects::{
    SHOP, WIDGETS, created_at, delete_shop, exits, marked, object, other_uid, owned_by, paths, put,
    put_all, revision,
};
use crate::running::program;
use crate::undo::script;
use crate::undo_from_backup::{member_with_backup, ok, save};

const REVERT: &str = "revert --namespace=shop";

/// Asserts the exit code 1 and the message, and that nothing was written.
#[track_caller]
fn assert_refused(member: &Member, flags: &str, message: &str) {
    let before = revision(member);
    let line = format!("{REVERT} --yes {flags}");
    let (code, _, error) = outcome(&run(member.command(&program("etcdctl"), &line)));
    assert!(code == 1 && error.contains(message), "{code}: {error}");
    assert_eq!(revision(member), before);
}

const DRY_RUN: &str = "\
create /registry/configmaps/shop/\\x1b[2J
create /registry/cronjobs/shop/nightly
create /registry/endpointslices/shop/manual
create /registry/example.com/widgets/shop/w
create /registry/namespaces/shop
create /registry/pods/shop/bare

Missing objects of revision 6, without events, owned pods and owned EndpointSlices:
      1 configmaps
      1 cronjobs
      1 endpointslices
      1 example.com
      1 namespaces
      1 pods
note   /registry/cronjobs/shop/nightly: it will run again
note   /registry/pods/shop/bare: it will run again

Admission is bypassed: no webhook, policy or quota checks these objects.
The namespace's deletion began at revision 7.

Would create 6, update 0, delete 0, skip 0. Add --yes to write the changes.
";

on_both_servers!(only_the_namespaces_own_objects_return);
fn only_the_namespaces_own_objects_return(etcd: Etcd) {
    let member = Member::start(etcd);
    let own = [
        "configmaps/shop/\x1b[2J",
        "cronjobs/shop/nightly",
        "endpointslices/shop/manual",
        "example.com/widgets/shop/w",
        SHOP,
        "pods/shop/bare",
    ];
    let others = ["configmaps/shop2/c", "secrets/bank/shop", "example.com/shop/global"];
    let no_objects = ["a/b/c/d/e", "nodes/x", "services/zzz/x"];
    put_all(&member, own.iter().chain(&others).chain(&no_objects), &json!({}));
    put_all(&member, ["pods/shop/web", "endpointslices/shop/web"], &owned_by("web"));
    put(&member, "events/shop/e", json!({}));
    put(&member, WIDGETS, json!({}));
    member.txn(others.iter().map(|path| format!("put /registry/{path} changed")));
    let before = delete_shop(&member);
    member.txn(others.iter().chain(&no_objects).map(|path| format!("del /registry/{path}")));

    assert_eq!(member.ok(REVERT), DRY_RUN);
    let listed: Value = serde_json::from_str(&member.ok(&format!("{REVERT} -w json"))).unwrap();
    assert_eq!([&listed["to_revision"], &listed["created"]], [before, 6]);
    assert_eq!(paths(&member), [WIDGETS]);

    assert!(member.ok(&format!("{REVERT} --yes")).contains("\nCreated 6, "));
    assert_eq!(paths(&member)[1..], own);
    assert_eq!(
        member.ok("get /registry/namespaces/shop --print-value-only").trim(),
        object(SHOP, json!({}))
    );
    assert!(member.ok(&format!("{REVERT} --yes")).ends_with("Nothing to revert.\n"));
}

on_both_servers!(owners_share_a_transaction_with_their_dependents);
fn owners_share_a_transaction_with_their_dependents(etcd: Etcd) {
    // The first limit is the default, and `etcdctl` has to learn the second.
    for ops_max in [128, 5] {
        let member = Member::with_flags(etcd.program(), &[&format!("--max-txn-ops={ops_max}")]);
        let first = [SHOP, "configmaps/shop/kube-root-ca.crt", "serviceaccounts/shop/default"];
        put_all(&member, first, &json!({}));
        put_all(&member, ["serviceaccounts/shop/a", "serviceaccounts/shop/b"], &json!({}));
        put(&member, "persistentvolumeclaims/shop/data", json!({}));
        let families = if ops_max == 5 { 0..4 } else { 0..44 };
        let family = |it| {
            ["deployments/shop/", "replicasets/shop/", "secrets/shop/"]
                .map(|path| format!("{path}{it}"))
        };
        for [owner, replica_set, secret] in families.clone().map(family) {
            let line =
                |path: &str, fields| format!("put /registry/{path} {:?}", object(path, fields));
            let owned = [replica_set, secret].map(|path| line(&path, owned_by(&owner)));
            member.txn(owned.into_iter().chain([line(&owner, json!({}))]));
        }
        put(&member, SHOP, marked());
        member.ok("del /registry/ --prefix");
        let emptied = revision(&member);

        member.ok(&format!("{REVERT} --yes"));
        let response: Value =
            serde_json::from_str(&member.ok("get /registry/ --prefix -w json")).unwrap();
        let revisions = response["kvs"]
            .as_array()
            .unwrap()
            .iter()
            .map(|kv| kv["create_revision"].as_i64().unwrap());
        let created: std::collections::HashMap<String, i64> =
            paths(&member).into_iter().zip(revisions).collect();
        assert_eq!(first.map(|path| created[path]), [emptied + 1; 3]);
        let claim = created["persistentvolumeclaims/shop/data"];
        assert!(claim > created["serviceaccounts/shop/b"]);
        for paths in families.map(family) {
            let revisions = paths.map(|path| created[&path]);
            assert!(revisions[0] > claim && revisions == [revisions[0]; 3], "{revisions:?}");
        }
    }
}

#[test]
fn unreadable_values_and_taken_addresses_are_skipped() {
    let member = Member::oxetcd();
    let service =
        |ip: &str, port: u16| json!({"spec": {"clusterIP": ip, "ports": [{"nodePort": port}]}});
    put(&member, SHOP, json!({}));
    put(&member, "services/specs/shop/ip", service("10.0.0.1", 0));
    put(&member, "services/specs/shop/port", service("10.0.0.2", 30001));
    put(&member, "services/specs/shop/headless", service("None", 0));
    for (path, version) in [
        ("gadgets/shop/g", 1),
        ("gizmos/shop/g", 1),
        ("widgets/shop/v1", 1),
        ("widgets/shop/v2", 2),
    ] {
        put(
            &member,
            &format!("example.com/{path}"),
            json!({"apiVersion": format!("example.com/v{version}")}),
        );
    }
    member.txn([
        "put /registry/secrets/shop/kept k8s:enc:aescbc:v1:new:1".to_owned(),
        "put /registry/secrets/shop/name k8s:enc:aescbc:v1:old:2".to_owned(),
        "put /registry/secrets/shop/provider k8s:enc:aesgcm:v1:new:3".to_owned(),
    ]);
    put(&member, "configmaps/shop/plain", json!({}));
    let before = delete_shop(&member);
    member.ok("put /registry/configmaps/bank/c k8s:enc:aescbc:v1:old:4");
    member.ok("put /registry/secrets/bank/s k8s:enc:aescbc:v1:new:5");
    put(&member, WIDGETS, json!({"spec": {"versions": [{"name": "v2"}]}}));
    put(&member, &WIDGETS.replace("widgets", "gizmos"), marked());
    put(&member, "services/specs/bank/a", service("10.0.0.1", 30001));
    put(&member, "services/specs/bank/b", service("None", 0));

    let out = exits(1, &member, &format!("{REVERT} --yes"));
    assert!(out.contains("deletes what a skipped object owns"), "{out}");
    let skips = [
        "configmaps/shop/plain: it is not encrypted, but all live values of its kind are",
        "example.com/gadgets/shop/g: its CustomResourceDefinition is gone",
        "example.com/gizmos/shop/g: its CustomResourceDefinition is gone",
        "example.com/widgets/shop/v1: its version example.com/v1 is no longer stored",
        "secrets/shop/name: no live value of its kind uses its encryption key aescbc:v1:old",
        "secrets/shop/provider: no live value of its kind uses its encryption key aesgcm:v1:new",
        "services/specs/shop/ip: its cluster IP 10.0.0.1 is taken by services/specs/bank/a",
        "services/specs/shop/port: its node port 30001 is taken by services/specs/bank/a",
    ];
    assert_eq!(Vec::from_iter(out.lines().filter_map(|it| it.strip_prefix("skip   "))), skips);
    let own = Vec::from_iter(paths(&member).into_iter().filter(|path| path.contains("/shop/")));
    assert_eq!(
        own,
        ["example.com/widgets/shop/v2", "secrets/shop/kept", "services/specs/shop/headless"]
    );

    let plain =
        member.ok(&format!("revert /registry/secrets/shop/name --to-revision={before} --yes"));
    assert!(plain.contains("Created 1,"), "{plain}");
}

#[test]
fn namespace_that_is_terminating_or_new_gets_nothing_by_default() {
    let member = Member::oxetcd();
    put_all(
        &member,
        [SHOP, "secrets/shop/lost", "secrets/shop/taken", "secrets/shop/updated"],
        &json!({}),
    );
    assert_refused(&member, "", "has no deletion");

    put(&member, SHOP, marked());
    member.ok("del /registry/secrets/ --prefix");
    assert_refused(&member, "", "is terminating");
    assert_refused(&member, "--to-revision=2", "is terminating");

    member.ok("del /registry/namespaces/shop");
    assert_refused(&member, "--to-revision=3", "is marked for deletion at revision 3");
    assert_refused(&member, "--to-revision=1", "does not exist at revision 1");

    put_all(&member, [SHOP, "secrets/shop/taken"], &other_uid());
    put(&member, "secrets/shop/updated", json!({"type": "new"}));
    assert_refused(&member, "", "was created again");
    assert_refused(&member, "", "--to-revision=2");

    let line = format!("{REVERT} --yes --to-revision=2");
    let (code, out, _) = outcome(&run(member.command(&etcdctl(), &line)));
    let conflicts = "\nskip   /registry/namespaces/shop: it exists with another UID\n\
                     skip   /registry/secrets/shop/taken: it exists with another UID\n\n";
    assert!(code == 1 && out.contains(conflicts) && out.contains("skipped 2."), "{code}: {out}");
    assert!(created_at(&member, "secrets/shop/lost") > created_at(&member, "secrets/shop/updated"));
    assert!(member.ok("get /registry/secrets/shop/taken").contains("other"));
}

#[test]
fn encrypted_namespace_needs_a_revision_and_a_live_key() {
    let member = Member::oxetcd();
    put(&member, "secrets/shop/s", json!({}));
    script(
        &member,
        "put /registry/namespaces/shop k8s:enc:kms:v2:a:1; put /registry/namespaces/shop k8s:enc:kms:v2:a:2",
    );
    member.ok("del /registry/ --prefix");
    assert_refused(&member, "", "marked for deletion; set --to-revision or --to-time");
    assert_refused(
        &member,
        "--to-revision=3",
        "no live value of its kind uses its encryption key kms:v2:a",
    );

    member.ok("put /registry/namespaces/bank k8s:enc:kms:v2:a:3");
    member.ok(&format!("{REVERT} --to-revision=3 --yes"));
    assert_eq!(paths(&member), ["namespaces/bank", SHOP, "secrets/shop/s"]);
}

#[test]
fn writing_stops_at_a_new_mark_and_outlasts_other_updates() {
    let member = Member::oxetcd();
    // The output for these keys fills the pipe, so the command pauses before the Deployments.
    let filler = (0..400).map(|number| format!("configmaps/shop/{number:0900}"));
    let last = ["deployments/shop/a", "deployments/shop/b", SHOP].map(str::to_owned);
    put_all(&member, filler.chain(last), &json!({}));
    delete_shop(&member);
    let revert_during = |change: &dyn Fn()| {
        let mut revert = Background::start(member.command(&etcdctl(), &format!("{REVERT} --yes")));
        revert.0.stdout.as_mut().unwrap().read_exact(&mut [0; 1000]).unwrap();
        change();
        outcome(&revert.finish())
    };

    let (code, out, _) = revert_during(&|| {
        put(&member, SHOP, json!({"metadata": {"labels": {"a": "b"}}}));
        put(&member, "deployments/shop/a", other_uid());
    });
    assert!(code == 1 && out.contains("shop/a: it exists with another UID"), "{code}");
    assert!(out.contains("\nCreated 402, updated 0, deleted 0, skipped 1."));

    delete_shop(&member);
    let (code, _, error) = revert_during(&|| put(&member, SHOP, marked()));
    assert!(code == 1 && error.contains("was marked, deleted or created"), "{code}: {error}");
    assert_eq!(member.ok("get /registry/deployments/ --prefix"), "");

    member.ok("del /registry/namespaces/shop");
    let error = run(member.command(&etcdctl(), REVERT)).err();
    assert!(error.contains("was deleted before, too"), "{error}");
}

on_both_servers!(deletions_before_the_mark_are_counted);
fn deletions_before_the_mark_are_counted(etcd: Etcd) {
    let member = Member::start(etcd);
    let claim = "persistentvolumeclaims/shop/data";
    put_all(
        &member,
        [SHOP, claim, "secrets/shop/s", "secrets/bank/s", "events/shop/e"],
        &json!({}),
    );
    script(&member, "del /registry/secrets/bank/s; del /registry/events/shop/e");
    put(&member, claim, marked());
    script(&member, &format!("del /registry/secrets/shop/s; del /registry/{claim}"));
    delete_shop(&member);

    let out = member.ok(REVERT);
    assert!(matches!(etcd, Etcd::Oxetcd) || out.contains("At unknown times"), "{out}");
    assert!(
        out.contains("were deleted from it (2)") && out.contains("use --to-revision=4."),
        "{out}"
    );
    member.ok(&format!("{REVERT} --yes"));
    member.ok(&format!("{REVERT} --to-revision=4 --yes"));
    assert_eq!(paths(&member), [SHOP, claim, "secrets/shop/s"]);
    assert!(!member.ok("get /registry/ --prefix").contains("deletionTimestamp"));
}

#[test]
fn compacted_deletion_returns_from_a_backup_or_a_snapshot() {
    let store = Folder::new("namespace-store").unwrap();
    let (member, url) = member_with_backup(&store);
    let from = format!("--from={url}");
    let etcdctl = |line: &str| run(member.command(&program("etcdctl"), line));
    put_all(&member, [SHOP, "secrets/shop/early", "secrets/shop/s"], &json!({}));
    poll::until("the backup has the namespace", || {
        etcdctl(&format!("export /registry/ {from}")).out().contains("early")
    });
    let snapshot = save(&member);
    assert_refused(&member, &format!("--from={snapshot}"), "was not deleted");
    member.ok("del /registry/secrets/shop/early");
    let before = delete_shop(&member);

    // The first of these keeps a put with the mark, but not the state before it.
    for compacted in [before + 1, before + 2, before + 3] {
        member.ok(&format!("compaction {compacted}"));
        assert_refused(&member, "", "--from");
    }

    let out = poll::until("the backup has the deletion", || {
        let dry_run = etcdctl(&format!("{REVERT} {from}"));
        if dry_run.out().contains("deletion began") {
            Ok(dry_run.out())
        } else {
            Err(dry_run.err())
        }
    });
    assert!(
        out.contains("were deleted from it (1)") && out.contains("use --to-revision=2."),
        "{out}"
    );
    poll::until("the hint precedes the mark and the deletion before it", || {
        let listed = etcdctl(&format!("history /registry/ --prefix {from}")).out();
        let is_expected =
            listed.ends_with("(3), use revert with --deleted-only --to-revision=2.\n");
        is_expected.then_some(()).ok_or(listed)
    });

    // Later snapshots have neither the mark nor the state before it.
    for _ in 0..2 {
        member.ok("put later 1");
        member.ok(&format!("compaction {}", revision(&member)));
        member.ok("backup now");
    }
    member.ok("put later last");
    poll::until("the logs have passed the snapshots", || {
        etcdctl(&format!("export later {from}")).out().contains("last")
    });
    ok(etcdctl(&format!("{REVERT} {from} --yes")));
    assert_eq!(paths(&member), [SHOP, "secrets/shop/s"]);
    ok(etcdctl(&format!("{REVERT} --from={snapshot} --yes")));
    assert_eq!(paths(&member), [SHOP, "secrets/shop/early", "secrets/shop/s"]);
}

#[test]
fn backup_says_what_it_does_not_show() {
    let store = Folder::new("namespace-store").unwrap();
    let (member, url) = member_with_backup(&store);
    let etcdctl =
        |line: &str| run(member.command(&program("etcdctl"), &format!("{line} --from={url}")));
    let wait_for = |line: &str, text: &str| {
        poll::until(text, || {
            let out = etcdctl(line).out();
            out.contains(text).then_some(()).ok_or(out)
        });
    };
    put_all(&member, [SHOP, "secrets/shop/s", "pods/shop/p"], &json!({}));
    member.ok("del /registry/secrets/shop/s");
    wait_for("history /registry/secrets/ --prefix", "with --deleted-only --to-revision=2.");

    put(&member, "pods/shop/p", marked());
    let mark = revision(&member);
    member.ok("put other 1");
    member.ok("put other 2");
    member.ok("del /registry/pods/shop/p");
    wait_for("history /registry/pods/ --prefix", ", marked for deletion");
    wait_for(&format!("history /registry/pods/ --prefix --rev={}", mark + 1), "an earlier --since");

    let (code, _, error) = outcome(&etcdctl("history other --until=2201-01-01T00:00:00Z"));
    assert!(code == 1 && error.contains("ends before --until"), "{code}: {error}");
}

#[test]
fn backup_lists_every_change_of_large_transactions() {
    let store = Folder::new("namespace-store").unwrap();
    let (member, url) = member_with_backup(&store);
    member.ok("backup now");
    let fields = json!({"data": "x".repeat(100_000)});
    // This is more than `etcdutl` prints in one batch.
    put_all(&member, (0..14).map(|key| format!("configmaps/shop/{key}")), &fields);

    let line = format!("history --namespace=shop --from={url}");
    let listed = poll::until("the backup has the last write", || {
        let out = run(member.command(&program("etcdctl"), &line)).out();
        if out.contains("shop/13") { Ok(out) } else { Err(out) }
    });
    assert_eq!(listed.matches(": created ").count(), 14, "{listed}");
}

#[test]
fn key_argument_replaces_the_prefix() {
    let member = Member::oxetcd();
    member.ok(&format!("put /tenant/{SHOP} {}", object(SHOP, json!({}))));
    member.ok("del /tenant/ --prefix");
    assert_refused(&member, "", "no deletion under /registry/");
    assert!(
        member.ok(&format!("{REVERT} /tenant --yes")).contains("create /tenant/namespaces/shop\n")
    );

    for line in ["revert --namespace=", "revert --namespace=a/b", "revert --namespace=a /b/ /c/"] {
        let (code, _, error) = outcome(&run(member.command(&etcdctl(), line)));
        assert!(code == 128 && error.contains("--namespace"), "{line}: {error}");
    }
}

on_both_servers!(history_suggests_the_revision_before_a_mark);
fn history_suggests_the_revision_before_a_mark(etcd: Etcd) {
    let member = Member::start(etcd);
    let pods = ["pods/shop/a", "pods/shop/b"];
    put_all(&member, pods, &json!({}));
    put(&member, pods[1], marked());
    put(&member, pods[0], marked());
    put(&member, pods[1], marked());
    script(&member, "del /registry/pods/shop/a; del /registry/pods/shop/b");
    let hint = |flags: &str| {
        let out = member.ok(&format!("history /registry/pods/ --prefix {flags}"));
        out.rsplit("\n\n").next().unwrap().to_owned()
    };

    let expected =
        "To undo the last deletions (2), use revert with --deleted-only --to-revision=2.\n";
    for start in [1, 4, 5] {
        assert_eq!(hint(&format!("--rev={start}")), expected, "{start}");
    }
    member.ok("compaction 4");
    assert!(hint("").ends_with("before their marks with --from=URL.\n"), "{}", hint(""));
}
