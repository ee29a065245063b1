//! Finds dependencies that no source file names.

use crate::workspace::{self, DependencyKind, Package};
use anyhow::Result;
use std::path::Path;

/// Packages and the dependencies that they have only to enable features.
const FOR_FEATURES: [(&str, &str); 4] =
    [("smoke", "backup"), ("smoke", "etcd"), ("smoke", "oxetcd"), ("smoke", "tls")];

/// The unused dependencies of the packages and of the root manifest, one line each.
pub fn check(packages: &[Package]) -> Result<Vec<String>> {
    let mut violations = Vec::new();
    for package in packages {
        let all = code(&package.folder, &[""])?;
        let library = code(&package.folder, &["src", "generated"])?;
        for dependency in &package.dependencies {
            let code = if dependency.kind == DependencyKind::Normal { &library } else { &all };
            let is_for_features = FOR_FEATURES.contains(&(&package.name, &dependency.name));
            if !is_named(code, &dependency.name) && !is_for_features {
                violations.push(format!("{}: does not use {}", package.name, dependency.name));
            }
        }
    }
    let manifest = std::fs::read_to_string(workspace::root().join("Cargo.toml"))?;
    let declared = manifest.lines().skip_while(|line| *line != "[workspace.dependencies]");
    for (name, _) in
        declared.filter(|it| !it.starts_with('#')).filter_map(|it| it.split_once(" = "))
    {
        if !packages.iter().flat_map(|it| &it.dependencies).any(|it| it.name == name) {
            violations.push(format!("Cargo.toml: no crate depends on {name}"));
        }
    }
    Ok(violations)
}

/// All Rust code in these folders of a package.
fn code(package: &Path, folders: &[&str]) -> Result<String> {
    let mut code = String::new();
    for folder in folders.iter().map(|it| package.join(it)).filter(|it| it.is_dir()) {
        for file in workspace::rust_files(&folder)? {
            code += &std::fs::read_to_string(file)?;
        }
    }
    Ok(code)
}

/// Whether a path in `code` starts with the package's library. That of `md-5` is `md5`.
fn is_named(code: &str, package: &str) -> bool {
    [package.replace('-', "_"), package.replace('-', "")].iter().any(|name| {
        code.match_indices(name.as_str()).any(|(at, _)| {
            let (before, after) = (&code[..at], &code[at + name.len()..]);
            let continues = before
                .trim_end_matches("::")
                .ends_with(|it: char| it.is_alphanumeric() || it == '_');
            let line = before.rsplit('\n').next().unwrap_or_default();
            let is_exported =
                line.starts_with("pub use ") && after.starts_with([';', ',', '}', ' ']);
            !continues && (after.starts_with("::") || is_exported)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_segment_of_a_path_names_a_crate() {
        for code in ["use go_format::quote;", "f(::go_format::quote)", "pub use {a, go_format};"] {
            assert!(is_named(code, "go-format"), "{code}");
        }
        for code in ["std::time::Duration", "runtime::new()", "let time = 1;", "use timer;"] {
            assert!(!is_named(code, "time"), "{code}");
        }
    }
}
