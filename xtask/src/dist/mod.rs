//! `cargo xtask dist`: makes the tarball, the Debian package and the container image
//! for each architecture (`docs/install.md`).
//!
//! Each is staged as a directory tree and then archived by `tar` or `dpkg-deb`. The files that are
//! not generated come from `packaging/`. The image is made by [`harness::image`], because the
//! tests also run it. [`notes`] and [`push`] are the release workflow's other steps.

mod checksums;
mod components;
mod crates;
mod deb;
#[cfg(test)]
mod dist_test;
pub mod files;
mod glibc;
pub mod notes;
mod notices;
mod pgo;
pub mod push;
mod tarball;

use crate::{release, workspace};
use anyhow::{Context, Result, ensure};
use harness::{Architecture, Folder, Platform, image};
use std::path::{Path, PathBuf};
use std::process::Command;

const PROGRAMS: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

/// The Helm chart's folder in the workspace.
const CHART: &str = "packaging/helm/oxetcd";

/// oxetcd's own version, which all crates of the workspace share.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Writes the packages of the named architectures, by default all, and their checksums to
/// `target/dist`. With `OXETCD_BIN`, it packages the programs there instead of building any.
pub fn run(names: &[&str]) -> Result<()> {
    let output = output_folder();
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
    println!("{}", checksums::write(&output)?.display());
    Ok(())
}

fn output_folder() -> PathBuf {
    workspace::root().join("target/dist")
}

/// The name that Helm gives the packaged chart.
fn chart_file() -> String {
    format!("oxetcd-{VERSION}.tgz")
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
    for tool in tools.chain([architecture.binutil("strip")]).chain(others) {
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

/// Packages the programs in `binaries`. Returns the paths of the packages and the component list.
fn package(binaries: &Path, output: &Path) -> Result<[PathBuf; 4]> {
    let folder = Folder::new("dist")?;
    let staging = folder.path();
    let platform = Platform::of(binaries, staging)?;
    let architecture = platform.architecture;
    let crates = crates::linked(architecture)?;

    let stripped = staging;
    for program in PROGRAMS {
        // Symbols stay, for backtraces and profiles.
        let mut strip = Command::new(architecture.binutil("strip"));
        strip.args(["--strip-debug", "-o"]).arg(stripped.join(program));
        files::output_of(strip.arg(binaries.join(program)))?;
        components::embed(&crates, &stripped.join(program), architecture)?;
    }

    let list = staging.join(format!("oxetcd-v{VERSION}-linux-{}.cdx.json", architecture.name));
    files::write(&list, &components::cyclonedx(&crates))?;
    // The other packages copy the image's documents.
    let notices = image::documents(staging);
    notices::write(&crates, &notices)?;
    files::copy(&list, &notices.join("oxetcd.cdx.json"))?;

    let packages = [
        tarball::build(stripped, &notices, staging, architecture.name)?,
        deb::build(stripped, &notices, staging, &platform)?,
        image::build(stripped, staging)?,
        list,
    ];
    // Moved only now, so that a failure leaves no partial package in `output`.
    let published = packages.clone().map(|path| output.join(path.file_name().unwrap_or_default()));
    files::create_dir(output)?;
    for (from, to) in packages.iter().zip(&published) {
        files::output_of(Command::new("mv").arg(from).arg(to))?;
    }
    Ok(published)
}
