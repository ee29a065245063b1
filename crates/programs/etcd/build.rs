//! Identifies the build: the git commit, and a digest of the source code.
//!
//! This is the topmost crate, so a commit rebuilds nothing else. The digest also covers uncommitted
//! changes and trees without git, and is the same on every architecture.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

/// The workspace, from this crate's directory.
const ROOT: &str = "../../..";
/// The parameters of 64-bit FNV-1a. The standard library's hash may change between compilers.
const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

fn main() -> io::Result<()> {
    let root = Path::new(ROOT);
    println!("cargo::rerun-if-env-changed=OXETCD_GIT_SHA");
    // Without its own `.git`, the tree may lie in an unrelated repository.
    if std::env::var_os("OXETCD_GIT_SHA").is_none() && root.join(".git").exists() {
        let branch = git(&["symbolic-ref", "HEAD"]);
        // The reflog shows a commit to a branch whose reference was packed.
        for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
            if let Some(path) = git(&["rev-parse", "--git-path", name]) {
                watch(&root.join(path));
            }
        }
        if let Some(commit) = git(&["rev-parse", "HEAD"]) {
            println!("cargo::rustc-env=OXETCD_GIT_SHA={commit:.8}");
        }
    }

    let mut crates = Vec::new();
    for group in list(&root.join("crates"))?.iter().filter(|path| path.is_dir()) {
        crates.extend(list(group)?);
    }
    let sources = crates.iter().flat_map(|it| [it.join("src"), it.join("proto")]);
    let mut digest = FNV_OFFSET;
    for path in sources.chain([root.join("Cargo.lock")]).filter(|path| path.exists()) {
        watch(&path);
        digest = hash(digest, &path)?;
    }
    println!("cargo::rustc-env=OXETCD_SOURCE={digest:016x}");
    Ok(())
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir(ROOT).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Skips a missing path, for which cargo would run this script on every build.
fn watch(path: &Path) {
    if path.exists() {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}

/// A directory's entries in order, without hidden ones such as an editor's locks.
fn list(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut entries = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    entries.retain(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    entries.sort_by_key(fs::DirEntry::file_name);
    Ok(entries.iter().map(fs::DirEntry::path).collect())
}

/// Adds a file, or all files under a directory, to `digest`.
fn hash(digest: u64, path: &Path) -> io::Result<u64> {
    if path.is_dir() {
        return list(path)?.iter().try_fold(digest, |digest, path| hash(digest, path));
    }
    let add = |digest: u64, byte: &u8| (digest ^ u64::from(*byte)).wrapping_mul(FNV_PRIME);
    Ok(fs::read(path)?.iter().fold(digest, add))
}
