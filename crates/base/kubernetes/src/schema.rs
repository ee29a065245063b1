//! The fields that are shown by name: the metadata of every object, and the top level of common
//! kinds. Kubernetes never renumbers a field.

/// The numbers, names and types of a message's known fields.
pub type Schema = &'static [(u64, &'static str, Shape)];

/// How a field is shown.
#[derive(Clone, Copy)]
pub enum Shape {
    /// A string or an integer. It is left out if it is empty or 0.
    Scalar,
    Bool,
    /// A `meta.v1.Time`.
    Time,
    /// Only the length is shown.
    Length,
    /// A map whose values are visible in a Secret too.
    Labels,
    /// Any other map with string keys.
    Map,
    Message(Schema),
}

use Shape::{Bool, Labels, Length, Map, Message, Scalar, Time};

const OWNER_REFERENCE: Schema = &[
    (1, "kind", Scalar),
    (3, "name", Scalar),
    (4, "uid", Scalar),
    (5, "apiVersion", Scalar),
    (6, "controller", Bool),
    (7, "blockOwnerDeletion", Bool),
];

const MANAGED_FIELDS: Schema = &[
    (1, "manager", Scalar),
    (2, "operation", Scalar),
    (3, "apiVersion", Scalar),
    (4, "time", Time),
    (6, "fieldsType", Scalar),
    (7, "fieldsV1", Length),
    (8, "subresource", Scalar),
];

const OBJECT_META: Schema = &[
    (1, "name", Scalar),
    (2, "generateName", Scalar),
    (3, "namespace", Scalar),
    (4, "selfLink", Scalar),
    (5, "uid", Scalar),
    (6, "resourceVersion", Scalar),
    (7, "generation", Scalar),
    (8, "creationTimestamp", Time),
    (9, "deletionTimestamp", Time),
    (10, "deletionGracePeriodSeconds", Scalar),
    (11, "labels", Labels),
    (12, "annotations", Map),
    (13, "ownerReferences", Message(OWNER_REFERENCE)),
    (14, "finalizers", Scalar),
    (15, "clusterName", Scalar),
    (17, "managedFields", Message(MANAGED_FIELDS)),
];

const METADATA: (u64, &str, Shape) = (1, "metadata", Message(OBJECT_META));

/// The top level of a kind.
pub fn of_kind(kind: &str) -> Schema {
    match kind {
        "Secret" => &[
            METADATA,
            (2, "data", Map),
            (3, "type", Scalar),
            (4, "stringData", Map),
            (5, "immutable", Bool),
        ],
        "ConfigMap" => {
            &[METADATA, (2, "data", Map), (3, "binaryData", Map), (4, "immutable", Bool)]
        }
        "Pod"
        | "Node"
        | "Namespace"
        | "Service"
        | "PersistentVolume"
        | "PersistentVolumeClaim"
        | "Deployment"
        | "ReplicaSet"
        | "StatefulSet"
        | "DaemonSet"
        | "Job"
        | "CronJob"
        | "Ingress"
        | "Lease" => &[METADATA, (2, "spec", Message(&[])), (3, "status", Message(&[]))],
        _ => &[METADATA],
    }
}
