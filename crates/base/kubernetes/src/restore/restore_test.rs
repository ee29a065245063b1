//! The fields that a restore depends on.

use serde_json::{Value, json};

use super::*;
use crate::{Layout, ObjectKey};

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
