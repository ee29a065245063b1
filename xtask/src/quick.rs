//! Builds the quick tier: the tests of the default members, with the libraries of `cargo run`.

use crate::jobs::{self, Binaries};
use crate::programs::{self, Build, Warnings};
use crate::schedule::{Job, Queue};
use crate::tier::Tier;
use crate::workspace::{self, Package, cargo};
use anyhow::{Result, ensure};

/// Packages without a library that together depend on every crate. Selected beside one package,
/// they give its dependencies the features of the whole build, so that cargo reuses that build.
pub const TOP_PACKAGES: [&str; 5] = ["benchmark", "etcdctl", "etcdutl", "smoke", "xtask"];

/// The jobs whose names start with `filter`. If it names a package, only that package is built.
pub fn jobs(filter: &str, features: &[&str]) -> Result<Vec<Job>> {
    let packages = workspace::packages()?;
    let named = filter.split_once("::").map(|(name, _)| name);
    let package = packages.iter().find(|package| Some(&*package.name) == named);

    let targets = package.map_or_else(|| vec!["--tests".to_owned()], targets_of);
    let build = build_tests(&targets, features)?;
    if package.is_some() && features.is_empty() {
        return jobs::of(&build, &Binaries::OnDemand, Tier::Quick, filter);
    }

    let mut binaries = cargo(&["build", "--bin=etcd", "--bin=etcdctl", "--bin=etcdutl"]);
    ensure!(binaries.args(features).status()?.success(), "cargo build failed");
    let mut jobs = jobs::of(&build, &Binaries::Built, Tier::Quick, filter)?;
    if "doc-tests".starts_with(filter) {
        let mut doc_tests = cargo(&["test", "--doc", "--no-fail-fast"]);
        doc_tests.args(features).env("OXETCD_BIN", &build.binaries);
        jobs.insert(0, Job::new("doc-tests", Queue::Shared, doc_tests));
    }
    Ok(jobs)
}

fn build_tests(targets: &[String], features: &[&str]) -> Result<Build> {
    let mut command = cargo(&["test"]);
    command.args(features).args(targets);
    // A newer compiler has new warnings, which must not keep a user from running the tests.
    programs::build(command, Warnings::Print)
}

/// Cargo's flags for the tests of one package. It is probably being edited, so it is compiled
/// incrementally.
fn targets_of(package: &Package) -> Vec<String> {
    let name = &package.name;
    let mut flags = vec![
        // A library has the name `console` too.
        format!("--package={name}@{}", env!("CARGO_PKG_VERSION")),
        format!("--config=profile.dev.package.{name}.incremental=true"),
    ];
    flags.extend(TOP_PACKAGES.map(|top| format!("--package={top}")));
    flags.extend(package.test_targets.iter().cloned());
    flags
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Each crate that the selection builds, with its features.
    fn crates(selection: &[String]) -> BTreeSet<String> {
        let mut tree = cargo(&["tree", "--offline", "--prefix=none", "--format={p} {f}"]);
        let output = tree.args(selection).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let tree = String::from_utf8(output.stdout).unwrap();
        tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    }

    #[test]
    fn top_packages_give_each_crate_the_features_of_the_whole_build() {
        let whole = crates(&[]);
        let top = crates(&TOP_PACKAGES.map(|name| format!("--package={name}")));
        let rebuilt: Vec<_> = top.difference(&whole).collect();
        assert!(rebuilt.is_empty(), "{rebuilt:#?}");
    }
}
