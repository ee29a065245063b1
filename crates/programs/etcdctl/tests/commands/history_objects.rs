//! What `history` says about Kubernetes objects.

use harness::{Folder, poll};
use serde_json::{Value, json};

use crate::fixture::{Etcd, Member, on_both_servers, run};
use crate::objects::{SHOP, ctl, encrypted, exits, object, put};
use crate::running::program;
use crate::undo_from_backup::member_with_backup;

const WEB: &str = "deployments/shop/web";

/// Creates, updates, scales twice and marks a Deployment, with the entries of a real API server.
fn change_deployment(member: &Member) {
    let entry = |manager: &str, minute: u8, fields: Value| json!({"manager": manager, "time": format!("2020-01-05T10:{minute:02}:00Z"), "fieldsV1": fields});
    let helm = entry("helm", 0, json!({"f:replicas": {}, "f:image": {}}));
    let rest = entry("helm", 0, json!({"f:image": {}}));
    let argo = entry("argo", 1, json!({"f:labels": {}}));
    let scale = json!({"manager": "kubectl", "subresource": "scale"});
    for entries in
        [json!([helm]), json!([helm, argo]), json!([rest, argo, scale]), json!([rest, argo])]
    {
        put(member, WEB, json!({"metadata": {"managedFields": entries}}));
    }
    let mark = json!({"managedFields": [rest, argo], "deletionTimestamp": "2020-01-05T11:00:00Z"});
    put(member, WEB, json!({"metadata": mark}));
}

/// The writer of each revision, or `-`. The text must have the same.
fn writers(member: &Member, flags: &str) -> String {
    let listed: Value =
        serde_json::from_str(&exits(0, member, &format!("history {flags} -w json"))).unwrap();
    let revisions = listed["revisions"].as_array().unwrap().iter();
    let writers = Vec::from_iter(revisions.map(|it| it["writer"].as_str().unwrap_or("-")));

    let text = exits(0, member, &format!("history {flags}"));
    let lines = text.lines().filter(|line| line.starts_with("revision "));
    let named =
        lines.map(|line| line.split(", writer ").nth(1).unwrap_or("-").split(' ').next().unwrap());
    assert_eq!(Vec::from_iter(named), writers, "{text}");
    writers.join(" ")
}

on_both_servers!(previous_manager_is_not_named_as_the_writer);
fn previous_manager_is_not_named_as_the_writer(etcd: Etcd) {
    let member = Member::start(etcd);
    change_deployment(&member);
    for flags in ["--namespace=shop", &format!("/registry/{WEB}"), "/ --prefix"] {
        assert_eq!(writers(&member, flags), "helm argo kubectl - -", "{flags}");
    }
    let mut all_keys = member.command(&program("etcdctl"), "history --prefix");
    all_keys.arg("");
    assert!(run(all_keys).out().contains(", writer kubectl"));
    assert_eq!(writers(&member, "--namespace=shop --rev=3"), "argo kubectl - -");
}

#[test]
fn backup_shows_the_same_writers() {
    let store = Folder::new("writers-store").unwrap();
    let (member, url) = member_with_backup(&store);
    change_deployment(&member);
    let flags = format!("--namespace=shop --from={url}");
    poll::until("the backup has the mark", || {
        ctl(&member, &format!("history {flags}")).1.contains("marked")
    });
    assert_eq!(writers(&member, &flags), "helm argo kubectl - -");
}

on_both_servers!(prefix_of_the_api_server_needs_no_leading_slash);
fn prefix_of_the_api_server_needs_no_leading_slash(etcd: Etcd) {
    let member = Member::start(etcd);
    let key = format!("/kubernetes.io/{SHOP}");
    member.ok(&format!("put {key} {}", object(SHOP, json!({}))));
    let space = exits(0, &member, "space --by=namespace --kubernetes-prefix=kubernetes.io");
    assert!(space.contains("\nshop "), "{space}");

    member.ok(&format!("del {key}"));
    for command in ["history", "revert"] {
        let out = exits(0, &member, &format!("{command} --namespace=shop kubernetes.io"));
        assert!(out.contains(&key), "{out}");
    }
}

#[test]
fn diff_has_only_the_changed_fields_and_no_ciphertext() {
    let member = Member::oxetcd();
    for replicas in [1, 2] {
        let annotations = json!({"kubectl.kubernetes.io/last-applied-configuration": replicas});
        let metadata =
            json!({"annotations": annotations, "managedFields": [{"operation": replicas}]});
        put(&member, WEB, json!({"metadata": metadata, "spec": {"replicas": replicas}}));
        member.ok(&format!("put /registry/secrets/shop/s {}{replicas}", encrypted("key1")));
    }

    let out = exits(0, &member, &format!("history /registry/{WEB}"));
    let changed = out.lines().filter(|line| line.starts_with("  +") || line.starts_with("  -"));
    assert_eq!(Vec::from_iter(changed), [r#"  -     "replicas": 1"#, r#"  +     "replicas": 2"#]);

    let out = exits(0, &member, "history /registry/secrets/shop/s");
    let values = Vec::from_iter(out.lines().filter(|line| line.starts_with(' ')));
    assert_eq!(values, ["  (encrypted by Kubernetes with the key aescbc:v1:key1)"; 2]);
}

#[test]
fn object_in_an_uncompressed_frame_is_read() {
    let member = Member::oxetcd();
    let value = object(WEB, json!({"metadata": {"managedFields": [{"manager": "helm"}]}}));
    let value = format!("{value:?}").replacen('"', r#""\x00k8s\x00\x01\x02\x03\x04"#, 1);
    member.txn([format!("put /registry/{WEB} {value}")]);
    assert_eq!(writers(&member, "--namespace=shop"), "helm");
}
