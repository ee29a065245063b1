//! The groups of the crates, and the check of their dependencies.

use crate::workspace::{DependencyKind, Package};

/// The folder of a crate, from the lowest to the highest. A crate may depend only on its own group
/// and on lower ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Group {
    Base,
    Network,
    Store,
    Protocol,
    Member,
    Features,
    Programs,
    /// `testing/` and `xtask`, which the product uses only in its tests.
    Testing,
}

impl Group {
    /// The group of `package`; `None` if its folder is not one of the known ones.
    pub fn of(package: &Package) -> Option<Self> {
        if package.name == "xtask" {
            return Some(Self::Testing);
        }

        match package.folder.parent()?.file_name()?.to_str()? {
            "base" => Some(Self::Base),
            "network" => Some(Self::Network),
            "store" => Some(Self::Store),
            "protocol" => Some(Self::Protocol),
            "member" => Some(Self::Member),
            "features" => Some(Self::Features),
            "programs" => Some(Self::Programs),
            "testing" => Some(Self::Testing),
            _ => None,
        }
    }
}

/// Crates that must build without certain others: those crates, what they lack, and the lowest
/// crates of that.
const WITHOUT: [(&[&str], &str, &[&str]); 2] = [
    (
        &["etcdctl", "client", "service", "grpc", "httpd", "json-gateway"],
        "the storage engine",
        &["bolt", "wal"],
    ),
    (&["etcdutl"], "a running member", &["node"]),
];

/// Third-party crates that would bring async or randomness into the store, and into `fitness`.
const ASYNC_OR_RANDOM: [&str; 5] = ["tokio", "tonic", "hyper", "axum", "rand"];
/// Crates that must not depend on a transport, and the third-party transports.
const WITHOUT_TRANSPORT: [&str; 3] = ["flow", "service", "api"];
const TRANSPORTS: [&str; 5] = ["tonic", "hyper", "http", "axum", "h2"];

/// The violations among the workspace's dependencies, one line each.
pub fn check(packages: &[Package]) -> Vec<String> {
    let mut violations = Vec::new();
    for package in packages {
        let name = package.name.as_str();
        let Some(group) = Group::of(package) else {
            violations.push(format!("{name}: is not in the folder of a group"));
            continue;
        };

        for dependency in &package.dependencies {
            let found = packages.iter().find(|it| it.name == dependency.name);
            let reason = match found.and_then(Group::of) {
                Some(Group::Testing) if dependency.kind == DependencyKind::Development => None,
                Some(other) => (other > group).then_some("that is in a higher group"),
                None if dependency.kind == DependencyKind::Normal => {
                    ban(name, group, &dependency.name)
                }
                None => None,
            };
            if let Some(reason) = reason {
                violations.push(format!("{name}: depends on {}, but {reason}", dependency.name));
            }
        }

        for (crates, what, lowest) in WITHOUT {
            if crates.contains(&name) && links(package, lowest, packages) {
                violations.push(format!("{name}: must not link {what}"));
            }
        }
    }
    violations
}

/// Whether `package` depends on one of `crates`, directly or not, outside its tests.
fn links(package: &Package, crates: &[&str], packages: &[Package]) -> bool {
    let mut linked = package.dependencies.iter().filter(|it| it.kind == DependencyKind::Normal);
    linked.any(|dependency| {
        let found = packages.iter().find(|package| package.name == dependency.name);
        crates.contains(&dependency.name.as_str())
            || found.is_some_and(|found| links(found, crates, packages))
    })
}

/// Why the crate `name` must not use the third-party crate `dependency`, if it must not.
fn ban(name: &str, group: Group, dependency: &str) -> Option<&'static str> {
    if (group == Group::Store || name == "fitness") && ASYNC_OR_RANDOM.contains(&dependency) {
        Some("must not use async or its own randomness")
    } else if WITHOUT_TRANSPORT.contains(&name) && TRANSPORTS.contains(&dependency) {
        Some("must not depend on a transport")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::Dependency;

    /// A package at `path`, with one dependency.
    fn package(path: &str, dependency: &str, kind: DependencyKind) -> Package {
        let dependencies = vec![Dependency { name: dependency.to_owned(), kind }];
        Package { dependencies, ..Package::at(path) }
    }

    #[test]
    fn tools_must_not_link_too_much_indirectly() {
        for (tool, between, lowest, expected) in [
            ("etcdctl", "backend", "bolt", "etcdctl: must not link the storage engine"),
            ("etcdutl", "offline", "node", "etcdutl: must not link a running member"),
        ] {
            let packages = |kind| {
                let tool = package(&format!("programs/{tool}"), between, kind);
                [tool, package(&format!("features/{between}"), lowest, kind)]
            };
            assert_eq!(check(&packages(DependencyKind::Normal)), [expected]);
            assert!(check(&packages(DependencyKind::Development)).is_empty());
        }
    }

    #[test]
    fn dependencies_must_not_point_to_higher_groups() {
        use DependencyKind::{Development, Normal};
        let cases = [
            ("store/mvcc", "backend", Normal, true),
            ("store/mvcc", "types", Normal, true),
            ("store/mvcc", "node", Normal, false),
            ("store/mvcc", "node", Development, false),
            ("base/env", "backend", Normal, false),
            ("programs/etcd", "harness", Normal, false),
            ("programs/etcd", "harness", Development, true),
            ("xtask", "harness", Normal, true),
            ("testing/sim", "node", Normal, true),
            ("store/raft", "tokio", Normal, false),
            ("store/raft", "tokio", Development, true),
            ("member/api", "http", Normal, false),
            ("member/api", "tokio", Normal, true),
            ("crates/surprise", "types", Normal, false),
        ];
        for (path, dependency, kind, good) in cases {
            let others = ["store/backend", "base/types", "member/node", "testing/harness"];
            let mut packages = Vec::from(others.map(Package::at));
            packages.push(package(path, dependency, kind));

            let violations = check(&packages);
            assert_eq!(violations.is_empty(), good, "{path} -> {dependency}: {violations:?}");
        }
    }
}
