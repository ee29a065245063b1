//! `cargo xtask release-notes`: checks that the tag, the chart and the changelog have the
//! workspace's version, and prints the changelog's section.

use super::{CHART, VERSION, files};
use crate::workspace;
use anyhow::{Context, Result, ensure};
use std::env::var;

/// A rehearsal has no `tag`. In a GitHub workflow, links point to the repository.
pub fn print(tag: Option<&str>) -> Result<()> {
    let mut notes = checked_notes(tag)?;
    if let Ok(server) = var("GITHUB_SERVER_URL")
        && let Ok(repository) = var("GITHUB_REPOSITORY")
    {
        notes = with_absolute_links(&notes, &format!("{server}/{repository}/blob/v{VERSION}"));
    }
    println!("{notes}");
    Ok(())
}

fn checked_notes(tag: Option<&str>) -> Result<String> {
    if let Some(tag) = tag {
        ensure!(tag == format!("v{VERSION}"), "the tag is {tag}, but Cargo.toml needs v{VERSION}");
    }
    let chart = files::read(&workspace::root().join(CHART).join("Chart.yaml"))?;
    ensure!(
        chart.contains(&format!("\nversion: {VERSION}\nappVersion: \"{VERSION}\"\n")),
        "version and appVersion in {CHART}/Chart.yaml must be {VERSION}"
    );
    let changelog = files::read(&workspace::root().join("CHANGELOG.md"))?;
    let notes = section(&changelog, VERSION).map(str::to_owned);
    notes.with_context(|| format!("CHANGELOG.md has no section for {VERSION}"))
}

fn section<'a>(changelog: &'a str, version: &str) -> Option<&'a str> {
    let heading = format!("{version}\n");
    let text = changelog.split("\n## ").find_map(|section| section.strip_prefix(&heading))?;
    Some(text.trim())
}

fn with_absolute_links(notes: &str, root: &str) -> String {
    let mut parts = notes.split("](");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let prefix = if part.starts_with("http") {
            String::new()
        } else if part.starts_with('#') {
            format!("{root}/CHANGELOG.md")
        } else {
            format!("{root}/")
        };
        text.push_str(&format!("]({prefix}{part}"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chart_and_the_changelog_name_this_version() {
        checked_notes(None).unwrap();
    }

    #[test]
    fn only_the_tag_of_this_version_is_accepted() {
        checked_notes(Some(&format!("v{VERSION}"))).unwrap();
        checked_notes(Some(&format!("v{VERSION}-rc.1"))).unwrap_err();
    }

    #[test]
    fn the_notes_are_one_section_with_its_subsections() {
        let changelog = "# Changelog\n\n## 1.0.10\n\nnew\n\n### Fixes\n\n## 1.0.1\n\nold\n";
        assert_eq!(section(changelog, "1.0.10"), Some("new\n\n### Fixes"));
        assert_eq!(section(changelog, "1.0.1"), Some("old"));
        assert_eq!(section(changelog, "1.0"), None);
    }

    #[test]
    fn relative_links_point_to_the_repository() {
        assert_eq!(
            with_absolute_links("[a](docs/a.md) [b](#b) [c](https://c.example)", "ROOT"),
            "[a](ROOT/docs/a.md) [b](ROOT/CHANGELOG.md#b) [c](https://c.example)"
        );
    }
}
