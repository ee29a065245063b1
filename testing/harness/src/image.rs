//! The container image, as an OCI archive: `cargo xtask dist` writes it, and the chart's test runs it.
//!
//! It has one layer and no base image. The public root certificates are copied from this machine,
//! and the C library from the programs' [`Platform`]. Their Debian packages are listed for scanners
//! in `/var/lib/dpkg/status.d`, as in distroless images.

use crate::network::run_checked;
use crate::platform::{Architecture, Platform};
use anyhow::{Context, Result};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// oxetcd's own version, which all crates of the workspace share.
const VERSION: &str = env!("CARGO_PKG_VERSION");
const PROGRAMS: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];
/// The libraries that glibc before 2.34 loads to resolve a name.
const RESOLVERS: [&str; 3] = ["libnss_dns.so.2", "libnss_files.so.2", "libresolv.so.2"];
/// Mozilla's roots. The machine's own bundle may also have private ones.
const ROOTS: &str = "/usr/share/ca-certificates/mozilla";
const BUNDLE: &str = "etc/ssl/certs/ca-certificates.crt";
/// The Debian packages that the copied files belong to.
const PACKAGES: [&str; 3] = ["libc6", "libgcc-s1", "ca-certificates"];
const STAGED_ROOT: &str = "image-root";
const FOLDERS: [&str; 6] = ["dev", "proc", "sys", "tmp", "var/etcd", "var/lib/etcd"];
const FILES: [(&str, &str); 3] = [
    ("etc/group", "root:x:0:\nnonroot:x:65532:\n"),
    ("etc/nsswitch.conf", "hosts: files dns\n"),
    (
        "etc/passwd",
        "root:x:0:0:root:/:/sbin/nologin\nnonroot:x:65532:65532:nonroot:/:/sbin/nologin\n",
    ),
];

/// The folder whose files [`build`] puts into `/usr/share/doc/oxetcd`.
#[must_use]
pub fn documents(staging: &Path) -> PathBuf {
    staging.join(STAGED_ROOT).join("usr/share/doc/oxetcd")
}

/// Makes the archive in `staging` from the programs in `binaries`, and returns its path.
///
/// # Errors
/// If a program, a library or the root certificates are missing, or a file cannot be written.
pub fn build(binaries: &Path, staging: &Path) -> Result<PathBuf> {
    let root = staging.join(STAGED_ROOT);
    let layout = staging.join("image-layout");
    let platform = Platform::of(binaries, staging)?;
    stage(binaries, &platform, &root)?;
    let layer = staging.join("layer.tar");
    archive(&root, &layer)?;
    let layer = blob(&layout, "layer.v1.tar", &read(&layer)?)?;
    let architecture = platform.architecture.name;
    let config = json!({
        "architecture": architecture,
        "os": "linux",
        "config": {
            "User": "0",
            "Env": [
                "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
                format!("SSL_CERT_FILE=/{BUNDLE}"),
            ],
            "Cmd": ["/usr/local/bin/etcd"],
            "WorkingDir": "/var/lib/etcd/",
            "ExposedPorts": {"2379/tcp": {}, "2380/tcp": {}},
        },
        "rootfs": {"type": "layers", "diff_ids": [layer["digest"]]},
    });
    let config = blob(&layout, "config.v1+json", config.to_string().as_bytes())?;
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": media_type("manifest.v1+json"),
        "config": config,
        "layers": [layer],
    });
    let mut manifest = blob(&layout, "manifest.v1+json", manifest.to_string().as_bytes())?;
    // kubeadm reads the tag as etcd's version. The second sorts after its own, such as `3.7.5-0`.
    let tags =
        [VERSION.to_owned(), format!("{}-oxetcd.{VERSION}", platform.etcd_version(binaries)?)];
    // `skopeo copy oci-archive:FILE` needs an index with a single entry, which has a single name.
    manifest["annotations"] = json!({
        "io.containerd.image.name": format!("docker.io/library/oxetcd:{VERSION}"),
        "org.opencontainers.image.ref.name": VERSION,
        "org.opencontainers.image.version": tags[1],
    });
    // `docker load` reads `manifest.json`.
    let docker = json!([{
        "Config": blob_path(&config)?,
        "RepoTags": tags.map(|tag| format!("oxetcd:{tag}")),
        "Layers": [blob_path(&layer)?],
    }]);
    for (name, content) in [
        ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
        ("index.json", json!({"schemaVersion": 2, "manifests": [manifest]})),
        ("manifest.json", docker),
    ] {
        write(&layout.join(name), content.to_string().as_bytes())?;
    }
    run("chmod", &["-R", "u=rwX,go=rX,a-s"], &layout)?;
    let image = staging.join(format!("oxetcd-v{VERSION}-linux-{architecture}.oci.tar"));
    archive(&layout, &image)?;
    Ok(image)
}

