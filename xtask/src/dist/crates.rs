//! The third-party crates that the programs are linked with.

use super::{PROGRAMS, files};
use crate::workspace;
use anyhow::{Context, Result};
use harness::Architecture;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// A crate of crates.io, the only source that `deny.toml` allows.
pub struct Crate {
    pub name: String,
    pub version: String,
    /// An SPDX expression.
    pub license: String,
    pub authors: Vec<String>,
    /// The unpacked source.
    pub folder: PathBuf,
}

/// The crates of all three programs, without those that only run during the build.
pub fn linked(architecture: Architecture) -> Result<Vec<Crate>> {
    let target = format!("{}-unknown-linux-gnu", architecture.cpu);

    // The graph of `cargo metadata` would include the features that only tests enable.
    let mut tree = workspace::cargo(&["tree", "--locked", "--target", &target]);
    tree.args(["--edges=normal,no-proc-macro", "--prefix=none", "--color=never"]);
    tree.args(PROGRAMS.map(|name| format!("--package={name}")));
    let tree = files::output_of(&mut tree)?;
    let linked: BTreeSet<&str> = tree.lines().map(|line| line.trim_end_matches(" (*)")).collect();

    let arguments = ["metadata", "--locked", "--format-version=1", "--filter-platform", &target];
    let metadata = files::output_of(&mut workspace::cargo(&arguments))?;
    let metadata: Value = serde_json::from_str(&metadata).context("read cargo metadata")?;
    let mut crates = Vec::new();
    for package in metadata["packages"].as_array().context("cargo metadata lists no packages")? {
        let line = format!("{} v{}", field(package, "name")?, field(package, "version")?);
        if !package["source"].is_null() && linked.contains(line.as_str()) {
            crates.push(describe(package)?);
        }
    }
    Ok(crates)
}

fn describe(package: &Value) -> Result<Crate> {
    let authors = package["authors"].as_array().into_iter().flatten();
    // Old manifests separate the alternatives with slashes.
    let licenses: Vec<&str> = field(package, "license")?.split('/').map(str::trim).collect();
    Ok(Crate {
        name: field(package, "name")?.to_owned(),
        version: field(package, "version")?.to_owned(),
        license: licenses.join(" OR "),
        authors: authors.filter_map(Value::as_str).map(str::to_owned).collect(),
        folder: Path::new(field(package, "manifest_path")?).with_file_name(""),
    })
}

fn field<'a>(package: &'a Value, name: &str) -> Result<&'a str> {
    package[name].as_str().with_context(|| format!("the crate {} has no {name}", package["id"]))
}
