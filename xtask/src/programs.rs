//! Builds test programs with cargo, and makes the commands that run them.

use crate::process::lines;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The result of `cargo test --no-run`.
pub struct Build {
    /// The test programs, sorted by name.
    pub programs: Vec<Program>,
    /// The directory with the binaries and examples of the same build.
    pub binaries: PathBuf,
}

/// A program that `cargo test` would run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Program {
    /// `<package>` for unit tests, otherwise `<package> <test target>`.
    pub name: String,
    path: PathBuf,
    package_folder: PathBuf,
}

impl Program {
    /// Parses a message of `cargo test --message-format=json`; `None` if it is not a test program.
    fn from_message(message: &Value) -> Option<Self> {
        let path = PathBuf::from(message["executable"].as_str()?);
        if message["profile"]["test"] != true {
            return None;
        }
        let package_folder = Path::new(message["manifest_path"].as_str()?).parent()?.to_owned();
        let package = package_folder.file_name()?.to_string_lossy().into_owned();
        let target = &message["target"];
        let is_unit_test = target["kind"][0] != "test";
        let name =
            if is_unit_test { package } else { format!("{package} {}", target["name"].as_str()?) };
        Some(Self { name, path, package_folder })
    }

    /// The name of the program's package.
    pub fn package(&self) -> &str {
        self.name.split(' ').next().unwrap_or_default()
    }

    /// The command that runs the program as cargo would.
    pub fn command(&self) -> Command {
        self.in_package(&self.path)
    }

    /// Like [`command`](Self::command), with a time limit that must not be zero.
    pub fn within(&self, time: Duration) -> Command {
        let mut command = self.in_package(Path::new("timeout"));
        command.arg(time.as_secs_f64().to_string()).arg(&self.path);
        command
    }

    /// The full names of the program's tests, including ignored ones. `flags` are for libtest.
    pub fn list(&self, flags: &[&str]) -> Result<Vec<String>> {
        let (mut command, mut names) = (self.command(), Vec::new());
        command.args(["--list", "--format=terse"]).args(flags);
        let status =
            lines(command, |line| names.extend(line.strip_suffix(": test").map(str::to_owned)))?;
        ensure!(status.success(), "cannot list the tests of {}", self.name);
        Ok(names)
    }

    fn in_package(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.env("CARGO_MANIFEST_DIR", &self.package_folder).current_dir(&self.package_folder);
        command
    }
}

/// The effect of compiler warnings on a build.
#[derive(Clone, Copy, PartialEq)]
pub enum Warnings {
    Print,
    Deny,
}

/// Builds the programs of a `cargo test` command.
///
/// # Errors
/// The compiler's output, if it has an error or a denied warning.
pub fn build(mut cargo: Command, warnings: Warnings) -> Result<Build> {
    cargo.args(["--no-run", "--quiet", "--message-format=json"]);
    let (mut programs, mut output, mut has_diagnostics) = (Vec::new(), Vec::new(), false);
    let status = lines(cargo, |line| match serde_json::from_str::<Value>(line) {
        Ok(message) => {
            programs.extend(Program::from_message(&message));
            if let Some(diagnostic) = message["message"]["rendered"].as_str() {
                has_diagnostics = true;
                output.push(diagnostic.to_owned());
            }
        }
        Err(_) => output.push(line.to_owned()),
    })?;
    let is_denied = has_diagnostics && warnings == Warnings::Deny;
    ensure!(status.success() && !is_denied, "{}", output.join("\n"));
    if has_diagnostics {
        eprintln!("{}", output.join("\n"));
    }
    programs.sort_by(|one, other| one.name.cmp(&other.name));
    // Test programs are in <binaries>/deps.
    let binaries = programs.first().and_then(|program| program.path.ancestors().nth(2));
    let binaries = binaries.context("cargo built no test programs")?.to_owned();
    Ok(Build { programs, binaries })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn programs_are_named_after_their_package_and_target() {
        let message = |kind: &str, is_test: bool, executable: Value| {
            json!({
                "reason": "compiler-artifact",
                "manifest_path": "/w/crates/store/mvcc/Cargo.toml",
                "target": {"name": "golden", "kind": [kind]},
                "profile": {"test": is_test},
                "executable": executable,
            })
        };
        let name = |message| Program::from_message(&message).map(|program| program.name);
        assert_eq!(name(message("test", true, json!("/x"))).as_deref(), Some("mvcc golden"));
        assert_eq!(name(message("lib", true, json!("/x"))).as_deref(), Some("mvcc"));
        assert_eq!(name(message("bin", false, json!("/x"))), None);
        assert_eq!(name(message("lib", true, Value::Null)), None);
        assert_eq!(name(json!({"reason": "build-finished", "success": true})), None);
    }

    #[test]
    fn only_a_denied_warning_fails_the_build() {
        let program = json!({
            "manifest_path": "/w/a/Cargo.toml",
            "target": {"kind": ["lib"]},
            "profile": {"test": true},
            "executable": "/w/debug/deps/a",
        });
        let build_printing = |output: String, warnings| {
            let mut cargo = Command::new("sh");
            cargo.args(["-c", r#"echo "$0""#, &output]);
            build(cargo, warnings)
        };
        let clean = build_printing(program.to_string(), Warnings::Deny).unwrap();
        assert_eq!(clean.binaries, Path::new("/w/debug"));
        let warning = json!({"message": {"rendered": "warning: unused"}});
        let output = format!("{warning}\n{program}");
        assert_eq!(build_printing(output.clone(), Warnings::Print).unwrap().programs.len(), 1);
        let error = build_printing(output, Warnings::Deny).err().unwrap();
        assert_eq!(error.to_string(), "warning: unused");
    }
}
