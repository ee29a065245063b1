//! The Debian package, which replaces Debian's `etcd-server` and `etcd-client` and has their paths.

use super::{PROGRAMS, VERSION, files};
use crate::workspace;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Files of `packaging/`, and their paths in the package.
const FILES: [(&str, &str); 4] = [
    ("debian", "DEBIAN"),
    ("etcd.default", "etc/default/etcd"),
    ("etcd.service", "usr/lib/systemd/system/etcd.service"),
    // `postinst` restores the unit from this copy.
    ("etcd.service", "usr/share/oxetcd/etcd.service"),
];

/// Makes the package in `staging` from the programs in `binaries`, and returns its path.
pub fn build(binaries: &Path, staging: &Path, architecture: &str) -> Result<PathBuf> {
    let tree = staging.join("deb");
    for program in PROGRAMS {
        files::copy(&binaries.join(program), &tree.join("usr/bin").join(program))?;
    }
    for (source, path) in FILES {
        files::copy(&workspace::root().join("packaging").join(source), &tree.join(path))?;
    }
    write_completions(binaries, &tree.join("usr/share"))?;
    files::copy_manual(&tree.join("usr/share/doc/oxetcd"))?;
    // Debian sorts `1.0~rc.1` before `1.0`, and `1.0-rc.1` after it.
    let version = VERSION.replace('-', "~");
    fill_control(&tree, &version, architecture)?;
    files::normalize_modes(&tree)?;
    let package = staging.join(format!("oxetcd_{version}_{architecture}.deb"));
    let mut dpkg = Command::new("dpkg-deb");
    dpkg.args(["--root-owner-group", "-Zgzip", "-z6", "--build"]);
    files::output_of(dpkg.arg(&tree).arg(&package))?;
    Ok(package)
}

fn write_completions(binaries: &Path, share: &Path) -> Result<()> {
    for program in ["etcdctl", "etcdutl"] {
        for (shell, path) in [
            ("bash", format!("bash-completion/completions/{program}")),
            ("zsh", format!("zsh/vendor-completions/_{program}")),
            ("fish", format!("fish/vendor_completions.d/{program}.fish")),
        ] {
            let mut command = Command::new(binaries.join(program));
            let script = files::output_of(command.args(["completion", shell]).env_clear())?;
            files::write(&share.join(path), &script)?;
        }
    }
    Ok(())
}

/// Replaces the placeholders in the staged `control` file.
fn fill_control(tree: &Path, version: &str, architecture: &str) -> Result<()> {
    let usage = files::output_of(Command::new("du").args(["-sk", "--apparent-size"]).arg(tree))?;
    let mut objdump = Command::new("objdump");
    let headers =
        files::output_of(objdump.arg("-p").args(PROGRAMS).current_dir(tree.join("usr/bin")))?;
    let banner = files::output_of(Command::new(tree.join("usr/bin/etcd")).arg("--version"))?;
    let etcd_version = banner.lines().find_map(|line| line.strip_prefix("etcd Version: "));
    let values = [
        ("@VERSION@", version),
        ("@ARCHITECTURE@", architecture),
        ("@INSTALLED_SIZE@", usage.split('\t').next().unwrap_or_default()),
        ("@GLIBC@", required_glibc(&headers).context("the programs are not linked with glibc")?),
        ("@ETCD_VERSION@", etcd_version.context("etcd --version names no version")?),
    ];
    let path = tree.join("DEBIAN/control");
    let template = std::fs::read_to_string(&path).context("read the control file")?;
    let control = values.iter().fold(template, |text, (name, value)| text.replace(name, value));
    files::write(&path, &control)
}

/// The highest version of glibc in the output of `objdump -p`.
pub fn required_glibc(headers: &str) -> Option<&str> {
    let versions = headers.split_whitespace().filter_map(|word| word.strip_prefix("GLIBC_"));
    // A name such as `GLIBC_PRIVATE` gives `None`, which sorts first.
    versions.max_by_key(|version| {
        version.split('.').map(|part| part.parse::<u32>().ok()).collect::<Vec<_>>()
    })
}
