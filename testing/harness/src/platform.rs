//! The Linux architectures that oxetcd is packaged for, and how to run their programs here.

use crate::network::run_checked;
use anyhow::{Context, Result};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A processor architecture.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Architecture {
    /// The name that etcd's releases, Debian and OCI use.
    pub name: &'static str,
    /// The name that Rust, binutils and QEMU use.
    pub cpu: &'static str,
    /// The dynamic loader's path, without the leading slash.
    pub(crate) loader: &'static str,
    elf_machine: u8,
}

impl Architecture {
    /// The architectures of a release.
    pub const ALL: [Self; 2] = [
        Self {
            name: "amd64",
            cpu: "x86_64",
            loader: "lib64/ld-linux-x86-64.so.2",
            elf_machine: 62,
        },
        Self {
            name: "arm64",
            cpu: "aarch64",
            loader: "lib/ld-linux-aarch64.so.1",
            elf_machine: 183,
        },
    ];

    /// Reads the architecture from a program's ELF header.
    ///
    /// # Errors
    /// If the file is unreadable, or is not a program for one of [`ALL`](Self::ALL).
    pub fn of(program: &Path) -> Result<Self> {
        let (mut header, shown) = ([0; 20], program.display());
        let read = File::open(program).and_then(|mut file| file.read_exact(&mut header));
        read.with_context(|| format!("read {shown}"))?;
        let found = Self::ALL.into_iter().find(|it| header.ends_with(&[it.elf_machine, 0]));
        let found = found.filter(|_| header.starts_with(b"\x7fELF"));
        found.with_context(|| format!("{shown} is not a Linux program for amd64 or arm64"))
    }

    /// The emulator that this machine needs for the architecture's programs.
    #[must_use]
    pub fn emulator(self) -> Option<String> {
        (self.cpu != std::env::consts::ARCH).then(|| format!("qemu-{}", self.cpu))
    }

    /// The architecture's name for a program of binutils, such as `strip`.
    #[must_use]
    pub fn binutil(self, name: &str) -> String {
        self.emulator().map_or(name.to_owned(), |_| format!("{}-linux-gnu-{name}", self.cpu))
    }
}

/// An architecture with its C library.
#[derive(Debug)]
pub struct Platform {
    /// The architecture of the libraries.
    pub architecture: Architecture,
    /// `/`, or the directory into which Debian's packages were unpacked.
    root: PathBuf,
}

impl Platform {
    /// The platform of the `etcd` in `binaries`. Unless it is this machine's, Debian's libraries are
    /// downloaded into `staging`, once.
    ///
    /// # Errors
    /// If the architecture is unknown or the download fails.
    pub fn of(binaries: &Path, staging: &Path) -> Result<Self> {
        let architecture = Architecture::of(&binaries.join("etcd"))?;
        let root = architecture.emulator().map_or("/".into(), |_| staging.join("c-library"));
        if !root.exists() {
            crate::install::c_library(&root, architecture.name)?;
        }
        Ok(Self { architecture, root })
    }

    /// The path of a shared library.
    pub(crate) fn library(&self, name: &str) -> Result<PathBuf> {
        let Architecture { cpu, .. } = self.architecture;
        let paths = ["lib", "usr/lib"].map(|lib| format!("{lib}/{cpu}-linux-gnu/{name}"));
        let found = paths.into_iter().map(|path| self.root.join(path)).find(|path| path.exists());
        found.with_context(|| format!("{} has no {name} for {cpu}", self.root.display()))
    }

    /// The control fields of a Debian package: the downloaded one, or else this machine's.
    pub(crate) fn package_status(&self, name: &str) -> Result<String> {
        let path = self.root.join(name).join("control");
        if path.exists() {
            let control = std::fs::read_to_string(&path);
            let control = control.with_context(|| format!("read {}", path.display()))?;
            return Ok(format!("{control}Status: install ok installed\n"));
        }

        let mut query = Command::new("dpkg-query");
        // A bare name is ambiguous on a machine that also has 32-bit libraries.
        let architecture = if name.starts_with("lib") { self.architecture.name } else { "all" };
        query.args(["--status", &format!("{name}:{architecture}")]);
        run_checked(query, "")
    }

    pub(crate) fn loader(&self) -> Result<PathBuf> {
        self.library(self.architecture.loader.rsplit('/').next().unwrap_or_default())
    }

    /// The output of a program, which gets a cleared environment with `PATH`.
    ///
    /// # Errors
    /// If the program or its emulator is missing or fails.
    pub fn run(&self, program: &Path, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(program);
        if let Some(emulator) = self.architecture.emulator() {
            let loader = self.loader()?;
            command = Command::new(emulator);
            command.arg(&loader).arg("--library-path").args(loader.parent()).arg(program);
        }
        command.args(arguments);
        crate::clear_env(&mut command).envs(std::env::var_os("PATH").map(|it| ("PATH", it)));
        run_checked(command, "")
    }

    /// The etcd release that the `etcd` in `binaries` is compatible with.
    ///
    /// # Errors
    /// If `etcd --version` fails or names none.
    pub fn etcd_version(&self, binaries: &Path) -> Result<String> {
        let banner = self.run(&binaries.join("etcd"), &["--version"])?;
        let version = banner.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        version.map(str::to_owned).context("etcd --version names no version")
    }
}
