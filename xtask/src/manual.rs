//! Builds the manual as a web site with search, using mdBook.
//!
//! The lists in `docs/README.md` are the only table of contents. The pages are staged at their paths
//! in the repository, with the files that they link to, so the same links work in both places.

use crate::dist::files::{copy, write};
use crate::links::{links, prose, read};
use crate::{linters, workspace};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const CONTENTS: &str = "docs/README.md";

/// Writes the site to `target/manual/book`. A warning of mdBook is an error.
pub fn build() -> Result<()> {
    let (root, folder) = (workspace::root(), harness::target_folder().join("manual"));
    if folder.exists() {
        std::fs::remove_dir_all(&folder).with_context(|| format!("remove {}", folder.display()))?;
    }
    stage(&root.canonicalize()?, &folder.join("src"))?;
    copy(&root.join("docs/book.toml"), &folder.join("book.toml"))?;
    copy(&root.join("docs/book.css"), &folder.join("book.css"))?;
    copy(&root.join("crates/features/console/assets/icon.svg"), &folder.join("theme/favicon.svg"))?;

    let mut mdbook = linters::tool("mdbook", "0.5")?;
    mdbook.env("MDBOOK_BOOK__TITLE", concat!("The oxetcd ", env!("CARGO_PKG_VERSION"), " manual"));
    let output = mdbook.arg("build").arg(&folder).env("MDBOOK_LOG", "warn").output()?;
    let log = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && log.is_empty(), "mdbook: {log}");
    println!("the manual is at {}", folder.join("book/index.html").display());
    Ok(())
}

/// Copies the book's sources. Fails if the contents lack a page that is in `docs` or is linked to.
fn stage(root: &Path, to: &Path) -> Result<()> {
    let (summary, pages) = summary(root)?;
    let mut files = pages.clone();
    files.extend(workspace::files(&root.join("docs"), "md")?);
    for page in &pages {
        for (_, line) in prose(&read(page)?) {
            files.extend(linked_files(page, line)?);
        }
    }
    for file in &files {
        let name = file.strip_prefix(root)?;
        let is_page = file.extension().is_some_and(|it| it == "md");
        ensure!(!is_page || pages.contains(file), "{CONTENTS} does not list {}", name.display());
        ensure!(file.is_file(), "a web site cannot link to the folder {}", name.display());
        copy(file, &to.join(name))?;
    }
    write(&to.join("SUMMARY.md"), &summary)
}

/// mdBook's `SUMMARY.md`, and its pages. Each appears under its own title, where it is first listed.
fn summary(root: &Path) -> Result<(String, BTreeSet<PathBuf>)> {
    let contents = root.join(CONTENTS);
    let mut summary = format!("[Overview](README.md)\n[Contents]({CONTENTS})\n");
    let mut pages = BTreeSet::from([root.join("README.md"), contents.clone()]);
    for line in read(&contents)?.lines() {
        if let Some(part) = line.strip_prefix("## ") {
            summary += &format!("\n# {part}\n\n");
        }
        let Some((indent, item)) = line.split_once("- ").filter(|it| it.0.trim().is_empty()) else {
            continue;
        };
        for page in linked_files(&contents, item)?.iter().filter(|it| pages.insert((*it).clone())) {
            let (text, name) = (read(page)?, page.strip_prefix(root)?.display());
            let title = text.lines().find_map(|line| line.strip_prefix("# "));
            let title = title.with_context(|| format!("{name} has no title"))?;
            summary += &format!("{indent}- [{title}]({name})\n");
        }
    }
    Ok((summary, pages))
}

/// The canonical paths of the other files that a line of `page` links to.
fn linked_files(page: &Path, line: &str) -> Result<Vec<PathBuf>> {
    let paths = links(line).filter_map(|link| link.split('#').next()).filter(|it| !it.is_empty());
    let resolve = |path| {
        let file = page.with_file_name(path).canonicalize();
        file.with_context(|| format!("{} links to {path}", page.display()))
    };
    paths.map(resolve).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn linked_files_are_staged_and_an_unlisted_page_fails() {
        let folder = harness::Folder::new("manual").unwrap();
        let (root, staged) = (folder.path().canonicalize().unwrap(), folder.path().join("staged"));
        for (name, text) in [
            ("README.md", ""),
            ("rules.yaml", ""),
            (CONTENTS, "## Start\n- [one](a.md), [again](a.md#a)\n"),
            ("docs/a.md", "# A\n[rules](../rules.yaml)\n"),
        ] {
            write(&root.join(name), text).unwrap();
        }
        stage(&root, &staged).unwrap();
        assert!(
            read(&staged.join("SUMMARY.md")).unwrap().ends_with("# Start\n\n- [A](docs/a.md)\n")
        );
        assert!(staged.join("rules.yaml").is_file());
        write(&root.join("docs/b.md"), "# B\n").unwrap();
        let error = stage(&root, &staged).unwrap_err();
        assert_eq!(error.to_string(), "docs/README.md does not list docs/b.md");
    }

    #[test]
    fn each_alert_links_to_its_section_of_the_manual() {
        let root = workspace::root();
        let rules = read(&root.join("packaging/helm/oxetcd/monitoring/alerts.yaml")).unwrap();
        let page = read(&root.join("docs/alerts.md")).unwrap();

        let mut alerts = BTreeSet::new();
        for rule in rules.split("- alert: ").skip(1) {
            let name = rule.lines().next().unwrap();
            let link = format!("/docs/alerts.md#{}\"", name.to_lowercase());
            assert!(rule.contains(&link), "{name} has no runbook_url that ends in {link}");
            alerts.insert(name);
        }

        let sections = BTreeSet::from_iter(page.lines().filter_map(|it| it.strip_prefix("### ")));
        assert!(alerts.contains("EtcdNoLeader"));
        assert_eq!(sections, alerts);
    }
}
