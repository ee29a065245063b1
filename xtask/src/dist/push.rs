//! `cargo xtask push`: pushes the images of `cargo xtask dist` as one, and a chart that names it.
//!
//! skopeo and Helm use the credentials of `docker login`. A registry on loopback is for rehearsals:
//! it is reached without TLS, and may get a single architecture.

use super::{CHART, VERSION, checksums, files};
use crate::workspace;
use anyhow::{Context, Result, ensure};
use harness::{Architecture, Folder, Tool, image};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The lines of `values.yaml` that the packaged chart replaces.
const DEFAULT_IMAGE: &str = "  # Set this to a release's image, or to one that you have pushed.
  repository: oxetcd
";

/// An image's name, without a tag.
pub struct Repository {
    name: String,
    is_rehearsal: bool,
}

impl Repository {
    /// Requires a registry's host, because the tools would default to Docker Hub.
    pub fn parse(text: &str) -> Result<Self> {
        let (host, path) = text.split_once('/').unwrap_or_default();
        let is_valid = |part: &str| !part.is_empty() && !part.contains([':', '@']);
        ensure!(
            host.contains(['.', ':']) && path.split('/').all(is_valid),
            "the image must be HOST/PATH, without a scheme or a tag: {text}"
        );
        Ok(Self {
            // GitHub's names may have capitals, which an image's may not.
            name: text.to_lowercase(),
            is_rehearsal: host.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback()),
        })
    }
}

/// Prints the image's name and digest as outputs of a workflow's step.
pub fn run(name: &str) -> Result<()> {
    let repository = Repository::parse(name)?;
    let digest = push(&super::output_folder(), &repository)?;
    println!("image={}\ndigest={digest}", repository.name);
    Ok(())
}

/// Adds the chart to the files in `packages`, pushes it and the image, and returns the image's digest.
pub fn push(packages: &Path, repository: &Repository) -> Result<String> {
    let archives = archives(packages, repository)?;
    checksums::verify(packages)?;

    let staging = Folder::new("push")?;
    let program = harness::conda_program("kubernetes-helm=4.2.0", "helm")?;
    let helm = || Command::new(&program);
    let chart = staging.path().join("chart");
    stage_chart(&chart, repository)?;
    files::output_of(helm().arg("package").arg(chart).arg("--destination").arg(packages))?;
    checksums::write(packages)?;

    // The image goes first, so that no chart names a missing one.
    let digest = push_image(&archives, staging.path(), repository)?;
    let mut upload = helm();
    upload.arg("push").arg(packages.join(super::chart_file()));
    upload.arg(format!("oci://{}/charts", repository.name));
    files::output_of(upload.args(repository.is_rehearsal.then_some("--plain-http")))?;
    Ok(digest)
}

fn archives(packages: &Path, repository: &Repository) -> Result<Vec<(Architecture, PathBuf)>> {
    let mut archives = Vec::new();
    for architecture in Architecture::ALL {
        let path = packages.join(format!("oxetcd-v{VERSION}-linux-{}.oci.tar", architecture.name));
        if path.exists() {
            archives.push((architecture, path));
        } else {
            ensure!(repository.is_rehearsal, "{} is missing: run cargo xtask dist", path.display());
        }
    }
    ensure!(!archives.is_empty(), "{} has no image: run cargo xtask dist", packages.display());
    Ok(archives)
}

fn stage_chart(chart: &Path, repository: &Repository) -> Result<()> {
    files::copy(&workspace::root().join(CHART), chart)?;
    files::copy(&workspace::root().join("LICENSE"), &chart.join("LICENSE"))?;

    let path = chart.join("values.yaml");
    let values = files::read(&path)?;
    let parts = values.split_once(DEFAULT_IMAGE);
    let (before, after) = parts.with_context(|| format!("values.yaml lacks:\n{DEFAULT_IMAGE}"))?;
    files::write(&path, &format!("{before}  repository: \"{}\"\n{after}", repository.name))
}

fn push_image(
    archives: &[(Architecture, PathBuf)],
    staging: &Path,
    repository: &Repository,
) -> Result<String> {
    image::combine(archives, &staging.join("layout"))?;

    let mut skopeo = Tool::find("skopeo", "skopeo")?.command(None);
    // The policy is about the source's signatures, and the source is the folder above.
    skopeo.args(["--insecure-policy", "copy", "--all", "--retry-times=3", "--digestfile=digest"]);
    skopeo.args(repository.is_rehearsal.then_some("--dest-tls-verify=false"));
    skopeo.args(["oci:layout", &format!("docker://{}:{VERSION}", repository.name)]);
    files::output_of(skopeo.current_dir(staging))?;
    files::read(&staging.join("digest"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_needs_a_registry_and_no_tag() {
        for name in ["oxetcd", "owner/oxetcd", "r.example/", "r.example/a:1", "oci://r.example/a"] {
            assert!(Repository::parse(name).is_err(), "{name}");
        }
    }

    #[test]
    fn only_a_rehearsal_may_lack_an_architecture() {
        let folder = Folder::new("push-test").unwrap();
        let find = |name| archives(folder.path(), &Repository::parse(name).unwrap());
        find("127.0.0.1:5000/oxetcd").unwrap_err();

        let amd64 = folder.path().join(format!("oxetcd-v{VERSION}-linux-amd64.oci.tar"));
        files::write(&amd64, "").unwrap();
        assert_eq!(find("127.0.0.1:5000/oxetcd").unwrap().len(), 1);
        let error = find("127.0.0.1.example/oxetcd").unwrap_err();
        assert!(error.to_string().contains("arm64"), "{error}");
    }
}