/// Unpacks an archive into `folder`. Returns the root file system, and the image's `config` object.
///
/// # Errors
/// If the archive is invalid, or a file cannot be written.
pub fn unpack(image: &Path, folder: &Path) -> Result<(PathBuf, Value)> {
    let (layout, root) = (folder.join("layout"), folder.join("root"));
    extract(image, &layout)?;
    let json = |path: &str| read_json(&layout.join(path));
    let manifest = json(&blob_path(&json("index.json")?["manifests"][0])?)?;
    for layer in manifest["layers"].as_array().context("the manifest has no layers")? {
        extract(&layout.join(blob_path(layer)?), &root)?;
    }
    Ok((root, json(&blob_path(&manifest["config"])?)?["config"].take()))
}

/// Joins the archives of several architectures into one image, in the OCI directory `layout`.
///
/// # Errors
/// If an archive is invalid, or a file cannot be written.
pub fn combine(images: &[(Architecture, PathBuf)], layout: &Path) -> Result<()> {
    let listing = layout.join("index.json");
    let mut manifests = Vec::new();
    for (architecture, image) in images {
        extract(image, layout)?;
        let manifest = &read_json(&listing)?["manifests"][0];
        manifests.push(json!({
            "mediaType": manifest["mediaType"],
            "digest": manifest["digest"],
            "size": manifest["size"],
            "platform": {"os": "linux", "architecture": architecture.name},
        }));
    }

    let kind = "index.v1+json";
    let index = json!({"schemaVersion": 2, "mediaType": media_type(kind), "manifests": manifests});
    let index = blob(layout, kind, index.to_string().as_bytes())?;
    write(&listing, json!({"schemaVersion": 2, "manifests": [index]}).to_string().as_bytes())
}

/// Creates the image's file system in `root`.
fn stage(binaries: &Path, platform: &Platform, root: &Path) -> Result<()> {
    let mut libraries = BTreeSet::from(RESOLVERS.map(str::to_owned));
    for program in PROGRAMS {
        copy(&binaries.join(program), &root.join("usr/local/bin").join(program))?;
        let headers = run("objdump", &["-p"], &binaries.join(program))?;
        let needed = headers.lines().filter_map(|line| line.trim().strip_prefix("NEEDED"));
        libraries.extend(needed.map(|name| name.trim().to_owned()));
    }
    let Architecture { cpu, loader, .. } = platform.architecture;
    copy(&platform.loader()?, &root.join(loader))?;
    for name in libraries {
        copy(&platform.library(&name)?, &root.join(format!("lib/{cpu}-linux-gnu/{name}")))?;
    }
    describe_packages(platform, root)?;
    write(&root.join(BUNDLE), &root_certificates()?)?;
    FILES.iter().try_for_each(|(path, text)| write(&root.join(path), text.as_bytes()))?;
    for folder in FOLDERS {
        fs::create_dir_all(root.join(folder)).with_context(|| format!("create {folder}"))?;
    }
    run("chmod", &["-R", "u=rwX,go=rX,a-s"], root)?;
    run("chmod", &["1777"], &root.join("tmp")).map(drop)
}

