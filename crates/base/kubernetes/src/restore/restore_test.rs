//! The order of a restore, and the fields that it depends on.

use serde_json::{Value, json};

use super::*;
use crate::{Layout, Metadata, ObjectKey, Owner};

/// Each line is `RESOURCE/NAME`, then the names of its owners, or `?` if it is encrypted. Returns
/// each stage as names, with a dot for each level of depth.
fn stages(lines: &[&str]) -> [String; 4] {
    let mut order = Order::default();
    let mut names = Vec::new();
    for line in lines {
        let mut words = line.split(' ');
        let (resource, name) = words.next().unwrap().split_once('/').unwrap();
        let group = if resource == "widgets" { "example.com" } else { "" };
        let key = ObjectKey { group, resource, namespace: Some("shop"), name };
        let owners = words.map(|uid| Owner { uid: uid.to_owned(), ..Owner::default() }).collect();
        let metadata = Metadata { uid: name.to_owned(), owners, ..Metadata::default() };

        order.push(names.len() as u64, key, (!line.ends_with('?')).then_some(&metadata));
        names.push(name);
    }

    let word = |step: &Step| ".".repeat(step.depth) + names[step.id as usize];
    order.into_stages().map(|stage| Vec::from_iter(stage.iter().map(word)).join(" "))
}

#[test]
fn prerequisites_precede_workloads_and_dependents_follow_their_owners() {
    let found = stages(&[
        "configmaps/kube-root-ca.crt",
        "configmaps/of-namespace shop",
        "controllerrevisions/db-1 db",
        "deployments/web",
        "namespaces/shop",
        "persistentvolumeclaims/free",
        "persistentvolumeclaims/data db",
        "replicasets/web-1 elsewhere web",
        "secrets/password w",
        "secrets/encrypted ?",
        "serviceaccounts/builder",
        "serviceaccounts/default",
        "statefulsets/db w",
        "widgets/v",
        "widgets/w",
    ]);
    let expected = [
        "shop ..kube-root-ca.crt ..default .builder",
        "free of-namespace",
        "encrypted w .password .db ..data ..db-1 v",
        "web .web-1",
    ];
    assert_eq!(found, expected);
}

#[test]
fn encrypted_objects_are_ordered_by_their_resource() {
    let lines = ["pods/p ?", "secrets/s ?", "persistentvolumeclaims/c ?", "statefulsets/db ?"];
    assert_eq!(stages(&lines), ["", "c s", "", "db p"]);
}

#[test]
fn cycle_of_owners_loses_no_object() {
    let lines = ["secrets/a b", "secrets/b a", "secrets/c c"];
    assert_eq!(stages(&lines), ["", "a .b c", "", ""]);
}

fn stored(mut object: Value) -> Vec<u8> {
    object["apiVersion"] = "v1".into();
    object["kind"] = "Any".into();
    object["metadata"]["uid"] = "own".into();
    object.to_string().into_bytes()
}

fn key(resource: &str) -> ObjectKey<'_> {
    ObjectKey { group: "", resource, namespace: Some("shop"), name: "data" }
}

#[test]
fn only_real_addresses_can_collide() {
    let headless = json!({"clusterIP": "None", "clusterIPs": ["None"], "ports": [{"nodePort": 0}]});
    assert_eq!(addresses(&stored(json!({"spec": headless}))), [""; 0]);

    let ports = json!([{"nodePort": 30001}, {"port": 80}]);
    let spec = json!({"clusterIPs": ["10.0.0.1", "::1"], "ports": ports, "healthCheckNodePort": 7});
    let found = addresses(&stored(json!({"spec": spec})));
    let expected = ["cluster IP 10.0.0.1", "cluster IP ::1", "node port 30001", "node port 7"];
    assert_eq!(found, expected);
}

#[test]
fn finished_work_does_not_run_again() {
    let job = |name: &str, status: &str| {
        let conditions =
            json!([{"type": "Suspended", "status": "True"}, {"type": name, "status": status}]);
        runs_again(key("jobs"), &stored(json!({"status": {"conditions": conditions}})))
    };
    assert!(!job("Complete", "True") && !job("Failed", "True") && job("Complete", "False"));

    let pod = |phase: &str| runs_again(key("pods"), &stored(json!({"status": {"phase": phase}})));
    assert!(!pod("Succeeded") && pod("Running"));
    assert!(runs_again(key("cronjobs"), b"k8s:enc:aescbc:v1:a:"));
}

#[test]
fn claim_gets_back_only_a_volume_that_waits_for_it() {
    let key = key("persistentvolumeclaims");
    let claim = stored(json!({"spec": {"volumeName": "disk"}}));
    let volume_key = claimed_volume(&Layout::default(), key, &claim);
    assert_eq!(volume_key.unwrap(), b"/registry/persistentvolumes/disk");

    let problem = |volume: Value| volume_problem(key, "own", &stored(volume));
    let released = |policy: &str, reference: Value| {
        let spec = json!({"persistentVolumeReclaimPolicy": policy, "claimRef": reference});
        problem(json!({"spec": spec, "status": {"phase": "Released"}}))
    };
    let marked = json!({"metadata": {"deletionTimestamp": "2027-01-05T10:00:00Z"}});

    assert_eq!(released("Retain", json!({"name": "data", "uid": "own"})), None);
    assert_eq!(released("Retain", Value::Null), None);
    assert_eq!(released("Delete", json!({"uid": "own"})), Some("is being deleted"));
    assert_eq!(problem(marked), Some("is being deleted"));
    for other in [json!({"uid": "other"}), json!({"namespace": "bank"}), json!({"name": "x"})] {
        assert_eq!(released("Retain", other), Some("is bound to another claim"));
    }
}

#[test]
fn version_must_be_both_defined_and_stored() {
    let spec = json!({"versions": [{"name": "v1"}, {"name": "v2"}]});
    let definition = stored(json!({"spec": spec, "status": {"storedVersions": ["v0", "v2"]}}));
    let found = ["a.b/v0", "a.b/v1", "a.b/v2"].map(|it| stores_version(&definition, it));
    assert_eq!(found, [false, false, true]);
    assert!(stores_version(b"k8s:enc:aescbc:v1:a:", "a.b/v0"));
}
