//! The layers of the crates, and the check of their dependencies.

use crate::workspace::{DependencyKind, Package};

/// The crates, layer by layer. A crate may depend only on lower layers, except that every crate may
/// use layer 0. A new crate must be added here.
const LAYERS: [&[&str]; 10] = [
    &[
        "types",
        "proto",
        "go-format",
        "display",
        "env",
        "telemetry",
        "activity",
        "dial",
        "stdio",
        "data-dir",
    ],
    &[
        "raft",
        "wal",
        "v2store",
        "bolt",
        "tls",
        "http1-client",
        "http2",
        "concurrency",
        "cli",
        "dns-srv",
        "liveness",
        "doctor",
        "flow",
        "fitness",
        "audit",
        "jobs",
    ],
    &["backend", "snap", "service", "kv-cli"],
    &["mvcc", "lease", "auth", "membership"],
    &["apply", "watch", "peer"],
    &["node"],
    &[
        "api",
        "backup",
        "exporters",
        "grpc",
        "httpd",
        "json-gateway",
        "key-file",
        "client",
        "config",
        "v2http",
        "v2proxy",
    ],
    &["discovery", "grpc-proxy", "tcp-proxy", "console", "join", "offline"],
    &["server"],
    &["oxetcd", "etcd", "etcdctl", "etcdutl", "benchmark"],
];

/// Crates that must build without the storage engine, and the engine's lowest crates.
const WITHOUT_STORAGE: [&str; 6] =
    ["etcdctl", "client", "service", "grpc", "httpd", "json-gateway"];
const STORAGE: [&str; 2] = ["bolt", "wal"];

/// Crates that may depend on any crate and are used only by tests.
const TEST_CRATES: &[&str] = &[
    "backend-fixtures",
    "protogen",
    "checker",
    "simenv",
    "sim",
    "workload",
    "harness",
    "e2e",
    "smoke",
    "soak",
    "fuzz",
    "xtask",
];

/// Third-party crates that would bring I/O, async or transports where they do not belong: the
/// workspace crates, the reason, and the banned dependencies.
const BANNED_EXTERNAL: [(&[&str], &str, &[&str]); 2] = [
    (
        &[
            "raft",
            "fitness",
            "wal",
            "snap",
            "v2store",
            "bolt",
            "backend",
            "mvcc",
            "lease",
            "auth",
            "membership",
            "apply",
            "watch",
        ],
        "must not use async or its own randomness",
        &["tokio", "tonic", "hyper", "axum", "rand"],
    ),
    (
        &["flow", "service", "api"],
        "must not depend on a transport",
        &["tonic", "hyper", "http", "axum", "h2"],
    ),
];

/// A crate's position in the layering.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Layer {
    /// The index of its layer in the table.
    Number(usize),
    /// A test crate, above all layers.
    Test,
}

/// The layer of a crate; `None` if it is not listed.
pub fn layer(name: &str) -> Option<Layer> {
    if TEST_CRATES.contains(&name) {
        return Some(Layer::Test);
    }
    LAYERS.iter().position(|crates| crates.contains(&name)).map(Layer::Number)
}

/// The layering violations among the workspace's dependencies, one line each.
pub fn check(packages: &[Package]) -> Vec<String> {
    let mut violations = Vec::new();
    for package in packages {
        let Some(own_layer) = layer(&package.name) else {
            violations.push(format!("{}: is not listed in xtask/src/layers.rs", package.name));
            continue;
        };
        for dependency in &package.dependencies {
            violations.extend(violation(package, own_layer, &dependency.name, dependency.kind));
        }
        if WITHOUT_STORAGE.contains(&package.name.as_str()) && links_storage(package, packages) {
            violations.push(format!("{}: must not link the storage engine", package.name));
        }
    }
    violations
}

/// Whether `package` depends on the storage engine, directly or not, outside its tests.
fn links_storage(package: &Package, packages: &[Package]) -> bool {
    let mut linked = package.dependencies.iter().filter(|it| it.kind == DependencyKind::Normal);
    linked.any(|dependency| {
        let found = packages.iter().find(|package| package.name == dependency.name);
        STORAGE.contains(&dependency.name.as_str())
            || found.is_some_and(|found| links_storage(found, packages))
    })
}

fn violation(
    package: &Package,
    own_layer: Layer,
    dependency: &str,
    kind: DependencyKind,
) -> Option<String> {
    let name = &package.name;
    let refused = BANNED_EXTERNAL.iter().find(|(crates, _, refused)| {
        crates.contains(&name.as_str()) && refused.contains(&dependency)
    });
    if let (Some((_, reason, _)), DependencyKind::Normal) = (refused, kind) {
        return Some(format!("{name}: depends on {dependency}, but {reason}"));
    }
    let below = layer(dependency)?;
    let allowed = match (below, kind) {
        (Layer::Test, DependencyKind::Development) => true,
        (Layer::Test, _) => own_layer == Layer::Test,
        (Layer::Number(0), _) => true,
        (Layer::Number(_), _) => below < own_layer,
    };
    let violation = || {
        format!("{name} ({own_layer:?}): depends on {dependency} ({below:?}), not in a lower layer")
    };
    (!allowed).then(violation)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::Dependency;

    fn package(name: &str, dependency: &str, kind: DependencyKind) -> Package {
        let dependencies = vec![Dependency { name: dependency.to_owned(), kind }];
        Package { name: name.to_owned(), dependencies, ..Package::default() }
    }

    #[test]
    fn etcdctl_must_not_link_storage_indirectly() {
        let packages =
            |kind| [package("etcdctl", "backend", kind), package("backend", "bolt", kind)];
        let violations = check(&packages(DependencyKind::Normal));
        assert_eq!(violations, ["etcdctl: must not link the storage engine"]);
        assert!(check(&packages(DependencyKind::Development)).is_empty());
    }

    #[test]
    fn dependencies_must_point_to_lower_layers() {
        use DependencyKind::{Development, Normal};
        let cases = [
            ("mvcc", "backend", Normal, true),
            ("mvcc", "bolt", Normal, true),
            ("mvcc", "lease", Normal, false),
            ("backend", "mvcc", Normal, false),
            ("env", "types", Normal, true),
            ("etcd", "harness", Normal, false),
            ("etcd", "harness", Development, true),
            ("xtask", "harness", Normal, true),
            ("harness", "etcd", Normal, true),
            ("raft", "tokio", Normal, false),
            ("raft", "tokio", Development, true),
            ("api", "http", Normal, false),
            ("node", "tokio", Normal, true),
            ("surprise", "types", Normal, false),
        ];
        for (name, dependency, kind, good) in cases {
            let violations = check(&[package(name, dependency, kind)]);
            assert_eq!(violations.is_empty(), good, "{name} -> {dependency}: {violations:?}");
        }
    }
}
