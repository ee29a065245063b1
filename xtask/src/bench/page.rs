//! Writes results to files: a run's own under `target/bench`, and the manual's.
//!
//! `docs/performance/results.tsv` keeps the latest medians of every row, so that a run of some rows
//! leaves the others in place. In `docs/performance.md` and the README, only the text between
//! markers is replaced.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::layout::{self, Section};
use super::results::{self, Medians};
use super::{headlines, plot, table, timeline};
use crate::workspace;

/// The Go etcd that the manual compares with.
pub const REFERENCE_VERSION: &str = "3.5.16";

const PAGE: &str = "docs/performance.md";
const README: &str = "README.md";
const FOLDER: &str = "docs/performance";
const RESULTS: &str = "results.tsv";
const END_MARKER: &str = "<!-- /bench -->";
/// The tables that the manual leaves out. The first describes neither server, the latencies follow
/// from the throughput, and the others are special cases or only guard against regressions.
const REPORT_ONLY: &[&str] = &[
    "generator",
    "light",
    "p50",
    "p99",
    "journaled",
    "resumed",
    "growth",
    "clients",
    "regressions",
    "values",
];

/// Files and their contents.
type Files = Vec<(PathBuf, String)>;

/// Replaces `target/bench` with the tables, medians and plots of a run.
pub fn write_run(medians: &Medians, pairs: String, version: &str) -> Result<()> {
    let folder = harness::target_folder().join("bench");
    if folder.exists() {
        fs::remove_dir_all(&folder).with_context(|| format!("remove {}", folder.display()))?;
    }
    let mut files = data_files(&folder, medians, version);
    files.push((folder.join("results.md"), table::report(medians, version)));
    files.push((folder.join("pairs.md"), pairs));
    write(&folder, &files)?;
    eprintln!("wrote {}", folder.display());
    Ok(())
}

/// Replaces the figures of `medians` in the manual.
pub fn update(medians: &Medians) -> Result<()> {
    write(&workspace::root().join(FOLDER), &manual_files(medians)?)?;
    eprintln!("updated {PAGE} and {README}");
    Ok(())
}

/// The manual's files after `changes` have replaced the stored figures.
fn manual_files(changes: &Medians) -> Result<Files> {
    let (page, folder) = (workspace::root().join(PAGE), workspace::root().join(FOLDER));
    let stored = results::from_tsv(&read(&folder.join(RESULTS))?);
    let mut medians = stored.with_context(|| format!("{FOLDER}/{RESULTS}"))?;
    medians.extend(changes.clone());
    let mut files = data_files(&folder, &medians, REFERENCE_VERSION);

    let readme = workspace::root().join(README);
    let text = with_headlines(read(&readme)?, &medians).context(README)?;
    files.push((readme, text));

    let text = with_tables(read(&page)?, &medians).context(PAGE)?;
    files.push((page, text));
    Ok(files)
}

fn data_files(folder: &Path, medians: &Medians, version: &str) -> Files {
    let plots = layout::sections(medians).into_iter().filter_map(|section| {
        let (_, svg) = plot_of(&section, medians, version)?;
        Some((folder.join(format!("{}.svg", section.name)), svg))
    });
    plots.chain([(folder.join(RESULTS), results::to_tsv(medians))]).collect()
}

/// The description and the contents of a section's plot, if it has one.
fn plot_of(section: &Section, medians: &Medians, version: &str) -> Option<(String, String)> {
    Some(if section.name == layout::INCIDENTS {
        (timeline::TITLE.to_owned(), timeline::svg(medians, version)?)
    } else {
        (format!("{}, relative to Go", section.title), plot::svg(section, version)?)
    })
}

/// Puts each table, and a link to its plot, between its markers.
fn with_tables(mut page: String, medians: &Medians) -> Result<String> {
    let sections = layout::sections(medians).into_iter();
    for section in sections.filter(|it| !REPORT_ONLY.contains(&it.name)) {
        let place = between_markers(&page, section.name)?;
        let mut text = String::new();
        if let Some((description, _)) = plot_of(&section, medians, REFERENCE_VERSION) {
            text += &format!("\n![{description}](performance/{}.svg)\n", section.name);
        }
        if !section.lines.is_empty() {
            text += &format!("\n{}\n", table::figures_only(&section, REFERENCE_VERSION));
        }
        page.replace_range(place, &text);
    }
    Ok(page)
}

