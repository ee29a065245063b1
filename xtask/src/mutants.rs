//! `cargo xtask mutants`: runs cargo-mutants on one crate, with the packages that test it.
//!
//! The configuration of cargo-mutants has one list of test packages for the whole workspace. Running
//! every test for every mutant would take minutes each, so this command passes a list for each crate.

use crate::quick::TOP_PACKAGES;
use crate::workspace::{self, Package, cargo};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;

/// Leaves out the tests of the packages in [`ALSO_TESTED_BY`], which take longer to build.
const OWN_TESTS: &str = "--own-tests";

/// The crates whose own tests are not enough, and the other packages that test them.
const ALSO_TESTED_BY: &[(&str, &[&str])] = &[
    ("apply", &["node", "api"]),
    ("audit", &["api"]),
    ("backup", &["uploader", "etcdutl"]),
    ("cli", &["etcdctl", "etcdutl"]),
    ("concurrency", &["client"]),
    ("data-dir", &["node", "etcdutl"]),
    ("dial", &["peer", "client", "grpc-proxy"]),
    ("exporters", &["server"]),
    ("discovery", &["server"]),
    ("doctor", &["etcdctl"]),
    ("etcd", &["smoke"]),
    ("fitness", &["node"]),
    ("flow", &["api"]),
    ("httpd", &["server", "client"]),
    ("jobs", &["node"]),
    ("join", &["server", "smoke"]),
    ("json-gateway", &["server"]),
    ("kv-cli", &["etcdctl", "etcdutl"]),
    ("lease", &["apply", "node"]),
    ("member-base", &["startup", "node"]),
    ("membership", &["apply", "node"]),
    ("node", &["api"]),
    ("offline", &["etcdutl"]),
    ("peer-api", &["node"]),
    ("grpc", &["client"]),
    ("server", &["oxetcd"]),
    ("service", &["api"]),
    ("startup", &["node"]),
    ("tls", &["peer", "server", "client"]),
    ("v2http", &["server"]),
];

/// Runs the mutants of the crate `name`. Other `arguments` go to cargo-mutants.
pub fn run(name: &str, arguments: &[&str]) -> Result<()> {
    let packages = workspace::packages()?;
    let mut testers = vec![name];
    if !arguments.contains(&OWN_TESTS) {
        testers.extend(other_testers(name));
    }

    let mut mutants = cargo(&["mutants", "--package", name]);
    mutants.args(test_flags(&packages, &testers)?);
    mutants.args(arguments.iter().filter(|argument| **argument != OWN_TESTS));
    // Each mutant changes one function.
    mutants.env("CARGO_INCREMENTAL", "1");

    let status = mutants.status().context("run cargo mutants")?;
    ensure!(status.success(), "cargo mutants ended with {status}");
    Ok(())
}

fn other_testers(name: &str) -> &'static [&'static str] {
    match ALSO_TESTED_BY.iter().find(|(tested, _)| *tested == name) {
        Some((_, testers)) => testers,
        None => &[],
    }
}

/// The flags of cargo-mutants that run the tests of `testers`, in the build of the quick tier.
fn test_flags(packages: &[Package], testers: &[&str]) -> Result<Vec<String>> {
    let mut flags = Vec::new();
    let mut targets = BTreeSet::new();
    for name in testers {
        let package = packages.iter().find(|package| package.name == *name);
        let package = package.with_context(|| format!("the workspace has no crate {name:?}"))?;
        flags.push(format!("--test-package={name}"));
        targets.extend(&package.test_targets);
    }
    ensure!(!targets.is_empty(), "{} has no tests", testers.join(", "));

    flags.extend(TOP_PACKAGES.map(|top| format!("--cargo-arg=--package={top}")));
    flags.extend(targets.iter().map(|target| format!("--cargo-arg={target}")));
    Ok(flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_crate_of_the_product_has_packages_that_test_it() {
        let packages = workspace::packages().unwrap();
        let product = workspace::root().join("crates");
        let product = Vec::from_iter(packages.iter().filter(|it| it.folder.starts_with(&product)));

        for package in &product {
            let testers = [&[package.name.as_str()], other_testers(&package.name)].concat();
            test_flags(&packages, &testers).unwrap();
        }
        for (name, _) in ALSO_TESTED_BY {
            assert!(
                product.iter().any(|it| it.name == *name),
                "{name} is not a crate of the product"
            );
        }
    }
}
