//! Checks that each relative link in the Markdown pages leads to a file, and to a heading in it.

use crate::workspace;
use anyhow::{Context, Result};
use std::collections::BTreeSet;
use std::path::Path;

/// The broken links of the pages under `root`, one line each.
pub fn check(root: &Path) -> Result<Vec<String>> {
    let mut broken = Vec::new();
    for page in workspace::files(root, "md")? {
        let shown = page.strip_prefix(root)?.display();
        for (number, line) in prose(&read(&page)?) {
            for link in links(line) {
                if !resolves(&page, link)? {
                    broken.push(format!("{shown}:{number}: broken link to {link}"));
                }
            }
        }
    }
    Ok(broken)
}

/// The text of a page.
pub fn read(page: &Path) -> Result<String> {
    std::fs::read_to_string(page).with_context(|| format!("read {}", page.display()))
}

/// The lines outside code blocks, with their numbers.
pub fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        is_code ^= line.trim_start().starts_with("```");
        !is_code
    })
}

/// The relative targets of a line's links, outside code spans.
pub fn links(line: &str) -> impl Iterator<Item = &str> {
    let starts = line.split('`').step_by(2).flat_map(|text| text.split("](").skip(1));
    starts.filter_map(|rest| rest.split([')', ' ']).next()).filter(|link| !link.contains(':'))
}

fn resolves(page: &Path, link: &str) -> Result<bool> {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let file = if path.is_empty() { page.to_owned() } else { page.with_file_name(path) };
    let names_heading = !anchor.is_empty() && file.extension().is_some_and(|it| it == "md");
    Ok(file.exists() && (!names_heading || anchors(&read(&file)?).contains(anchor)))
}

/// The anchors that GitHub gives to a page's headings.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, heading) in prose(text).filter(|(_, line)| line.starts_with('#')) {
        let mut name = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        name.retain(|it| it.is_alphanumeric() || it == '-' || it == '_');
        let numbered = (1..=anchors.len()).map(|number| format!("{name}-{number}"));
        let free = [name.clone()].into_iter().chain(numbered).find(|it| !anchors.contains(it));
        anchors.extend(free);
    }
    anchors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_files_and_headings_are_reported() {
        let folder = harness::Folder::new("links").unwrap();
        let page = "# The `db.index` file\n## Use\n## Use\n```sh\n# comment [a](code)\n```\n\
                    [`a`](a.md#the-dbindex-file) [b](#use-1) `[c](span)` [d](https://e.example)\n\
                    [`e`](b.md) [f](#comment)\n";
        std::fs::write(folder.path().join("a.md"), page).unwrap();
        let expected = ["a.md:8: broken link to b.md", "a.md:8: broken link to #comment"];
        assert_eq!(check(folder.path()).unwrap(), expected);
    }
}
