//! The families and stages of some sets of objects.

use kubernetes::{Layout, Owner};

use super::*;

/// Each line is a key after the prefix, then the names of its owners, or `?` if it is encrypted.
/// Returns each stage as names, with a dot for each level of depth and a comma after a family.
fn stages(lines: &[&str]) -> Vec<String> {
    let mut order = Order::default();
    let mut names = Vec::new();
    for line in lines {
        let mut words = line.split(' ');
        let key = format!("/registry/{}", words.next().unwrap());
        let key = Layout::default().parse(key.as_bytes()).unwrap();
        let owners = words.map(|uid| Owner { uid: uid.to_owned(), ..Owner::default() }).collect();
        let metadata = Metadata { uid: key.name.to_owned(), owners, ..Metadata::default() };

        order.push(names.len() as u64, key, (!line.ends_with('?')).then_some(&metadata));
        names.push(key.name.to_owned());
    }

    let word = |step: &Step| ".".repeat(step.depth) + &names[step.id as usize];
    let family = |steps: &Vec<Step>| Vec::from_iter(steps.iter().map(word)).join(" ");
    let stages = order.into_stages();
    stages.iter().map(|stage| Vec::from_iter(stage.iter().map(family)).join(", ")).collect()
}

#[test]
fn prerequisites_precede_workloads_and_dependents_follow_their_owners() {
    let found = stages(&[
        "a.io/widgets/shop/v",
        "a.io/widgets/shop/w",
        "configmaps/shop/kube-root-ca.crt",
        "configmaps/shop/of-namespace shop",
        "controllerrevisions/shop/db-1 db",
        "deployments/shop/web",
        "namespaces/shop",
        "persistentvolumeclaims/shop/free",
        "persistentvolumeclaims/shop/data db",
        "replicasets/shop/web-1 elsewhere web",
        "secrets/shop/password w",
        "secrets/shop/encrypted ?",
        "serviceaccounts/shop/builder",
        "serviceaccounts/shop/default",
        "services/endpoints/shop/s",
        "services/specs/shop/s",
        "statefulsets/shop/db w",
    ]);
    let expected = [
        "shop .kube-root-ca.crt .default",
        "builder",
        "free, of-namespace, s .s",
        "encrypted v w .password .db ..data ..db-1",
        "web .web-1",
    ];
    assert_eq!(found, expected);
}

#[test]
fn encrypted_objects_are_ordered_by_their_resource() {
    let found = stages(&[
        "a.io/widgets/bank/w",
        "pods/shop/p ?",
        "secrets/shop/s ?",
        "persistentvolumeclaims/shop/c ?",
        "statefulsets/shop/db ?",
    ]);
    assert_eq!(found, ["c, s", "w", "db", "p"]);
}

#[test]
fn object_with_two_owners_follows_both() {
    let lines = ["configmaps/shop/c a b", "deployments/shop/a", "deployments/shop/b"];
    assert_eq!(stages(&lines), ["a b .c"]);
}

#[test]
fn owned_namespace_follows_its_owner_and_that_its_definition() {
    let found = stages(&[
        "a.io/tenants/t",
        "apiextensions.k8s.io/customresourcedefinitions/tenants.a.io",
        "configmaps/shop/c",
        "namespaces/shop t",
        "rolebindings/shop/admin t",
    ]);
    assert_eq!(found, ["tenants.a.io", "t .shop .admin", "c"]);
}

#[test]
fn cycle_of_owners_loses_no_object() {
    let lines = ["secrets/shop/a b", "secrets/shop/b a", "secrets/shop/c c"];
    assert_eq!(stages(&lines), ["a .b, c"]);
}
