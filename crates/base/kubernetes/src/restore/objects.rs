//! What a restore must know about single objects. An encrypted value shows none of it.

use super::fields::{Field, all};
use crate::{DeletionMarkers, Layout, Metadata, ObjectKey};

const SPEC: Field = Field(2, "spec");
const STATUS: Field = Field(3, "status");
const PHASE: [Field; 2] = [STATUS, Field(1, "phase")];
const RECLAIM_POLICY: [Field; 2] = [SPEC, Field(5, "persistentVolumeReclaimPolicy")];

/// Whether such objects come and go in a healthy namespace. Their owners replace them.
pub fn is_transient(key: ObjectKey<'_>) -> bool {
    ["events", "pods", "endpointslices"].iter().any(|resource| key.is_built_in(resource))
}

/// Whether Kubernetes makes the object anew, so that the old one need not return: an event, or a
/// pod or an EndpointSlice that has an owner.
pub fn is_replaced(key: ObjectKey<'_>, metadata: Option<&Metadata>) -> bool {
    let is_owned = metadata.is_some_and(|metadata| !metadata.owners.is_empty());
    is_transient(key) && (is_owned || key.is_built_in("events"))
}

/// Whether the API server makes the object anew as soon as it sees another: the IPAddress of a
/// Service, or the local APIService of a definition. An undo would race with it.
pub fn is_derived(key: ObjectKey<'_>, value: &[u8]) -> bool {
    let is_api = (key.group, key.resource) == ("apiregistration.k8s.io", "apiservices");
    let is_local = || all(value, &[SPEC, Field(1, "service"), Field(2, "name")]).is_empty();
    key.is_built_in("ipaddresses") || (is_api && Metadata::parse(value).is_some() && is_local())
}

/// Whether a healthy cluster deletes such an object by itself, so that it should stay deleted.
pub fn is_routine(key: ObjectKey<'_>, value: &[u8]) -> bool {
    let metadata = Metadata::parse(value);
    match key.resource {
        _ if is_derived(key, value) => true,
        _ if !key.group.is_empty() => false,
        "nodes" | "csinodes" | "volumeattachments" | "leases" | "masterleases" => true,
        "certificatesigningrequests" => true,
        "jobs" => !runs_again(key, value),
        // Its data was deleted with it.
        "persistentvolumes" => metadata.is_some() && all(value, &RECLAIM_POLICY) != ["Retain"],
        _ => is_replaced(key, metadata.as_ref()),
    }
}

/// What no other Service may have, such as `node port 30001`, as untrusted text.
pub fn addresses(service: &[u8]) -> Vec<String> {
    let spec = |field| all(service, &[SPEC, field]);
    let ips = [spec(Field(3, "clusterIP")), spec(Field(18, "clusterIPs"))].concat();
    let ips = ips.iter().filter(|ip| !ip.is_empty() && *ip != "None");
    let ports = node_ports(service).into_iter().map(|port| format!("node port {port}"));
    ips.map(|ip| format!("cluster IP {ip}")).chain(ports).collect()
}

/// The ports that a Service holds on every node, as untrusted text.
pub fn node_ports(service: &[u8]) -> Vec<String> {
    let mut ports = all(service, &[SPEC, Field(1, "ports"), Field(5, "nodePort")]);
    ports.extend(all(service, &[SPEC, Field(12, "healthCheckNodePort")]));
    ports.retain(|port| port != "0");
    ports
}

/// The key of a custom resource's definition; `None` for a built-in resource.
pub fn definition_key(layout: &Layout, key: ObjectKey<'_>) -> Option<Vec<u8>> {
    // These groups are built in, although their keys have the group.
    if ["", "apiextensions.k8s.io", "apiregistration.k8s.io"].contains(&key.group) {
        return None;
    }

    let prefix = layout.resource_prefix("apiextensions.k8s.io", "customresourcedefinitions");
    Some([prefix, format!("{}.{}", key.resource, key.group).into_bytes()].concat())
}

/// The keys of an object's namespace and definition. Kubernetes deletes it with either.
pub fn parent_keys(layout: &Layout, key: ObjectKey<'_>) -> Vec<Vec<u8>> {
    let namespace = key.namespace.map(|name| layout.namespace_key(name));
    namespace.into_iter().chain(definition_key(layout, key)).collect()
}

/// Whether a definition has this stored version. Any other may be removed from it at any time.
pub fn stores_version(definition: &[u8], api_version: &str) -> bool {
    let version = api_version.rsplit('/').next().unwrap_or_default();
    let defined = all(definition, &[SPEC, Field(7, "versions"), Field(1, "name")]);
    let stored = all(definition, &[STATUS, Field(3, "storedVersions")]);
    [defined, stored].iter().all(|list| list.is_empty() || list.iter().any(|it| it == version))
}

/// Whether the object is a CronJob, or a Job or a pod that has not finished.
pub fn runs_again(key: ObjectKey<'_>, value: &[u8]) -> bool {
    if key.is_built_in("jobs") {
        let conditions = |field| all(value, &[STATUS, Field(1, "conditions"), field]);
        let mut pairs =
            conditions(Field(1, "type")).into_iter().zip(conditions(Field(2, "status")));
        !pairs.any(|(name, status)| status == "True" && (name == "Complete" || name == "Failed"))
    } else if key.is_built_in("pods") {
        !all(value, &PHASE).iter().any(|phase| phase == "Succeeded" || phase == "Failed")
    } else {
        key.is_built_in("cronjobs")
    }
}

/// The key of the volume that a claim is bound to; `None` for other objects.
pub fn claimed_volume(layout: &Layout, key: ObjectKey<'_>, value: &[u8]) -> Option<Vec<u8>> {
    let claim = key.is_built_in("persistentvolumeclaims").then_some(value)?;
    let name = all(claim, &[SPEC, Field(3, "volumeName")]).pop().filter(|it| !it.is_empty())?;
    Some([layout.resource_prefix("", "persistentvolumes"), name.into_bytes()].concat())
}

/// Why the claim with this key and UID will not get its volume back, as the end of a sentence.
pub fn volume_problem(claim: ObjectKey<'_>, uid: &str, volume: &[u8]) -> Option<&'static str> {
    let policy = all(volume, &RECLAIM_POLICY);
    let is_released = all(volume, &PHASE).iter().any(|it| it == "Released" || it == "Failed");
    if DeletionMarkers::is_marked(volume) || (is_released && policy != ["Retain"]) {
        return Some("is being deleted");
    }

    let differs = |field: Field, expected: &str| {
        let found = all(volume, &[SPEC, Field(4, "claimRef"), field]);
        found.iter().any(|it| !it.is_empty() && it != expected)
    };
    let is_elsewhere = differs(Field(2, "namespace"), claim.namespace.unwrap_or_default())
        || differs(Field(3, "name"), claim.name)
        || differs(Field(4, "uid"), uid);
    is_elsewhere.then_some("is bound to another claim")
}