/// Adds the versions and the licenses of [`PACKAGES`].
fn describe_packages(platform: &Platform, root: &Path) -> Result<()> {
    let copy_from_machine = |path: &str| copy(&Path::new("/").join(path), &root.join(path));
    for name in PACKAGES {
        let status = platform.package_status(name)?;
        write(&root.join("var/lib/dpkg/status.d").join(name), status.as_bytes())?;
        copy_from_machine(&format!("usr/share/doc/{name}/copyright"))?;
    }
    // The copyright files refer to these texts.
    for name in ["GPL-2", "GPL-3", "LGPL-2.1"] {
        copy_from_machine(&format!("usr/share/common-licenses/{name}"))?;
    }
    // Scanners choose their advisories by the distribution's release.
    copy_from_machine("etc/os-release")?;
    copy_from_machine("etc/debian_version")
}

fn root_certificates() -> Result<Vec<u8>> {
    let entries = fs::read_dir(ROOTS);
    let entries = entries.with_context(|| format!("read {ROOTS} of Debian's ca-certificates"))?;
    let paths = entries.map(|entry| Ok(entry?.path())).collect::<Result<BTreeSet<_>>>()?;
    Ok(paths.iter().map(|path| read(path)).collect::<Result<Vec<_>>>()?.join(&b'\n'))
}

/// Archives the contents of `folder`. Equal contents give an equal archive.
fn archive(folder: &Path, to: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--owner=0", "--group=0", "--numeric-owner", "--sort=name", "--mtime=@0", "-cf"]);
    tar.arg(to).arg("-C").arg(folder);
    let entries = fs::read_dir(folder).with_context(|| format!("read {}", folder.display()))?;
    tar.args(entries.map(|entry| Ok(entry?.file_name())).collect::<Result<BTreeSet<_>>>()?);
    run_checked(tar, "").map(drop)
}

fn extract(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).with_context(|| format!("create {}", to.display()))?;
    let mut tar = Command::new("tar");
    tar.arg("-xpf").arg(from).arg("-C").arg(to);
    run_checked(tar, "").map(drop)
}

fn media_type(kind: &str) -> String {
    format!("application/vnd.oci.image.{kind}")
}

/// Stores a blob in the layout, and returns its descriptor.
fn blob(layout: &Path, kind: &str, content: &[u8]) -> Result<Value> {
    let hash = Sha256::digest(content);
    let hex: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
    let (digest, size) = (format!("sha256:{hex}"), content.len());
    let descriptor = json!({"mediaType": media_type(kind), "digest": digest, "size": size});
    write(&layout.join(blob_path(&descriptor)?), content)?;
    Ok(descriptor)
}

fn blob_path(descriptor: &Value) -> Result<String> {
    let digest = descriptor["digest"].as_str().context("a descriptor has no digest")?;
    Ok(format!("blobs/{}", digest.replace(':', "/")))
}

fn run(program: &str, flags: &[&str], path: &Path) -> Result<String> {
    let mut command = Command::new(program);
    command.args(flags).arg(path).env("LC_ALL", "C");
    run_checked(command, "")
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("read {}", path.display()))
}

fn read_json(path: &Path) -> Result<Value> {
    serde_json::from_slice(&read(path)?).with_context(|| format!("parse {}", path.display()))
}

fn create_parent(path: &Path) -> Result<()> {
    let parent = path.parent().unwrap_or(path);
    fs::create_dir_all(parent).with_context(|| format!("create {}", parent.display()))
}

fn write(path: &Path, content: &[u8]) -> Result<()> {
    create_parent(path)?;
    fs::write(path, content).with_context(|| format!("write {}", path.display()))
}

/// Copies the file that `from` leads to, with its mode.
fn copy(from: &Path, to: &Path) -> Result<()> {
    create_parent(to)?;
    fs::copy(from, to).map(drop).with_context(|| format!("copy {}", from.display()))
}
