//! Checks that `crates/README.md` lists every crate once, under the heading of its group.

use crate::groups::Group;
use crate::links::{prose, read};
use crate::workspace::{self, Package};
use anyhow::Result;

const PAGE: &str = "crates/README.md";

/// A crate's row in one of the page's tables.
struct Row<'a> {
    name: &'a str,
    /// The last heading above the row.
    heading: &'a str,
}

/// The violations, one line each.
pub fn check(packages: &[Package]) -> Result<Vec<String>> {
    let page = read(&workspace::root().join(PAGE))?;
    Ok(check_page(&page, packages))
}

fn check_page(page: &str, packages: &[Package]) -> Vec<String> {
    let rows = rows(page);
    let mut violations = Vec::new();

    for row in &rows {
        if !packages.iter().any(|package| package.name == row.name) {
            violations.push(format!("{PAGE}: {} is not a crate", row.name));
        }
    }

    for package in packages {
        let name = &package.name;
        let own_rows: Vec<_> = rows.iter().filter(|row| row.name == name).collect();
        let [own] = own_rows[..] else {
            violations.push(format!("{PAGE}: {name} has {} rows instead of one", own_rows.len()));
            continue;
        };

        if let Some(group) = Group::of(package)
            && own.heading != format!("{group:?}")
        {
            violations.push(format!("{PAGE}: {name} belongs under \"{group:?}\""));
        }
    }
    violations
}

fn rows(page: &str) -> Vec<Row<'_>> {
    let mut rows = Vec::new();
    let mut heading = "";
    for (_, line) in prose(page) {
        heading = line.strip_prefix("## ").unwrap_or(heading);

        let Some(cells) = line.strip_prefix("| `") else { continue };
        let Some((name, _)) = cells.split_once("` |") else { continue };
        rows.push(Row { name, heading });
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAL: &str = "## Store\n| `wal` | the WAL |\n";
    const TYPES: &str = "| `types` | IDs |\n";

    #[test]
    fn missing_repeated_unknown_and_misplaced_crates_are_reported() {
        let packages = ["store/wal", "base/types"].map(Package::at);

        for (page, expected) in [
            (format!("{WAL}## Base\n{TYPES}"), None),
            (WAL.to_owned(), Some("types has 0 rows instead of one")),
            (format!("{WAL}## Base\n{TYPES}{TYPES}"), Some("types has 2 rows instead of one")),
            (format!("{WAL}## Base\n{TYPES}| `rpc` | gRPC |"), Some("rpc is not a crate")),
            (format!("{WAL}{TYPES}"), Some("types belongs under \"Base\"")),
        ] {
            let expected = Vec::from_iter(expected.map(|text| format!("{PAGE}: {text}")));
            assert_eq!(check_page(&page, &packages), expected, "{page}");
        }
    }
}
