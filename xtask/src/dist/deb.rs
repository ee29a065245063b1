//! The Debian package, which replaces Debian's `etcd-server` and `etcd-client` and has their paths.

use super::{PROGRAMS, VERSION, files, glibc};
use crate::workspace;
use anyhow::Result;
use harness::Platform;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Files of `packaging/`, and their paths in the package.
const FILES: [(&str, &str); 5] = [
    ("debian", "DEBIAN"),
    ("etcd.default", "etc/default/etcd"),
    ("etcd.service", "usr/lib/systemd/system/etcd.service"),
    // `postinst` restores the unit from this copy.
    ("etcd.service", "usr/share/oxetcd/etcd.service"),
    ("helm/oxetcd/monitoring", "usr/share/oxetcd/monitoring"),
];

/// Makes the package in `staging` from the programs in `binaries`, and returns its path.
pub fn build(
    binaries: &Path,
    notices: &Path,
    staging: &Path,
    platform: &Platform,
) -> Result<PathBuf> {
    let architecture = platform.architecture.name;
    let tree = staging.join("deb");
    for program in PROGRAMS {
        files::copy(&binaries.join(program), &tree.join("usr/bin").join(program))?;
    }
    for (source, path) in FILES {
        files::copy(&workspace::root().join("packaging").join(source), &tree.join(path))?;
    }
    write_completions(binaries, platform, &tree.join("usr/share"))?;
    let documents = tree.join("usr/share/doc/oxetcd");
    files::copy_manual(&documents)?;
    files::copy(notices, &documents)?;
    let version = version();
    fill_control(&tree, &version, platform)?;
    files::normalize_modes(&tree)?;
    let package = staging.join(format!("oxetcd_{version}_{architecture}.deb"));
    let mut dpkg = Command::new("dpkg-deb");
    dpkg.args(["--root-owner-group", "-Zgzip", "-z6", "--build"]);
    files::output_of(dpkg.arg(&tree).arg(&package))?;
    Ok(package)
}

/// The package's version. Debian sorts `1.0~rc.1` before `1.0`, and `1.0-rc.1` after it.
pub fn version() -> String {
    VERSION.replace('-', "~")
}

fn write_completions(binaries: &Path, platform: &Platform, share: &Path) -> Result<()> {
    for program in ["etcdctl", "etcdutl"] {
        for (shell, path) in [
            ("bash", format!("bash-completion/completions/{program}")),
            ("zsh", format!("zsh/vendor-completions/_{program}")),
            ("fish", format!("fish/vendor_completions.d/{program}.fish")),
        ] {
            let script = platform.run(&binaries.join(program), &["completion", shell])?;
            files::write(&share.join(path), &script)?;
        }
    }
    Ok(())
}

/// Replaces the placeholders in the staged `control` file.
fn fill_control(tree: &Path, version: &str, platform: &Platform) -> Result<()> {
    let usage = files::output_of(Command::new("du").args(["-sk", "--apparent-size"]).arg(tree))?;
    let binaries = tree.join("usr/bin");
    let (glibc, etcd_version) = (glibc::required(&binaries)?, platform.etcd_version(&binaries)?);
    let values = [
        ("@VERSION@", version),
        ("@ARCHITECTURE@", platform.architecture.name),
        ("@INSTALLED_SIZE@", usage.split('\t').next().unwrap_or_default()),
        ("@GLIBC@", &glibc),
        ("@ETCD_VERSION@", &etcd_version),
    ];
    let path = tree.join("DEBIAN/control");
    let template = files::read(&path)?;
    let control = values.iter().fold(template, |text, (name, value)| text.replace(name, value));
    files::write(&path, &control)
}
