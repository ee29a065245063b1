//! The tarball, in the layout of etcd's releases: one directory with the programs and the manual.

use super::{PROGRAMS, VERSION, files};
use crate::workspace;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The names that etcd's releases have for their manual, as symbolic links into oxetcd's.
const LINKS: [(&str, &str); 3] = [
    ("Documentation", "docs"),
    ("README-etcdctl.md", "docs/etcdctl.md"),
    ("README-etcdutl.md", "docs/etcdutl.md"),
];

/// Makes the tarball in `staging` from the programs in `binaries`, and returns its path.
pub fn build(
    binaries: &Path,
    notices: &Path,
    staging: &Path,
    architecture: &str,
) -> Result<PathBuf> {
    let name = format!("oxetcd-v{VERSION}-linux-{architecture}");
    let tree = staging.join(&name);
    for program in PROGRAMS {
        files::copy(&binaries.join(program), &tree.join(program))?;
    }
    files::copy_manual(&tree)?;
    files::copy(notices, &tree)?;
    let monitoring = workspace::root().join("packaging/helm/oxetcd/monitoring");
    files::copy(&monitoring, &tree.join("monitoring"))?;
    for (link, target) in LINKS {
        std::os::unix::fs::symlink(target, tree.join(link))
            .with_context(|| format!("create the link {link}"))?;
    }
    files::normalize_modes(&tree)?;
    let file_name = format!("{name}.tar.gz");
    let mut tar = Command::new("tar");
    tar.args(["--owner=0", "--group=0", "--numeric-owner", "--sort=name", "-czf"]);
    files::output_of(tar.args([&file_name, &name]).current_dir(staging))?;
    Ok(staging.join(file_name))
}