fn with_headlines(mut readme: String, medians: &Medians) -> Result<String> {
    let place = between_markers(&readme, "headlines")?;
    let table = headlines::table(medians, REFERENCE_VERSION)?;
    readme.replace_range(place, &format!("\n{table}\n"));
    Ok(readme)
}

/// The bytes of `page` between the markers of the table `name`.
fn between_markers(page: &str, name: &str) -> Result<Range<usize>> {
    let marker = format!("<!-- bench: {name} -->\n");
    let start = page.find(&marker).with_context(|| format!("no line {}", marker.trim_end()))?;
    let start = start + marker.len();
    let length = page[start..].find("<!--").filter(|at| page[start + at..].starts_with(END_MARKER));
    let length = length.with_context(|| format!("no {END_MARKER} for {name}"))?;
    Ok(start..start + length)
}

fn read(file: &Path) -> Result<String> {
    fs::read_to_string(file).with_context(|| format!("read {}", file.display()))
}

fn write(folder: &Path, files: &Files) -> Result<()> {
    fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
    files.iter().try_for_each(|(file, text)| {
        fs::write(file, text).with_context(|| format!("write {}", file.display()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_shows_the_stored_results() {
        for (file, text) in manual_files(&Medians::new()).unwrap() {
            let hint = "is outdated: run `cargo xtask bench --render`";
            assert!(read(&file).unwrap() == text, "{} {hint}", file.display());
        }
    }

    #[test]
    fn new_results_replace_only_their_rows() {
        let page =
            |changes| manual_files(&results::from_tsv(changes).unwrap()).unwrap().pop().unwrap().1;
        let (before, after) = (page(""), page("million.count\t80\t8\t40"));
        let changed = before.lines().zip(after.lines()).filter(|(old, new)| old != new);
        let changed: Vec<&str> = changed.map(|(_, new)| new).collect();
        assert_eq!(changed.len(), 1);
        assert!(changed[0].contains("| count, median ms | 80.0 | 40.0 | 8.00 |"), "{changed:?}");
    }

    #[test]
    fn incidents_change_only_their_section() {
        let changes = "leader-killed.gap\t7000\t70\t700\nleader-killed.at+0000\t7000\t70";
        let mut files = manual_files(&results::from_tsv(changes).unwrap()).unwrap();
        let (file, after) = files.pop().unwrap();
        let (others, incidents) = after.split_once("## Incidents").unwrap();
        assert!(read(&file).unwrap().starts_with(others));
        assert!(
            incidents.contains("| leader killed: longest gap | 7,000 | 700 | 70.0 |"),
            "{incidents}"
        );
        assert!(incidents.contains("](performance/incidents.svg)"), "{incidents}");
        assert!(files.iter().any(|(file, _)| file.ends_with("performance/incidents.svg")));
    }

    #[test]
    fn new_results_reach_the_readme() {
        let changes = "put-1000.cpu\t80\t8\t40\nleader-killed-retry.gap\t7000\t70";
        let files = manual_files(&results::from_tsv(changes).unwrap()).unwrap();
        let (_, readme) = files.iter().find(|(file, _)| file.ends_with(README)).unwrap();
        assert!(readme.contains("clients | 80.0 s | 40.0 s | 8.00 s |\n"), "{readme}");
        assert!(readme.contains("retries | 7,000 ms |  | 70.0 ms |\n"), "{readme}");
    }

    #[test]
    fn readme_shows_failures_as_whole_numbers() {
        let changes = results::from_tsv("leader-stopped.failed\t12\t0").unwrap();
        let files = manual_files(&changes).unwrap();
        let (_, readme) = files.iter().find(|(file, _)| file.ends_with(README)).unwrap();
        assert!(readme.contains("rolling restart (worst round) | 12 |  | 0 |\n"), "{readme}");
    }

    #[test]
    fn missing_end_marker_is_an_error() {
        let page = read(&workspace::root().join(PAGE)).unwrap().replacen(END_MARKER, "", 1);
        assert!(with_tables(page, &Medians::new()).is_err());
    }
}
