//! `cargo xtask dist`: makes the tarball, the Debian package and the container image
//! for each architecture (`docs/install.md`).
//!
//! Each is staged as a directory tree and then archived by `tar` or `dpkg-deb`. The files that are
//! not generated come from `packaging/`. The image is made by [`harness::image`], because the
//! tests also run it.

mod deb;
#[cfg(test)]
mod dist_test;
pub mod files;
mod glibc;
mod pgo;
mod tarball;

use crate::{release, workspace};
use anyhow::{Context, Result, ensure};
use harness::{Architecture, Folder, Platform, image};
use std::path::{Path, PathBuf};
use std::process::Command;

const PROGRAMS: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

/// oxetcd's own version, which all crates of the workspace share.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Writes the packages of the named architectures, by default all, and their checksums to
/// `target/dist`. With `OXETCD_BIN`, it packages the programs there instead of building any.
pub fn run(names: &[&str]) -> Result<()> {
    let output = workspace::root().join("target/dist");
    let folders = if let Some(folder) = release::prebuilt() {
        ensure!(names.is_empty(), "the programs in OXETCD_BIN decide the architecture");
        vec![folder]
    } else {
        let architectures = select(names)?;
        architectures.iter().copied().try_for_each(check_tools)?;
        architectures.into_iter().map(build).collect::<Result<_>>()?
    };
    for binaries in folders {
        for package in package(&binaries, &output)? {
            println!("{}", package.display());
        }
    }
    println!("{}", write_checksums(&output)?.display());
    Ok(())
}

fn select(names: &[&str]) -> Result<Vec<Architecture>> {
    let named = names.iter().map(|name| {
        let found = Architecture::ALL.into_iter().find(|it| it.name == *name);
        found.with_context(|| format!("unknown architecture {name}: use amd64 or arm64"))
    });
    if names.is_empty() { Ok(Architecture::ALL.into()) } else { named.collect() }
}

/// Reports a missing tool before the long build.
fn check_tools(architecture: Architecture) -> Result<()> {
    let tools = ["cargo-zigbuild", "dpkg-deb", "objdump"].map(str::to_owned).into_iter();
    let others = match architecture.emulator() {
        None => vec![pgo::profdata()?.display().to_string(), "fincore".into(), "openssl".into()],
        Some(emulator) => vec![emulator],
    };
    for tool in tools.chain([architecture.strip()]).chain(others) {
        let argument = if tool == "openssl" { "version" } else { "--version" };
        files::output_of(Command::new(&tool).arg(argument)).with_context(|| {
            format!("the {} packages need {tool}; see docs/install.md", architecture.name)
        })?;
    }
    Ok(())
}

/// Builds the programs with Zig as C compiler and linker, because it can target an older glibc.
fn build(architecture: Architecture) -> Result<PathBuf> {
    let target = format!("--target={}-unknown-linux-gnu.{}", architecture.cpu, glibc::OLDEST);
    let command = ["zigbuild", "--locked", &target];
    let binaries = match architecture.emulator() {
        None => pgo::build(&command, &PROGRAMS)?,
        Some(_) => release::build(&command, &PROGRAMS, &[])?,
    };
    glibc::check(&glibc::required(&binaries)?)?;
    Ok(binaries)
}

/// Lists this version's packages in `SHA256SUMS`, also those of an earlier run.
fn write_checksums(output: &Path) -> Result<PathBuf> {
    let script = format!("sha256sum oxetcd-v{VERSION}-linux-* oxetcd_{}_*", deb::version());
    let sums = files::output_of(Command::new("sh").args(["-c", &script]).current_dir(output))?;
    let path = output.join("SHA256SUMS");
    files::write(&path, &sums)?;
    Ok(path)
}

/// Packages the programs in `binaries`, and returns the paths of the packages.
fn package(binaries: &Path, output: &Path) -> Result<[PathBuf; 3]> {
    let staging = Folder::new("dist")?;
    let platform = Platform::of(binaries, staging.path())?;
    let stripped = staging.path();
    for program in PROGRAMS {
        // Symbols stay, for backtraces and profiles.
        let mut strip = Command::new(platform.architecture.strip());
        strip.args(["--strip-debug", "-o"]).arg(stripped.join(program));
        files::output_of(strip.arg(binaries.join(program)))?;
    }
    let packages = [
        tarball::build(stripped, staging.path(), platform.architecture.name)?,
        deb::build(stripped, staging.path(), &platform)?,
        image::build(stripped, staging.path())?,
    ];
    // Moved only now, so that a failure leaves no partial package in `output`.
    let published = packages.clone().map(|path| output.join(path.file_name().unwrap_or_default()));
    files::create_dir(output)?;
    for (from, to) in packages.iter().zip(&published) {
        files::output_of(Command::new("mv").arg(from).arg(to))?;
    }
    Ok(published)
}
