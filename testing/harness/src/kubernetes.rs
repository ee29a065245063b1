//! Builds Kubernetes' API server and its storage tests from the Go module in `kubernetes`.
//!
//! The tests get their server from one file of `k8s.io/apiserver`. Go's module cache is read-only,
//! so that file is replaced in a copy. All commands use that copy and the same compiler flags, so
//! each package is compiled once.

use crate::folder::{target_folder, workspace_folder};
use crate::install::{self, go_tool};
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The files of the module.
const SOURCES: [&str; 4] = ["go.mod", "go.sum", "main.go", TEST_SERVER];
const TEST_SERVER: &str = "testserver/test_server.go";

/// The packages with storage tests.
const SUITES: [&str; 3] = [
    "k8s.io/apiserver/pkg/storage/etcd3",
    "k8s.io/apiserver/pkg/storage/cacher",
    "k8s.io/apiserver/pkg/registry/generic/registry",
];

/// The build is shorter without inlining and debug information.
const BUILD_FLAGS: [&str; 4] =
    ["-mod=readonly", "-buildvcs=false", "-trimpath", "-gcflags=all=-l -dwarf=false"];

/// The programs of the Kubernetes release that the [module](Self::module) pins.
#[derive(Debug)]
pub struct Kubernetes {
    /// Holds a copy of the module, and the programs.
    folder: PathBuf,
}

impl Kubernetes {
    /// The directory of the Go module.
    #[must_use]
    pub fn module() -> PathBuf {
        workspace_folder().join("testing/harness/kubernetes")
    }

    /// Builds the programs in `target/third-party/kubernetes` if they are missing or outdated. The
    /// first build takes about 20 CPU minutes.
    ///
    /// # Errors
    /// If downloading or compiling fails.
    pub fn built() -> Result<Self> {
        let mut sources = Vec::new();
        for name in SOURCES {
            let source = std::fs::read(Self::module().join(name));
            sources.extend(source.with_context(|| format!("read {name}"))?);
        }

        let kubernetes = Self { folder: target_folder().join("third-party/kubernetes") };
        let _lock = install::lock(&kubernetes.folder)?;
        let stamp = kubernetes.folder.join("built-from");
        if std::fs::read(&stamp).unwrap_or_default() != sources {
            kubernetes.copy_sources()?;
            kubernetes.compile()?;
            std::fs::write(stamp, sources).context("record the sources of the build")?;
        }
        Ok(kubernetes)
    }

    /// The `kube-apiserver` executable.
    #[must_use]
    pub fn api_server(&self) -> PathBuf {
        self.folder.join("kube-apiserver")
    }

    /// A command that runs the tests of the package `etcd3`, `cacher` or `registry` against the
    /// executable `server`.
    #[must_use]
    pub fn storage_tests(&self, package: &str, server: &Path) -> Command {
        let mut command = Command::new(self.folder.join(format!("{package}.test")));
        command.env("OXETCD_SERVER", server);
        command
    }

    /// Runs `go vet` on the module's own files, which needs their compiled dependencies.
    ///
    /// # Errors
    /// If it has a finding.
    pub fn vet(&self) -> Result<()> {
        output(self.go("vet")?.args(BUILD_FLAGS).arg("./..."))?;
        Ok(())
    }

    fn copy_sources(&self) -> Result<()> {
        if self.folder.exists() {
            std::fs::remove_dir_all(&self.folder).context("remove the previous build")?;
        }
        copy(&Self::module(), &self.folder)?;

        let original = output(self.go("list")?.args(["-f={{.Module.Dir}}", SUITES[0]]))?;
        let apiserver = self.folder.join("apiserver");
        copy(Path::new(&original), &apiserver)?;
        output(self.go("mod")?.args(["edit", "-replace=k8s.io/apiserver=./apiserver"]))?;

        let replaced = apiserver.join("pkg/storage/etcd3").join(TEST_SERVER);
        ensure!(replaced.is_file(), "Kubernetes no longer has {}", replaced.display());
        copy(&self.folder.join(TEST_SERVER), &replaced)
    }

    fn compile(&self) -> Result<()> {
        let version =
            output(self.go("list")?.args(["-m", "-f={{.Version}}", "k8s.io/kubernetes"]))?;
        let mut server = self.go("build")?;
        server.args(BUILD_FLAGS);
        server.arg(format!("-ldflags=-s -X k8s.io/component-base/version.gitVersion={version}"));
        output(server.arg("-o").arg(self.api_server()))?;

        let mut tests = self.go("test")?;
        tests.args(BUILD_FLAGS).args(["-c", "-vet=off", "-ldflags=-s"]);
        output(tests.args(SUITES))?;
        Ok(())
    }

    fn go(&self, subcommand: &str) -> Result<Command> {
        let mut go = go_tool("go")?;
        go.current_dir(&self.folder).arg(subcommand);
        Ok(go)
    }
}

/// Makes a writable copy of a file or a directory.
fn copy(from: &Path, to: &Path) -> Result<()> {
    output(Command::new("cp").args(["--recursive", "--no-preserve=mode"]).args([from, to]))?;
    Ok(())
}

/// The trimmed output of a command that must succeed.
fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("run {command:?}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} failed: {}", stderr.trim());
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
