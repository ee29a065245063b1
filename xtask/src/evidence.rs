//! Checks the manual's table of known data faults: each row links to a test that exists, or says
//! that it has none.

use crate::links::{prose, read};
use crate::source::blank;
use anyhow::Result;
use std::path::Path;

const PAGE: &str = "docs/tested.md";
const HEADING: &str = "## Known ways to lose or misreport data";
const NO_TEST: &str = "not tested";
const TESTED_ROWS_MIN: usize = 20;

/// The violations in the table, one line each.
pub fn check(root: &Path) -> Result<Vec<String>> {
    let page = root.join(PAGE);
    let mut violations = Vec::new();
    let mut tested_rows = 0;
    for (number, cell) in last_cells(&read(&page)?).filter(|(_, cell)| *cell != NO_TEST) {
        let exists = linked_test(cell).is_some_and(|(name, file)| {
            read(&page.with_file_name(file)).is_ok_and(|source| has_test(&source, name))
        });
        if exists {
            tested_rows += 1;
        } else {
            violations.push(format!("{PAGE}:{number}: not a link to an existing test: {cell}"));
        }
    }
    if tested_rows < TESTED_ROWS_MIN {
        violations.push(format!("{PAGE}: fewer than {TESTED_ROWS_MIN} tests under {HEADING:?}"));
    }
    Ok(violations)
}

/// The last cell of each row below the table's header, with its line number.
fn last_cells(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let section = prose(text).skip_while(|(_, line)| *line != HEADING);
    let body = section.skip_while(|(_, line)| !line.starts_with("|-")).skip(1);
    body.map_while(|(number, row)| Some((number, row.rsplit('|').nth(1)?.trim())))
}

/// The name and the file in a cell of the form ``[`name`](file)``.
fn linked_test(cell: &str) -> Option<(&str, &str)> {
    cell.strip_prefix("[`")?.strip_suffix(')')?.split_once("`](")
}

fn has_test(source: &str, name: &str) -> bool {
    let code = blank(source).replace("#[tokio::test", "#[test");
    let mut tests = code.split("#[test").skip(1).filter_map(|rest| rest.split_once("fn "));
    tests.any(|(_, signature)| signature.split('(').next() == Some(name))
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
        check(root).unwrap()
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
