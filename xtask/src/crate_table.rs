//! Checks that `crates/README.md` lists every crate once, with its layer, and that the product's
//! crates depend only on their own group or on later ones.

use crate::layers::{self, Layer};
use crate::links::{prose, read};
use crate::workspace::{self, DependencyKind, Package};
use anyhow::Result;

const PAGE: &str = "crates/README.md";

/// A crate's row in one of the page's tables.
struct Row<'a> {
    name: &'a str,
    layer: &'a str,
    /// The number of headings above the row.
    group: usize,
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

        let layer = match layers::layer(name) {
            Some(Layer::Number(number)) => number.to_string(),
            Some(Layer::Test) | None => "test".to_owned(),
        };
        if own.layer != layer {
            violations.push(format!("{PAGE}: the layer of {name} is {layer}"));
        }

        // The last group, which tests the product, may use every other.
        if package.folder.parent().is_some_and(|parent| parent.ends_with("crates")) {
            violations.extend(upward_dependencies(package, own, &rows));
        }
    }
    violations
}

fn upward_dependencies(package: &Package, own: &Row<'_>, rows: &[Row<'_>]) -> Vec<String> {
    let mut violations = Vec::new();
    for dependency in &package.dependencies {
        let is_above = rows.iter().any(|row| row.name == dependency.name && row.group < own.group);
        if is_above && dependency.kind == DependencyKind::Normal {
            let (name, above) = (own.name, &dependency.name);
            violations.push(format!("{PAGE}: {name} depends on {above}, of an earlier group"));
        }
    }
    violations
}

fn rows(page: &str) -> Vec<Row<'_>> {
    let mut rows = Vec::new();
    let mut group = 0;
    for (_, line) in prose(page) {
        if line.starts_with("## ") {
            group += 1;
        }

        let Some(cells) = line.strip_prefix("| `") else { continue };
        let Some((name, other_cells)) = cells.split_once("` |") else { continue };
        let layer = other_cells.split('|').next().unwrap_or_default().trim();
        rows.push(Row { name, layer, group });
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::Dependency;

    const WAL: &str = "| `wal` | 1 | the WAL |\n";
    const TYPES: &str = "| `types` | 0 | IDs |\n";

    fn package(name: &str, dependencies: Vec<Dependency>) -> Package {
        let folder = format!("crates/{name}").into();
        Package { name: name.to_owned(), folder, dependencies, ..Package::default() }
    }

    #[test]
    fn missing_repeated_unknown_and_misplaced_crates_are_reported() {
        let on_types = Dependency { name: "types".to_owned(), kind: DependencyKind::Normal };
        let packages = [package("wal", vec![on_types]), package("types", Vec::new())];

        for (page, expected) in [
            (format!("## A\n{WAL}## B\n{TYPES}"), None),
            (format!("## A\n{TYPES}{WAL}"), None),
            (format!("## A\n{WAL}"), Some("types has 0 rows instead of one")),
            (format!("## A\n{WAL}{TYPES}{TYPES}"), Some("types has 2 rows instead of one")),
            (format!("## A\n{WAL}{TYPES}| `rpc` | 6 | gRPC |"), Some("rpc is not a crate")),
            (format!("## A\n{WAL}| `types` | 1 | IDs |"), Some("the layer of types is 0")),
            (
                format!("## A\n{TYPES}## B\n{WAL}"),
                Some("wal depends on types, of an earlier group"),
            ),
        ] {
            let expected = Vec::from_iter(expected.map(|text| format!("{PAGE}: {text}")));
            assert_eq!(check_page(&page, &packages), expected, "{page}");
        }
    }
}
