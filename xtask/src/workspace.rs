//! The workspace's packages, from `cargo metadata`, and their source files.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A crate of the workspace.
#[derive(Default)]
pub struct Package {
    pub name: String,
    pub folder: PathBuf,
    pub dependencies: Vec<Dependency>,
    /// The library has `test = false`.
    pub skips_unit_tests: bool,
    /// The number of integration test programs.
    pub test_programs: usize,
    /// Cargo's flag for each target that has tests and needs no feature, such as `--lib`.
    pub test_targets: Vec<String>,
}

#[cfg(test)]
impl Package {
    /// A crate without dependencies, which is named after its `folder`.
    pub fn at(folder: &str) -> Self {
        let name = folder.rsplit('/').next().unwrap_or_default().to_owned();
        Self { name, folder: folder.into(), ..Self::default() }
    }
}

/// A dependency of a crate.
pub struct Dependency {
    pub name: String,
    pub kind: DependencyKind,
}

/// The manifest section in which a dependency is declared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DependencyKind {
    Normal,
    Build,
    Development,
}

/// The workspace's root directory.
pub fn root() -> PathBuf {
    let xtask = Path::new(env!("CARGO_MANIFEST_DIR"));
    xtask.parent().expect("xtask is a folder of the workspace").to_owned()
}

/// A command for the cargo that runs this program, with the workspace root as working directory.
pub fn cargo(arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(arguments).current_dir(root());
    command
}

/// The crates of the workspace.
pub fn packages() -> Result<Vec<Package>> {
    let output = cargo(&["metadata", "--format-version=1", "--no-deps", "--offline"])
        .output()
        .context("run cargo metadata")?;
    ensure!(output.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).context("read cargo metadata")?;
    let list = metadata["packages"].as_array().context("cargo metadata lists no packages")?;
    Ok(list.iter().map(package).collect())
}

fn package(value: &Value) -> Package {
    let manifest = PathBuf::from(value["manifest_path"].as_str().unwrap_or_default());
    let dependencies = value["dependencies"].as_array().into_iter().flatten();
    let targets = |kind: &'static str| {
        value["targets"].as_array().into_iter().flatten().filter(move |it| it["kind"][0] == kind)
    };
    Package {
        name: value["name"].as_str().unwrap_or_default().to_owned(),
        folder: manifest.parent().map(Path::to_owned).unwrap_or_default(),
        dependencies: dependencies.map(dependency).collect(),
        skips_unit_tests: targets("lib").any(|library| library["test"] == false),
        test_programs: targets("test").count(),
        test_targets: ["lib", "bin", "test"]
            .into_iter()
            .flat_map(targets)
            .filter_map(test_flag)
            .collect(),
    }
}

fn test_flag(target: &Value) -> Option<String> {
    if target["test"] != true || !target["required-features"].is_null() {
        return None;
    }
    match target["kind"][0].as_str()? {
        "lib" => Some("--lib".to_owned()),
        kind => Some(format!("--{kind}={}", target["name"].as_str()?)),
    }
}

fn dependency(value: &Value) -> Dependency {
    let kind = match value["kind"].as_str() {
        Some("dev") => DependencyKind::Development,
        Some("build") => DependencyKind::Build,
        _ => DependencyKind::Normal,
    };
    Dependency { name: value["name"].as_str().unwrap_or_default().to_owned(), kind }
}

/// All Rust files under `folder`, sorted, excluding build output and generated code.
pub fn rust_files(folder: &Path) -> Result<Vec<PathBuf>> {
    files(folder, "rs")
}

/// Like [`rust_files`], for any extension.
pub fn files(folder: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        let entries = std::fs::read_dir(&folder);
        for entry in entries.with_context(|| format!("list {}", folder.display()))? {
            let path = entry?.path();
            if path.is_dir() {
                if !["target", ".git", "generated"].iter().any(|name| path.ends_with(name)) {
                    folders.push(path);
                }
            } else if path.extension().is_some_and(|found| found == extension) {
                files.push(path);
            }
        }
    }
    files.sort();
    Ok(files)
}
