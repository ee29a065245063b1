//! Checks the architecture's invariants and the manual's tables of known data faults and of
//! advisories: each entry links to tests that exist, or says that it has none.

use crate::links::{prose, read};
use crate::source::blank;
use anyhow::Result;
use std::path::Path;

const PAGE: &str = "docs/tested.md";
const HEADING: &str = "## Known ways to lose or misreport data";
const NO_TEST: &str = "not tested";
const TESTED_ROWS_MIN: usize = 20;

const INVARIANTS_PAGE: &str = "ARCHITECTURE.md";
const INVARIANTS_HEADING: &str = "## Invariants";

const ADVISORIES_PAGE: &str = "docs/security.md";
const ADVISORIES_HEADING: &str = "## Go etcd's advisories";

/// The violations, one line each.
pub fn check(root: &Path) -> Result<Vec<String>> {
    Ok([check_invariants(root)?, check_faults(root)?, check_advisories(root)?].concat())
}

/// An invariant is a list item. Each item nested in it is a test, or [`NO_TEST`].
fn check_invariants(root: &Path) -> Result<Vec<String>> {
    let page = root.join(INVARIANTS_PAGE);
    let text = read(&page)?;
    let section = prose(&text).skip_while(|(_, line)| *line != INVARIANTS_HEADING).skip(1);
    let section = section.take_while(|(_, line)| !line.starts_with("## "));
    let mut items = section.filter(|(_, line)| line.trim_start().starts_with("- ")).peekable();

    let mut violations = Vec::new();
    if items.peek().is_none() {
        violations.push(format!("{INVARIANTS_PAGE}: no list under {INVARIANTS_HEADING:?}"));
    }
    while let Some((number, item)) = items.next() {
        let place = format!("{INVARIANTS_PAGE}:{number}");
        if let Some(test) = item.strip_prefix("  - ") {
            let runs = find_test(&page, test).is_some_and(|found| !found.is_ignored);
            if !runs && test != NO_TEST {
                violations.push(format!("{place}: the test is missing or ignored: {test}"));
            }
        } else if !items.peek().is_some_and(|(_, next)| next.starts_with("  - ")) {
            violations.push(format!("{place}: the invariant lists neither a test nor {NO_TEST:?}"));
        }
    }
    Ok(violations)
}

fn check_faults(root: &Path) -> Result<Vec<String>> {
    check_table(root, PAGE, HEADING, TESTED_ROWS_MIN)
}

fn check_advisories(root: &Path) -> Result<Vec<String>> {
    check_table(root, ADVISORIES_PAGE, ADVISORIES_HEADING, 1)
}

/// Each row of the table under `heading` ends in a test, or in [`NO_TEST`].
fn check_table(root: &Path, name: &str, heading: &str, rows_min: usize) -> Result<Vec<String>> {
    let page = root.join(name);
    let mut violations = Vec::new();
    let mut tested_rows = 0;
    for (number, cell) in last_cells(&read(&page)?, heading).filter(|(_, cell)| *cell != NO_TEST) {
        if find_test(&page, cell).is_some() {
            tested_rows += 1;
        } else {
            violations.push(format!("{name}:{number}: not a link to an existing test: {cell}"));
        }
    }
    if tested_rows < rows_min {
        violations.push(format!("{name}: fewer than {rows_min} tests under {heading:?}"));
    }
    Ok(violations)
}

/// The last cell of each row below the table's header, with its line number.
fn last_cells<'a>(text: &'a str, heading: &str) -> impl Iterator<Item = (usize, &'a str)> {
    let section = prose(text).skip_while(move |(_, line)| *line != heading);
    let body = section.skip_while(|(_, line)| !line.starts_with("|-")).skip(1);
    body.map_while(|(number, row)| Some((number, row.rsplit('|').nth(1)?.trim())))
}

/// The name and the file in a cell of the form ``[`name`](file)``.
fn linked_test(cell: &str) -> Option<(&str, &str)> {
    cell.strip_prefix("[`")?.strip_suffix(')')?.split_once("`](")
}

struct Test {
    is_ignored: bool,
}

/// The test that a link on `page` names.
fn find_test(page: &Path, link: &str) -> Option<Test> {
    let (name, file) = linked_test(link)?;
    let source = read(&page.with_file_name(file)).ok()?;

    let code = blank(&source).replace("#[tokio::test", "#[test");
    let mut tests = code.split("#[test").skip(1).filter_map(|rest| rest.split_once("fn "));
    let (attributes, _) = tests.find(|(_, signature)| signature.split('(').next() == Some(name))?;
    Some(Test { is_ignored: attributes.contains("#[ignore") })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "
        #[test] #[ignore = \"long run\"] fn plain() {}
        fn helper() {}
        // #[test] fn disabled() {}
        #[tokio::test] async fn awaits() {}";

    /// The violations in a table with `valid_rows`, and one more row that ends in `cell`.
    fn violations(valid_rows: usize, cell: &str) -> Vec<String> {
        let folder = harness::Folder::new("evidence").unwrap();
        let root = folder.path();
        let rows = "| a crash | [`plain`](../a.rs) |\n".repeat(valid_rows);
        let page = format!("{HEADING}\n\n| trigger | test |\n|---|---|\n{rows}| x | {cell} |\n");
        std::fs::create_dir(root.join("docs")).unwrap();
        std::fs::write(root.join(PAGE), page).unwrap();
        std::fs::write(root.join("a.rs"), SOURCE).unwrap();
        check_faults(root).unwrap()
    }

    #[test]
    fn each_invariant_lists_existing_tests_or_says_that_it_has_none() {
        let folder = harness::Folder::new("invariants").unwrap();
        let root = folder.path();
        std::fs::write(root.join("a.rs"), SOURCE).unwrap();

        for (list, expected) in [
            ("- One,\n  continued.\n  - [`awaits`](a.rs)\n- Two.\n  - not tested", 0),
            ("- One.\n- Two.\n  - [`awaits`](a.rs)", 1),
            ("- One.\n  - [`awaits`](a.rs)\n- Two.", 1),
            ("- One.\n  - [`awaits`](a.rs)\n  - [`helper`](a.rs)", 1),
            ("- One.\n  - [`plain`](a.rs)", 1),
            ("", 1),
        ] {
            let page = format!("{INVARIANTS_HEADING}\n\n{list}\n\n## Next\n\n- Another list.\n");
            std::fs::write(root.join(INVARIANTS_PAGE), page).unwrap();
            assert_eq!(check_invariants(root).unwrap().len(), expected, "{list}");
        }
    }

    #[test]
    fn a_row_must_link_to_a_test_in_its_file() {
        for cell in ["[`awaits`](../a.rs)", NO_TEST] {
            assert_eq!(violations(TESTED_ROWS_MIN, cell), Vec::<String>::new());
        }
        for cell in [
            "[`await`](../a.rs)",
            "[`helper`](../a.rs)",
            "[`disabled`](../a.rs)",
            "[`plain`](../b.rs)",
            "`plain`",
        ] {
            assert_eq!(violations(TESTED_ROWS_MIN, cell).len(), 1, "{cell}");
        }
    }

    #[test]
    fn too_few_tested_rows_are_reported() {
        assert!(violations(TESTED_ROWS_MIN - 1, NO_TEST)[0].contains("fewer than 20"));
    }
}
