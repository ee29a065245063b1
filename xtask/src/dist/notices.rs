//! The license notices that must accompany the programs.
//!
//! They are the crates' own files, also those of bundled C libraries and Apache's `NOTICE` files.
//! Invariant: every crate gets a license text, or packaging fails.

use super::crates::Crate;
use super::files;
use crate::workspace;
use anyhow::{Context, Result};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

/// How the names of notices, or of their folders, start.
const PREFIXES: [&str; 7] =
    ["license", "licence", ".licenses", "unlicense", "copying", "copyright", "notice"];

/// The texts for a crate that is published without a license file, in order of preference.
const STANDARD_LICENSES: [&str; 2] = ["Apache-2.0", "MIT"];

const INTRODUCTION: &str = "\
oxetcd's programs contain the crates below. Each text follows the crates that it belongs to.
Where a crate offers a choice of licenses, all of its texts are shown.
The notices of Rust's standard library are in RUST-NOTICES.html.
";

/// Writes oxetcd's license, and the notices of the crates and the standard library, to `folder`.
pub fn write(crates: &[Crate], folder: &Path) -> Result<()> {
    let sysroot = files::output_of(Command::new("rustc").arg("--print=sysroot"))?;
    let rust = Path::new(sysroot.trim()).join("share/doc/rust");
    files::copy(&rust.join("COPYRIGHT-library.html"), &folder.join("RUST-NOTICES.html"))
        .context("the packages need the notices of a toolchain from rustup")?;
    files::copy(&workspace::root().join("LICENSE"), &folder.join("LICENSE"))?;
    files::write(&folder.join("THIRD-PARTY-NOTICES.txt"), &render(crates, &rust.join("licenses"))?)
}

/// Shows each distinct text once. `standard` is a folder with files such as `MIT.txt`.
fn render(crates: &[Crate], standard: &Path) -> Result<String> {
    let mut headings_by_text = BTreeMap::<String, Vec<String>>::new();
    for library in crates {
        let Crate { name, version, license, .. } = library;
        for (origin, path) in sources(library, standard)? {
            let headings = headings_by_text.entry(files::read(&path)?).or_default();
            headings.push(format!("{name} {version} ({license}): {origin}"));
        }
    }

    let rule = "=".repeat(80);
    let mut sections = Vec::new();
    for (text, headings) in headings_by_text {
        sections.push(format!("\n{rule}\n{}\n{rule}\n\n{text}\n", headings.join("\n")));
    }
    sections.sort();
    Ok(format!("{INTRODUCTION}{}", sections.concat()))
}

/// The files with a crate's notices, each with a description of its origin.
fn sources(library: &Crate, standard: &Path) -> Result<BTreeMap<String, PathBuf>> {
    let mut sources = BTreeMap::new();
    let mut folders = vec![library.folder.clone()];
    while let Some(folder) = folders.pop() {
        for path in files::list(&folder)? {
            let relative = path.strip_prefix(&library.folder)?.display().to_string();
            if path.is_dir() {
                folders.push(path);
            } else if is_notice(&relative) {
                sources.insert(relative, path);
            }
        }
    }

    // A file in a subfolder covers only bundled code.
    let has_own_license = sources.keys().any(|it| !it.contains('/') && !it.starts_with("NOTICE"));
    if !has_own_license {
        let license = standard_license(library)?;
        let authors = match library.authors.as_slice() {
            [] => "the crate's authors".to_owned(),
            names => names.join(", "),
        };
        let origin = format!("the standard text, for the work of {authors}");
        sources.insert(origin, standard.join(format!("{license}.txt")));
    }
    Ok(sources)
}

fn is_notice(path: &str) -> bool {
    let has_prefix = |name: &str| PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    !path.ends_with(".rs") && path.to_lowercase().split('/').any(has_prefix)
}

fn standard_license(library: &Crate) -> Result<&'static str> {
    let Crate { name, license, .. } = library;
    let alternatives: Vec<&str> = license.split(" OR ").collect();
    let found = STANDARD_LICENSES.into_iter().find(|it| alternatives.contains(it));
    let sufficient = found.filter(|_| !license.contains(" AND "));
    sufficient.with_context(|| format!("the crate {name} has no file with its license, {license}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use harness::Folder;

    /// The notices of one crate with the given files.
    fn notices(license: &str, paths: &[&str]) -> Result<String> {
        let folder = Folder::new("notices")?;
        files::write(&folder.path().join("MIT.txt"), "standard MIT")?;
        let library = Crate {
            name: "example".to_owned(),
            version: "1.0.0".to_owned(),
            license: license.to_owned(),
            authors: vec!["the example project".to_owned()],
            folder: folder.path().join("example"),
        };
        for path in paths {
            files::write(&library.folder.join(path), &format!("text of {path}"))?;
        }
        render(&[library], folder.path())
    }

    #[test]
    fn notices_of_bundled_code_are_included() {
        let paths = ["LICENSE-MIT", "NOTICE.txt", "zstd/COPYING", ".licenses/First-MIT"];
        let text = notices("MIT", &paths).unwrap();
        for path in paths {
            assert!(text.contains(&format!("text of {path}")), "{text}");
        }
        assert!(!text.contains("standard MIT"), "{text}");
    }

    #[test]
    fn a_crate_without_its_own_license_file_gets_the_standard_text() {
        let text = notices("Zlib OR MIT", &["vendor/LICENSE", "NOTICE", "license.rs"]).unwrap();
        assert!(text.contains("standard MIT"), "{text}");
        assert!(text.contains("the example project"), "{text}");
    }

    #[test]
    fn a_license_without_any_text_stops_the_packaging() {
        for license in ["ISC", "ISC AND (Zlib OR MIT OR 0BSD)"] {
            let error = notices(license, &["lib.rs"]).unwrap_err();
            assert!(error.to_string().contains("the crate example"), "{error}");
        }
    }
}
